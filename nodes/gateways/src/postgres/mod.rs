//! The PostgreSQL server: protocol 3, for psql, JDBC and ODBC drivers, and everything built on them.
//!
//! `startup` negotiates TLS and authenticates; `backend` then answers one client's messages, one after the other.
//! `command` recognises what the gateway answers itself (`BEGIN`, `SET`, cursors, `COPY ... TO STDOUT`); everything else
//! goes to the coordinator. `rows` sends results at the client's pace; `encode` and `decode` convert single values.
//!
//! Not here: the catalog that clients read (`pg_catalog` is a set of system tables), SCRAM (passwords are tokens or API
//! keys, which the mesh stores as hashes), `COPY ... FROM`, notifications.
//!
//! INVARIANT: every statement authenticates its client again, so that a revoked credential ends with the statement
//! that is running.

mod backend;
mod cancel;
mod casts;
mod command;
mod copy;
mod decode;
mod describe;
mod encode;
mod extended;
mod fault;
mod prepare;
mod rows;
mod settings;
mod startup;
mod state;
mod transaction;
mod wire;
mod writes;

use std::sync::Arc;

use greylag_macros::compile_once;
use greylag_protocol::Result;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{
    front::{Front, serve_each},
    listener::accept,
};
use cancel::CancelKeys;

/// This gateway's name in `system.queries`.
const GATEWAY: &str = "postgres";

/// Runs the gateway on this listener until `closing`. GL6001 if the listener is not on loopback and the gateway has no
/// TLS.
#[compile_once]
pub async fn serve(listener: TcpListener, front: Front, closing: CancellationToken) -> Result<()> {
    front.address(&listener, "postgres.listen")?;
    // TLS begins when the client requests it, not with the connection.
    let accepted = accept(listener, front.connections.clone(), None, &[]);
    let (front, keys) = (Arc::new(front), CancelKeys::default());
    let serve = |connection| backend::serve(connection, front.clone(), keys.clone(), closing.clone());
    serve_each(accepted, &closing, serve).await;
    Ok(())
}
