//! Reads the stored rows of materialized views in place of those parts of a statement that they have computed.
//!
//! ```text
//! view:       SELECT day, region, sum(total) AS revenue FROM orders GROUP BY 1, 2
//! statement:  SELECT region, sum(total) FROM orders WHERE day > '2026-01-01' GROUP BY 1
//! plan:       SELECT region, sum(revenue) FROM stored WHERE day > '2026-01-01' GROUP BY 1
//! ```
//!
//! Row filters and masks need no rule of their own. They are conditions and expressions of the statement's plan, while a
//! view is planned without any. So a view is used only if its columns can compute them.
//!
//! | module | does |
//! |---|---|
//! | `shapes` | gives plans a normal form |
//! | `matching`, `substitution` | compare a part with a view, and find what remains to be computed |
//! | `zones` | tells whether a view serves sessions in other time zones |
//! | `replacement` | builds the plan over the stored table |
//!
//! INVARIANT: if the stored rows equal the view's query, the new plan returns the rows of the former one.

mod matching;
mod replacement;
mod shapes;
mod substitution;
mod zones;

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, Result, tree_node::Transformed},
    logical_expr::{Aggregate, Expr, LogicalPlan, Sort, cast},
};
use greylag_ports::planner::{ColumnsRead, StoredView, StoredViews};
use greylag_protocol::{duration::write_duration, state::VIEWS_SCHEMA};

use self::{
    matching::{Compensation, Mismatch, StoredGroups, StoredRows},
    replacement::{build_plan, name_storage},
    shapes::{Selection, Shapes},
    zones::may_depend_on_zone,
};
use super::reads;
use crate::{analyzer::keys::has_grouping_sets, catalog::SourceTable, sql::semantics::names::as_written};

/// The views that one statement may use, and what it has made of them.
#[derive(Default)]
pub(crate) struct Rewriter {
    shapes: Shapes,
    candidates: Vec<Candidate>,
    /// The names of the views that cannot be used, with the reasons.
    passed_over: Vec<(String, String)>,
    /// What the replaced parts would have read.
    replaced_reads: Vec<ColumnsRead>,
}

struct Candidate {
    stored: Arc<StoredView>,
    table: Arc<SourceTable>,
    rows: StoredRows,
    groups: Option<StoredGroups>,
    is_used: bool,
    closest: Mismatch,
}

/// An aggregate of the statement, in terms of its input.
struct Grouping {
    input: Selection,
    keys: Vec<Expr>,
    calls: Vec<(Expr, DataType)>,
}

impl Rewriter {
    pub(crate) fn new(views: &StoredViews) -> Self {
        Self { passed_over: views.passed_over.clone(), ..Self::default() }
    }

    pub(crate) fn pass_over(&mut self, stored: &StoredView, reason: &str) {
        self.passed_over.push((stored.view.name.clone(), reason.to_owned()));
    }

    /// Takes a view with the optimised plan of its query. `has_own_zone` says that the statement has another time zone.
    pub(crate) fn offer(&mut self, stored: &Arc<StoredView>, plan: &LogicalPlan, has_own_zone: bool) {
        if has_own_zone && may_depend_on_zone(plan) {
            return self.pass_over(stored, "it computes with times in another zone than the session's");
        }
        let Some(selection) = self.shapes.describe(plan) else {
            return self.pass_over(stored, "its query has a step or a type that cannot be compared");
        };
        let table = Arc::new(SourceTable::new(Arc::clone(&stored.storage), 0));
        let mut values = Vec::new();
        for (output, field) in selection.outputs.into_iter().zip(plan.schema().fields()) {
            let Ok(own) = table.columns().field_with_name(as_written(field).name()) else { continue };
            let column = Expr::Column(Column::new(Some(name_storage(&table)), own.name()));
            let has_type = own.data_type() == field.data_type();
            values.push((output, if has_type { column } else { cast(column, field.data_type().clone()) }));
        }
        let conditions = selection.conditions.into_iter().map(|condition| condition.test).collect();
        let rows = StoredRows { relations: selection.relations, conditions, values };
        let groups = rows.to_groups(&self.shapes);
        let stored = Arc::clone(stored);
        self.candidates.push(Candidate { stored, table, rows, groups, is_used: false, closest: Mismatch::Relations });
    }

    pub(super) fn has_candidates(&self) -> bool {
        !self.candidates.is_empty()
    }

