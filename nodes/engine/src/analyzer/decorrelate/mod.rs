//! Decorrelation: rewrites sub-queries in expressions, and LATERAL ones, as joins. DataFusion does this for simple
//! cases and rejects others, or ignores that a value can be unknown (apache/datafusion #25336, #25340, #25347): `x NOT
//! IN (..)` beside an OR, with a constant on its left, or with a condition on the outer query. All of these become
//! joins here before DataFusion sees them.
//!
//! A sub-query that depends on the outer query is computed for all of its rows at once:
//!
//! 1. `references` finds the outer columns that it uses.
//! 2. `pull_up` rewrites it as a plan that returns the rows for all values of these columns, together with the values.
//! 3. `replace` joins that plan, and replaces the expression with columns of it.
//!
//! INVARIANT: a plan node keeps its columns, their order and their names, whatever is joined below it.

mod branches;
mod checks;
mod outer_rows;
mod pull_up;
mod references;
mod replace;
mod row_by_row;
mod sharing;
mod single;
mod types;

use std::sync::Arc;

use datafusion::{
    common::{
        Column, DFSchema, DFSchemaRef, Result,
        config::ConfigOptions,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        Expr, Filter, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Projection, Subquery,
        expr::{Alias, Exists, InSubquery},
        expr_rewriter::NamePreserver,
        utils::{conjunction, split_conjunction_owned},
    },
    optimizer::AnalyzerRule,
};

use self::{
    checks::is_volatile,
    references::{has_distinct_names, is_simple, subplans},
    row_by_row::reads_no_table,
};
use super::limits::plan::check as check_plan;
use crate::{
    error::{external, unsupported},
    limits::stop::check,
};
pub(crate) use checks::may_differ_between_reads;
pub(crate) use references::{depends_on, find_subquery, has_subquery, references};
pub(crate) use replace::keep_subqueries_nullable;
pub(crate) use sharing::{can_repeat_comparison, must_be_shared, share_rows};
pub(crate) use single::{is_ours, list_functions};
pub(crate) use types::{outer_types, update_lateral_types};

/// The analyzer rule. It runs after type coercion.
#[derive(Debug)]
pub(crate) struct Decorrelate;

