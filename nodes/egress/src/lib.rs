//! The way out of a node. Every HTTP or Flight client of a node is made here, so that `[egress]` applies to all of
//! them: the list of allowed addresses, and the proxy.
//!
//! INVARIANT: a limited route connects only to addresses that the list allows. They are checked where the connection
//! resolves the name, so a name cannot change its address in between. Behind a proxy, only that proxy can promise this.

mod client;
mod connector;
mod resolver;
mod route;

pub use self::{
    connector::Connector,
    route::{CONNECT_MAX, Route, Server},
};
