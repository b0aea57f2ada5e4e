//! Names of earlier releases that still work: the one table of them, and the Rust items that this crate had.
//! A crate that needs code for an alias has it in its own module `deprecated`.
//!
//! INVARIANT: an alias permits nothing that its current name does not. Entries are never removed or reordered.

#![expect(deprecated, reason = "this module defines what is deprecated")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    ErrorCode,
    state::{self, AttributeKind, GovernanceSettings, Resource, SourceSpec, TagPlace},
    step::Step,
};

/// Where a name is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Surface<'a> {
    /// Dotted, in files, environment variables and flags.
    ConfigKey,
    /// Of this table in the schema `system`.
    SystemColumn(&'a str),
    /// Of this metric.
    MetricLabel(&'a str),
    /// A dotted path in the JSON of an audit record.
    AuditField,
    /// In the text of a policy.
    PolicyAttribute,
}

/// A deprecated name, and the current one that it stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alias {
    pub surface: Surface<'static>,
    pub old: &'static str,
    pub new: &'static str,
}

pub const ALIASES: &[Alias] = &[
    Alias::new(Surface::ConfigKey, "door.certificate", "gateway.certificate"),
    Alias::new(Surface::ConfigKey, "door.key", "gateway.key"),
    Alias::new(Surface::ConfigKey, "door.client_ca", "gateway.client_ca"),
    Alias::new(Surface::ConfigKey, "door.require_client_certificate", "gateway.require_client_certificate"),
    Alias::new(Surface::ConfigKey, "door.advertise", "flight.advertise"),
    Alias::new(Surface::ConfigKey, "gateway.advertise", "flight.advertise"),
    Alias::new(Surface::ConfigKey, "limits.door_connections_max", "limits.gateway_connections_max"),
    Alias::new(Surface::SystemColumn("nodes"), "door", "gateway"),
    Alias::new(Surface::SystemColumn("queries"), "door", "gateway"),
    Alias::new(Surface::SystemColumn("queries"), "healing_us", "repair_us"),
    Alias::new(Surface::SystemColumn("audit"), "door", "gateway"),
    Alias::new(Surface::MetricLabel("greylag_statements_total"), "door", "gateway"),
    Alias::new(Surface::AuditField, "door", "gateway"),
    Alias::new(Surface::AuditField, "who.request_id", "who.claimed.request_id"),
    Alias::new(Surface::PolicyAttribute, "context.framework", "principal.framework"),
];

impl Alias {
    const fn new(surface: Surface<'static>, old: &'static str, new: &'static str) -> Self {
        Self { surface, old, new }
    }
}

pub fn list_aliases(surface: Surface<'_>) -> impl Iterator<Item = &'static Alias> {
    ALIASES.iter().filter(move |alias| surface == alias.surface)
}

/// `None` unless `name` is deprecated.
pub fn find_current_name(surface: Surface<'_>, name: &str) -> Option<&'static str> {
    list_aliases(surface).find(|alias| alias.old == name).map(|alias| alias.new)
}

/// Decodes bytes that a gateway gave to a client before fields had names, such as a job handle. `T` must not be
/// recursive, and the caller limits the length.
pub fn decode_positional<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::take_from_bytes(bytes).ok().and_then(|(value, rest)| rest.is_empty().then_some(value))
}

/// What `AdminCall::CheckPolicy` assumes to exist.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckBeside {
    pub attributes: BTreeMap<String, AttributeKind>,
    pub tags: BTreeMap<String, Vec<TagPlace>>,
}

impl CheckBeside {
    pub(crate) fn into_resources(self) -> Vec<Resource> {
        let attributes = self.attributes.into_iter().map(|(name, kind)| Resource::Attribute { name, kind });
        let tags = self.tags.into_iter().filter(|(_, places)| !places.is_empty());
        attributes.chain(tags.map(|(tag, places)| Resource::Tag { tag, places })).collect()
    }
}

/// A resource without its name, as the first release's clients expect it in the reply `Resource`.
#[deprecated(note = "use `state::Resource`")]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResourceContent {
    Source(SourceSpec),
    Policy(String),
    Tag(Vec<TagPlace>),
    Attribute(AttributeKind),
    Governance(Box<GovernanceSettings>),
    Quota(u64),
}

impl ResourceContent {
    /// `None` for the kinds that came later.
    pub fn from_resource(resource: Resource) -> Option<Self> {
        Some(match resource {
            Resource::Source(spec) => Self::Source(spec),
            Resource::Policy { text, .. } => Self::Policy(text),
            Resource::Tag { places, .. } => Self::Tag(places),
            Resource::Attribute { kind, .. } => Self::Attribute(kind),
            Resource::Governance(settings) => Self::Governance(settings),
            Resource::Quota { limit, .. } => Self::Quota(limit),
            _ => return None,
        })
    }
}

#[deprecated(note = "use `state::ResourceId`")]
pub type ResourceId = state::ResourceId;

#[expect(non_upper_case_globals, reason = "it was a variant")]
impl ErrorCode {
    #[deprecated(note = "use `ErrorCode::GatewayFull`")]
    pub const DoorFull: Self = Self::GatewayFull;
}

#[expect(non_upper_case_globals, reason = "it was a variant")]
impl Step {
    #[deprecated(note = "use `Step::Repair`")]
    pub const Healing: Self = Self::Repair;
}

/// The former name of [`crate::resume`].
pub mod prefix {
    pub use crate::resume::{Digest, Replay, content};

    #[deprecated(note = "use `resume::ResumePoint`")]
    pub type Prefix = crate::resume::ResumePoint;
}
