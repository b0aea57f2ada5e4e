//! Organisations that manage a part of the mesh. A resource's name says whose it is, so none can take another's names,
//! and a refusal tells nothing of what exists.
//!
//! INVARIANT: a prefix has neither `_` nor `/`, so no name belongs to two organisations.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    ControlState, MEMORIES, Resource, ResourceId, SEALED, SECRET_OPTIONS, SourceSpec, Trigger, qualify_view,
    refers_to_vault,
};
use crate::{
    MeshError, Result,
    principal::Principal,
    vault::{VAULT_PREFIX, VaultReference},
};

const TLS_FILES: [&str; 3] = ["tls_ca", "tls_cert", "tls_key"];

/// What the mesh grants to the sources of an organisation.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Organisation {
    /// As in credentials.
    pub name: String,
    pub prefix: String,
    /// Folders, on the edges' disks or as URLs of object stores.
    pub paths: Vec<String>,
    /// `env:NAME`, `env:BEGINNING*`, `file:` with a file or folder, or `vault:` with a path.
    pub secrets: Vec<String>,
    /// `host` or `host:port`, exactly as sources write them.
    pub hosts: Vec<String>,
    /// Of ADBC.
    pub drivers: Vec<String>,
    /// Each of its sources has these, and so runs only on such nodes.
    pub labels: BTreeMap<String, String>,
}

impl Organisation {
    pub fn has_member(&self, principal: &Principal) -> bool {
        principal.organisation() == Some(&self.name)
    }

    pub fn owns(&self, id: &ResourceId) -> bool {
        match id {
            ResourceId::Source(name) => self.owns_identifier(name.as_str()),
            ResourceId::View(name) => self.owns_identifier(name),
            ResourceId::Policy(name) | ResourceId::Tag(name) | ResourceId::Trigger(name) => self.owns_name(name),
            ResourceId::Description(name) | ResourceId::Contract(name) => self.owns_subject(name),
            ResourceId::Attribute(_)
            | ResourceId::Governance
            | ResourceId::Quota(_)
            | ResourceId::Term(_)
            | ResourceId::Dashboard(_)
            | ResourceId::User(_)
            | ResourceId::Pool(_)
            | ResourceId::Organisation(_) => false,
        }
    }

    /// A name in SQL: `sales` or `sales_orders`. Also each that begins so, up to a dot.
    pub fn owns_identifier(&self, name: &str) -> bool {
        name.strip_prefix(&self.prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', '.']))
    }

    /// Any other name: `sales/readers`.
    pub fn owns_name(&self, name: &str) -> bool {
        let is_plain = |rest: &str| rest.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        name.split_once('/').is_some_and(|(prefix, rest)| prefix == self.prefix && !rest.is_empty() && is_plain(rest))
    }

    /// The full name of a source, table, view or column.
    pub fn owns_subject(&self, name: &str) -> bool {
        self.owns_identifier(name.strip_prefix(&qualify_view("")).unwrap_or(name))
    }

    /// GL2003 if the resource would use something that was not granted.
    pub fn check_grants(&self, resource: &Resource) -> Result<()> {
        match resource {
            Resource::Source(spec) => self.check_source(spec),
            Resource::Trigger(trigger) => self.check_trigger(trigger),
            _ => Ok(()),
        }
    }

    fn check_trigger(&self, Trigger { name, url, secret, tls_ca, .. }: &Trigger) -> Result<()> {
        let grants_ca = tls_ca.as_ref().is_none_or(|path| self.grants_secret(&format!("file:{path}")));
        if self.grants_url(url) && self.grants_secret(secret) && grants_ca {
            return Ok(());
        }
        Err(self.refuse(&format!("trigger `{name}`: its webhook goes beyond the organisation's `hosts` or `secrets`")))
    }

    fn check_source(&self, spec: &SourceSpec) -> Result<()> {
        let refuse = |why: String| Err(self.refuse(&format!("source `{}`: {why}", spec.name)));
        if let Some((label, value)) = self.labels.iter().find(|(label, value)| spec.labels.get(*label) != Some(value)) {
            return refuse(format!("it needs the label `{label}: {value}`"));
        }
        for (key, value) in &spec.options {
            let (is_granted, list) = match key.as_str() {
                "path" => (self.paths.iter().any(|root| is_below(value, root)), "paths"),
                "host" => {
                    let port = spec.options.get("port").map(|port| format!(":{port}")).unwrap_or_default();
                    (self.hosts.contains(&format!("{value}{port}")), "hosts")
                }
                "endpoint" | "oauth2_server_uri" => (self.grants_url(value), "hosts"),
                "locations" => {
                    (value.split(',').map(str::trim).all(|url| url == "ignore" || self.grants_url(url)), "hosts")
                }
                "catalog" if spec.kind == "iceberg" => (self.grants_url(value), "hosts"),
                "driver" => (self.drivers.contains(value), "drivers"),
                "credentials" if value != "keys" => return refuse("it cannot use the machine's identity".into()),
                MEMORIES => return refuse("only a source of the mesh can store memories".into()),
                "url" | "service_account_key" if value == SEALED => {
                    return refuse(format!("it cannot seal a `{key}`, which could name any host"));
                }
                key if SECRET_OPTIONS.contains(&key) && value == SEALED => continue,
                key if SECRET_OPTIONS.contains(&key) || refers_to_vault(key, value) => {
                    (self.grants_secret(value), "secrets")
                }
                key if TLS_FILES.contains(&key) => (self.grants_secret(&format!("file:{value}")), "secrets"),
                _ => continue,
            };
            if !is_granted {
                return refuse(format!("option `{key}` is not among the organisation's `{list}`"));
            }
        }
        Ok(())
    }

    fn grants_secret(&self, reference: &str) -> bool {
        if let Ok(VaultReference { path, .. }) = VaultReference::parse(reference) {
            let mut roots = self.secrets.iter().filter_map(|granted| granted.strip_prefix(VAULT_PREFIX));
            return roots.any(|root| is_below(path, root));
        }
        self.secrets.iter().any(|granted| match granted.strip_suffix('*').filter(|_| granted.starts_with("env:")) {
            Some(beginning) => reference.starts_with(beginning),
            None => is_below(reference, granted),
        })
    }

    fn grants_url(&self, url: &str) -> bool {
        let is_scheme = |text: &str| text.chars().all(|c| c.is_ascii_lowercase() || c == '+');
        let rest = url.split_once("://").filter(|(scheme, _)| is_scheme(scheme)).map(|(_, rest)| rest);
        self.hosts.iter().any(|host| rest.and_then(|rest| rest.split('/').next()) == Some(host))
    }

    /// Each step from a granted folder down to a source's local `path`. A link among them could lead anywhere.
    pub fn list_path_steps<'a>(&self, spec: &'a SourceSpec) -> Vec<&'a str> {
        let path = spec.options.get("path").filter(|path| path.starts_with('/')).map_or("", String::as_str);
        let roots = self.paths.iter().filter(|root| is_below(path, root));
        let trusted = roots.map(|root| root.trim_end_matches('/').len()).min().unwrap_or_default();
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        ends.map(|end| path[..end].trim_end_matches('/')).filter(|step| step.len() > trusted).collect()
    }

    pub fn refuse(&self, why: &str) -> MeshError {
        MeshError::denied(format!("{why} (organisation `{}`)", self.name))
    }
}

