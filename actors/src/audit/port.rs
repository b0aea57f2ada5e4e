//! What a node's audit chain needs from its environment: a folder, and the heads of all chains in the replicated log.
//! Simulations replace both.

use std::{collections::BTreeMap, io, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use greylag_cluster::{Mesh, environment::Blocking};
use greylag_governance::audit::{AuditStorage, Chain, Folder, MemoryStorage};
use greylag_macros::outline_futures;
use greylag_protocol::{
    NodeId, Result,
    state::{AuditHead, Command, GovernCommand},
};

/// Where the chain's files are stored. Calls block.
pub trait AuditPlace: Send + Sync + 'static {
    /// Opens the folder and creates it if missing. No other process may have it open.
    fn storage(&self) -> io::Result<Box<dyn AuditStorage>>;
}

/// A folder on the node's disk.
#[derive(Debug, Clone)]
pub struct FolderPlace(pub PathBuf);

impl AuditPlace for FolderPlace {
    fn storage(&self) -> io::Result<Box<dyn AuditStorage>> {
        Ok(Box::new(Folder::create(self.0.clone())?))
    }
}

/// A folder in memory that outlives the node.
#[derive(Debug, Clone, Default)]
pub struct MemoryPlace(pub MemoryStorage);

impl AuditPlace for MemoryPlace {
    fn storage(&self) -> io::Result<Box<dyn AuditStorage>> {
        Ok(Box::new(self.0.clone()))
    }
}

/// The part of the replicated log that deals with audit chains, together with the node's clock and threads.
#[async_trait]
pub(crate) trait HeadLog: Send + Sync + 'static {
    fn chain(&self) -> Chain;
    /// Heads of all nodes, as far as this node knows them.
    fn heads(&self) -> BTreeMap<NodeId, AuditHead>;
    /// After an error the head may still have been committed, or may be later.
    async fn commit(&self, head: AuditHead) -> Result<()>;
    fn unix_ms(&self) -> u64;
    fn blocking(&self) -> Arc<dyn Blocking>;
}

/// The production implementation.
pub(crate) struct MeshHeads(pub Mesh);

#[async_trait]
#[outline_futures]
impl HeadLog for MeshHeads {
    fn chain(&self) -> Chain {
        Chain { mesh: self.0.id(), node: self.0.node() }
    }

    fn heads(&self) -> BTreeMap<NodeId, AuditHead> {
        self.0.state().governance.audit_heads.clone()
    }

    async fn commit(&self, head: AuditHead) -> Result<()> {
        self.0.propose(Command::Govern(GovernCommand::AuditHead { head })).await.map(|_| ())
    }

    fn unix_ms(&self) -> u64 {
        self.0.environment().clock.unix_ms()
    }

    fn blocking(&self) -> Arc<dyn Blocking> {
        self.0.environment().blocking.clone()
    }
}
