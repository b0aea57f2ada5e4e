//! The document of a trigger.

use std::collections::BTreeMap;

use greylag_protocol::{
    principal::{Principal, PrincipalKind, attribute},
    state::{Condition, Trigger},
};
use serde::{Deserialize, Serialize};

use crate::{scheduled::Interval, yaml::Fault};

const THOUSAND: f64 = 1_000.0;
const THRESHOLD: f64 = 0.5;
const EVERY_MS: u64 = 60_000;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TriggerDocument {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sql: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    similar_to: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    threshold: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    principal: Option<PrincipalDocument>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    check_every: Option<Interval>,
    url: String,
    secret: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tls_ca: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct PrincipalDocument {
    id: String,
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    organisation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acts_for: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    groups: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    attributes: BTreeMap<String, String>,
}

impl TriggerDocument {
    pub(crate) fn read_trigger(self) -> Result<Trigger, Fault> {
        let Self { name, sql, similar_to, threshold, principal, check_every, url, secret, tls_ca } = self;
        let condition = match (sql, similar_to, threshold.unwrap_or(THRESHOLD)) {
            (Some(_), None, _) if threshold.is_some() => return Err(Fault::new("threshold", "needs `similar_to`")),
            (Some(sql), None, _) => Condition::Rows { sql: sql.trim().trim_end_matches(';').to_owned() },
            (None, Some(text), share @ 0.001..=1.0) => {
                Condition::Similar { text, threshold: (share * THOUSAND).round() as u32 }
            }
            (None, Some(_), _) => return Err(Fault::new("threshold", "must be from 0.001 to 1")),
            _ => return Err(Fault::new("sql", "set either `sql` or `similar_to`")),
        };
        let (principal, every_ms) =
            (principal.map(read_principal).transpose()?, check_every.map_or(EVERY_MS, |of| of.0));
        Ok(Trigger { name, condition, principal, every_ms, url, secret, tls_ca })
    }
}

impl From<Trigger> for TriggerDocument {
    fn from(Trigger { name, condition, principal, every_ms, url, secret, tls_ca }: Trigger) -> Self {
        let (sql, similar_to, threshold) = match condition {
            Condition::Rows { sql } => (Some(sql), None, None),
            Condition::Similar { text, threshold } => (None, Some(text), Some(f64::from(threshold) / THOUSAND)),
        };
        let (principal, check_every) = (principal.map(write_principal), Some(Interval(every_ms)));
        Self { name, sql, similar_to, threshold, principal, check_every, url, secret, tls_ca }
    }
}

fn read_principal(document: PrincipalDocument) -> Result<Principal, Fault> {
    let PrincipalDocument { id, kind, organisation, acts_for, roles, groups, mut attributes } = document;
    let kind = match kind.as_deref() {
        None | Some("person") => PrincipalKind::Person,
        Some("agent") => PrincipalKind::Agent,
        Some("service") => PrincipalKind::Service,
        Some(_) => return Err(Fault::new("principal", "its `kind` must be person, agent or service")),
    };
    attributes.extend(organisation.map(|name| (attribute::ORGANISATION.to_owned(), name)));
    attributes.extend(acts_for.map(|person| (attribute::ACTS_FOR.to_owned(), person)));
    let mut principal = Principal { id, kind, roles, attributes };
    groups.iter().for_each(|group| principal.join_group(group));
    Ok(principal)
}

fn write_principal(principal: Principal) -> PrincipalDocument {
    let groups = principal.groups().map(str::to_owned).collect();
    let Principal { id, kind, roles, mut attributes } = principal;
    attributes.retain(|name, _| !name.starts_with(attribute::GROUP_PREFIX));
    let [organisation, acts_for] = [attribute::ORGANISATION, attribute::ACTS_FOR].map(|name| attributes.remove(name));
    PrincipalDocument { id, kind: Some(kind.as_str().to_owned()), organisation, acts_for, roles, groups, attributes }
}
