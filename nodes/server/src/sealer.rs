//! Seals tickets with the node's own Ed25519 key. Every gateway of the mesh accepts them for as long as the node is a
//! member.
//!
//! Most tickets come back to the gateway that issued them. It remembers their signatures and does not verify them
//! again. Whether the issuer is a member is checked each time.

use greylag_cluster::{Mesh, identity::key};
use greylag_gateways::flight::ticket::Sealer;
use greylag_governance::identity::{SignatureHash, VerifiedSignatures};
use greylag_protocol::NodeId;

/// The nodes of a mesh, as issuers of tickets.
pub trait Issuers: Send + Sync + 'static {
    fn own_id(&self) -> NodeId;
    /// Signs with this node's key.
    fn sign(&self, bytes: &[u8]) -> Vec<u8>;
    /// `None` if the node is not a member.
    fn public_key(&self, node: NodeId) -> Option<Vec<u8>>;
}

impl Issuers for Mesh {
    fn own_id(&self) -> NodeId {
        self.node()
    }

    fn sign(&self, bytes: &[u8]) -> Vec<u8> {
        Mesh::sign(self, bytes)
    }

    fn public_key(&self, node: NodeId) -> Option<Vec<u8>> {
        self.state().member(node).map(|member| member.public_key.clone())
    }
}

/// A seal is the issuer's id and its signature.
pub struct MeshSealer<I = Mesh> {
    issuers: I,
    verified: VerifiedSignatures,
}

impl<I: Issuers> MeshSealer<I> {
    pub fn new(issuers: I) -> Self {
        Self { issuers, verified: VerifiedSignatures::default() }
    }
}

impl<I: Issuers> Sealer for MeshSealer<I> {
    fn seal(&self, payload: &[u8]) -> greylag_protocol::Result<Vec<u8>> {
        let (node, text) = (self.issuers.own_id(), signed_text(payload));
        let signature = self.issuers.sign(&text);
        if let Some(public_key) = self.issuers.public_key(node) {
            self.verified.insert(SignatureHash::new(&[&public_key, &text, &signature]));
        }
        Ok([node.0.to_le_bytes().as_slice(), &signature].concat())
    }

    fn is_genuine(&self, payload: &[u8], seal: &[u8]) -> bool {
        let Some((node, signature)) = seal.split_first_chunk() else { return false };
        let Some(public_key) = self.issuers.public_key(NodeId(u64::from_le_bytes(*node))) else { return false };
        let text = signed_text(payload);
        let hash = SignatureHash::new(&[&public_key, &text, signature]);
        let genuine = self.verified.contains(&hash) || key::verify(&public_key, &text, signature).is_ok();
        if genuine {
            self.verified.insert(hash);
        }
        genuine
    }
}

/// Starts with the purpose, so that no other signature by the node's key is valid as a seal.
fn signed_text(payload: &[u8]) -> Vec<u8> {
    [b"greylag ticket\0".as_slice(), payload].concat()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::{
        collections::BTreeMap,
        sync::{Arc, Mutex},
    };

    use greylag_cluster::identity::NodeKey;

    use super::*;

    type Members = Arc<Mutex<BTreeMap<NodeId, Vec<u8>>>>;

    struct Node {
        id: NodeId,
        key: NodeKey,
        members: Members,
    }

    impl Issuers for Node {
        fn own_id(&self) -> NodeId {
            self.id
        }
        fn sign(&self, bytes: &[u8]) -> Vec<u8> {
            self.key.sign(bytes)
        }
        fn public_key(&self, node: NodeId) -> Option<Vec<u8>> {
            self.members.lock().unwrap().get(&node).cloned()
        }
    }

    /// The gateway of a new member.
    fn gateway(members: &Members, id: u64) -> MeshSealer<Node> {
        let (id, key) = (NodeId(id), NodeKey::generate().unwrap());
        members.lock().unwrap().insert(id, key.public_key().to_vec());
        MeshSealer::new(Node { id, key, members: members.clone() })
    }

    #[test]
    fn a_ticket_is_good_at_every_gateway_until_its_issuer_is_removed() {
        let members = Members::default();
        let (issuer, other) = (gateway(&members, 1), gateway(&members, 2));
        let seal = issuer.seal(b"ticket").unwrap();
        for gateway in [&issuer, &other, &other] {
            assert!(gateway.is_genuine(b"ticket", &seal));
        }
        members.lock().unwrap().remove(&NodeId(1));
        for gateway in [&issuer, &other] {
            assert!(!gateway.is_genuine(b"ticket", &seal));
        }
    }

    #[test]
    fn a_ticket_with_one_changed_bit_is_refused_though_the_original_is_known() {
        let members = Members::default();
        let (issuer, other) = (gateway(&members, 1), gateway(&members, 2));
        let seal = issuer.seal(b"ticket").unwrap();
        assert!(other.is_genuine(b"ticket", &seal));
        for gateway in [&issuer, &other] {
            for bit in 0..8 * seal.len() {
                let mut changed = seal.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert!(!gateway.is_genuine(b"ticket", &changed), "bit {bit}");
            }
            assert!(!gateway.is_genuine(b"tickes", &seal) && !gateway.is_genuine(b"ticket", &seal[..7]));
            assert!(gateway.is_genuine(b"ticket", &seal));
        }
    }

    #[test]
    fn a_gateway_does_not_verify_its_own_signatures() {
        let members = Members::default();
        let issuer = gateway(&members, 1);
        let signature = issuer.issuers.sign(&signed_text(b"ticket"));
        let hash = SignatureHash::new(&[issuer.issuers.key.public_key(), &signed_text(b"ticket"), &signature]);
        assert!(!issuer.verified.contains(&hash));
        issuer.seal(b"ticket").unwrap();
        assert!(issuer.verified.contains(&hash));
    }
}
