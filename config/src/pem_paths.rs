//! Finds the PEM files that a configuration file names by relative paths. It reads none of them.
//!
//! INVARIANT: a path that exists in the working directory keeps that meaning, as in every earlier release.

use std::path::{Path, PathBuf};

use crate::node::NodeConfig;

/// Points each path that `file` has set at the folder of `file`, if only that folder has it.
pub(crate) fn find_beside_file(config: &mut NodeConfig, file: &Path, is_set_in_file: impl Fn(&str) -> bool) {
    for (key, path) in list_pem_paths(config) {
        let beside = file.with_file_name(&*path);
        if is_set_in_file(key) && !path.exists() && beside.exists() {
            *path = beside;
        }
    }
}

fn list_pem_paths(config: &mut NodeConfig) -> impl Iterator<Item = (&'static str, &mut PathBuf)> {
    let mut paths = vec![
        ("gateway.certificate", &mut config.gateway.certificate),
        ("gateway.key", &mut config.gateway.key),
        ("gateway.client_ca", &mut config.gateway.client_ca),
        ("model.ca", &mut config.model.ca),
        ("embeddings.ca", &mut config.embeddings.ca),
        ("traces.ca", &mut config.traces.ca),
        ("lineage.ca", &mut config.lineage.ca),
        ("vault.ca", &mut config.vault.ca),
    ];
    paths.extend(config.identity.ldap.iter_mut().map(|directory| ("identity.ldap.ca", &mut directory.ca)));
    paths.extend(config.identity.issuers.iter_mut().map(|issuer| ("identity.issuers", &mut issuer.jwks_ca)));
    paths.into_iter().filter_map(|(key, path)| Some((key, path.as_mut()?)))
}
