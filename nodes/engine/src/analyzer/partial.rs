//! Leaves the branches of `UNION ALL` that need a missing source out of a plan. Without `b`,
//!
//! ```sql
//! SELECT count(*) FROM a.t UNION ALL SELECT count(*) FROM b.t
//! SELECT count(*) FROM a.t UNION ALL SELECT count(*) FROM b.t WHERE false HAVING false
//! ```
//!
//! the first becomes the second. The optimizer removes the branch, after it has had its say in the types of columns and
//! placeholders.
//!
//! INVARIANT: a branch is left out as a whole, and never where the absence of a row is taken as a fact.

use std::{collections::BTreeSet, sync::Arc};

use datafusion::{
    common::{
        JoinType, Result,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Distinct, LogicalPlan, LogicalPlanBuilder, Union, lit},
};
use greylag_protocol::{ErrorCode, MeshError, SourceName};

use crate::{catalog::SourceTable, error::mesh_error, limits::stop::check};

/// GL3001, with the source, if the statement cannot do without one of them.
pub(crate) fn omit_branches(plan: LogicalPlan, missing: &BTreeSet<SourceName>) -> Result<LogicalPlan, MeshError> {
    if missing.is_empty() {
        return Ok(plan);
    }
    match Missing(missing).prune_plan(&plan).map_err(mesh_error)? {
        Pruned::Rest(plan) => Ok(plan),
        Pruned::Needs(source, place) => {
            let message = format!("there is no partial result, because `{source}` is needed {place}");
            Err(MeshError::new(ErrorCode::NoEdge, message).of_source(source))
        }
    }
}

#[allow(clippy::large_enum_variant, reason = "it is only returned")]
enum Pruned {
    Rest(LogicalPlan),
    /// The plan has no result without this source, which it reads at this place.
    Needs(SourceName, &'static str),
}

struct Missing<'a>(&'a BTreeSet<SourceName>);

impl Missing<'_> {
    fn prune_plan(&self, plan: &LogicalPlan) -> Result<Pruned> {
        check()?;
        if let Some(source) = self.find_scanned(plan) {
            return Ok(Pruned::Needs(source, "outside of a UNION ALL"));
        }
        for (part, place) in list_exact_parts(plan)? {
            if let Some(source) = self.find_read(&part)? {
                return Ok(Pruned::Needs(source, place));
            }
        }
        match plan {
            LogicalPlan::Union(union) => self.prune_union(union),
            // UNION without ALL.
            LogicalPlan::Distinct(Distinct::All(input)) if matches!(**input, LogicalPlan::Union(_)) => {
                Ok(match self.prune_inputs(input)? {
                    Pruned::Rest(rest) => Pruned::Rest(LogicalPlan::Distinct(Distinct::All(Arc::new(rest)))),
                    needs => needs,
                })
            }
            _ => self.prune_inputs(plan),
        }
    }

    /// For a node that needs all its inputs.
    fn prune_inputs(&self, plan: &LogicalPlan) -> Result<Pruned> {
        let mut needs = None;
        let rest = plan.clone().map_children(|input| match self.prune_plan(&input)? {
            Pruned::Rest(rest) => Ok(Transformed::yes(rest)),
            found => {
                needs.get_or_insert(found);
                Ok(Transformed::no(input))
            }
        })?;
        Ok(needs.unwrap_or(Pruned::Rest(rest.data)))
    }

    fn prune_union(&self, union: &Union) -> Result<Pruned> {
        let (mut inputs, mut needed) = (Vec::new(), Vec::new());
        for branch in &union.inputs {
            inputs.push(Arc::new(match self.prune_plan(branch)? {
                Pruned::Rest(rest) => rest,
                Pruned::Needs(source, _) => {
                    needed.push(source);
                    self.empty_branch(branch)?
                }
            }));
        }
        Ok(match needed.first() {
            Some(source) if needed.len() == inputs.len() => Pruned::Needs(source.clone(), "for any branch to remain"),
            _ => Pruned::Rest(LogicalPlan::Union(Union { inputs, schema: Arc::clone(&union.schema) })),
        })
    }

    fn empty_branch(&self, branch: &LogicalPlan) -> Result<LogicalPlan> {
        // Not `LIMIT 0`, over which some sub-queries cannot be decorrelated.
        let empty = |plan| LogicalPlanBuilder::from(plan).filter(lit(false))?.build().map(Transformed::yes);
        // A common table is planned even if none of its uses remains.
        let branch = branch.clone().transform_up_with_subqueries(|node| match self.find_scanned(&node) {
            Some(_) => empty(node),
            None => Ok(Transformed::no(node)),
        });
        match branch.data()? {
            // Rules for types look for literals directly below the union.
            branch @ LogicalPlan::Projection(_) => branch.map_children(empty).data(),
            branch => empty(branch).data(),
        }
    }

    fn find_scanned(&self, node: &LogicalPlan) -> Option<SourceName> {
        let LogicalPlan::TableScan(scan) = node else { return None };
        self.0.get(&SourceTable::of(scan.source.as_ref())?.source().source).cloned()
    }

    fn find_read(&self, plan: &LogicalPlan) -> Result<Option<SourceName>> {
        let mut found = None;
        plan.apply_with_subqueries(|node| {
            found = self.find_scanned(node);
            Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(found)
    }
}

/// The parts of a node that must have all their rows, because fewer could add or change rows of the node.
fn list_exact_parts(node: &LogicalPlan) -> Result<Vec<(LogicalPlan, &'static str)>> {
    const NULLABLE: &str = "on the nullable side of an outer join";
    const SUBTRACTED: &str = "for the rows that EXCEPT or an anti join removes";
    const SUBQUERY: &str = "in a sub-query";
    let (inputs, place) = match node {
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => (Vec::new(), ""),
            JoinType::Left => (vec![&*join.right], NULLABLE),
            JoinType::Right => (vec![&*join.left], NULLABLE),
            JoinType::Full => (node.inputs(), NULLABLE),
            JoinType::LeftAnti => (vec![&*join.right], SUBTRACTED),
            JoinType::RightAnti => (vec![&*join.left], SUBTRACTED),
            JoinType::LeftMark | JoinType::RightMark => (node.inputs(), SUBQUERY),
        },
        LogicalPlan::Subquery(_) => (node.inputs(), SUBQUERY),
        LogicalPlan::RecursiveQuery(_) => (node.inputs(), "in a recursive query"),
        _ => (Vec::new(), ""),
    };
    let mut parts: Vec<_> = inputs.into_iter().map(|input| (input.clone(), place)).collect();
    node.apply_subqueries(|subquery| {
        parts.push((subquery.clone(), SUBQUERY));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(parts)
}
