//! Ensures that a new credential grants no more than the credential it was created with.
//!
//! A bearer token lists the credentials it was created with, and each call that uses it checks them again. It has at
//! most their scopes, can be used only from the networks of the keys among them, and becomes invalid when one of them
//! does. An API key is independent and stays valid until it is revoked itself: only its scopes and networks are
//! limited, once, at creation.

use greylag_protocol::{
    ErrorCode, MeshError, Result,
    principal::{Principal, attribute},
    state::{Governance, Network},
};

/// Longest chain of credentials that were each created with the next.
const MADE_WITH_MAX: usize = 8;

/// Limits a new bearer token to what its creator may do. Fails with GL2007 for a scope that the creator's credential
/// lacks.
pub(super) fn limit_token(maker: &Principal, principal: &mut Principal) -> Result<()> {
    if principal.attributes.contains_key(attribute::MADE_WITH) {
        return Err(MeshError::invalid_resource(format!(
            "attribute `{}` is set by the mesh itself",
            attribute::MADE_WITH
        )));
    }
    match (maker.attributes.get(attribute::SCOPES), principal.attributes.get(attribute::SCOPES)) {
        (Some(scopes), None) => {
            principal.attributes.insert(attribute::SCOPES.into(), scopes.clone());
        }
        (_, Some(requested)) => check_scopes(maker, requested.split(' '))?,
        (None, None) => {}
    }
    let is_ours = |credential: &&str| credential.starts_with("key:") || credential.starts_with("bearer:");
    let made_with: Vec<&str> = maker.credentials().filter(is_ours).collect();
    if made_with.len() > MADE_WITH_MAX {
        return Err(MeshError::invalid_resource(format!(
            "at most {MADE_WITH_MAX} bearer tokens can be created from one another in a row"
        )));
    }
    if !made_with.is_empty() {
        principal.attributes.insert(attribute::MADE_WITH.into(), made_with.join(" "));
    }
    Ok(())
}

/// Fails with GL2007 for a scope that the creator's own credential lacks.
pub(super) fn check_scopes<'a>(maker: &Principal, mut requested: impl Iterator<Item = &'a str>) -> Result<()> {
    match requested.find(|scope| !maker.has_scope(scope)) {
        Some(scope) => {
            let message = format!("a credential without the scope `{scope}` cannot create one that has it");
            Err(MeshError::new(ErrorCode::ScopeMissing, message))
        }
        None => Ok(()),
    }
}

/// Returns the networks of a new key. Requested networks must lie within those of the creator's key, else GL2006;
/// without a request, the new key gets the networks of that key.
pub(super) fn limit_networks(state: &Governance, maker: &Principal, requested: Vec<Network>) -> Result<Vec<Network>> {
    let keys = maker.credentials().filter_map(|credential| state.keys.get(credential.strip_prefix("key:")?));
    let bounds: Vec<&Vec<Network>> = keys.map(|key| &key.networks).filter(|networks| !networks.is_empty()).collect();
    let networks = match bounds.first() {
        Some(nearest) if requested.is_empty() => (*nearest).clone(),
        _ => requested,
    };
    let covered = |network: &&Network| bounds.iter().all(|bound| bound.iter().any(|outer| outer.covers(network)));
    if let Some(outside) = networks.iter().find(|network| !covered(network)) {
        let message = format!("a key that cannot be used from all of {outside} cannot create one that can");
        return Err(MeshError::new(ErrorCode::AddressRefused, message));
    }
    Ok(networks)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use greylag_protocol::{principal::PrincipalKind, state::ApiKey};

    use super::*;

    fn principal(attributes: &[(&str, &str)]) -> Principal {
        let attributes = attributes.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Principal { id: "ci".into(), kind: PrincipalKind::Service, roles: vec!["admin".into()], attributes }
    }

    #[test]
    fn a_token_is_good_for_no_more_than_what_it_was_made_with() {
        let key = principal(&[("credential", "key:1"), ("scopes", "describe manage")]);
        let made = |maker: &Principal, requested: &[(&str, &str)]| {
            let mut token = principal(requested);
            limit_token(maker, &mut token).map(|()| token).map_err(|error| error.code)
        };
        let token = made(&key, &[]).unwrap();
        assert_eq!((token.attribute("scopes"), token.attribute("made_with")), (Some("describe manage"), Some("key:1")));
        assert_eq!(made(&key, &[("scopes", "manage")]).unwrap().attribute("scopes"), Some("manage"));
        assert_eq!(made(&key, &[("scopes", "manage query")]), Err(ErrorCode::ScopeMissing));
        assert_eq!(made(&key, &[("made_with", "key:2")]), Err(ErrorCode::InvalidResource));
        let mut maker = Principal { attributes: token.attributes, ..key };
        maker.attributes.insert("credential".into(), "bearer:2".into());
        assert_eq!(made(&maker, &[]).unwrap().attribute("made_with"), Some("bearer:2 key:1"));
        let outside = principal(&[("credential", "jwt:https://issuer.example")]);
        assert_eq!(made(&outside, &[]).unwrap(), principal(&[]));
        let chain = ["bearer:x"; MADE_WITH_MAX].join(" ");
        assert!(made(&principal(&[("credential", "bearer:y"), ("made_with", &chain)]), &[]).is_err());
    }

    #[test]
    fn a_key_is_used_from_where_its_maker_is() {
        let networks = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<Network>>();
        let key = |id: &str, allowed: &[&str]| {
            let key = ApiKey {
                id: id.into(),
                secret_hash: [0; 32],
                principal: principal(&[]),
                scopes: [].into(),
                networks: networks(allowed),
                created_unix_ms: 0,
                expires_unix_ms: None,
                revoked_unix_ms: None,
                last_used_unix_ms: None,
            };
            (id.to_owned(), key)
        };
        let keys = [key("near", &["10.0.0.0/8", "::1"]), key("free", &[])].into();
        let state = Governance { keys, ..Governance::default() };
        let made = |credential: &str, requested: &[&str]| {
            let maker = principal(&[("credential", "bearer:1"), ("made_with", credential)]);
            limit_networks(&state, &maker, networks(requested)).map_err(|error| error.code)
        };
        assert_eq!(made("key:near", &[]), Ok(networks(&["10.0.0.0/8", "::1"])));
        assert_eq!(made("key:near", &["10.1.0.0/16"]), Ok(networks(&["10.1.0.0/16"])));
        assert_eq!(made("key:near", &["10.1.0.0/16", "0.0.0.0/0"]), Err(ErrorCode::AddressRefused));
        assert_eq!(made("key:free", &["0.0.0.0/0"]), Ok(networks(&["0.0.0.0/0"])));
        assert_eq!(made("key:free", &[]), Ok(vec![]));
    }
}
