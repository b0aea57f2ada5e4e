//! The resources that administrators declare, their names, and where the state has them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{
    AttributeKind, Contract, ControlState, Dashboard, Description, GlossaryTerm, Governance, GovernanceSettings,
    Organisation, Pool, QuotaKey, SourceSpec, TagPlace, Trigger, User, View,
};
use crate::{MeshError, Result, SourceName};

/// A declared resource with its whole content, current or desired. All of them are put, checked, deleted and shown in
/// the same way. API keys and tokens are not among them, because the mesh creates their secrets, and registers are not,
/// because they are compared and set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resource {
    Source(SourceSpec),
    Policy {
        id: String,
        /// In Cedar.
        text: String,
    },
    Tag {
        tag: String,
        places: Vec<TagPlace>,
    },
    /// An attribute of principals, which policies can use by name.
    Attribute {
        name: String,
        kind: AttributeKind,
    },
    Governance(Box<GovernanceSettings>),
    Quota {
        key: QuotaKey,
        /// Micro-credits per period, or statements per second.
        limit: u64,
    },
    View(Box<View>),
    Term(GlossaryTerm),
    Description(Description),
    Dashboard(Dashboard),
    Contract(Box<Contract>),
    Organisation(Box<Organisation>),
    Trigger(Box<Trigger>),
    User(Box<User>),
    Pool(Box<Pool>),
}

/// Identifies a declared resource.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ResourceId {
    Source(SourceName),
    Policy(String),
    Tag(String),
    Attribute(String),
    /// The governance settings, of which there is one set.
    Governance,
    Quota(QuotaKey),
    View(String),
    Term(String),
    Description(String),
    Dashboard(String),
    Contract(String),
    Organisation(String),
    Trigger(String),
    User(String),
    Pool(String),
}

impl Resource {
    pub fn id(&self) -> ResourceId {
        match self {
            Self::Source(spec) => ResourceId::Source(spec.name.clone()),
            Self::Policy { id, .. } => ResourceId::Policy(id.clone()),
            Self::Tag { tag, .. } => ResourceId::Tag(tag.clone()),
            Self::Attribute { name, .. } => ResourceId::Attribute(name.clone()),
            Self::Governance(_) => ResourceId::Governance,
            Self::Quota { key, .. } => ResourceId::Quota(key.clone()),
            Self::View(view) => ResourceId::View(view.name.clone()),
            Self::Term(term) => ResourceId::Term(term.name.clone()),
            Self::Description(description) => ResourceId::Description(description.name.clone()),
            Self::Dashboard(dashboard) => ResourceId::Dashboard(dashboard.name.clone()),
            Self::Contract(contract) => ResourceId::Contract(contract.name.clone()),
            Self::Organisation(organisation) => ResourceId::Organisation(organisation.name.clone()),
            Self::Trigger(trigger) => ResourceId::Trigger(trigger.name.clone()),
            Self::User(user) => ResourceId::User(user.name.clone()),
            Self::Pool(pool) => ResourceId::Pool(pool.name.clone()),
        }
    }

    /// Order in which several resources are applied: dependencies first.
    pub fn turn(&self) -> u8 {
        match self {
            Self::Governance(_) => 0,
            Self::Attribute { .. } | Self::Organisation(_) | Self::User(_) => 1,
            Self::Source(_) => 2,
            Self::Tag { .. } => 3,
            Self::Policy { .. } => 4,
            // A contract has to be there for the first refresh of its view.
            Self::Quota { .. } | Self::Contract(_) => 5,
            Self::View(_) => 6,
            Self::Term(_) => 7,
            Self::Description(_) => 8,
            Self::Dashboard(_) | Self::Trigger(_) => 9,
            // A pool comes after those that contain it.
            Self::Pool(pool) => u8::try_from(10 + pool.name.matches('.').count()).unwrap_or(u8::MAX),
        }
    }
}

/// `policy doctors`, `quota clinic per day`.
impl fmt::Display for ResourceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Governance => f.write_str(self.get_kind()),
            _ => write!(f, "{} {}", self.get_kind(), self.split_name().1),
        }
    }
}

impl ResourceId {
    /// The kinds whose resources have a name and can be dropped: all but `governance`.
    pub const NAMED_KINDS: [&str; 14] = [
        "source",
        "policy",
        "tag",
        "attribute",
        "quota",
        "view",
        "term",
        "description",
        "dashboard",
        "contract",
        "organisation",
        "trigger",
        "user",
        "pool",
    ];

    pub const KINDS: [&str; 15] = [
        "source",
        "policy",
        "tag",
        "attribute",
        "governance",
        "quota",
        "view",
        "term",
        "description",
        "dashboard",
        "contract",
        "organisation",
        "trigger",
        "user",
        "pool",
    ];

