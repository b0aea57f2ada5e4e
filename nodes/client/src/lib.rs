//! The client library: runs statements over Flight SQL and returns Arrow batches. [`Client`] speaks to one gateway;
//! [`FailoverClient`] continues on another when its gateway is lost.
//!
//! [`Connection`] is the shortest way to use it:
//!
//! ```no_run
//! use arrow::{array::AsArray, datatypes::Int64Type};
//! use futures::TryStreamExt;
//! use greylag_client::Connection;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let token = std::env::var("GREYLAG_TOKEN")?;
//!     let mesh = Connection::open("127.0.0.1:50051,127.0.0.1:50052", &token).await?;
//!
//!     // A small result, all at once.
//!     let batches = mesh.query("SELECT count(*) FROM orders").await?;
//!     println!("{} orders", batches[0].column(0).as_primitive::<Int64Type>().value(0));
//!
//!     // A large one, batch by batch. If the first server is lost, the rows continue from the second.
//!     let (schema, mut batches) = mesh.stream("SELECT * FROM orders").await?;
//!     while let Some(batch) = batches.try_next().await? {
//!         println!("{} rows of {} columns", batch.num_rows(), schema.fields().len());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! The crate also defines what gateways and clients agree on beyond Flight SQL itself (`wire`, `status`,
//! `session_options`), which the server uses too.

mod address;
pub mod ask;
mod client;
mod connection;
mod deprecated;
mod failover;
mod job_handle;
pub mod pem;
pub mod session_options;
pub mod status;
mod tls;
pub mod wire;

pub use address::GatewayAddress;
pub use client::{Access, Answer, Client, Cookies};
pub use connection::Connection;
pub use failover::{FAILOVER_MAX, FailoverClient, serves_nobody};
pub use job_handle::JobHandle;
pub use tls::{ClientTls, with_causes};
