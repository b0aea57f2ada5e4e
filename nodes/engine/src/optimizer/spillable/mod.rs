//! Gives aggregates, joins and windows that keep many values in memory a form whose operators can spill. These forms
//! are slower while the values fit, so only the plan of a statement that has run out of memory gets them.
//!
//! | module | replaces | with |
//! |---|---|---|
//! | `distinct_groups` | the sets of aggregates with `DISTINCT` | a group for each value |
//! | `not_in` | the hash join of `NOT IN` | counts over both inputs |
//! | `picked_rows` | the lists of percentiles and of `mode` | a sort, and a filter for the rows that decide |
//! | `relative_ranks` | the whole partitions of `ntile`, `percent_rank` and `cume_dist` | a rank, and a count |

mod distinct_groups;
mod not_in;
mod picked_rows;
mod relative_ranks;
mod windows;

use datafusion::{
    common::{
        Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::LogicalPlan,
};

/// Whether a plan has a node that [`make_spillable`] changes.
pub(crate) fn has_spillable_form(plan: &LogicalPlan) -> Result<bool> {
    let walk = plan.apply_with_subqueries(|node| {
        let is_found = pick_from_lists(node)?.is_some() || rewrite_node(node)?.is_some();
        Ok(if is_found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(walk == TreeNodeRecursion::Stop)
}

pub(crate) fn make_spillable(mut plan: LogicalPlan) -> Result<LogicalPlan> {
    // Lists go first, while their aggregates still stand directly below the functions that read them.
    for rewrite in [pick_from_lists, rewrite_node] {
        let apply = |node| Ok(rewrite(&node)?.map_or(Transformed::no(node), Transformed::yes));
        plan = plan.transform_up_with_subqueries(apply)?.data;
    }
    Ok(plan)
}

fn pick_from_lists(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    match node {
        LogicalPlan::Projection(projection) => picked_rows::rewrite_projection(projection),
        _ => Ok(None),
    }
}

fn rewrite_node(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    match node {
        LogicalPlan::Aggregate(aggregate) => match picked_rows::rewrite_aggregate(aggregate)? {
            None => distinct_groups::rewrite_aggregate(aggregate),
            picked => Ok(picked),
        },
        LogicalPlan::Join(join) => not_in::rewrite_join(join),
        LogicalPlan::Window(window) => relative_ranks::rewrite_window(window),
        _ => Ok(None),
    }
}
