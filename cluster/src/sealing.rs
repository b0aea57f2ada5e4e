//! Encrypts a source's credential for nodes, and opens it on one of them. docs/secrets.md has the format.
//!
//! The key agreement is X25519 with the nodes' Ed25519 keys, as in libsodium's conversion. A second key for each node
//! would have to be published first, which a node that is down cannot do.
//!
//! INVARIANT: a credential opens only with the options that it was sealed with, so whoever can change a source cannot
//! have its password sent to another server.

use std::collections::BTreeMap;

use curve25519_dalek::{MontgomeryPoint, edwards::CompressedEdwardsY};
use greylag_protocol::{
    MeshError, Result,
    ids::NodeId,
    state::{SealedSecret, SecretText, SourceSpec},
};

use crate::{cipher::Cipher, identity::key::NodeKey};

/// The options that may change after a credential was sealed. They are a part of the format: a name that is added here
/// must be one that no source could have before.
const UNBOUND_OPTIONS: [&str; 7] =
    ["cache_ttl", "connections_max", "join_keys", "schemas", "user_role", "user_role_issuers", "wide_decimals"];

/// The key with which one credential is encrypted.
pub struct DataKey([u8; 32]);

/// Encrypts the value of an option for the nodes with these public keys.
pub fn seal_secret(
    spec: &SourceSpec,
    option: &str,
    value: &SecretText,
    recipients: &BTreeMap<NodeId, Vec<u8>>,
) -> Result<SealedSecret> {
    let key = DataKey(rand::random());
    let mut secret = SealedSecret::default();
    secret.id = rand::random();
    secret.ciphertext = Cipher::derive(&key.0, &write_binding(spec, option))?.encrypt(0, value.expose().into())?;
    secret.wrapped_keys = key.wrap_for_all(recipients);
    Ok(secret)
}

/// Encodes what a sealed credential is bound to. The tables of a REST source are left out: they cannot leave its
/// endpoint.
pub fn write_binding(spec: &SourceSpec, option: &str) -> Vec<u8> {
    let mut texts = vec!["greylag sealed secret 1", spec.name.as_str(), &spec.kind, option];
    for (name, value) in &spec.options {
        let is_of_table = spec.kind == "rest" && name.contains('.');
        if !is_of_table && !UNBOUND_OPTIONS.contains(&name.as_str()) {
            texts.extend([name.as_str(), value]);
        }
    }
    texts.iter().flat_map(|text| format!("{}:{text}", text.len()).into_bytes()).collect()
}

impl DataKey {
    /// Returns `None` if the key was wrapped for another node, or is damaged.
    pub(crate) fn unwrap_with(node_key: &NodeKey, wrapped: &[u8]) -> Option<Self> {
        let (ephemeral, message) = wrapped.split_first_chunk()?;
        let ephemeral = MontgomeryPoint(*ephemeral);
        let shared = ephemeral.mul_clamped(node_key.derive_scalar()?);
        let cipher = derive_wrapping(&shared, &ephemeral, node_key.public_key())?;
        cipher.decrypt(0, message.to_vec())?.try_into().ok().map(Self)
    }

    /// Encrypts this key for each node. A node with an unusable public key is left out, so that it stops no other.
    pub fn wrap_for_all(&self, recipients: &BTreeMap<NodeId, Vec<u8>>) -> BTreeMap<NodeId, Vec<u8>> {
        recipients.iter().filter_map(|(node, public_key)| Some((*node, self.wrap_for(public_key)?))).collect()
    }

    fn wrap_for(&self, public_key: &[u8]) -> Option<Vec<u8>> {
        let recipient = CompressedEdwardsY::from_slice(public_key).ok()?.decompress()?.to_montgomery();
        let scalar = rand::random();
        let ephemeral = MontgomeryPoint::mul_base_clamped(scalar);
        let cipher = derive_wrapping(&recipient.mul_clamped(scalar), &ephemeral, public_key)?;
        Some([&ephemeral.0[..], &cipher.encrypt(0, self.0.to_vec()).ok()?].concat())
    }

