//! The paths of the client library when it was part of this crate. Types are aliases and not re-exports, because the
//! compiler does not warn of a deprecated re-export.

pub use greylag_client::{
    session_options as session_proto, status,
    wire::{ADMIN_ACTION, CANCEL_ACTION, MESSAGE_BYTES_MAX, QUERY_HEADER, REQUEST_BYTES_MAX, RESUME_HEADER},
};

#[deprecated(note = "use `Gateways`")]
pub type Doors = crate::flight::Gateways;

#[deprecated(note = "use `greylag_client::GatewayAddress`")]
pub mod address {
    pub type DoorAddress = greylag_client::GatewayAddress;
}

#[deprecated(note = "use the same names in `greylag_client`")]
pub mod client {
    pub type Access = greylag_client::Access;
    pub type Answer = greylag_client::Answer;
    pub type Client = greylag_client::Client;
    pub type Cookies = greylag_client::Cookies;
}

#[deprecated(note = "use `greylag_client::JobHandle`")]
pub mod handle {
    pub type JobHandle = greylag_client::JobHandle;
}

#[deprecated(note = "use `greylag_client::{FailoverClient, FAILOVER_MAX}`")]
pub mod roaming {
    pub type RoamingClient = greylag_client::FailoverClient;
    pub const ROAMING_MAX: std::time::Duration = greylag_client::FAILOVER_MAX;
}
