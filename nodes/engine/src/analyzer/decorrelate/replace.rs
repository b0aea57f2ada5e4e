//! Replaces sub-queries with columns: what is joined to the outer query, and what the expression becomes.

use std::sync::Arc;

use datafusion::{
    common::{
        Column, NullEquality, Result, ScalarValue, TableReference,
        tree_node::{Transformed, TreeNode},
    },
    functions_aggregate::expr_fn::{count, first_value, max, min},
    logical_expr::{
        Expr, ExprSchemable, Join, JoinConstraint, JoinType, LogicalPlan, LogicalPlanBuilder, Operator, Subquery,
        binary_expr,
        expr::{Exists, InSubquery, SetComparison, SetQuantifier},
        lit, not,
        utils::conjunction,
        when,
    },
};

use super::{
    Place, Unnesting, check_copies,
    checks::may_differ_between_reads,
    node_has_subquery, prepare_join,
    pull_up::Related,
    references::{has_subquery, is_total_by_key, references},
    refreshed,
    row_by_row::inline_value,
    sharing::SHARED_VALUES,
    single::{maybe_null, single},
    with_columns,
};
use crate::{
    error::{external, unsupported},
    functions::clauses::compare_nested,
    trees::{rewrite_keeping_names, rewriter},
};

fn column(name: &str) -> Expr {
    Expr::Column(Column::from_name(name))
}

fn unknown() -> Expr {
    Expr::Literal(ScalarValue::Boolean(None), None)
}

/// The column with the sub-query's value.
fn item(plan: &LogicalPlan) -> Expr {
    Expr::Column(Column::from(plan.schema().qualified_field(0)))
}

/// The number of rows that a sub-query has for each outer row, and the number of those with a value that is not NULL.
struct Counts {
    rows: Expr,
    known: Expr,
}

impl Counts {
    /// Whether a comparison with all rows is unknown, provided that no row has decided it.
    fn undecided(&self, value: &Expr) -> Expr {
        let nulls = self.rows.clone().gt(self.known.clone());
        nulls.or(value.clone().is_null().and(self.rows.clone().gt(lit(0_i64))))
    }
}

