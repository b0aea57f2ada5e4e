//! The two stages that a statement reaches before it runs. Each type is the proof of the steps before it.

use std::{collections::BTreeSet, sync::Arc};

use arrow::datatypes::SchemaRef;
use greylag_protocol::{
    SourceName,
    ids::RESERVED_NAMES,
    obligation::{Mask, TableObligation},
    partial::set_label,
    restricted::set_marks,
};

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

    /// Adds the marks of row filters and masks to the result's schema.
    pub(crate) fn mark_restrictions(&self, schema: SchemaRef) -> SchemaRef {
        let mut filtered = Vec::new();
        let mut masked = Vec::new();
        for obligation in self.grant.obligations() {
            filtered.extend(is_filtered(obligation).then(|| obligation.table.to_string()));
            masked.extend(self.list_masked(obligation).into_iter().map(|column| obligation.table.column(column)));
        }
        let secured = self.grant.table_roles().iter().filter(|(_, role)| role.has_row_security);
        filtered.extend(secured.map(|(table, _)| table.to_string()));
        // The reader may not know of a shared view's inputs, so the view is marked in their place.
        for (view, obligation) in self.grant.list_owners_obligations() {
            masked.extend((!self.list_masked(obligation).is_empty()).then(|| format!("{view}.*")));
            filtered.extend(is_filtered(obligation).then_some(view));
        }
        filtered.sort();
        filtered.dedup();
        masked.dedup();
        set_marks(schema, &filtered, &masked)
    }

    /// Lists the masked columns of a table that the result may depend on.
    fn list_masked<'a>(&self, obligation: &'a TableObligation) -> Vec<&'a str> {
        let read = self.plan.reads().and_then(|reads| reads.iter().find(|read| read.table == obligation.table));
        let read: Option<BTreeSet<&String>> = read.map(|read| read.columns.iter().collect());
        let used = obligation.masks.iter().filter(|mask| {
            // A plan does not read a column that it replaces by a constant.
            let is_constant = mask.rules.iter().any(|rule| matches!(rule.mask, Mask::Null | Mask::Redact(_)));
            let may_be_used = is_constant || read.as_ref().is_none_or(|read| read.contains(&mask.column));
            may_be_used && obligation.hidden.binary_search_by(|hidden| hidden.column.cmp(&mask.column)).is_err()
        });
        used.map(|mask| mask.column.as_str()).collect()
    }

    /// Returns the schema of the result, with the label of a partial one.
    pub(super) fn label_schema(&self) -> SchemaRef {
        let label = self.list_missing().join(",");
        set_label(self.plan.schema(), (!label.is_empty()).then_some(label.as_str()))
    }
}

/// System tables and memories show everybody their own rows, which needs no mark.
fn is_filtered(obligation: &TableObligation) -> bool {
    let table = &obligation.table;
    obligation.filter.is_some()
        && !obligation.policies.is_empty()
        && (table.is_view() || table.source != RESERVED_NAMES[0])
}
