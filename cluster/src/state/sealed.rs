//! Commands for sealed credentials, and the choice of the nodes that get their keys.
//!
//! Every node that could become a source's edge gets a key, because the present edge may be lost without warning.
//!
//! INVARIANT: a key is stored only for a node whose labels and join token let it serve the source.

use std::collections::BTreeMap;

use greylag_protocol::{
    MeshError, Result,
    ids::{NodeId, SourceName},
    state::{ControlState, Member, MemberStatus, Role, SEALED_BYTES_MAX, SealedSecret, SealedSecrets, SourceSpec},
};

use super::{change::Change, checks::check_version};
use crate::placement::fits;

/// Most nodes that a credential is sealed for. No source has more edges.
const RECIPIENTS_MAX: usize = 64;
/// Nodes that no longer fit the source keep their keys up to this number, so that a change of labels can be undone.
const KEYS_MAX: usize = 2 * RECIPIENTS_MAX;
/// A wrapped key consists of an ephemeral public key and the encrypted data key.
const WRAPPED_KEY_BYTES: usize = 32 + 32 + CIPHER_BYTES;
/// Encryption adds a tag and a nonce.
const CIPHER_BYTES: usize = 28;
/// Most sealed options of one source.
const OPTIONS_MAX: usize = 3;

/// Lists the public keys of the nodes that can serve a source. If there are too many, its edges come first.
pub fn list_recipients(state: &ControlState, source: &SourceName) -> BTreeMap<NodeId, Vec<u8>> {
    let Some(declared) = state.sources.get(source) else { return BTreeMap::new() };
    let role = Role::Edge(source.clone());
    let mut members: Vec<&Member> =
        state.members.values().filter(|member| fits(member, &role, &declared.spec.labels)).collect();
    members.sort_by_key(|member| (!state.holds(member.id, &role), member.status != MemberStatus::Up));
    members.iter().take(RECIPIENTS_MAX).map(|member| (member.id, member.public_key.clone())).collect()
}

/// Lists the recipients that lack the key of a credential.
pub fn list_awaiting(state: &ControlState, source: &SourceName, secret: &SealedSecret) -> BTreeMap<NodeId, Vec<u8>> {
    let mut recipients = list_recipients(state, source);
    recipients.retain(|node, _| !secret.wrapped_keys.contains_key(node));
    recipients
}

pub(super) fn put_secret(
    state: &mut ControlState,
    source: &SourceName,
    version: u64,
    option: &str,
    secret: &SealedSecret,
) -> Result<Change> {
    let is_repeated = state.find_sealed(source, option).is_some_and(|known| known.id == secret.id);
    let mut stored = SealedSecret::default();
    stored.id = secret.id;
    stored.ciphertext.clone_from(&secret.ciphertext);
    add_keys(&mut stored, &secret.wrapped_keys, &list_recipients(state, source));
    let refuse = |why: &str| {
        MeshError::invalid_resource(format!("option `{option}` cannot be sealed: {why}")).of_source(source.clone())
    };
    let declared = state.sources.get_mut(source).ok_or_else(|| refuse("the source was dropped"))?;
    if is_repeated {
        return Ok(Change::Source { version: declared.version, changed: false });
    }
    check_version(&format!("source `{source}`"), declared.version, Some(version))?;
    let options = declared.spec.list_sealed_options();
    if !options.contains(&option)
        || options.len() > OPTIONS_MAX
        || stored.ciphertext.len() > SEALED_BYTES_MAX + CIPHER_BYTES
    {
        return Err(refuse(&format!("a source can declare {OPTIONS_MAX} sealed options of {SEALED_BYTES_MAX} bytes")));
    }
    if stored.wrapped_keys.is_empty() {
        return Err(refuse("no member can serve the source; let a node with its labels join first"));
    }
    let secrets = state.sealed.entry(source.clone()).or_default();
    if option == "url" {
        // The other credentials were sealed for the server of the former URL.
        secrets.clear();
    }
    secrets.insert(option.to_owned(), stored);
    declared.version += 1;
    state.unreached.remove(source);
    Ok(Change::Source { version: declared.version, changed: true })
}

pub(super) fn share_secret(
    state: &mut ControlState,
    node: NodeId,
    source: &SourceName,
    option: &str,
    id: u64,
    wrapped_keys: &BTreeMap<NodeId, Vec<u8>>,
) -> Change {
    let recipients = list_recipients(state, source);
    let secret = state.sealed.get_mut(source).and_then(|secrets| secrets.get_mut(option));
    let Some(secret) = secret.filter(|secret| secret.id == id && secret.wrapped_keys.contains_key(&node)) else {
        return Change::None;
    };
    let before = secret.wrapped_keys.clone();
    add_keys(secret, wrapped_keys, &recipients);
    secret.wrapped_keys.retain(|holder, _| state.members.contains_key(holder));
    if secret.wrapped_keys.len() > KEYS_MAX {
        secret.wrapped_keys.retain(|holder, _| recipients.contains_key(holder));
    }
    Change::made_if(secret.wrapped_keys != before)
}

