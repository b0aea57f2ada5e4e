//! The columns and rows that the uses of a common table need together.

use std::collections::BTreeSet;

use datafusion::{
    common::{Result, tree_node::TreeNodeRecursion},
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, TableScan,
        expr_rewriter::unnormalize_col,
        utils::{conjunction, disjunction},
    },
};

use super::find::Placeholder;
use crate::pushdown::is_movable;

/// With more uses, their conditions are not combined: the result would be long and leave out little.
const USES_MAX: usize = 32;

#[derive(Debug, Clone, Default)]
pub(super) struct Needs {
    columns: BTreeSet<usize>,
    /// Of each use.
    conditions: Vec<Vec<Expr>>,
}

impl Needs {
    /// Adds the uses in an optimised plan to the needs of their tables.
    pub(super) fn collect(plan: &LogicalPlan, all: &mut [Self]) -> Result<()> {
        plan.apply_with_subqueries(|node| {
            if let Some((number, scan)) = Placeholder::find(node) {
                let mut conditions = Vec::new();
                for condition in &scan.filters {
                    conditions.extend(is_movable(condition)?.then(|| unnormalize_col(condition.clone())));
                }
                all[number].columns.extend(list_columns(scan));
                all[number].conditions.push(conditions);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(())
    }

    /// The table with only these columns, and without rows that no use keeps.
    pub(super) fn narrow(&self, table: LogicalPlan) -> Result<LogicalPlan> {
        let columns = table.schema().columns();
        // Rows are counted in some column.
        let kept = self.columns.iter().copied().chain(self.columns.is_empty().then_some(0));
        let kept: Vec<Expr> = kept.filter_map(|at| columns.get(at).cloned()).map(Expr::Column).collect();
        let mut builder = LogicalPlanBuilder::from(table);
        if self.conditions.is_empty() {
            builder = builder.limit(0, Some(0))?;
        } else if let Some(condition) = conjunction(self.imply_conditions()) {
            builder = builder.filter(condition)?;
        }
        builder.project(kept)?.build()
    }

    /// For each column that every use restricts, that one of the uses accepts its value. Unlike one condition over all
    /// columns, each of these can move to the table that has its column.
    fn imply_conditions(&self) -> Vec<Expr> {
        let Some(first) = self.conditions.first().filter(|_| self.conditions.len() <= USES_MAX) else {
            return Vec::new();
        };
        let names: BTreeSet<&str> = first.iter().filter_map(find_only_column).collect();
        let imply = |name: &str| {
            let mut accepted = Vec::new();
            for conditions in &self.conditions {
                let own = conditions.iter().filter(|condition| find_only_column(condition) == Some(name));
                let own = conjunction(own.cloned())?;
                if !accepted.contains(&own) {
                    accepted.push(own);
                }
            }
            disjunction(accepted)
        };
        names.into_iter().filter_map(imply).collect()
    }

    /// Where the columns of a use are among those that [`Self::narrow`] keeps.
    pub(super) fn locate_columns(&self, scan: &TableScan) -> Vec<usize> {
        list_columns(scan).into_iter().map(|column| self.columns.range(..column).count()).collect()
    }
}

fn list_columns(scan: &TableScan) -> Vec<usize> {
    scan.projection.clone().unwrap_or_else(|| (0..scan.source.schema().fields().len()).collect())
}

fn find_only_column(condition: &Expr) -> Option<&str> {
    let columns = condition.column_refs();
    columns.iter().next().filter(|_| columns.len() == 1).map(|column| column.name())
}
