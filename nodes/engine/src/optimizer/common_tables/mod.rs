//! Computes once what a statement names several times: a common table, a view, or a repeated derived table. DataFusion
//! copies it to each use.
//!
//! Before optimising, `find` puts a table in place of each use. The optimizer then tells which columns and conditions
//! each use has, and the definition is optimised for all of them together (`needs`). `nodes` has the plan nodes that
//! remain.
//!
//! INVARIANT: each use still checks its own conditions. The definition only has to return every row that some use keeps.

mod find;
mod needs;
pub(crate) mod nodes;

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    logical_expr::LogicalPlan,
};

use self::{
    find::{Placeholder, extract_repeated},
    needs::Needs,
    nodes::{CommonScan, CommonTables},
};
use super::join_reorder::cardinality::Cardinality;
use crate::{
    analyzer::decorrelate::must_be_shared,
    catalog::SourceTable,
    pushdown::estimate_row_bytes,
    thresholds::{COMMON_BYTES_MAX, COMMON_JOIN_PART_MAX},
};

/// Optimises an analyzed plan with `optimize`, which gets each of its parts.
pub(super) fn optimize_shared(
    plan: LogicalPlan,
    optimize: &dyn Fn(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    // Only its optimised plan tells how large a table is. Each further round shares less.
    let mut copied = Vec::new();
    loop {
        let Some((main, bodies)) = extract_repeated(&plan, &copied)? else { return optimize(plan) };
        let mut needs = vec![Needs::default(); bodies.len()];
        let main = optimize(main)?;
        Needs::collect(&main, &mut needs)?;
        let mut definitions = Vec::new();
        // A definition uses only earlier ones.
        for (number, body) in bodies.iter().enumerate().rev() {
            let definition = optimize(needs[number].narrow(body.extracted.clone())?)?;
            Needs::collect(&definition, &mut needs)?;
            definitions.push(definition);
        }
        let (mut finished, mut sizes, before) = (Vec::new(), Vec::new(), copied.len());
        for (definition, body) in definitions.into_iter().rev().zip(bodies) {
            let definition = replace_placeholders(definition, &needs, &sizes)?;
            let size = Cardinality::of(&definition)?;
            if !must_be_shared(&body.original) && !is_worth_keeping(&definition, size.as_ref(), body.is_blocking)? {
                copied.push(body.original);
            }
            sizes.push(size);
            finished.push(definition);
        }
        if copied.len() == before {
            return Ok(CommonTables::over(replace_placeholders(main, &needs, &sizes)?, finished));
        }
    }
}

fn replace_placeholders(plan: LogicalPlan, needs: &[Needs], sizes: &[Option<Cardinality>]) -> Result<LogicalPlan> {
    let replace = |node: LogicalPlan| {
        let Some((number, scan)) = Placeholder::find(&node) else { return Ok(Transformed::no(node)) };
        let columns = needs[number].locate_columns(scan);
        let size = sizes.get(number).and_then(Option::as_ref).map(|size| size.select(&columns));
        Ok(Transformed::yes(CommonScan::leaf(number, columns, Arc::clone(&scan.projected_schema), size)))
    };
    plan.transform_up_with_subqueries(replace).data()
}

/// Copies of a join get the keys of other joins and stop at a limit, so one is kept only if it is known to leave out
/// most rows. Copies of groups would each read everything anyway.
fn is_worth_keeping(definition: &LogicalPlan, size: Option<&Cardinality>, is_blocking: bool) -> Result<bool> {
    let Some(size) = size else { return Ok(is_blocking) };
    let row_bytes = estimate_row_bytes(definition.schema().fields());
    let mut read = BTreeSet::new();
    definition.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            read.extend(SourceTable::of(scan.source.as_ref()).and_then(|table| table.table().rows));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let leaves_most_out = read.last().is_some_and(|largest| size.rows <= *largest as f64 * COMMON_JOIN_PART_MAX);
    Ok(size.rows * row_bytes as f64 <= COMMON_BYTES_MAX as f64 && (is_blocking || leaves_most_out))
}