/// No key is replaced, so one edge cannot take the credential from another.
fn add_keys(
    secret: &mut SealedSecret,
    wrapped_keys: &BTreeMap<NodeId, Vec<u8>>,
    recipients: &BTreeMap<NodeId, Vec<u8>>,
) {
    for (node, wrapped) in wrapped_keys {
        if recipients.contains_key(node) && wrapped.len() == WRAPPED_KEY_BYTES {
            secret.wrapped_keys.entry(*node).or_insert_with(|| wrapped.clone());
        }
    }
}

/// Deletes the credentials of options that are no longer `sealed`.
pub(super) fn forget_unused(sealed: &mut SealedSecrets, spec: &SourceSpec) {
    if let Some(secrets) = sealed.get_mut(&spec.name) {
        secrets.retain(|option, _| spec.list_sealed_options().contains(&option.as_str()));
    }
    sealed.retain(|_, secrets| !secrets.is_empty());
}

/// Returns what a restricted edge gets: the credentials of the sources that it serves, and those that it has to pass on
/// because no live edge has them. A node states its own labels, so fitting a source is not enough.
pub(super) fn outline_secrets(state: &ControlState, node: NodeId) -> SealedSecrets {
    let mut part = SealedSecrets::new();
    for (source, secrets) in &state.sealed {
        let role = Role::Edge(source.clone());
        let edges = state.live_holders(&role);
        for (option, secret) in secrets {
            let has_key = |holder: &NodeId| secret.wrapped_keys.contains_key(holder);
            let hands_over = has_key(&node) && !edges.is_empty() && !edges.iter().any(has_key);
            if state.holds(node, &role) || hands_over {
                let mut outline = secret.clone();
                outline.wrapped_keys.retain(|holder, _| *holder == node);
                outline.awaited_by = list_awaiting(state, source, secret);
                part.entry(source.clone()).or_default().insert(option.clone(), outline);
            }
        }
    }
    part
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use greylag_protocol::state::{Command, Resource};

    use super::*;
    use crate::state::{
        apply,
        fixture::{form, source},
    };

    fn wrap(nodes: &[u64], byte: u8) -> BTreeMap<NodeId, Vec<u8>> {
        nodes.iter().map(|node| (NodeId(*node), vec![byte; WRAPPED_KEY_BYTES])).collect()
    }

    /// Nodes 1 to 3 can serve the source, and node 4 cannot. The password is sealed for nodes 1 and 2.
    fn seal() -> (ControlState, SourceName, SealedSecret) {
        let mut state = ControlState::default();
        let mut spec = source("shop");
        spec.options = ["password", "url"].map(|option| (option.to_owned(), "sealed".to_owned())).into();
        apply(&mut state, &form(1..=4));
        apply(&mut state, &Command::put(Resource::Source(spec.clone())));
        state.members.values_mut().take(3).for_each(|member| member.labels.clone_from(&spec.labels));
        let mut secret = SealedSecret::default();
        secret.wrapped_keys = wrap(&[1, 2], 0);
        put_secret(&mut state, &spec.name, 1, "password", &secret).unwrap();
        (state, spec.name, secret)
    }

    #[test]
    fn a_holder_can_only_add_keys_for_nodes_that_fit() {
        let (mut state, shop, _) = seal();
        let before = state.clone();
        for (sender, id, receivers) in [(1, 0, [2, 4]), (3, 0, [3, 3]), (1, 7, [3, 3])] {
            share_secret(&mut state, NodeId(sender), &shop, "password", id, &wrap(&receivers, 9));
            assert_eq!(state, before);
        }
        share_secret(&mut state, NodeId(1), &shop, "password", 0, &wrap(&[3], 0));
        assert_eq!(state.find_sealed(&shop, "password").unwrap().wrapped_keys, wrap(&[1, 2, 3], 0));
    }

    #[test]
    fn sealing_can_be_repeated_and_a_new_url_deletes_the_password() {
        let (mut state, shop, secret) = seal();
        let before = state.clone();
        put_secret(&mut state, &shop, 1, "password", &secret).unwrap();
        assert!(put_secret(&mut state, &shop, 1, "url", &secret).is_err());
        assert_eq!(state, before);
        put_secret(&mut state, &shop, 2, "url", &secret).unwrap();
        assert!(state.find_sealed(&shop, "password").is_none());
    }

    #[test]
    fn a_restricted_edge_gets_a_secret_only_to_serve_or_to_hand_over() {
        let (mut state, shop, _) = seal();
        for (edge, informed) in [(1, vec![1]), (2, vec![2]), (3, vec![1, 2, 3])] {
            state.held.insert(Role::Edge(shop.clone()), [NodeId(edge)].into());
            let found = (1..=4).filter(|node| !outline_secrets(&state, NodeId(*node)).is_empty());
            assert_eq!(Vec::from_iter(found), informed);
        }
    }
}