impl Unnesting {
    /// Replaces sub-queries with columns that are joined to `input`. `truth` says that unknown counts as false.
    pub(super) fn replaced(&mut self, expr: Expr, input: &mut LogicalPlan, place: Place, truth: bool) -> Result<Expr> {
        // The value on the left becomes a join key.
        let place = if compares_subquery(&expr)? { Place::Other } else { place };
        if let (true, Expr::InSubquery(InSubquery { expr, subquery, negated: false })) = (truth, &expr) {
            let value = self.replaced(expr.as_ref().clone(), input, place, false)?;
            return self.member(value, LogicalPlan::clone(&subquery.subquery), input, true);
        }
        let replaced = expr.transform_up(rewriter(&mut |expr| match expr {
            Expr::Exists(Exists { subquery, negated }) => {
                let found = self.exists(LogicalPlan::clone(&subquery.subquery), input)?;
                Ok(Transformed::yes(if negated { not(found) } else { found }))
            }
            Expr::InSubquery(InSubquery { expr, subquery, negated }) => {
                let found = self.member(*expr, LogicalPlan::clone(&subquery.subquery), input, false)?;
                Ok(Transformed::yes(if negated { not(found) } else { found }))
            }
            Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
                let plan = LogicalPlan::clone(&subquery.subquery);
                self.compared(*expr, op, quantifier, plan, input).map(Transformed::yes)
            }
            Expr::ScalarSubquery(subquery) => self.scalar(subquery, input, place).map(Transformed::yes),
            expr => Ok(Transformed::no(expr)),
        }))?;
        Ok(replaced.data)
    }

    /// `EXISTS (plan)`.
    fn exists(&mut self, plan: LogicalPlan, input: &mut LogicalPlan) -> Result<Expr> {
        let outer = references(&plan, input.schema())?;
        let found = self.name("found");
        if outer.is_empty() {
            let one = LogicalPlanBuilder::from(plan).limit(0, Some(1))?;
            let counted = one.aggregate(Vec::<Expr>::new(), [count(lit(1_i64)).alias(found)])?.build()?;
            let subquery = Subquery {
                outer_ref_columns: counted.all_out_ref_exprs(),
                subquery: Arc::new(counted),
                spans: Default::default(),
            };
            return Ok(Expr::ScalarSubquery(subquery).gt(lit(0_i64)));
        }
        let related = self.related(without_limit(plan)?, outer, input)?;
        let keys = LogicalPlanBuilder::from(related.plan.clone()).project(related.keys())?.distinct()?;
        let marked = keys.project(related.keys().into_iter().chain([lit(true).alias(&found)]))?.build()?;
        self.join_to(input, marked, related.on(), related.nulls)?;
        Ok(column(&found).is_not_null())
    }

    /// `value IN (plan)`: true, false, or unknown.
    fn member(&mut self, value: Expr, plan: LogicalPlan, input: &mut LogicalPlan, truth: bool) -> Result<Expr> {
        let outer = references(&plan, input.schema())?;
        let mut item = item(&plan);
        // The values are read once to find a match, and once more to find a NULL.
        let must_share = !truth && may_differ_between_reads(&plan)?;
        let mut related = self.related(plan, outer, input)?;
        if must_share {
            item = self.share_values(&mut related, item)?;
        }
        // The key of a join cannot have a sub-query that reads a query further out.
        let value = if has_subquery(&value) { self.compute_column(value, input)? } else { value };
        let inside = self.name("inside");
        let found = self.name("found");
        // A constant is compared below the join, since joins compare columns.
        let keyed = value.any_column_refs();
        let equal = if keyed { item.clone().is_not_null() } else { item.clone().eq(value.clone()) };
        let values = LogicalPlanBuilder::from(related.plan.clone()).filter(equal)?;
        let mut columns = related.keys();
        columns.extend(keyed.then(|| item.clone().alias(&inside)));
        let values =
            if columns.is_empty() { values.limit(0, Some(1))? } else { values.project(columns)?.distinct()? };
        let mut columns = related.keys();
        columns.extend(keyed.then(|| column(&inside)));
        columns.push(lit(true).alias(&found));
        let mut on = related.on();
        on.extend(keyed.then(|| (value.clone(), column(&inside))));
        self.join_to(input, values.project(columns)?.build()?, on, related.nulls)?;
        let is_found = column(&found).is_not_null();
        if truth {
            return Ok(is_found);
        }
        let counts = self.counted(&related, &item, Vec::new(), input)?;
        when(is_found, lit(true)).when(counts.undecided(&value), unknown()).otherwise(lit(false))
    }

    /// Makes the values of a sub-query a common table, so that all of its uses get the same ones. Returns their column.
    fn share_values(&mut self, related: &mut Related, item: Expr) -> Result<Expr> {
        let name = self.name(SHARED_VALUES);
        let columns = related.keys().into_iter().chain([item.alias(&name)]);
        let values = LogicalPlanBuilder::from(std::mem::take(&mut related.plan)).project(columns)?.distinct()?;
        related.plan = values.alias(name.as_str())?.build()?;
        Ok(column(&name))
    }

    /// `value < ANY (plan)` and similar ones: only the minimum and the maximum matter.
    fn compared(
        &mut self,
        value: Expr,
        op: Operator,
        quantifier: SetQuantifier,
        plan: LogicalPlan,
        input: &mut LogicalPlan,
    ) -> Result<Expr> {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        match (quantifier, op) {
            (SetQuantifier::Any, Eq) => return self.member(value, plan, input, false),
            (SetQuantifier::All, NotEq) => return Ok(not(self.member(value, plan, input, false)?)),
            (_, Eq | NotEq | Lt | LtEq | Gt | GtEq) => {}
            _ => return Err(external(unsupported(format_args!("`{op}` with ANY or ALL")))),
        }
        let outer = references(&plan, input.schema())?;
        let item = item(&plan);
        let related = self.related(plan, outer, input)?;
        let (least, greatest) = (self.name("least"), self.name("greatest"));
        let ends = vec![min(item.clone()).alias(&least), max(item.clone()).alias(&greatest)];
        let counts = self.counted(&related, &item, ends, input)?;
        let apply = if item.get_type(related.plan.schema())?.is_nested() { compare_nested } else { binary_expr };
        let compare = |op: Operator, end: &str| apply(value.clone(), op, column(end));
        let differs = || compare(NotEq, &least).or(compare(NotEq, &greatest));
        let undecided = counts.undecided(&value);
        let decided = match (quantifier, op) {
            (SetQuantifier::Any, NotEq) => differs(),
            (SetQuantifier::Any, Lt | LtEq) => compare(op, &greatest),
            (SetQuantifier::Any, _) => compare(op, &least),
            (SetQuantifier::All, Eq) => differs(),
            (SetQuantifier::All, Lt | LtEq) => not(compare(op, &least)),
            (SetQuantifier::All, _) => not(compare(op, &greatest)),
        };
        let any = matches!(quantifier, SetQuantifier::Any);
        when(decided, lit(any)).when(undecided, unknown()).otherwise(lit(!any))
    }

    /// Joins the numbers of rows and of non-NULL values, and other aggregates.
    fn counted(
        &mut self,
        related: &Related,
        item: &Expr,
        mut totals: Vec<Expr>,
        input: &mut LogicalPlan,
    ) -> Result<Counts> {
        let (rows, known) = (self.name("rows"), self.name("known"));
        totals.extend([count(lit(1_i64)).alias(&rows), count(item.clone()).alias(&known)]);
        let counted = LogicalPlanBuilder::from(related.plan.clone()).aggregate(related.keys(), totals)?.build()?;
        self.join_to(input, counted, related.on(), related.nulls)?;
        Ok(Counts { rows: column(&rows), known: column(&known) })
    }

    /// `(plan)` as a value.
    fn scalar(&mut self, subquery: Subquery, input: &mut LogicalPlan, place: Place) -> Result<Expr> {
        let outer = references(&subquery.subquery, input.schema())?;
        // DataFusion evaluates an uncorrelated sub-query once, and joins aggregates itself.
        if outer.is_empty() {
            return Ok(make_nullable(refreshed(&subquery))?.data);
        }
        if let Some(value) = inline_value(&subquery.subquery, input.schema())? {
            return Ok(value);
        }
        if place == Place::Plain
            && is_total_by_key(&subquery.subquery, input.schema())?
            && let Some(prepared) = prepare_join(&subquery)?
        {
            return Ok(Expr::ScalarSubquery(prepared));
        }
        let plan = LogicalPlan::clone(&subquery.subquery);
        let (item, is_total) = (item(&plan), is_total(&plan));
        let related = self.related(plan, outer, input)?;
        let (value, rows) = (self.name("value"), self.name("rows"));
        if is_total {
            let columns = related.keys().into_iter().chain([item.alias(&value)]);
            let values = LogicalPlanBuilder::from(related.plan.clone()).project(columns)?.build()?;
            self.join_to(input, values, related.on(), related.nulls)?;
            return Ok(column(&value));
        }
        let totals = [first_value(item, Vec::new()).alias(&value), count(lit(1_i64)).alias(&rows)];
        let values = LogicalPlanBuilder::from(related.plan.clone()).aggregate(related.keys(), totals)?.build()?;
        self.join_to(input, values, related.on(), related.nulls)?;
        Ok(single(column(&value), column(&rows)))
    }

    /// Joins columns to `input` without changing its rows: `right` has no two rows with equal keys.
    fn join_to(
        &mut self,
        input: &mut LogicalPlan,
        right: LogicalPlan,
        mut on: Vec<(Expr, Expr)>,
        nulls: NullEquality,
    ) -> Result<()> {
        // The same keys may have been joined before, so they are renamed.
        let columns = right.schema().columns().into_iter().map(|column| {
            let column = Expr::Column(column);
            match on.iter_mut().find(|(_, key)| *key == column) {
                Some((_, key)) => {
                    let name = self.name("joined");
                    *key = Expr::Column(Column::from_name(&name));
                    column.alias(name)
                }
                None => column,
            }
        });
        let columns: Vec<Expr> = columns.collect();
        let right = LogicalPlanBuilder::from(right).project(columns)?.build()?;
        self.joined_results.push(Arc::clone(right.schema()));
        let left = Arc::new(std::mem::take(input));
        let join = Join::try_new(left, Arc::new(right), on, None, JoinType::Left, JoinConstraint::On, nulls, false)?;
        *input = LogicalPlan::Join(join);
        check_copies(input)
    }

    /// `JOIN LATERAL (lateral)`.
    pub(super) fn lateral(
        &mut self,
        join: Join,
        lateral: LogicalPlan,
        alias: Option<TableReference>,
    ) -> Result<LogicalPlan> {
        let columns = join.schema.columns();
        let mut left = LogicalPlan::clone(&join.left);
        let outer = references(&lateral, left.schema())?;
        let mut related = self.related(lateral, outer, &mut left)?;
        if let Some(alias) = alias {
            related.plan = LogicalPlanBuilder::from(related.plan).alias(alias)?.build()?;
        }
        let equal = join.on.into_iter().map(|(left, right)| left.eq(right));
        let filter = conjunction(equal.chain(join.filter));
        if !matches!(join.join_type, JoinType::Inner | JoinType::Left) {
            return Err(external(unsupported("LATERAL with this kind of join")));
        }
        let (on, right) = (related.on(), Arc::new(related.plan));
        let joined =
            Join::try_new(Arc::new(left), right, on, filter, join.join_type, JoinConstraint::On, related.nulls, false)?;
        let joined = self.join(joined)?;
        check_copies(&joined)?;
        with_columns(joined, columns)
    }
}

