//! Measures a plan before anything recurses over it. A common table that is used twice is in the plan twice: ten tables
//! that each use the previous one twice make a thousand copies of the first. The copies share memory, so counting them
//! is cheap, but everything that follows processes each copy.

use std::{collections::HashMap, sync::Arc};

use datafusion::{
    common::tree_node::{TreeNode, TreeNodeRecursion},
    logical_expr::{Expr, LogicalPlan},
};
use greylag_protocol::Result;

use super::growth::{self, Weight};
use crate::{
    error::mesh_error,
    limits::{cost::Total, too_much},
};

/// Most levels of a plan.
pub(crate) const PLAN_DEPTH_MAX: usize = 1_500;
/// Most nodes of a plan, counting all copies.
const PLAN_STEPS_MAX: u64 = 200_000;
/// Most visits of nodes by DataFusion's checks, which visit a sub-query with the query around it and again on its own.
const VISITS_MAX: u64 = 400_000;

#[derive(Debug, Clone, Default)]
struct Size {
    depth: usize,
    steps: u64,
    visits: u64,
    /// Costs of all expressions, as they are and once they have been optimised.
    current: Total,
    foreseen: Total,
    columns: Vec<Weight>,
}

/// Returns GL1005 for a plan that is too deep or too large, or that optimising would make so.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    measure(plan)?.foreseen.check()
}

/// The same for a plan that will not grow any more.
pub(crate) fn check_optimized(plan: &LogicalPlan) -> Result<()> {
    measure(plan).map(drop)
}

fn measure(plan: &LogicalPlan) -> Result<Size> {
    let size = Sizes::default().of(plan)?;
    if size.depth > PLAN_DEPTH_MAX {
        return Err(too_much(format_args!("{PLAN_DEPTH_MAX} levels in its plan (joins, sub-queries)")));
    }
    if size.steps > PLAN_STEPS_MAX {
        let what = format_args!("{PLAN_STEPS_MAX} plan nodes, counting each use of a common table, view or sub-query,");
        return Err(too_much(what));
    }
    if size.visits > VISITS_MAX {
        return Err(too_much(format_args!("{VISITS_MAX} plan nodes, doubled for each sub-query around them,")));
    }
    size.current.check()?;
    Ok(size)
}

#[derive(Default)]
struct Sizes {
    /// Keyed by address: nodes do not move while the plan is borrowed.
    known: HashMap<*const LogicalPlan, Size>,
}

impl Sizes {
    /// Recurses only for sub-queries in expressions, whose nesting `sql::limits` limits.
    fn of(&mut self, plan: &LogicalPlan) -> Result<Size> {
        let mut open = vec![(plan, false)];
        while let Some((plan, inputs_known)) = open.pop() {
            let at = std::ptr::from_ref(plan);
            if self.known.contains_key(&at) {
                continue;
            }
            if inputs_known {
                let size = self.step(plan)?;
                self.known.insert(at, size);
            } else {
                open.push((plan, true));
                open.extend(plan.inputs().into_iter().map(|input| (input, false)));
            }
        }
        Ok(self.known.get(&std::ptr::from_ref(plan)).cloned().unwrap_or_default())
    }

    /// Measures one plan node whose inputs have been measured.
    fn step(&mut self, plan: &LogicalPlan) -> Result<Size> {
        let mut size = Size::default();
        let mut add = |part: &Size, visits: u64| {
            size.depth = size.depth.max(part.depth);
            size.steps = size.steps.saturating_add(part.steps);
            size.visits = size.visits.saturating_add(part.visits.saturating_mul(visits));
            size.current.merge(part.current);
            size.foreseen.merge(part.foreseen);
        };
        for subquery in subqueries(plan)? {
            add(&self.of(&subquery)?, 2);
        }
        let inputs: Vec<&Size> =
            plan.inputs().into_iter().filter_map(|input| self.known.get(&std::ptr::from_ref(input))).collect();
        inputs.iter().for_each(|input| add(input, 1));
        let columns: Vec<&[Weight]> = inputs.iter().map(|input| input.columns.as_slice()).collect();
        let grown = growth::of(plan, &columns).map_err(mesh_error)?;
        size.current.merge(grown.current);
        size.foreseen.merge(grown.foreseen);
        Ok(Size {
            depth: size.depth + 1,
            steps: size.steps.saturating_add(1),
            visits: size.visits.saturating_add(1),
            columns: grown.columns,
            ..size
        })
    }
}

/// The sub-queries in the expressions of one plan node. The plan keeps them alive, so their addresses stay unique.
fn subqueries(plan: &LogicalPlan) -> Result<Vec<Arc<LogicalPlan>>> {
    let mut found = Vec::new();
    let walked = plan.apply_expressions(|expr| {
        expr.apply(|expr| {
            match expr {
                Expr::ScalarSubquery(subquery) => found.push(Arc::clone(&subquery.subquery)),
                Expr::Exists(exists) => found.push(Arc::clone(&exists.subquery.subquery)),
                Expr::InSubquery(within) => found.push(Arc::clone(&within.subquery.subquery)),
                Expr::SetComparison(compared) => found.push(Arc::clone(&compared.subquery.subquery)),
                _ => {}
            }
            Ok(TreeNodeRecursion::Continue)
        })
    });
    walked.map_err(mesh_error)?;
    Ok(found)
}
