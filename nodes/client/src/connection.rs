//! The shortest way to a mesh: a [`FailoverClient`] from a list of servers and a token, whose statements are resumable.

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::TryStreamExt;
use greylag_protocol::{
    MeshError, QueryId, Result,
    admin::MeshOverview,
    statement::{AdminCall, AdminReply, BatchStream, SessionOptions},
};

use crate::{client::Access, failover::FailoverClient};

/// An authenticated connection to a mesh, through the first server that responds.
pub struct Connection {
    client: FailoverClient,
}

impl Connection {
    /// Statements are resumable: if the server is lost, the result continues on another one.
    pub async fn open(servers: &str, token: &str) -> Result<Self> {
        Self::with_options(servers, token, SessionOptions { resumable: true, ..SessionOptions::default() }).await
    }

    /// Like [`Connection::open`], with any kind of credentials.
    pub async fn open_as(servers: &str, access: Access) -> Result<Self> {
        Self::connect(servers, access, SessionOptions { resumable: true, ..SessionOptions::default() }).await
    }

    pub async fn with_options(servers: &str, token: &str, options: SessionOptions) -> Result<Self> {
        Self::connect(servers, Access::by_token(token), options).await
    }

    async fn connect(servers: &str, access: Access, options: SessionOptions) -> Result<Self> {
        let gateways =
            servers.split(',').map(|gateway| gateway.trim().to_owned()).filter(|gateway| !gateway.is_empty()).collect();
        Ok(Self { client: FailoverClient::connect_as(gateways, access, options).await? })
    }

    /// Runs a statement and streams its rows.
    pub async fn stream(&self, sql: &str) -> Result<(SchemaRef, BatchStream)> {
        let answer = self.client.query(sql).await?;
        Ok((answer.schema, answer.batches))
    }

    /// Runs a statement and collects all its rows.
    pub async fn query(&self, sql: &str) -> Result<Vec<RecordBatch>> {
        let (_, batches) = self.stream(sql).await?;
        batches.try_collect().await
    }

    pub fn client(&self) -> &FailoverClient {
        &self.client
    }

    /// Ends a running statement. False if no node runs it.
    pub async fn cancel(&self, query: QueryId) -> Result<bool> {
        self.client.cancel(query).await
    }

    /// A link that signs one browser in at the server's console.
    pub async fn link_console(&self) -> Result<crate::wire::ConsoleLink> {
        self.client.link_console().await
    }

    /// The members as the server sees them. For administrators only.
    pub async fn describe_mesh(&self) -> Result<MeshOverview> {
        match self.admin(&AdminCall::DescribeMesh).await? {
            AdminReply::Mesh(mesh) => Ok(mesh),
            _ => Err(MeshError::internal("unexpected reply about members")),
        }
    }

    pub async fn admin(&self, call: &AdminCall) -> Result<AdminReply> {
        self.client.admin(call).await
    }
}
