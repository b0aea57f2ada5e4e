//! The two stages that a statement reaches before it runs. Each type is the proof of the steps before it.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::SchemaRef;
use greylag_protocol::{SourceName, ids::RESERVED_NAMES, obligation::Mask, partial::set_label, restricted::set_marks};

use crate::ports::planner::{ExecutablePlan, Grant, References};

/// A statement that may be planned.
#[non_exhaustive]
pub struct Authorized {
    pub references: References,
    pub grant: Grant,
}

/// A statement that may run.
#[derive(Clone)]
pub struct Prepared {
    pub references: References,
    pub grant: Grant,
    pub plan: Arc<dyn ExecutablePlan>,
}

impl Authorized {
    pub(super) fn with_plan(self, plan: Arc<dyn ExecutablePlan>) -> Prepared {
        Prepared { references: self.references, grant: self.grant, plan }
    }
}

impl Prepared {
    /// Lists the sources that a partial result leaves out.
    pub(super) fn list_missing(&self) -> Vec<String> {
        self.references.catalog.missing.iter().map(SourceName::to_string).collect()
    }

    /// Adds the marks of row filters and masks to the result's schema. System tables and memories show everybody their
    /// own rows, which needs no mark.
    pub(crate) fn mark_restrictions(&self, schema: SchemaRef) -> SchemaRef {
        let mut filtered = Vec::new();
        let mut masked = Vec::new();
        for obligation in self.grant.obligations() {
            let table = &obligation.table;
            if obligation.filter.is_some()
                && !obligation.policies.is_empty()
                && (table.is_view() || table.source != RESERVED_NAMES[0])
            {
                filtered.push(table.to_string());
            }
            let read = self.plan.reads().and_then(|reads| reads.iter().find(|read| read.table == *table));
            let read: Option<BTreeSet<&String>> = read.map(|read| read.columns.iter().collect());
            for mask in &obligation.masks {
                // A plan does not read a column that it replaces by a constant.
                let is_constant = mask.rules.iter().any(|rule| matches!(rule.mask, Mask::Null | Mask::Redact(_)));
                let may_be_used = is_constant || read.as_ref().is_none_or(|read| read.contains(&mask.column));
                if may_be_used && obligation.hidden.binary_search_by(|hidden| hidden.column.cmp(&mask.column)).is_err()
                {
                    masked.push(table.column(&mask.column));
                }
            }
        }
        for (table, role) in self.grant.table_roles() {
            if role.has_row_security && !filtered.contains(&table.to_string()) {
                filtered.push(table.to_string());
            }
        }
        set_marks(schema, &filtered, &masked)
    }

    /// Returns the schema of the result, with the label of a partial one.
    pub(super) fn label_schema(&self) -> SchemaRef {
        let label = self.list_missing().join(",");
        set_label(self.plan.schema(), (!label.is_empty()).then_some(label.as_str()))
    }
}