/// `%` and `\` can become dots and slashes in a URL.
fn is_below(path: &str, root: &str) -> bool {
    path.strip_prefix(root.trim_end_matches('/')).is_some_and(|rest| {
        (rest.is_empty() || rest.starts_with('/'))
            && !rest.contains(|c: char| c.is_control() || c == '%' || c == '\\')
            && rest.split('/').all(|step| step.trim() != "..")
    })
}

impl ControlState {
    pub fn find_owner(&self, id: &ResourceId) -> Option<&Organisation> {
        self.organisations.values().map(|known| &known.value).find(|known| known.owns(id))
    }

    /// See [`Organisation::owns_subject`]. `None`: it is the mesh's own.
    pub fn find_organisation(&self, subject: &str) -> Option<&Organisation> {
        self.organisations.values().map(|known| &known.value).find(|known| known.owns_subject(subject))
    }

    /// An organisation's view would otherwise take the place of a table of that name for everybody.
    pub fn shows_view(&self, name: &str, reader: &Principal) -> bool {
        reader.is_admin() || self.find_organisation(name).is_none_or(|owner| owner.has_member(reader))
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;
    use crate::SourceName;

    fn build_sales() -> Organisation {
        let list = |text: &str| text.split(' ').map(str::to_owned).collect();
        Organisation {
            prefix: "sales".into(),
            paths: list("/srv/sales/ s3://lake/sales"),
            secrets: list("env:SALES_* env:ONE file:/keys/sales"),
            hosts: list("db api:8443"),
            drivers: list("duckdb"),
            ..Organisation::default()
        }
    }

    fn build_source(options: &str) -> SourceSpec {
        let options = options.split(',').filter_map(|pair| pair.split_once('='));
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let (name, kind) = (SourceName::new("sales").unwrap(), "iceberg".into());
        SourceSpec { name, kind, options, labels: [].into(), replicas: 1 }
    }

    #[test]
    fn a_source_uses_only_what_was_granted() {
        let granted = "path=/srv/sales path=/srv/sales/a..b/*.csv path=s3://lake/sales/x url=env:SALES_DB \
            token=env:ONE password=file:/keys/sales/db tls_key=/keys/sales/k host=db host=api,port=8443 \
            endpoint=https://api:8443/v1 catalog=https://db driver=duckdb credentials=keys";
        let refused = "path=/srv/sales2 path=/srv/sales* path=/srv/sales/../hr path=s3://lake/sales/%2e%2e/hr \
            path=s3://lake/sales/.\t./hr path=/srv url=env:HR_DB token=env:ONE2 password=file:/keys/sales/../hr \
            tls_key=/keys/hr tls_ca=/srv/sales/ca host=db,port=1 host=api host=/run/postgresql endpoint=https://api \
            endpoint=https://db@other endpoint=https://db.other endpoint=https:other/://db catalog=https://other \
            driver=snowflake credentials=instance memories=true";
        for (cases, is_granted) in [(granted, true), (refused, false)] {
            for options in cases.split(' ') {
                assert_eq!(build_sales().check_source(&build_source(options)).is_ok(), is_granted, "{options}");
            }
        }
    }

    #[test]
    fn names_belong_to_their_whole_prefix() {
        let sales = build_sales();
        for name in ["sales", "sales_eu.main.t", "sales_*.*.*", "greylag.views.sales_top.total"] {
            assert!(sales.owns_subject(name), "{name}");
        }
        for name in ["salesforce", "sales*.*.*", "*", "hr.sales.t", "greylag.views.top", "greylag.system.sales"] {
            assert!(!sales.owns_subject(name), "{name}");
        }
        let names = ["sales/a-b", "sales/", "sales-a", "sales/a@hr.example", "salesforce/a"];
        assert_eq!(names.map(|name| sales.owns_name(name)), [true, false, false, false, false]);
        assert_eq!(sales.list_path_steps(&build_source("path=/srv/sales/a/b")), ["/srv/sales/a", "/srv/sales/a/b"]);
    }
}
