//! A node's configuration (TOML, environment, flags; each value remembers its origin) and the resources declared to a
//! mesh (YAML). This crate only reads and checks them; it opens no connections and stores nothing.
//!
//! INVARIANT: an unknown key, a wrong type or an impossible combination is an error that names the key and, if there is
//! a similar one, suggests it. Only environment variables that may be somebody else's are ignored, with a warning.

mod adbc;
mod audit;
mod cache;
mod deprecated;
mod egress;
#[cfg(test)]
mod examples_test;
mod gateways;
mod history;
pub mod identity;
mod load;
mod machine;
mod nearest;
mod node;
mod organisation;
mod outbound;
mod pem_paths;
mod places;
mod pool;
mod principal;
mod resource;
mod scheduled;
mod stages;
mod trigger;
mod vault;
pub mod yaml;

pub use adbc::AdbcDriver;
pub use audit::{Audit, AuditMode};
pub use cache::Cache;
pub use egress::Egress;
pub use gateways::{FlightServer, GrpcWebServer, HttpServer, PostgresServer};
pub use history::History;
pub use load::{Loaded, Origin, flatten, load, parse_value};
pub use nearest::{nearest, with_suggestion};
pub use node::{Chaos, Limits, NodeConfig, Sources, Timing};
pub use outbound::{Embeddings, LineageServer, Model, Traces};
pub use resource::{
    parse_declarations, parse_resources, parse_utc_offset, read_mesh_dashboard, resource_json, resource_yaml,
};
pub use stages::Stages;
pub use vault::{Vault, VaultMethod};
