//! The plan nodes of common tables that are computed once.

use std::{
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
};

use datafusion::{
    common::{DFSchemaRef, Result, internal_err},
    logical_expr::{Expr, Extension, LogicalPlan, UserDefinedLogicalNodeCore},
};

use crate::optimizer::join_reorder::cardinality::Cardinality;

/// The root of a plan that has some. It returns the rows of `main`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
pub(crate) struct CommonTables {
    pub(crate) main: LogicalPlan,
    /// By their numbers.
    pub(crate) definitions: Vec<LogicalPlan>,
}

impl CommonTables {
    pub(super) fn over(main: LogicalPlan, definitions: Vec<LogicalPlan>) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { main, definitions }) })
    }

    pub(crate) fn find(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }
}

impl UserDefinedLogicalNodeCore for CommonTables {
    fn name(&self) -> &str {
        "CommonTables"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.definitions.iter().chain([&self.main]).collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        self.main.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CommonTables: tables={}", self.definitions.len())
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut definitions: Vec<LogicalPlan>) -> Result<Self> {
        match definitions.pop() {
            Some(main) => Ok(Self { main, definitions }),
            None => internal_err!("common tables have no plan that uses them"),
        }
    }
}

/// One use.
#[derive(Debug, Clone)]
pub(crate) struct CommonScan {
    pub(crate) number: usize,
    /// By position in the definition.
    pub(crate) columns: Vec<usize>,
    pub(crate) schema: DFSchemaRef,
    pub(crate) size: Option<Cardinality>,
}

impl CommonScan {
    pub(super) fn leaf(
        number: usize,
        columns: Vec<usize>,
        schema: DFSchemaRef,
        size: Option<Cardinality>,
    ) -> LogicalPlan {
        LogicalPlan::Extension(Extension { node: Arc::new(Self { number, columns, schema, size }) })
    }

    pub(crate) fn find(plan: &LogicalPlan) -> Option<&Self> {
        let LogicalPlan::Extension(extension) = plan else { return None };
        extension.node.as_any().downcast_ref()
    }

    fn identify(&self) -> (usize, &[usize]) {
        (self.number, &self.columns)
    }
}

impl PartialEq for CommonScan {
    fn eq(&self, other: &Self) -> bool {
        self.identify() == other.identify()
    }
}

impl Eq for CommonScan {}

impl PartialOrd for CommonScan {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.identify().partial_cmp(&other.identify())
    }
}

impl Hash for CommonScan {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identify().hash(state);
    }
}

impl UserDefinedLogicalNodeCore for CommonScan {
    fn name(&self) -> &str {
        "CommonScan"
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
        write!(f, "CommonScan: table={}", self.number + 1)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, _: Vec<LogicalPlan>) -> Result<Self> {
        Ok(self.clone())
    }
}
