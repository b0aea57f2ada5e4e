//! Newtypes for all ids and names used on the wire or in the log, so that different kinds cannot be mixed up.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Id of a member, assigned by the replicated log and never reused. Starts at 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct NodeId(pub u64);

/// Identity of a data directory, created before the node has an id. A wiped disk gets a new one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeUuid(pub Uuid);

/// Identity of a mesh, created by its founder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MeshId(pub Uuid);

/// One execution of a statement at one coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QueryId(pub Uuid);

/// A statement in the background, under the id given to its client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(pub Uuid);

/// Version of the replicated control state: the number of commands that changed it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct Epoch(pub u64);

/// Follows a statement through all nodes involved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TraceId(pub u128);

/// One SQL text for one source within a query. `ordinal` counts from 0 in plan order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SubqueryId {
    pub query: QueryId,
    pub ordinal: u32,
}

/// One attempt at one partition of a sub-query. `attempt` counts from 1 and is incremented before anything else is
/// done, so that frames of older attempts can be recognized and dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AttemptId {
    pub subquery: SubqueryId,
    pub partition: u32,
    pub attempt: u32,
}

/// Name of a source: the first part of `source.schema.table`. Lower-case letters, digits and `_`, at most 63, not
/// starting with a digit, and not a reserved name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
#[serde(try_from = "String", into = "String")]
#[schema(pattern = "^[a-z_][a-z0-9_]{0,62}$")]
pub struct SourceName(String);

/// Maximum length of a source name, bytes. This is PostgreSQL's identifier limit, so names work with every gateway.
pub const SOURCE_NAME_BYTES_MAX: usize = 63;

/// Reserved catalog and schema names.
pub const RESERVED_NAMES: [&str; 3] = ["greylag", "system", "information_schema"];

impl SourceName {
    /// The error says which rule the name breaks.
    pub(crate) fn check_name(name: String) -> Result<Self, String> {
        let starts_well = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
        let all_well = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
        if !starts_well || !all_well || name.len() > SOURCE_NAME_BYTES_MAX {
            return Err(format!(
                "source name `{name}` must be 1-{SOURCE_NAME_BYTES_MAX} lower-case letters, digits or `_`, not starting with a digit"
            ));
        }
        if RESERVED_NAMES.contains(&name.as_str()) {
            return Err(format!("source name `{name}` is reserved"));
        }
        Ok(Self(name))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<SourceName> for String {
    fn from(name: SourceName) -> String {
        name.0
    }
}

impl fmt::Display for SourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

macro_rules! display_uuid {
    ($($t:ty),*) => {$(
        impl fmt::Display for $t {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result { self.0.fmt(f) }
        }
        impl FromStr for $t {
            type Err = uuid::Error;
            fn from_str(s: &str) -> Result<Self, uuid::Error> { Uuid::from_str(s).map(Self) }
        }
    )*};
}
display_uuid!(NodeUuid, MeshId, QueryId);

impl fmt::Display for SubqueryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.query, self.ordinal)
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}#{}", self.subquery, self.partition, self.attempt)
    }
}
