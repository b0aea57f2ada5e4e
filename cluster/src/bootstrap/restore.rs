//! Restores a lost mesh from a snapshot, as a mesh of one node in a fresh data directory. This writes a founding plan;
//! the node started on the directory continues from it like a founder that was interrupted.

use std::path::Path;

use greylag_macros::compile_once;
use greylag_protocol::{
    MeshError, NodeId, NodeUuid, Result,
    messages::join::Candidate,
    state::{Command, ControlState, Member, MemberStatus},
    wire,
};
use uuid::Uuid;

use crate::{
    environment::{Environment, is_unused},
    identity::{
        NodeKey,
        store::{Founder, Founding, IdentityStore},
    },
    raft::RESTORE_BYTES_MAX,
    state::Archive,
};

/// What was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// Mesh name that the node's configuration must use.
    pub mesh: String,
    pub node: NodeId,
    pub sources: usize,
}

/// Prepares `data_dir` for the first node of the restored mesh. GL6001 if the directory is not empty.
#[compile_once]
pub async fn restore(data_dir: &Path, archive: &Archive) -> Result<Restored> {
    let invalid = |why: String| MeshError::invalid_config(format!("`{}`: {why}", data_dir.display()));
    if !is_unused(data_dir).map_err(|error| invalid(error.to_string()))? {
        return Err(invalid("the data directory is not empty; restoring never overwrites files".to_owned()));
    }
    let environment = Environment::real(data_dir.to_owned()).map_err(|error| invalid(error.to_string()))?;
    install_archive(&IdentityStore::new(&environment), None, archive).await
}

/// Writes the founding plan for a new node, in place of the member `former`.
pub(super) async fn install_archive(
    store: &IdentityStore,
    former: Option<NodeId>,
    archive: &Archive,
) -> Result<Restored> {
    let facts = archive.state.mesh.as_ref().ok_or_else(|| MeshError::internal("the snapshot contains no mesh"))?;
    let (uuid, key) = (NodeUuid(Uuid::new_v4()), NodeKey::generate()?);
    let kept = archive.reborn(|id| member(id, uuid, key.public_key().to_vec()));
    check_size(&kept)?;
    let me = NodeId(archive.state.next_node);
    let founder = Founder { id: me, candidate: candidate(&facts.name, uuid), voter: true, public_key: None };
    let founding = Founding {
        mesh: facts.id,
        name: facts.name.clone(),
        founded_unix_ms: facts.founded_unix_ms,
        authority: archive.authority.clone(),
        ca_certificate: facts.ca_certificate.clone(),
        token: None,
        members: vec![founder],
        restored: Some(Box::new(kept.clone())),
    };
    store.install_founder(former, uuid, &key, &founding).await?;
    Ok(Restored { mesh: facts.name.clone(), node: me, sources: kept.sources.len() })
}

/// The state must fit into one log command.
fn check_size(kept: &ControlState) -> Result<()> {
    wire::encode(&Command::Restore { state: Box::new(kept.clone()) }, RESTORE_BYTES_MAX).map(drop).map_err(|_| {
        let message = format!(
            "a state of more than {RESTORE_BYTES_MAX} bytes cannot be restored: found a new mesh, and apply your files"
        );
        MeshError::invalid_resource(message)
    })
}

/// Name and addresses are placeholders: they are updated from the node's configuration when it starts.
pub(super) fn candidate(mesh: &str, uuid: NodeUuid) -> Candidate {
    Candidate {
        mesh_name: mesh.to_owned(),
        expect: 1,
        uuid,
        name: "restored".to_owned(),
        address: String::new(),
        labels: Default::default(),
        gateway: None,
        outbound_only: false,
        knows: vec![uuid],
    }
}

fn member(id: NodeId, uuid: NodeUuid, public_key: Vec<u8>) -> Member {
    Member {
        id,
        uuid,
        name: "restored".to_owned(),
        address: String::new(),
        gateway: None,
        labels: Default::default(),
        outbound_only: false,
        voter: true,
        status: MemberStatus::Up,
        status_since_unix_ms: 0,
        public_key,
        allowed: None,
        certified_by: Vec::new(),
    }
}