impl AnalyzerRule for Decorrelate {
    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        let mut any = false;
        plan.apply(|node| {
            any = matches!(node, LogicalPlan::Subquery(_)) || node_has_subquery(node)?;
            Ok(if any { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        if any { Unnesting::default().plan(types::equal_again(plan, config)?) } else { Ok(plan) }
    }

    fn name(&self) -> &str {
        "subqueries"
    }
}

/// The join for a sub-query may contain the outer query and the sub-query several times, so each one may multiply the
/// plan. Returns GL1005 before the next one works on too many copies.
fn check_copies(joined: &LogicalPlan) -> Result<()> {
    check_plan(joined).map_err(external)
}

fn count_nullable_inputs(node: &LogicalPlan) -> usize {
    node.inputs().iter().flat_map(|input| input.schema().fields()).filter(|field| field.is_nullable()).count()
}

/// DataFusion takes a scalar sub-query for as nullable as its column, although it may have no row. What replaces it is
/// nullable, and the nodes above have to learn that.
fn update_nullability(node: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Union(mut union) = node else { return node.recompute_schema() };
    let fields = union.schema.iter().enumerate().map(|(at, (qualifier, field))| {
        let is_nullable = union.inputs.iter().any(|input| input.schema().field(at).is_nullable());
        (qualifier.cloned(), Arc::new(field.as_ref().clone().with_nullable(is_nullable)))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.metadata().clone())?);
    Ok(LogicalPlan::Union(union))
}

fn node_has_subquery(node: &LogicalPlan) -> Result<bool> {
    let mut any = false;
    node.apply_expressions(|expr| {
        any |= has_subquery(expr);
        Ok(if any { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(any)
}

/// One pass over a statement's plan.
#[derive(Default)]
struct Unnesting {
    names: usize,
    /// The schemas of the sub-queries that have been joined without changing the number of outer rows.
    joined_results: Vec<DFSchemaRef>,
    /// Selects the outer rows that need the current sub-query, if that stands in a branch of `CASE` or `coalesce`.
    branch_condition: Option<Expr>,
}

/// The kind of plan node that evaluates an expression, as far as it matters to DataFusion.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    /// A filter or projection: DataFusion can join aggregates there itself.
    Plain,
    Other,
}

impl Unnesting {
    /// A unique column name.
    fn name(&mut self, what: &str) -> String {
        self.names += 1;
        format!("__{what}{}", self.names)
    }

    /// Adds a value to the columns of `input`, and returns its column.
    fn compute_column(&mut self, value: Expr, input: &mut LogicalPlan) -> Result<Expr> {
        let name = self.name("computed");
        let columns = input.schema().columns().into_iter().map(Expr::Column).chain([value.alias(&name)]);
        *input = LogicalPlanBuilder::from(std::mem::take(input)).project(columns)?.build()?;
        Ok(Expr::Column(Column::from_name(name)))
    }

    fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        check()?;
        let nullable_before = count_nullable_inputs(&plan);
        let mut plan = plan.map_children(|child| self.plan(child).map(Transformed::yes))?.data;
        if matches!(plan, LogicalPlan::Union(_)) || count_nullable_inputs(&plan) > nullable_before {
            plan = update_nullability(plan)?;
        }
        let plan = plan.map_subqueries(|subquery| self.plan(subquery).map(Transformed::yes))?.data;
        self.node(plan)
    }

    /// Replaces the sub-queries of one node, whose own plans are rewritten already.
    fn node(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        match plan {
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Filter(filter) if has_subquery(&filter.predicate) => self.filter(filter),
            plan if node_has_subquery(&plan)? => self.step(plan),
            plan => Ok(plan),
        }
    }

    fn filter(&mut self, filter: Filter) -> Result<LogicalPlan> {
        let columns = filter.input.schema().columns();
        let mut input = Arc::unwrap_or_clone(filter.input);
        let mut conditions = split_conjunction_owned(filter.predicate);
        if !self.replace_in_filter(&mut conditions, &mut input)? {
            for condition in &mut conditions {
                *condition = match kept(condition, &input)? {
                    Some(kept) => kept,
                    None => self.replaced(std::mem::take(condition), &mut input, Place::Plain, true)?,
                };
            }
        }
        let filtered = match conjunction(conditions) {
            Some(predicate) => LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?),
            None => input,
        };
        with_columns(filtered, columns)
    }

    /// Any other plan node with one input.
    fn step(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let inputs = plan.inputs();
        let [input] = inputs.as_slice() else { return Ok(plan) };
        let (mut input, columns) = (LogicalPlan::clone(input), plan.schema().columns());
        let place = if matches!(plan, LogicalPlan::Projection(_)) { Place::Plain } else { Place::Other };
        let names = NamePreserver::new(&plan);
        let exprs = plan.expressions().into_iter().map(|expr| {
            let name = names.save(&expr);
            self.replace_in_branches(expr, &mut input, place).map(|expr| name.restore(expr))
        });
        let exprs = exprs.collect::<Result<Vec<Expr>>>()?;
        with_columns(plan.with_new_exprs(exprs, vec![input])?, columns)
    }

    fn join(&mut self, join: Join) -> Result<LogicalPlan> {
        let (lateral, alias) = match join.right.as_ref() {
            LogicalPlan::Subquery(subquery) => (Some(Arc::clone(&subquery.subquery)), None),
            LogicalPlan::SubqueryAlias(alias) => match alias.input.as_ref() {
                LogicalPlan::Subquery(subquery) => (Some(Arc::clone(&subquery.subquery)), Some(alias.alias.clone())),
                _ => (None, None),
            },
            _ => (None, None),
        };
        match lateral {
            Some(lateral) if join.join_type == JoinType::Inner && reads_no_table(&lateral)? => {
                self.extend_rows(join, LogicalPlan::clone(&lateral))
            }
            Some(lateral) => self.lateral(join, LogicalPlan::clone(&lateral), alias),
            None if join.filter.as_ref().is_some_and(has_subquery) => self.condition(join),
            None => Ok(LogicalPlan::Join(join)),
        }
    }

    /// `JOIN .. ON` with a sub-query in the condition: rows are joined by the other conditions, then filtered by the
    /// sub-query.
    fn condition(&mut self, mut join: Join) -> Result<LogicalPlan> {
        if join.join_type != JoinType::Inner {
            return self.outer_condition(join);
        }
        let conditions = join.filter.take().map(split_conjunction_owned).unwrap_or_default();
        let (filters, rest): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(has_subquery);
        join.filter = conjunction(rest);
        match conjunction(filters) {
            Some(predicate) => self.filter(Filter::try_new(predicate, Arc::new(LogicalPlan::Join(join)))?),
            None => Ok(LogicalPlan::Join(join)),
        }
    }
}

impl Unnesting {
    /// `LEFT JOIN .. ON` with a sub-query in the condition: the result becomes a column of the side whose columns it
    /// uses.
    fn outer_condition(&mut self, join: Join) -> Result<LogicalPlan> {
        let columns = join.schema.columns();
        let mut sides = [LogicalPlan::clone(&join.left), LogicalPlan::clone(&join.right)];
        let conditions = join.filter.map(split_conjunction_owned).unwrap_or_default();
        let conditions = conditions.into_iter().map(|condition| self.compute_on_sides(condition, &mut sides));
        let filter = conjunction(conditions.collect::<Result<Vec<Expr>>>()?);
        let [left, right] = sides.map(Arc::new);
        let (kind, constraint, nulls) = (join.join_type, join.join_constraint, join.null_equality);
        let joined = Join::try_new(left, right, join.on, filter, kind, constraint, nulls, join.null_aware)?;
        with_columns(LogicalPlan::Join(joined), columns)
    }

    /// Replaces the largest parts of a condition that have a sub-query and use only one side with columns of that side.
    fn compute_on_sides(&mut self, part: Expr, sides: &mut [LogicalPlan; 2]) -> Result<Expr> {
        if !has_subquery(&part) {
            return Ok(part);
        }
        let side = match [uses(&part, &sides[0])?, uses(&part, &sides[1])?] {
            [true, true] if find_subquery(&part).is_some() => {
                let what = "a sub-query in the condition of an outer join, with columns of both sides,";
                return Err(external(unsupported(what)));
            }
            [true, true] => {
                let computed = part.map_children(|operand| self.compute_on_sides(operand, sides).map(Transformed::yes));
                return Ok(computed?.data);
            }
            [_, uses_right] => &mut sides[usize::from(uses_right)],
        };
        let name = self.name("holds");
        let mut columns: Vec<Expr> = side.schema().columns().into_iter().map(Expr::Column).collect();
        columns.push(self.replaced(part, side, Place::Plain, false)?.alias(&name));
        *side = LogicalPlanBuilder::from(std::mem::take(side)).project(columns)?.build()?;
        Ok(Expr::Column(Column::from_name(name)))
    }
}

/// Whether a condition or its sub-queries use columns of a plan.
fn uses(condition: &Expr, plan: &LogicalPlan) -> Result<bool> {
    let schema = plan.schema();
    let mut found = condition.column_refs().into_iter().any(|column| schema.has_column(column));
    let mut outcome = Ok(());
    subplans(condition, &mut |subquery| match depends_on(subquery, schema) {
        Ok(depends) => found |= depends,
        Err(error) => outcome = Err(error),
    });
    outcome.map(|()| found)
}

/// A condition that DataFusion correctly turns into a semi-join or an anti-join itself.
fn kept(condition: &Expr, input: &LogicalPlan) -> Result<Option<Expr>> {
    let (condition, not) = match condition {
        Expr::Not(inner) => (inner.as_ref(), true),
        condition => (condition, false),
    };
    match condition {
        Expr::Exists(Exists { subquery, negated }) => {
            let kept =
                depends_on(&subquery.subquery, input.schema())? && is_simple(&subquery.subquery, input.schema())?;
            if !kept {
                return Ok(None);
            }
            Ok(prepare_join(subquery)?.map(|subquery| Expr::Exists(Exists { subquery, negated: *negated != not })))
        }
        Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
            let negated = *negated != not;
            if has_subquery(expr) || !expr.any_column_refs() {
                return Ok(None);
            }
            let kept = match depends_on(&subquery.subquery, input.schema())? {
                // DataFusion handles NULLs there, as long as it knows whether the value is nullable.
                false => !negated || matches!(**expr, Expr::Column(_)),
                true => !negated && is_simple(&subquery.subquery, input.schema())?,
            };
            if !kept {
                return Ok(None);
            }
            Ok(prepare_join(subquery)?
                .map(|subquery| Expr::InSubquery(InSubquery { expr: expr.clone(), subquery, negated })))
        }
        _ => Ok(None),
    }
}

/// The sub-query as DataFusion needs it for a join. `None` if DataFusion would confuse its columns, or would give
/// several outer rows the same random values.
fn prepare_join(subquery: &Subquery) -> Result<Option<Subquery>> {
    let prepared = refreshed(&named(subquery)?);
    let is_correlated = !prepared.outer_ref_columns.is_empty();
    if is_correlated && is_volatile(&prepared.subquery)? {
        return Ok(None);
    }
    Ok(has_distinct_names(&prepared.subquery)?.then_some(prepared))
}

/// Gives the computed values of a sub-query unique names: DataFusion adds the columns that it joins by next to them.
fn named(subquery: &Subquery) -> Result<Subquery> {
    let subquery = subquery.clone();
    let (expr, input) = match subquery.subquery.as_ref() {
        LogicalPlan::Projection(Projection { expr, input, .. }) => (expr.clone(), input),
        other if other.schema().iter().all(|(qualifier, _)| qualifier.is_some()) => return Ok(subquery),
        other => (other.schema().iter().map(Expr::from).collect(), &subquery.subquery),
    };
    let values = expr.iter().enumerate().map(|(at, value)| match value {
        Expr::Column(column) if column.relation.is_some() => value.clone(),
        Expr::Alias(alias) => {
            Expr::Alias(Alias { name: format!("__value{at}"), relation: None, ..Alias::clone(alias) })
        }
        value => value.clone().alias(format!("__value{at}")),
    });
    let plan = LogicalPlan::Projection(Projection::try_new(values.collect(), Arc::clone(input))?);
    Ok(Subquery { subquery: Arc::new(plan), ..subquery })
}

/// Updates the sub-query's list of outer columns from its plan.
fn refreshed(subquery: &Subquery) -> Subquery {
    Subquery { outer_ref_columns: subquery.subquery.all_out_ref_exprs(), ..subquery.clone() }
}

/// Removes the columns that were joined to the plan.
fn with_columns(plan: LogicalPlan, columns: Vec<Column>) -> Result<LogicalPlan> {
    if plan.schema().fields().len() == columns.len() {
        return Ok(plan);
    }
    LogicalPlanBuilder::from(plan).project(columns.into_iter().map(Expr::Column))?.build()
}