    /// GL6002 if the source's options are not those that the credential was sealed with.
    pub fn open_secret(&self, spec: &SourceSpec, option: &str, secret: &SealedSecret) -> Result<String> {
        let value = Cipher::derive(&self.0, &write_binding(spec, option))?.decrypt(0, secret.ciphertext.clone());
        let changed = || MeshError::invalid_resource("the source's options have changed since it was sealed");
        value.and_then(|value| String::from_utf8(value).ok()).ok_or_else(changed)
    }
}

/// Returns `None` after an agreement with a point of small order, whose result everybody knows (RFC 7748, 6.1).
fn derive_wrapping(shared: &MontgomeryPoint, ephemeral: &MontgomeryPoint, public_key: &[u8]) -> Option<Cipher> {
    if *shared == MontgomeryPoint([0; 32]) {
        return None;
    }
    Cipher::derive(&shared.0, &[b"greylag sealed key 1", &ephemeral.0[..], public_key].concat()).ok()
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use super::*;

    /// Python's `cryptography` has sealed this fixture for a throw-away key, by the format in docs/secrets.md.
    const NODE_KEY: &str = "3051020101300506032b65700422042007070707070707070707070707070707070707070707070707070707\
        07070707812100ea4a6c63e29c520abef5507b132ec5f9954776aebebe7b92421eea691446d22c";
    const WRAPPED_KEY: &str = "d4d60138ead8cc7a0f817fb33eac580503cc714f810e96ef13c1b6d8ec1e7204c97ec11d29587d0367ab9029\
        f7ed105065fd5a19a6f2bc24aa71b2350fb8fa56a0b4fb42afdc2f4546bb9ffd5568fe1b000102030405060708090a0b";
    const CIPHERTEXT: &str = "3e79d14aed955529b52132db66b21fdc22d003bde6576694d8000102030405060708090a0b";

    fn declare(name: &str, more: &[(&str, &str)]) -> SourceSpec {
        let options = [("host", "db"), ("password", "sealed")].iter().chain(more);
        let options = options.map(|(option, value)| ((*option).to_owned(), (*value).to_owned())).collect();
        SourceSpec {
            name: name.parse().unwrap(),
            kind: "postgres".into(),
            options,
            labels: BTreeMap::new(),
            replicas: 1,
        }
    }

    #[test]
    fn the_stored_format_opens_only_for_its_source_and_options() {
        let node_key = NodeKey::from_pkcs8(hex::decode(NODE_KEY).unwrap()).unwrap();
        let key = DataKey::unwrap_with(&node_key, &hex::decode(WRAPPED_KEY).unwrap()).unwrap();
        let mut secret = SealedSecret::default();
        secret.ciphertext = hex::decode(CIPHERTEXT).unwrap();
        let open = |name, more, option| key.open_secret(&declare(name, more), option, &secret).ok();
        assert_eq!(open("shop", &[("schemas", "a")], "password").unwrap(), "change me");
        assert_eq!(open("shop", &[("host", "other")], "password"), None);
        assert_eq!(open("shop", &[("tls", "disable")], "password"), None);
        assert_eq!(open("shop", &[], "token"), None);
        assert_eq!(open("other", &[], "password"), None);
    }

    #[test]
    fn only_its_node_unwraps_a_key() {
        let [own, other] = [(); 2].map(|()| NodeKey::generate().unwrap());
        let key = DataKey([9; 32]);
        let wrapped = key.wrap_for(own.public_key()).unwrap();
        assert_eq!(DataKey::unwrap_with(&own, &wrapped).unwrap().0, key.0);
        assert!(DataKey::unwrap_with(&other, &wrapped).is_none());
        assert!(DataKey::unwrap_with(&own, &wrapped[..31]).is_none());
        assert!(key.wrap_for(&[0; 32]).is_none(), "a point of small order was accepted");
    }
}
