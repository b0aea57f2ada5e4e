//! The logical node that replaces what has been pushed down.

use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::datatypes::SchemaRef;
use datafusion::{
    common::{DFSchemaRef, Result},
    logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore},
};
use greylag_ports::planner::{Estimate, KeysetPlan, Openings, SubqueryPlan, Undivided};
use greylag_protocol::{SourceName, messages::edge::TablePart, schema::Dialect};
use serde::{Deserialize, Serialize};

use super::SourceQuery;

/// One sub-query of a plan.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct EdgeScan {
    /// Position in plan order.
    pub(crate) ordinal: u32,
    pub(crate) source: SourceName,
    pub(crate) dialect: Dialect,
    /// In the source's dialect.
    pub(crate) sql: String,
    /// Set if it reads only a part of its table.
    pub(crate) part: Option<TablePart>,
    /// Column of a key, if the rows are sorted by it in ascending order.
    pub(crate) key: Option<usize>,
    /// `TableSchema::definition` of each table that the sub-query reads.
    pub(crate) definitions: Vec<String>,
    /// Set if the source can resume after a key. Workers repeat such a sub-query like any other.
    #[serde(skip)]
    pub(crate) keyset: Option<KeysetPlan>,
    /// Names and types that are requested from the edge. Has one placeholder column if the plan needs none.
    #[serde(with = "crate::portable")]
    pub(crate) wire: SchemaRef,
    /// What `sql` was written from.
    pub(crate) query: SourceQuery,
    /// Estimated rows, if known.
    pub(crate) rows: Option<usize>,
    /// Estimated bytes of a row.
    pub(crate) row_bytes: usize,
}

impl EdgeScan {
    /// Estimated; 0 if nothing is known.
    pub(crate) fn count_bytes(&self) -> usize {
        self.rows.unwrap_or_default().saturating_mul(self.row_bytes)
    }

    pub(crate) fn subquery(
        &self,
        blocks_consumer: bool,
        in_snapshot: Option<Openings>,
        undivided: Undivided,
    ) -> SubqueryPlan {
        SubqueryPlan {
            undivided,
            ordinal: self.ordinal,
            source: self.source.clone(),
            sql: self.sql.clone(),
            schema: Arc::clone(&self.wire),
            blocks_consumer,
            keyset: self.keyset.clone(),
            in_snapshot,
            definitions: self.definitions.clone(),
            shown: None,
            part: self.part,
            estimate: self
                .rows
                .map(|rows| Estimate { rows: rows as u64, bytes: (rows as u64).saturating_mul(self.row_bytes as u64) }),
        }
    }
}

/// The sub-query as a leaf of the logical plan, with the column names of the surrounding plan.
#[derive(Debug, Clone)]
pub(crate) struct EdgeScanNode {
    pub(crate) scan: Arc<EdgeScan>,
    pub(crate) schema: DFSchemaRef,
}

impl EdgeScanNode {
    fn key(&self) -> (u32, &str, &str) {
        (self.scan.ordinal, self.scan.source.as_str(), &self.scan.sql)
    }
}

impl PartialEq for EdgeScanNode {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key() && self.schema == other.schema
    }
}

impl Eq for EdgeScanNode {}

impl PartialOrd for EdgeScanNode {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.key().partial_cmp(&other.key())
    }
}

impl Hash for EdgeScanNode {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key().hash(state);
        self.schema.hash(state);
    }
}

impl UserDefinedLogicalNodeCore for EdgeScanNode {
    fn name(&self) -> &str {
        "EdgeScan"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        Vec::new()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EdgeScan: subquery={} source={} sql={}", self.scan.ordinal, self.scan.source, self.scan.sql)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, _: Vec<LogicalPlan>) -> Result<Self> {
        Ok(self.clone())
    }
}

/// The sub-query of a leaf.
pub(crate) fn find_scan(plan: &LogicalPlan) -> Option<&Arc<EdgeScan>> {
    let LogicalPlan::Extension(extension) = plan else { return None };
    extension.node.as_any().downcast_ref::<EdgeScanNode>().map(|node| &node.scan)
}

/// How each of a plan's sub-queries appears to those who may not know of parts.
pub(crate) fn list_undivided(scans: &[Arc<EdgeScan>]) -> greylag_protocol::Result<Vec<Undivided>> {
    let mut ordinals = 0..;
    let describe = |scan: &Arc<EdgeScan>| {
        let sql = match scan.part {
            Some(part) if part.index > 0 => return Ok(Undivided::Hidden),
            Some(_) => Some(scan.query.write_undivided()?),
            None => None,
        };
        Ok(Undivided::Shown { ordinal: ordinals.next().unwrap_or(u32::MAX), sql })
    };
    scans.iter().map(describe).collect()
}
