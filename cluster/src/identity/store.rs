//! The files that store a node's identity. Each is replaced atomically, and the order of writes makes a crash harmless
//! at any point: `node` (uuid and key) before the first message, `founding` before the first reply, `authority` before
//! `membership`, and `membership` before the certificate is used.

use std::{path::Path, sync::Arc};

use greylag_protocol::{
    ErrorCode, MeshError, MeshId, NodeId, NodeUuid, Result,
    messages::join::{Authority, Candidate, Enrolment, JoinToken},
    state::ControlState,
    wire,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::{Trust, authority::CertificateAuthority, key::NodeKey};
use crate::{
    digest::{unchanged, with_digest},
    environment::{Blocking, Disk, Environment},
};

/// Format version of all these files: two bytes, little endian. The content follows, with its digest.
pub(crate) const FILE_VERSION: u16 = 4;
const FILE_BYTES_MAX: usize = 16_000_000;

pub(crate) const NODE: &str = "node.key";
pub(crate) const MEMBERSHIP: &str = "membership";
pub(crate) const AUTHORITY: &str = "authority";
pub(crate) const FOUNDING: &str = "founding";
pub(crate) const AUTHORITIES: &str = "authorities";
pub(crate) const TRUST: &str = "trust";
/// Every release reads the first of them before it changes anything.
pub(crate) const FILES: [&str; 6] = [NODE, MEMBERSHIP, AUTHORITY, FOUNDING, AUTHORITIES, TRUST];

/// How far the node of a data directory has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DirectoryStage {
    /// No node has used the directory, or it cannot be read.
    Unused,
    /// Its node has yet to form or join a mesh.
    Joining,
    Member,
}

impl DirectoryStage {
    /// Opens no file, so the node may be running.
    pub fn of(data_dir: &Path) -> Self {
        match [NODE, MEMBERSHIP].map(|name| data_dir.join(name).exists()) {
            [_, true] => Self::Member,
            [true, false] => Self::Joining,
            [false, false] => Self::Unused,
        }
    }
}

/// A node's membership in a mesh.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    pub mesh: MeshId,
    pub node: NodeId,
    /// DER.
    pub certificate: Vec<u8>,
    pub ca_certificate: Vec<u8>,
    /// Members at enrolment, dialled until the log is replicated. An empty address cannot be dialled.
    pub members: Vec<(NodeId, String)>,
}

/// A founder's plan and its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Founding {
    pub mesh: MeshId,
    pub name: String,
    pub founded_unix_ms: u64,
    pub authority: Authority,
    pub ca_certificate: Vec<u8>,
    /// The join token shared by all founding members.
    pub token: Option<JoinToken>,
    /// In order of id.
    pub members: Vec<Founder>,
    /// The state to restore, if the mesh is restored from a snapshot.
    pub restored: Option<Box<ControlState>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub id: NodeId,
    pub candidate: Candidate,
    pub voter: bool,
    /// Known once the member has requested its certificate.
    pub public_key: Option<Vec<u8>>,
}

#[derive(Serialize, Deserialize)]
struct NodeFile {
    uuid: Uuid,
    pkcs8: Vec<u8>,
}

#[derive(Debug, Clone)]
pub(crate) struct IdentityStore {
    files: Files,
    blocking: Arc<dyn Blocking>,
}

impl IdentityStore {
    pub(crate) fn new(environment: &Environment) -> Self {
        Self { files: Files(environment.disk.clone()), blocking: environment.blocking.clone() }
    }

    /// The uuid and key of this data directory, created on first use.
    pub(crate) async fn node(&self) -> Result<(NodeUuid, NodeKey)> {
        self.run(|files| {
            if let Some(NodeFile { uuid, pkcs8 }) = files.read(NODE)? {
                return Ok((NodeUuid(uuid), NodeKey::from_pkcs8(pkcs8)?));
            }
            let (uuid, key) = (Uuid::new_v4(), NodeKey::generate()?);
            files.write(NODE, &NodeFile { uuid, pkcs8: key.pkcs8().to_vec() }, true)?;
            Ok((NodeUuid(uuid), key))
        })
        .await
    }

    pub(crate) async fn membership(&self) -> Result<Option<Membership>> {
        self.run(|files| files.read(MEMBERSHIP)).await
    }

    /// Stores this node's membership permanently.
    pub(crate) async fn enrol(&self, enrolment: Enrolment) -> Result<Membership> {
        self.run(move |files| {
            let Enrolment { mesh, node, certificate, ca_certificate, authority, members, rotation, epoch } = enrolment;
            files.write(TRUST, &Trust { epoch, ca_certificate: ca_certificate.clone(), rotation }, false)?;
            if let Some(authority) = authority {
                files.write(AUTHORITY, &authority, true)?;
            }
            let membership = Membership { mesh, node, certificate, ca_certificate, members };
            files.write(MEMBERSHIP, &membership, false)?;
            Ok(membership)
        })
        .await
    }

