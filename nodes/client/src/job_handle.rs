//! The client's handle for a statement in the background: text that any gateway of the mesh accepts until the job
//! expires.

use std::{fmt, str::FromStr};

use arrow_flight::{FlightDescriptor, FlightEndpoint, FlightInfo, PollInfo, Ticket};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use greylag_protocol::{MeshError, Result};

/// Written by [`fmt::Display`], parsed by [`FromStr`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobHandle(Bytes);

impl JobHandle {
    /// Takes the handle from the reply to the first poll.
    pub(crate) fn of(begun: &PollInfo) -> Result<Self> {
        let of_info = begun.info.as_ref().and_then(|info| info.flight_descriptor.as_ref());
        let descriptor = begun.flight_descriptor.as_ref().or(of_info);
        let descriptor = descriptor.ok_or_else(|| MeshError::internal("the gateway's reply has no job handle"))?;
        Ok(Self(descriptor.cmd.clone()))
    }

    pub(crate) fn descriptor(&self) -> FlightDescriptor {
        FlightDescriptor::new_cmd(self.0.clone())
    }

    /// A flight info with only the job's ticket, for cancelling.
    pub(crate) fn info(&self) -> FlightInfo {
        FlightInfo::new().with_endpoint(FlightEndpoint::new().with_ticket(Ticket::new(self.0.clone())))
    }
}

impl fmt::Display for JobHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(&self.0))
    }
}

impl FromStr for JobHandle {
    type Err = MeshError;

    fn from_str(text: &str) -> Result<Self> {
        let wrong = |_| MeshError::invalid_statement("this is not a job handle");
        URL_SAFE_NO_PAD.decode(text.trim()).map(|bytes| Self(bytes.into())).map_err(wrong)
    }
}
