//! Finds the named parts that a plan contains several times, and puts a table in place of each use.

use std::{collections::HashMap, sync::Arc};

use arrow::datatypes::SchemaRef;
use datafusion::{
    common::{
        Result, TableReference,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, TableScan, TableSource, Volatility,
    },
};

use crate::{analyzer::decorrelate, catalog::origins::is_joined_in_mesh};

/// A part that is used several times.
pub(super) struct Body {
    /// As the statement has it, below its names.
    pub(super) original: Arc<LogicalPlan>,
    /// Under the name of its table, and with tables in place of the repeated parts within it.
    pub(super) extracted: LogicalPlan,
    /// Whether it groups, or computes windows.
    pub(super) is_blocking: bool,
}

/// The plan with tables in place of repeated parts other than `copied`, and these parts by their numbers. `None` if
/// there are none.
pub(super) fn extract_repeated(
    plan: &LogicalPlan,
    copied: &[Arc<LogicalPlan>],
) -> Result<Option<(LogicalPlan, Vec<Body>)>> {
    let mut uses: HashMap<Arc<LogicalPlan>, usize> = HashMap::new();
    let mut repeated = Vec::new();
    plan.apply_with_subqueries(|node| {
        if matches!(node, LogicalPlan::RecursiveQuery(_)) {
            return Ok(TreeNodeRecursion::Jump);
        }
        let Some(body) = find_body(node).filter(|body| !copied.contains(body)) else {
            return Ok(TreeNodeRecursion::Continue);
        };
        let count = uses.entry(Arc::clone(body)).or_default();
        *count += 1;
        if *count == 2 && may_share(body)? {
            repeated.push(Arc::clone(body));
        }
        // What a shared part contains is used once, however often that is.
        Ok(if repeated.contains(body) { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
    })?;
    if repeated.is_empty() {
        return Ok(None);
    }
    let mut bodies = Vec::new();
    Ok(Some((replace_uses(plan.clone(), &repeated, &mut bodies)?, bodies)))
}

/// What stands below a name, unless that is only a table.
fn find_body(node: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    let LogicalPlan::SubqueryAlias(alias) = node else { return None };
    (!matches!(*alias.input, LogicalPlan::SubqueryAlias(_) | LogicalPlan::TableScan(_))).then_some(&alias.input)
}

/// Whether it does work that is worth saving, and returns the same rows wherever it stands. A database gets a copy for
/// each use, with that use's conditions and keys, for which it may have an index. The values of one sub-query
/// are always shared if two reads of them may differ.
fn may_share(body: &LogicalPlan) -> Result<bool> {
    let is_required = decorrelate::must_be_shared(body);
    let (mut works, mut is_fixed) = (false, true);
    body.apply_with_subqueries(|node| {
        works |= matches!(node, LogicalPlan::Join(_)) || is_blocking(node);
        is_fixed &= !node.contains_outer_reference() && !matches!(node, LogicalPlan::RecursiveQuery(_));
        node.apply_expressions(|expr| {
            is_fixed &= is_required || !expr.exists(|expr| Ok(is_volatile(expr)))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(is_fixed && (is_required || works && is_joined_in_mesh(body)?))
}

fn is_blocking(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) | LogicalPlan::Distinct(_))
}

fn is_volatile(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    call.func.signature().volatility == Volatility::Volatile && !decorrelate::is_ours(&call.func)
}

fn replace_uses(plan: LogicalPlan, repeated: &[Arc<LogicalPlan>], bodies: &mut Vec<Body>) -> Result<LogicalPlan> {
    let replace = |node: LogicalPlan| {
        let (LogicalPlan::SubqueryAlias(alias), Some(original)) = (&node, find_body(&node)) else {
            let is_recursive = matches!(node, LogicalPlan::RecursiveQuery(_));
            let next = if is_recursive { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue };
            return Ok(Transformed::new(node, false, next));
        };
        if !repeated.contains(original) {
            return Ok(Transformed::no(node));
        }
        let number = match bodies.iter().position(|body| body.original == *original) {
            Some(number) => number,
            None => {
                let is_blocking = original.exists(|node| Ok(is_blocking(node)))?;
                let inner = replace_uses(LogicalPlan::clone(original), repeated, bodies)?;
                let extracted = LogicalPlanBuilder::from(inner).alias(name_table(bodies.len()))?.build()?;
                bodies.push(Body { original: Arc::clone(original), extracted, is_blocking });
                bodies.len() - 1
            }
        };
        let table = Arc::new(Placeholder { number, schema: Arc::clone(alias.schema.inner()) });
        let scan = LogicalPlanBuilder::scan(name_table(number), table, None)?.alias(alias.alias.clone())?.build()?;
        Ok(Transformed::new(scan, true, TreeNodeRecursion::Jump))
    };
    plan.transform_down_with_subqueries(replace).data()
}

/// DataFusion compares tables by their names.
fn name_table(number: usize) -> TableReference {
    TableReference::bare(format!("common {}", number + 1))
}

/// Stands for a repeated part while its uses are optimised.
#[derive(Debug)]
pub(super) struct Placeholder {
    number: usize,
    schema: SchemaRef,
}

impl Placeholder {
    /// The number of the part that a leaf stands for.
    pub(super) fn find(node: &LogicalPlan) -> Option<(usize, &TableScan)> {
        let LogicalPlan::TableScan(scan) = node else { return None };
        scan.source.downcast_ref::<Self>().map(|table| (table.number, scan))
    }
}

impl TableSource for Placeholder {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }
}
