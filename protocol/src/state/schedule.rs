//! Scheduled runs in the log: refreshes of materialized views, and checks of contracts and triggers. They do not change
//! the epoch.
//!
//! INVARIANT: a subject has at most one open run. It stays open until a node ends it or the subject is declared anew.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Capture, ControlState, Finding, Firing, View, qualify_view};
use crate::{
    MeshError, NodeId,
    name::TableName,
    principal::{Principal, PrincipalKind, attribute},
    schema::WireSchema,
};

/// The credential of an organisation's runs. No caller can choose its own.
pub const SCHEDULER_CREDENTIAL: &str = "scheduler";

impl Principal {
    /// Whether this principal is named like that of the mesh's own runs, or of an organisation's. A key can have such a
    /// name too, so the name alone must grant nothing.
    pub fn is_named_scheduler(&self) -> bool {
        self.kind == PrincipalKind::Service
            && self.issuer().is_none()
            && self.id.rsplit('/').next() == Some(SCHEDULER_CREDENTIAL)
    }

    /// Whether a statement of this principal that comes from this gateway is one of the scheduler's runs.
    pub fn is_scheduler_at(&self, origin: &str) -> bool {
        origin == SCHEDULER_CREDENTIAL && self.is_named_scheduler()
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// Of the run that began last. Ids follow the clock, so they also grow after a restore.
    pub last_id: u64,
    /// The greatest [`Publication::sequence`] when that run began.
    pub sequence: u64,
    pub requested: Option<Extent>,
    pub open: Option<OpenRun>,
    pub last: Option<EndedRun>,
    pub published: Option<Publication>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Extent {
    AsDeclared,
    /// Also of an incremental view.
    Whole,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenRun {
    pub id: u64,
    pub extent: Extent,
    pub began_unix_ms: u64,
    pub node: NodeId,
    /// How often a node has taken it; 1 for the first.
    pub claims: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndedRun {
    pub id: u64,
    pub began_unix_ms: u64,
    pub ended_unix_ms: u64,
    pub error: Option<MeshError>,
    pub findings: Vec<Finding>,
}

/// The version of a materialized view's table that statements read, and what it was made of.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    /// Set by the log, which orders the publications of all views better than their nodes' clocks would. A view that
    /// follows a table proposes its former number if it has no news, so that the views which read it do not run.
    pub sequence: u64,
    pub stored: StoredVersion,
    /// Also those behind other materialized views. Sorted.
    pub inputs: Vec<Input>,
    /// See `Contract::freshness_column`.
    pub fresh_unix_ms: Option<u64>,
    pub published_unix_ms: u64,
    /// A digest of what the rows needed of other materialized views. An increment is added only to the same basis.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub basis: String,
    /// The last run that may have changed rows below the watermark. It is `None` if an earlier release has published.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewritten_by: Option<u64>,
    /// The rows have all that their inputs had at this time. It is `None` below `Level::WRITES`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_unix_ms: Option<u64>,
    /// It is set if the view follows a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capture: Option<Capture>,
}

impl Publication {
    /// Returns the age of the rows. It is `None` if that is not known.
    pub fn measure_age_ms(&self, now_unix_ms: u64) -> Option<u64> {
        Some(now_unix_ms.saturating_sub(self.read_unix_ms?))
    }
}

/// A committed version of a table in a writable source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredVersion {
    pub number: u64,
    /// As in `Pin::version`.
    pub name: String,
    /// The run that has committed it; 0 for a new table.
    pub run: u64,
    /// A digest of its query and inputs. Rows are added only to rows of the same.
    pub fingerprint: String,
    /// The greatest value that the growing column has had: a number, days or microseconds.
    pub watermark: Option<i64>,
    pub rows: u64,
    /// Whether its commit has left all rows below the former watermark as they were.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub only_grew: bool,
}

/// A table whose rows have gone into a materialized view. Policies are decided on it even while its source is away.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    pub table: TableName,
    pub columns: WireSchema,
    /// The columns that were read, sorted.
    pub read: Vec<String>,
    /// `None` if the rows were stored below `Level::GOVERNANCE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<InputOrigin>,
}

/// What the name of an input stood for when its rows were read. An empty digest matches nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InputOrigin {
    /// A digest of where the source is, and of the table's identity there.
    pub table: String,
    /// A digest of the policies and tags that can concern the table.
    pub rules: String,
    /// A digest of each view that the rows have passed through, by the view's name. One input has them for all.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub views: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunCommand {
    /// Makes a run due, unless one of this extent has begun since `after`.
    Request { after: u64, extent: Extent },
    /// Begins the run after `after` if `claims` is 0. Otherwise takes over that run, if it still has so many.
    Claim { after: u64, claims: u32, node: NodeId, now_unix_ms: u64 },
    /// Ignored unless the run is open with so many claims.
    End { claims: u32, run: Box<EndedRun>, published: Option<Box<Publication>> },
    /// What a trigger's check has found. Ignored unless the run is open, and the outbox still has the mark `after`.
    Fire { run: u64, after: u64, mark: u64, checked_unix_ms: u64, firings: Vec<Firing> },
    /// The receiver has accepted this firing.
    Deliver { id: String },
    /// The published rows breach the view's contract, and are no longer served. Ignored unless this run is open.
    Withdraw { run: u64 },
}

impl ControlState {
    /// The materialized view that is a schedule's subject.
    pub fn find_materialized(&self, subject: &str) -> Option<&View> {
        let view = &self.views.get(subject.strip_prefix(&qualify_view(""))?)?.value;
        view.materialized.is_some().then_some(view)
    }

    /// What a materialized view has published in this table.
    pub fn find_publication(&self, table: &TableName) -> Option<&Publication> {
        self.views.get(&table.table)?.value.name_storage().filter(|storage| storage == table)?;
        if self.written.has_relation(table) {
            return None;
        }
        self.schedules.get(&qualify_view(&table.table))?.published.as_ref()
    }

    /// Whether the principal may read versions in this writable source that no view has published.
    pub fn shows_unpublished(&self, source: &str, reader: &Principal) -> bool {
        reader.is_admin()
            || (reader.attribute(attribute::CREDENTIAL) == Some(SCHEDULER_CREDENTIAL)
                && self.find_organisation(source).is_some_and(|owner| owner.has_member(reader)))
    }

    pub fn is_writable(&self, source: &str) -> bool {
        self.sources.values().any(|known| known.spec.name.as_str() == source && known.spec.is_writable())
    }

    pub fn has_writable_source(&self) -> bool {
        self.sources.values().any(|source| source.spec.is_writable())
    }
}