/// Without a row, a scalar sub-query is NULL even if its column is not nullable.
fn make_nullable(subquery: Subquery) -> Result<Transformed<Expr>> {
    if is_total(&subquery.subquery) || subquery.subquery.schema().field(0).is_nullable() {
        return Ok(Transformed::no(Expr::ScalarSubquery(subquery)));
    }
    let plan = LogicalPlanBuilder::new_from_arc(Arc::clone(&subquery.subquery));
    let plan = plan.project([maybe_null(item(&subquery.subquery))])?.build()?;
    Ok(Transformed::yes(Expr::ScalarSubquery(Subquery { subquery: Arc::new(plan), ..subquery })))
}

/// Repeats [`make_nullable`] for one node, since the optimiser may find that the column of a sub-query is never NULL.
pub(crate) fn keep_subqueries_nullable(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !node_has_subquery(&node)? {
        return Ok(Transformed::no(node));
    }
    let rewritten = rewrite_keeping_names(node, &mut |expr| {
        expr.transform_up(rewriter(&mut |expr| match expr {
            Expr::ScalarSubquery(subquery) if subquery.outer_ref_columns.is_empty() => make_nullable(subquery),
            expr => Ok(Transformed::no(expr)),
        }))
    })?;
    if rewritten.transformed { rewritten.map_data(LogicalPlan::recompute_schema) } else { Ok(rewritten) }
}

