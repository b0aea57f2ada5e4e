//! What programs of earlier releases need from this gateway: replies in the form that their clients parse, the tickets
//! that they still hold, and the Rust paths that they import.
//!
//! INVARIANT: only the form of a request or reply changes here, never who may do what.

pub(crate) mod first_client;
pub(crate) mod paths;
pub(crate) mod tickets;
