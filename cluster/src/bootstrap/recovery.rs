//! Recovers a mesh that has lost its majority from the data directory of one voter. This is a restore whose backup is
//! the voter's log: the node gets a new id and a new log, and all former members count as removed.
//!
//! The price is that edges have to join again.
//!
//! INVARIANT: no node belongs to both the former mesh and the recovered one. Voters that return can therefore neither
//! vote in it nor send it their log, as they could if the survivor only shrank the membership of its own.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

use futures::future::join_all;
use greylag_config::{Limits, Timing};
use greylag_macros::compile_once;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result,
    level::Level,
    state::{ControlState, Member},
};

use super::restore::{Restored, install_archive};
use crate::{
    environment::Environment,
    identity::{NodeKey, certificate::fingerprint, store::IdentityStore},
    migration::migrate_directory,
    raft::{ReplayedLog, replay_log},
    state::Archive,
    transport::{Endpoint, identified},
};

/// Time limit for finding out whether a voter runs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A recovery that has been checked, but not carried out. It keeps the data directory locked.
pub struct Recovery {
    /// The member whose directory it is.
    pub node: NodeId,
    /// Term and index of the last entry in its log. Of several directories, that with the greatest pair knows most.
    pub position: (u64, u64),
    archive: Archive,
    store: IdentityStore,
}

impl Recovery {
    /// Reads a data directory; `None` if it needs no recovery, because its node is the only voter. GL6001 if the node
    /// or another voter runs, or if the directory lacks the whole state or the CA keys.
    #[compile_once]
    pub async fn prepare(data_dir: &Path) -> Result<Option<Self>> {
        let refuse =
            |why: &str| MeshError::invalid_config(format!("cannot recover from `{}`: {why}", data_dir.display()));
        let environment = open_directory(data_dir).map_err(|why| refuse(&why))?;
        migrate_directory(&environment, Level::NEWEST).await?;
        let store = IdentityStore::new(&environment);
        let is_restored = store.founding().await?.is_some_and(|founding| founding.restored.is_some());
        let without_mesh = || if is_restored { Ok(None) } else { Err(refuse("it contains no state of a mesh")) };
        let Some(membership) = store.membership().await? else { return without_mesh() };
        let node = membership.node;
        let ReplayedLog { state, voters, position } = replay_log(node, &environment).await?;
        let Some(facts) = &state.mesh else { return without_mesh() };
        match state.member(node) {
            None => return Err(refuse("its node is not a member; use the directory of a voter")),
            Some(member) if member.is_restricted() => {
                return Err(refuse(
                    "a restricted edge or worker has only a part of the state; use the directory of a voter",
                ));
            }
            Some(_) if voters.iter().eq([&node]) => return Ok(None),
            Some(_) => {}
        }
        let authorities = store.authorities(&membership.ca_certificate).await?;
        let Some((authority, _)) = authorities.into_iter().find(|(_, ca)| *ca == facts.ca_certificate) else {
            return Err(refuse("it does not contain the mesh's private keys; use the directory of a voter"));
        };
        // Its own node too: the directory may be a copy.
        let probed = state.members.values().filter(|member| member.id == node || voters.contains(&member.id));
        let probes = probed
            .map(|voter| tokio::time::timeout(PROBE_TIMEOUT, probe_voter(voter, &facts.ca_certificate, &environment)));
        let running: Vec<String> = join_all(probes).await.into_iter().flatten().flatten().collect();
        if !running.is_empty() {
            let advice = "check `greylag status` there; if that mesh has no majority either, stop these nodes first";
            return Err(refuse(&format!("nodes of this mesh are running ({}): {advice}", running.join(", "))));
        }
        Ok(Some(Self { node, position, archive: Archive::new((*state).clone(), authority), store }))
    }

    /// The state to recover, still with its former members.
    pub fn state(&self) -> &ControlState {
        &self.archive.state
    }

    /// Makes the directory that of the first node of the recovered mesh, atomically.
    #[compile_once]
    pub async fn commit(self) -> Result<Restored> {
        install_archive(&self.store, Some(self.node), &self.archive).await
    }
}

fn open_directory(data_dir: &Path) -> Result<Environment, String> {
    let owner = std::fs::metadata(data_dir).map_err(|error| error.to_string())?.uid();
    // SAFETY: `geteuid` takes no arguments and cannot fail.
    if owner != 0 && unsafe { libc::geteuid() } == 0 {
        return Err(format!("its node could not read files of root; run this as the directory's owner, user {owner}"));
    }
    Environment::real(data_dir.to_owned()).map_err(|error| match error.kind() {
        std::io::ErrorKind::ResourceBusy => "its node is running; stop it first".to_owned(),
        _ => error.to_string(),
    })
}

/// Names the node at a voter's address, if one with a certificate of this CA replies: the voter itself, or the first
/// node of another recovery.
async fn probe_voter(voter: &Member, ca: &[u8], environment: &Environment) -> Option<String> {
    let (key, limits, timing) = (NodeKey::generate().ok()?, Limits::default(), Timing::default());
    for address in environment.sockets.resolve(&voter.address).await.ok()? {
        let local = match address.ip() {
            ip if ip.is_loopback() => ip,
            IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
            IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
        };
        let Ok(endpoint) = Endpoint::bind(SocketAddr::new(local, 0), &key, environment, &limits, &timing).await else {
            continue;
        };
        match endpoint.dial_with(endpoint.join_dialler(Some(fingerprint(ca))).ok()?, address).await {
            Ok(connection) => return Some(format!("{} at {}", identified(&connection).ok()?.node, voter.address)),
            Err(error) if error.code == ErrorCode::ProtocolVersion => {
                return Some(format!("one of release 0.1.0 at {}", voter.address));
            }
            Err(_) => {}
        }
    }
    None
}