    /// Replaces this node's certificate on disk, before the new one is used.
    pub(crate) async fn renew(&self, certificate: Vec<u8>, ca_certificate: Vec<u8>) -> Result<Membership> {
        self.run(move |files| {
            let known: Option<Membership> = files.read(MEMBERSHIP)?;
            let known = known
                .ok_or_else(|| MeshError::internal("cannot renew the certificate of a node without a membership"))?;
            let membership = Membership { certificate, ca_certificate, ..known };
            files.write(MEMBERSHIP, &membership, false)?;
            Ok(membership)
        })
        .await
    }

    /// Replaces the stored CA keys, each with its CA certificate.
    pub(crate) async fn keep_authorities(&self, known: Vec<(Authority, Vec<u8>)>) -> Result<()> {
        self.run(move |files| files.write(AUTHORITIES, &known, true)).await
    }

    /// Stores the trusted CAs.
    pub(crate) async fn keep_trust(&self, trust: Trust) -> Result<()> {
        self.run(move |files| files.write(TRUST, &trust, false)).await
    }

    /// The trusted CAs: as last stored, or as received at enrolment.
    pub(crate) async fn trust(&self, membership: &Membership) -> Result<Trust> {
        let enrolled = Trust::enrolled(&membership.ca_certificate);
        self.run(move |files| Ok(files.read(TRUST)?.unwrap_or(enrolled))).await
    }

    /// The CA keys of this node, each with its CA certificate. Keys received at enrolment belong to the CA of that
    /// time; keys of another mesh are skipped.
    pub(crate) async fn authorities(&self, enrolled_by: &[u8]) -> Result<Vec<(Authority, Vec<u8>)>> {
        let enrolled_by = enrolled_by.to_vec();
        self.run(move |files| {
            let first: Option<Authority> = files.read(AUTHORITY)?;
            let first = first.map(|keys| (keys, enrolled_by));
            let later: Vec<(Authority, Vec<u8>)> = files.read(AUTHORITIES)?.unwrap_or_default();
            let fits = |(keys, ca): &(Authority, Vec<u8>)| CertificateAuthority::open(keys, ca).is_ok();
            Ok(first.into_iter().chain(later).filter(fits).collect())
        })
        .await
    }

    pub(crate) async fn founding(&self) -> Result<Option<Founding>> {
        self.run(|files| files.read(FOUNDING)).await
    }

    pub(crate) async fn store_founding(&self, founding: Founding) -> Result<()> {
        self.run(move |files| files.write(FOUNDING, &founding, true)).await
    }

    /// Sets the files of the member `former` aside, so that the directory is that of a fresh node.
    pub(crate) async fn set_aside(&self, former: NodeId) -> Result<()> {
        self.run(move |files| files.0.replace_identity(Some(former), &[]).map_err(|e| broken(MEMBERSHIP, &e))).await
    }

    /// Makes the directory that of a founder with this uuid and key, atomically, and sets the files of `former` aside.
    pub(crate) async fn install_founder(
        &self,
        former: Option<NodeId>,
        uuid: NodeUuid,
        key: &NodeKey,
        founding: &Founding,
    ) -> Result<()> {
        let node = NodeFile { uuid: uuid.0, pkcs8: key.pkcs8().to_vec() };
        let new = [(NODE, encode_file(&node)?), (FOUNDING, encode_file(founding)?)];
        self.run(move |files| files.0.replace_identity(former, &new).map_err(|error| broken(FOUNDING, &error))).await
    }

    /// Runs file operations off the async worker threads.
    async fn run<T: Send + 'static>(&self, work: impl FnOnce(&Files) -> Result<T> + Send + 'static) -> Result<T> {
        let files = self.files.clone();
        let (done, result) = oneshot::channel();
        let work = move || {
            // An error means that the caller has stopped waiting.
            let _ = done.send(work(&files));
        };
        self.blocking.run(Box::new(work)).await;
        result.await.unwrap_or_else(|_| Err(MeshError::internal("an operation on the data directory was cancelled")))
    }
}

#[derive(Debug, Clone)]
struct Files(Arc<dyn Disk>);

