//! The client library: runs statements over Flight SQL and returns Arrow batches. [`Client`] speaks to one gateway;
//! [`FailoverClient`] continues on another when its gateway is lost.
//!
//! [`Connection`] is the shortest way to use it. The examples need a node, such as `greylag node --dev`:
//! `GREYLAG_SERVER` has one `host:port` or several with commas, and `GREYLAG_TOKEN` a token.
//!
//! ```
//! use arrow::{array::AsArray, datatypes::Int64Type};
//! use futures::TryStreamExt;
//! use greylag_client::Connection;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let (servers, token) = (std::env::var("GREYLAG_SERVER")?, std::env::var("GREYLAG_TOKEN")?);
//!     let mesh = Connection::open(&servers, &token).await?;
//!
//!     // A small result, all at once.
//!     let batches = mesh.query("SELECT count(*) FROM system.nodes").await?;
//!     assert!(batches[0].column(0).as_primitive::<Int64Type>().value(0) >= 1);
//!
//!     // A large one, batch by batch. If the server is lost, the rows continue from another.
//!     let (_schema, mut batches) = mesh.stream("SELECT * FROM generate_series(1, 100000)").await?;
//!     let mut rows = 0;
//!     while let Some(batch) = batches.try_next().await? {
//!         rows += batch.num_rows();
//!     }
//!     assert_eq!(rows, 100_000);
//!     Ok(())
//! }
//! ```
//!
//! # Parameters
//!
//! ```
//! use std::sync::Arc;
//!
//! use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
//! use futures::TryStreamExt;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (servers, token) = (std::env::var("GREYLAG_SERVER")?, std::env::var("GREYLAG_TOKEN")?);
//! # let mesh = greylag_client::Connection::open(&servers, &token).await?;
//! let name: ArrayRef = Arc::new(StringArray::from(vec!["O'Brien"]));
//! let values = RecordBatch::try_from_iter([("$1", name)])?;
//! let answer = mesh.client().query_with("SELECT upper($1)", &values).await?;
//! let batches: Vec<RecordBatch> = answer.batches.try_collect().await?;
//! assert_eq!(batches[0].column(0).as_string::<i32>().value(0), "O'BRIEN");
//! # Ok(()) }
//! ```
//!
//! # Errors
//!
//! Each has a stable code, and says whether the same call may succeed later.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let (servers, token) = (std::env::var("GREYLAG_SERVER")?, std::env::var("GREYLAG_TOKEN")?);
//! # let mesh = greylag_client::Connection::open(&servers, &token).await?;
//! let error = mesh.query("SELECT * FROM no_such_table").await.unwrap_err();
//! assert_eq!(error.code.to_string(), "GL1002");
//! assert!(!error.is_retryable());
//! println!("{error}; hint: {}", error.code.hint());
//! # Ok(()) }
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
mod pinned;
mod prepared;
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