    /// Replaces the largest parts that a view can stand for.
    pub(super) fn rewrite(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let rewritten = plan.transform_down_with_subqueries(|node| {
            let Some(replacement) = self.replace(&node)? else { return Ok(Transformed::no(node)) };
            self.replaced_reads.extend(reads::of(&node)?);
            Ok(Transformed::yes(replacement))
        })?;
        Ok(rewritten.data)
    }

    /// Adds the columns that the replaced parts stand for, because policies and the audit log are about those.
    pub(super) fn add_replaced_reads(&self, reads: &mut Vec<ColumnsRead>) {
        for replaced in &self.replaced_reads {
            match reads.binary_search_by(|read| read.table.cmp(&replaced.table)) {
                Ok(at) => {
                    let known = &mut reads[at].columns;
                    known.extend(
                        replaced.columns.iter().filter(|column| !known.contains(column)).cloned().collect::<Vec<_>>(),
                    );
                }
                Err(at) => reads.insert(at, replaced.clone()),
            }
        }
    }

    /// Returns a line for each view, for `EXPLAIN`.
    pub(super) fn explain(&self) -> Vec<String> {
        let unused = |name: &str, reason: &str| format!("`{VIEWS_SCHEMA}.{name}` is not used: {reason}");
        let describe = |candidate: &Candidate| {
            let name = &candidate.stored.view.name;
            let reason = match candidate.closest {
                _ if candidate.is_used => {
                    return format!(
                        "`{VIEWS_SCHEMA}.{name}` is used; its rows are {} old",
                        write_age(candidate.stored.age_ms)
                    );
                }
                Mismatch::Relations => "it joins or groups its tables in another way, or another view is used instead",
                Mismatch::Rows => "its conditions leave out rows that the statement may need",
                Mismatch::Columns => {
                    "it lacks a column or an aggregate that the statement, a row filter or a mask needs"
                }
            };
            unused(name, reason)
        };
        let passed_over = self.passed_over.iter().map(|(name, reason)| unused(name, reason));
        self.candidates.iter().map(describe).chain(passed_over).collect()
    }

    fn replace(&mut self, node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let first_rows = match node {
            LogicalPlan::Sort(sort) => Some(sort).filter(|sort| sort.fetch.is_some()),
            _ => None,
        };
        let Some(wanted) = self.shapes.describe(node).filter(|wanted| !wanted.is_ordered || first_rows.is_some())
        else {
            return Ok(None);
        };
        let grouping = match node {
            LogicalPlan::Aggregate(aggregate) => self.describe_grouping(aggregate),
            _ => None,
        };
        for candidate in &mut self.candidates {
            match candidate.find_compensation(&self.shapes, &wanted, grouping.as_ref()) {
                Err(mismatch) => candidate.closest = candidate.closest.max(mismatch),
                Ok(compensation) => {
                    candidate.is_used = true;
                    let plan = build_plan(&candidate.table, compensation, node.schema())?;
                    return Ok(Some(match first_rows {
                        Some(sort) => LogicalPlan::Sort(Sort { input: Arc::new(plan), ..sort.clone() }),
                        None => plan,
                    }));
                }
            }
        }
        Ok(None)
    }

    fn describe_grouping(&mut self, aggregate: &Aggregate) -> Option<Grouping> {
        let input =
            self.shapes.describe_unordered(&aggregate.input).filter(|_| !has_grouping_sets(&aggregate.group_expr))?;
        let keys = self.shapes.inline_all(&aggregate.group_expr, aggregate.input.schema(), &input.outputs)?;
        let calls = self.shapes.inline_all(&aggregate.aggr_expr, aggregate.input.schema(), &input.outputs)?;
        let types = aggregate.schema.fields().iter().skip(keys.len()).map(|field| field.data_type().clone());
        let calls = calls.into_iter().zip(types).collect();
        Some(Grouping { input, keys, calls })
    }
}

impl Candidate {
    fn find_compensation(
        &self,
        shapes: &Shapes,
        wanted: &Selection,
        grouping: Option<&Grouping>,
    ) -> Result<Compensation, Mismatch> {
        self.rows.match_selection(shapes, wanted).or_else(|mismatch| {
            let (groups, Grouping { input, keys, calls }) = self.groups.as_ref().zip(grouping).ok_or(mismatch)?;
            groups.match_groups(shapes, input, keys, calls).map_err(|other| other.max(mismatch))
        })
    }
}

fn write_age(age_ms: u64) -> String {
    let unit_ms = [(600_000, 60_000), (10_000, 1_000)].into_iter().find(|(from_ms, _)| age_ms >= *from_ms);
    write_duration(unit_ms.map_or(age_ms, |(_, unit_ms)| age_ms / unit_ms * unit_ms))
}