    /// One of [`Self::KINDS`].
    pub fn get_kind(&self) -> &'static str {
        self.split_name().0
    }

    pub fn split_name(&self) -> (&'static str, &dyn fmt::Display) {
        match self {
            Self::Governance => ("governance", &""),
            Self::Source(name) => ("source", name),
            Self::Policy(name) => ("policy", name),
            Self::Tag(name) => ("tag", name),
            Self::Attribute(name) => ("attribute", name),
            Self::Quota(name) => ("quota", name),
            Self::View(name) => ("view", name),
            Self::Term(name) => ("term", name),
            Self::Description(name) => ("description", name),
            Self::Dashboard(name) => ("dashboard", name),
            Self::Contract(name) => ("contract", name),
            Self::Organisation(name) => ("organisation", name),
            Self::Trigger(name) => ("trigger", name),
            Self::User(name) => ("user", name),
            Self::Pool(name) => ("pool", name),
        }
    }

    /// `kind` is one of [`Self::KINDS`]. A quota is named `ORGANISATION/PERIOD` or `ORGANISATION/AGENT/PERIOD`. GL6002
    /// for anything else.
    pub fn named(kind: &str, name: &str) -> Result<Self> {
        Ok(match kind {
            "source" => Self::Source(SourceName::new(name)?),
            "policy" => Self::Policy(name.to_owned()),
            "tag" => Self::Tag(name.to_owned()),
            "attribute" => Self::Attribute(name.to_owned()),
            "governance" => Self::Governance,
            "view" => Self::View(name.to_owned()),
            "term" => Self::Term(name.to_owned()),
            "description" => Self::Description(name.to_owned()),
            "dashboard" => Self::Dashboard(name.to_owned()),
            "contract" => Self::Contract(name.to_owned()),
            "organisation" => Self::Organisation(name.to_owned()),
            "trigger" => Self::Trigger(name.to_owned()),
            "user" => Self::User(name.to_owned()),
            "pool" => Self::Pool(name.to_owned()),
            "quota" => Self::Quota(QuotaKey::named(name).ok_or_else(|| {
                MeshError::invalid_resource(format!(
                    "`{name}` is not `ORGANISATION/PERIOD`; periods are second, hour, day and month"
                ))
            })?),
            other => return Err(MeshError::invalid_resource(format!("there are no resources of kind `{other}`"))),
        })
    }
}

impl ControlState {
    /// All declared resources, dependencies first.
    pub fn resources(&self) -> Vec<Resource> {
        let Governance { policies, tags, attributes, quotas, .. } = &self.governance;
        let ids = std::iter::once(ResourceId::Governance)
            .chain(attributes.keys().cloned().map(ResourceId::Attribute))
            .chain(self.organisations.keys().cloned().map(ResourceId::Organisation))
            .chain(self.governance.users.keys().cloned().map(ResourceId::User))
            .chain(self.sources.keys().cloned().map(ResourceId::Source))
            .chain(tags.keys().cloned().map(ResourceId::Tag))
            .chain(policies.keys().cloned().map(ResourceId::Policy))
            .chain(quotas.quotas.keys().cloned().map(ResourceId::Quota))
            .chain(self.contracts.keys().cloned().map(ResourceId::Contract));
        // Views after those that they use.
        let mut views: Vec<&View> = self.views.values().map(|view| &view.value).collect();
        views.sort_by_key(|view| view.query.as_ref().map_or(0, |query| query.depth));
        let ids = ids.chain(views.into_iter().map(|view| ResourceId::View(view.name.clone())));
        let ids = ids
            .chain(self.metadata.terms.keys().cloned().map(ResourceId::Term))
            .chain(self.metadata.descriptions.keys().cloned().map(ResourceId::Description))
            .chain(self.metadata.dashboards.keys().cloned().map(ResourceId::Dashboard))
            .chain(self.triggers.keys().cloned().map(ResourceId::Trigger))
            .chain(self.pools.keys().cloned().map(ResourceId::Pool));
        ids.filter_map(|id| self.resource(&id)).collect()
    }

    /// A declared resource as it is now. `None`: it does not exist.
    pub fn resource(&self, id: &ResourceId) -> Option<Resource> {
        let Governance { policies, tags, attributes, settings, quotas, .. } = &self.governance;
        Some(match id.clone() {
            ResourceId::Source(name) => Resource::Source(self.sources.get(&name)?.spec.clone()),
            ResourceId::Policy(id) => Resource::Policy { text: policies.get(&id)?.text.clone(), id },
            ResourceId::Tag(tag) => Resource::Tag { places: tags.get(&tag)?.value.clone(), tag },
            ResourceId::Attribute(name) => Resource::Attribute { kind: *attributes.get(&name)?, name },
            ResourceId::Governance => Resource::Governance(Box::new(settings.value.clone())),
            ResourceId::Quota(key) => Resource::Quota { limit: quotas.quotas.get(&key)?.limit?, key },
            ResourceId::View(name) => Resource::View(Box::new(self.views.get(&name)?.value.clone())),
            ResourceId::Term(name) => Resource::Term(self.metadata.terms.get(&name)?.value.clone()),
            ResourceId::Description(name) => {
                Resource::Description(self.metadata.descriptions.get(&name)?.value.clone())
            }
            ResourceId::Dashboard(name) => Resource::Dashboard(self.metadata.dashboards.get(&name)?.value.clone()),
            ResourceId::Contract(name) => Resource::Contract(Box::new(self.contracts.get(&name)?.value.clone())),
            ResourceId::Trigger(name) => Resource::Trigger(Box::new(self.triggers.get(&name)?.value.clone())),
            ResourceId::User(name) => Resource::User(Box::new(self.governance.users.get(&name)?.value.clone())),
            ResourceId::Pool(name) => Resource::Pool(Box::new(self.pools.get(&name)?.value.clone())),
            ResourceId::Organisation(name) => {
                Resource::Organisation(Box::new(self.organisations.get(&name)?.value.clone()))
            }
        })
    }
}
