//! A request to a role actor, together with its caller.
//!
//! Calls are signed, because ractor_cluster does not tell an actor who has called it.
//!
//! INVARIANT: an actor can read the request only through [`Call::authorize`], which checks the caller, so no role can
//! omit that check.

use greylag_cluster::Mesh;
use greylag_protocol::{
    ErrorCode, MeshError, NodeId, Result, authorization,
    messages::control::{AddressedCall, CONTROL_BYTES_MAX, ControlRequest, SignedCall},
    wire,
};
use ractor::BytesConvertable;

/// Bytes for the caller and its signature, in addition to the request.
const SIGNED_BYTES_MAX: usize = CONTROL_BYTES_MAX + 256;

/// A request with the identity of its caller.
#[derive(Debug, Clone)]
pub struct Call(Origin);

#[derive(Debug, Clone)]
enum Origin {
    /// From this process.
    Here(ControlRequest),
    /// From a member that was identified by the certificate of its connection.
    Member(NodeId, ControlRequest),
    /// From the node that signed the request. A ractor_cluster session does not tell actors which node is at its other
    /// end.
    Signer(Box<SignedCall>),
    /// The caller could not be determined.
    Nobody(MeshError),
}

impl Call {
    /// Creates a call to an actor of this process.
    pub fn here(request: ControlRequest) -> Self {
        Self(Origin::Here(request))
    }

    /// Creates a call to an actor of this process on behalf of a member that its connection has identified.
    pub(crate) fn of_member(caller: NodeId, request: ControlRequest) -> Self {
        Self(Origin::Member(caller, request))
    }

    /// Creates a call to an actor of another node. GL4012 for a request over the size limit.
    pub(crate) fn signed(mesh: &Mesh, to: NodeId, request: ControlRequest) -> Result<Self> {
        let payload = wire::encode(&AddressedCall { to, request }, CONTROL_BYTES_MAX)?;
        let signature = mesh.sign(&SignedCall::signed_bytes(&payload));
        Ok(Self(Origin::Signer(Box::new(SignedCall { caller: mesh.node(), payload, signature }))))
    }

    /// Returns the request if the caller may make it. GL4016 if its join token does not allow it, GL3005 for an invalid
    /// signature.
    pub fn authorize(self, mesh: &Mesh) -> Result<ControlRequest> {
        let (caller, request) = match self.0 {
            Origin::Here(request) => return Ok(request),
            Origin::Member(caller, request) => (caller, request),
            Origin::Signer(signed) => (signed.caller, open(mesh, &signed)?),
            Origin::Nobody(error) => return Err(error),
        };
        mesh.check(caller, authorization::of_control(&request))?;
        Ok(request)
    }
}

fn open(mesh: &Mesh, signed: &SignedCall) -> Result<ControlRequest> {
    mesh.verify(signed.caller, &SignedCall::signed_bytes(&signed.payload), &signed.signature)?;
    let AddressedCall { to, request } = wire::decode(&signed.payload, CONTROL_BYTES_MAX)?;
    if to != mesh.node() {
        return Err(MeshError::new(
            ErrorCode::BadSignature,
            format!("a call for {to} was delivered to {}", mesh.node()),
        ));
    }
    Ok(request)
}

impl BytesConvertable for Call {
    /// Only signed calls are sent to other processes.
    fn into_bytes(self) -> Vec<u8> {
        match self.0 {
            Origin::Signer(signed) => wire::encode(&*signed, SIGNED_BYTES_MAX).unwrap_or_default(),
            Origin::Here(_) | Origin::Member(..) | Origin::Nobody(_) => Vec::new(),
        }
    }

    fn from_bytes(bytes: Vec<u8>) -> Self {
        Self(match wire::decode(&bytes, SIGNED_BYTES_MAX) {
            Ok(signed) => Origin::Signer(Box::new(signed)),
            Err(error) => Origin::Nobody(error),
        })
    }
}