impl Files {
    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>> {
        let Some(bytes) = self.0.read(name).map_err(|error| broken(name, &error))? else { return Ok(None) };
        let damaged = |why: &str| {
            MeshError::new(ErrorCode::DataDamaged, format!("`{name}` in the data directory is damaged: {why}"))
        };
        let (version, rest) = bytes.split_first_chunk().ok_or_else(|| damaged("it is too short"))?;
        let version = u16::from_le_bytes(*version);
        if version != FILE_VERSION {
            let message = format!(
                "`{name}` in the data directory has version {version}, this release reads {FILE_VERSION}: start the \
                 release that wrote it, or use another data directory"
            );
            return Err(MeshError::new(ErrorCode::ProtocolVersion, message));
        }
        let content = unchanged(rest).ok_or_else(|| damaged("its content has changed since it was written"))?;
        wire::decode(content, FILE_BYTES_MAX).map(Some).map_err(|error| damaged(&error.message))
    }

    fn write<T: Serialize>(&self, name: &str, value: &T, secret: bool) -> Result<()> {
        self.0.write(name, &encode_file(value)?, secret).map_err(|error| broken(name, &error))
    }
}

pub(crate) fn encode_file<T: Serialize>(value: &T) -> Result<Vec<u8>> {
    let mut bytes = FILE_VERSION.to_le_bytes().to_vec();
    bytes.extend(with_digest(&wire::encode(value, FILE_BYTES_MAX)?));
    Ok(bytes)
}

pub(crate) fn broken(name: &str, error: &std::io::Error) -> MeshError {
    let full = matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded);
    let code = if full { ErrorCode::DiskFull } else { ErrorCode::Internal };
    MeshError::new(code, format!("`{name}` in the data directory: {error}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn enrolment(authority: Option<Authority>, ca_certificate: &[u8]) -> Enrolment {
        Enrolment {
            mesh: MeshId(Uuid::nil()),
            node: NodeId(3),
            certificate: vec![1],
            ca_certificate: ca_certificate.to_vec(),
            authority,
            members: vec![(NodeId(1), "a:1".into())],
            rotation: None,
            epoch: greylag_protocol::Epoch(0),
        }
    }

    #[tokio::test]
    async fn what_is_stored_is_found_again() {
        let root = tempfile::tempdir().unwrap();
        let environment = Environment::real(root.path().to_owned()).unwrap();
        let store = IdentityStore::new(&environment);
        let (uuid, key) = store.node().await.unwrap();
        let (again, same) = IdentityStore::new(&environment).node().await.unwrap();
        assert_eq!((again, same.public_key()), (uuid, key.public_key()));

        assert_eq!(store.membership().await.unwrap(), None);
        let (authority, ca) = CertificateAuthority::mint(MeshId(Uuid::nil()), 0).unwrap();
        let (_, other_ca) = CertificateAuthority::mint(MeshId(Uuid::nil()), 0).unwrap();
        let stored = store.enrol(enrolment(Some(authority.clone()), &ca)).await.unwrap();
        assert_eq!(store.membership().await.unwrap(), Some(stored.clone()));
        let renewed = store.renew(vec![2], ca.clone()).await.unwrap();
        assert_eq!(renewed, Membership { certificate: vec![2], ..stored });
        assert_eq!(store.membership().await.unwrap(), Some(renewed));
        let kept = vec![(authority.clone(), ca.clone())];
        assert_eq!(store.authorities(&ca).await.unwrap(), kept);
        assert_eq!(store.authorities(&other_ca).await.unwrap(), [], "keys of another mesh");
        let (later, later_ca) = CertificateAuthority::mint(MeshId(Uuid::nil()), 1).unwrap();
        store.keep_authorities(vec![(later.clone(), later_ca.clone()), (authority, other_ca.clone())]).await.unwrap();
        let kept = [kept, vec![(later, later_ca)]].concat();
        assert_eq!(store.authorities(&ca).await.unwrap(), kept);
        let membership = store.membership().await.unwrap().unwrap();
        let mut trust = Trust::enrolled(&ca);
        assert_eq!(store.trust(&membership).await.unwrap(), trust);
        trust.ca_certificate = other_ca;
        store.keep_trust(trust.clone()).await.unwrap();
        assert_eq!(store.trust(&membership).await.unwrap(), trust);
    }

    #[tokio::test]
    async fn a_damaged_file_or_another_version_is_an_error_not_a_fresh_start() {
        let root = tempfile::tempdir().unwrap();
        let environment = Environment::real(root.path().to_owned()).unwrap();
        let store = IdentityStore::new(&environment);
        store.node().await.unwrap();
        let whole = environment.disk.read(NODE).unwrap().unwrap();
        let flipped = (2..whole.len()).map(|at| {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            (bytes, ErrorCode::DataDamaged)
        });
        let cut = (0..whole.len()).map(|length| (whole[..length].to_vec(), ErrorCode::DataDamaged));
        for (content, code) in flipped.chain(cut).chain([(vec![7, 0], ErrorCode::ProtocolVersion)]) {
            environment.disk.write(NODE, &content, true).unwrap();
            assert_eq!(store.node().await.map(|(uuid, _)| uuid).unwrap_err().code, code);
        }
    }
}