/// Whether an expression contains `(SELECT ..) IN (SELECT ..)` or similar.
fn compares_subquery(expr: &Expr) -> Result<bool> {
    expr.exists(|expr| {
        Ok(match expr {
            Expr::InSubquery(InSubquery { expr, .. }) | Expr::SetComparison(SetComparison { expr, .. }) => {
                has_subquery(expr)
            }
            _ => false,
        })
    })
}

/// Whether a sub-query always returns exactly one row.
fn is_total(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_total(&projection.input),
        LogicalPlan::SubqueryAlias(alias) => is_total(&alias.input),
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        _ => false,
    }
}

/// Removes sorts and limits that do not affect whether there are any rows.
fn without_limit(plan: LogicalPlan) -> Result<LogicalPlan> {
    use datafusion::logical_expr::{FetchType, SkipType};
    Ok(match plan {
        LogicalPlan::Limit(limit) => {
            let passes = matches!(limit.get_skip_type()?, SkipType::Literal(0))
                && matches!(limit.get_fetch_type()?, FetchType::Literal(None | Some(1..)));
            if passes { without_limit(Arc::unwrap_or_clone(limit.input))? } else { LogicalPlan::Limit(limit) }
        }
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => without_limit(Arc::unwrap_or_clone(sort.input))?,
        plan => plan,
    })
}
