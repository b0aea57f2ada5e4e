//! The two stages that a statement reaches before it runs. Each type is the proof of the steps before it.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use greylag_protocol::{SourceName, partial::set_label};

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

    /// Returns the schema of the result, with the label of a partial one.
    pub(super) fn label_schema(&self) -> SchemaRef {
        let label = self.list_missing().join(",");
        set_label(self.plan.schema(), (!label.is_empty()).then_some(label.as_str()))
    }
}
