//! The join protocol, for callers without a certificate.
//!
//! One connection carries one bi-stream, one request and one reply, each a `Join` frame of at most [`JOIN_BYTES_MAX`]
//! bytes. The token's secret is never sent. The joiner signs the TLS exporter of this connection with a key derived
//! from the secret. Members know only the public key, so none of them can use the token to join. The seed proves with
//! its certificate that it belongs to the mesh whose CA is pinned in the token. Before the mesh has formed there is no
//! CA to pin, so the seed proves with an HMAC over the same exporter that it knows the secret too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    error::MeshError,
    ids::{Epoch, MeshId, NodeId, NodeUuid},
    state::Rotation,
};

/// Maximum size of a request or reply, bytes.
pub const JOIN_BYTES_MAX: usize = 64 << 10;
/// TLS exporter label of the proofs.
pub const JOIN_EXPORTER_LABEL: &[u8] = b"EXPORTER-greylag-join";

/// `gl1.<sha256 of the CA certificate, hex, or ->.<id>.<secret, hex of 16 bytes>`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    pub ca_pin: Option<[u8; 32]>,
    pub id: String,
    pub secret: Vec<u8>,
}

impl std::fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinToken").field("id", &self.id).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinRequest {
    pub token_id: String,
    /// Ed25519 signature over the exporter, with the key derived from the token's secret.
    pub signature: Vec<u8>,
    pub body: JoinBody,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinBody {
    /// Requests the receiver's state, and whether a mesh has formed.
    Hello(Candidate),
    /// Requests membership. `csr` is a PKCS#10 request, DER; only its key is used.
    Enrol { candidate: Candidate, csr: Vec<u8> },
}

/// A node that is not a member yet, described by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidate {
    pub mesh_name: String,
    pub expect: u32,
    pub uuid: NodeUuid,
    pub name: String,
    /// `host:port` under which other nodes reach it.
    pub address: String,
    pub labels: BTreeMap<String, String>,
    /// `host:port` of its Flight SQL server, if it has one.
    pub gateway: Option<String>,
    pub outbound_only: bool,
    /// Other nodes without a mesh that it knows of, and itself, sorted.
    pub knows: Vec<NodeUuid>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinReply {
    /// HMAC-SHA256(secret, "seed" || exporter); all zero if the sender does not know the secret.
    pub proof: [u8; 32],
    pub body: JoinReplyBody,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinReplyBody {
    /// No mesh has formed here yet.
    Fresh {
        me: Candidate,
        /// Candidates from which this node has heard recently, so that one common seed is enough for all to find each
        /// other.
        others: Vec<Candidate>,
    },
    /// A mesh exists: enrol with this node or one of these members.
    Formed {
        mesh: MeshId,
        members: Vec<String>,
    },
    Enrolled(Box<Enrolment>),
    /// This node cannot sign: try one of these instead (`host:port`).
    AskOthers(Vec<String>),
    Refused(MeshError),
}

/// Everything that makes a candidate a member. It is stored durably before it is used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    pub mesh: MeshId,
    pub node: NodeId,
    /// DER.
    pub certificate: Vec<u8>,
    pub ca_certificate: Vec<u8>,
    /// The CA's private keys, protected only by this connection. Sent to founding voters only, so that each of them can
    /// enrol others if the founder is lost. Later voters request them (see `authority`).
    pub authority: Option<Authority>,
    /// Members to dial, with their addresses.
    pub members: Vec<(NodeId, String)>,
    /// Set during a CA rotation: signatures by which the old and the new CA certify each other.
    pub rotation: Option<Rotation>,
    /// Epoch of the state described here.
    pub epoch: Epoch,
}

/// Private keys of the mesh, PKCS#8 DER. Kept in files of mode 0600, never in the log, never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub ca_key: Vec<u8>,
    /// Ed25519, signs bearer tokens.
    pub bearer_key: Vec<u8>,
}

impl std::fmt::Debug for Authority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Authority(..)")
    }
}
