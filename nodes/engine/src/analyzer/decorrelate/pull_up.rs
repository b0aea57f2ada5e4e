//! Rewrites a correlated sub-query to run once for all outer rows: it returns the rows for every value of the outer
//! columns that it uses, and carries these values up to its result, where they are joined with the outer query.
//!
//! If the sub-query only tests for equality (`WHERE inner.key = outer.key`), the inner column already has such a value:
//! [`Source::Equations`]. Otherwise the distinct values of the outer columns are joined to the sub-query's input
//! ([`Source::Domain`]), as T. Neumann and A. Kemper describe in "Unnesting Arbitrary Queries". That reads the outer
//! query twice, so it has to return the same rows both times.

use std::sync::Arc;

use datafusion::{
    common::{
        Column, DFSchema, ExprSchema, NullEquality, Result,
        tree_node::{Transformed, TreeNode},
    },
    functions::core::expr_fn::coalesce,
    functions_window::row_number::row_number_udwf,
    logical_expr::{
        Aggregate, Distinct, Expr, FetchType, Filter, Join, JoinConstraint, JoinType, Limit, LogicalPlan,
        LogicalPlanBuilder, Operator, Projection, SkipType, SortExpr, Union, Unnest, Window, binary_expr,
        expr::WindowFunction,
        expr_rewriter::NamePreserver,
        lit,
        utils::{conjunction, merge_schema, split_conjunction_owned},
        when,
    },
};

use super::{
    Unnesting,
    checks::{has_equations_only, is_volatile, reads_alike_twice},
    outer_rows::skip_added_columns,
    references::{Reference, depends_on, equation, keeps_left, outer_columns, read_outer_columns, with_subplan},
};
use crate::{
    error::{external, unsupported},
    limits::stop::check,
    trees::rewriter,
};

/// The rows of a sub-query, each with the outer values that it belongs to.
pub(super) struct Related {
    pub(super) plan: LogicalPlan,
    /// Expressions over the outer query, each with the name of the sub-query's column that equals it.
    links: Vec<(Expr, String)>,
    pub(super) nulls: NullEquality,
}

impl Related {
    pub(super) fn keys(&self) -> Vec<Expr> {
        self.links.iter().filter_map(|(_, name)| named(self.plan.schema(), name)).collect()
    }

    /// The pairs by which the outer query and the sub-query are joined.
    pub(super) fn on(&self) -> Vec<(Expr, Expr)> {
        // Nodes above may have removed the column's qualifier, but not its name.
        let key =
            |name: &String| named(self.plan.schema(), name).unwrap_or_else(|| Expr::Column(Column::from_name(name)));
        self.links.iter().map(|(outer, name)| (outer.clone(), key(name))).collect()
    }
}

/// The column with this name, whatever its qualifier.
fn named(schema: &DFSchema, name: &str) -> Option<Expr> {
    schema.qualified_field_with_unqualified_name(name).ok().map(|found| Expr::Column(Column::from(found)))
}

/// Where the outer values come from.
enum Source {
    Equations,
    /// Their distinct combinations, under the names in `links`.
    Domain(LogicalPlan),
}

struct Carry<'a> {
    unnesting: &'a mut Unnesting,
    outer: &'a DFSchema,
    source: Source,
    links: Vec<(Expr, String)>,
    /// Outer columns and the names of the columns that carry their values, for a domain.
    names: Vec<(Column, String)>,
}

impl Unnesting {
    /// Rewrites the sub-query for all rows of `input`, whose columns `outer` it uses.
    pub(super) fn related(
        &mut self,
        plan: LogicalPlan,
        outer: Vec<Reference>,
        input: &mut LogicalPlan,
    ) -> Result<Related> {
        // The condition is set aside, because it is not about the rows of the sub-queries within this one.
        let condition = self.branch_condition.take();
        let related = self.relate_rows(plan, outer, input, condition.as_ref());
        self.branch_condition = condition;
        related
    }

    fn relate_rows(
        &mut self,
        plan: LogicalPlan,
        outer: Vec<Reference>,
        input: &mut LogicalPlan,
        condition: Option<&Expr>,
    ) -> Result<Related> {
        if outer.is_empty() {
            return Ok(Related { plan, links: Vec::new(), nulls: NullEquality::NullEqualsNothing });
        }
        let schema = Arc::clone(input.schema());
        let mut outer: Vec<Column> = outer.into_iter().map(|(_, column)| column).collect();
        if is_volatile(&plan)?
            && let Some(numbered) = self.number_equal_rows(&mut outer, input)?
        {
            return self.carry_domain(plan, outer, &numbered, &schema, false);
        }
        if has_equations_only(&plan, &schema)? {
            let mut carry = Carry {
                unnesting: self,
                outer: &schema,
                source: Source::Equations,
                links: Vec::new(),
                names: Vec::new(),
            };
            let plan = carry.plan(plan)?;
            return Ok(Related { plan, links: carry.links, nulls: NullEquality::NullEqualsNothing });
        }
        let tested = condition.into_iter().flat_map(Expr::column_refs);
        let needed: Vec<Column> = outer.iter().chain(tested).cloned().collect();
        let input = skip_added_columns(input, &needed, |_| true);
        if !reads_alike_twice(input)? {
            return Err(external(unsupported("this sub-query over rows that depend on LIMIT or a random value")));
        }
        let Some(condition) = condition else { return self.carry_domain(plan, outer, input, &schema, true) };
        // As an opaque column, the condition stays above the joins. It may fail for the rows that they remove.
        let mut rows = input.clone();
        let is_needed = self.compute_column(condition.clone(), &mut rows)?;
        let rows = LogicalPlanBuilder::from(rows).filter(is_needed)?.build()?;
        self.carry_domain(plan, outer, &rows, &schema, true)
    }

    /// Rewrites a sub-query that treats each row by itself, so that it returns all columns of `input` too.
    pub(super) fn carry_all_columns(&mut self, plan: LogicalPlan, input: &LogicalPlan) -> Result<Related> {
        self.carry_domain(plan, input.schema().columns(), input, input.schema(), false)
    }

    fn carry_domain(
        &mut self,
        plan: LogicalPlan,
        outer: Vec<Column>,
        input: &LogicalPlan,
        schema: &DFSchema,
        is_distinct: bool,
    ) -> Result<Related> {
        let names: Vec<(Column, String)> = outer.into_iter().map(|column| (column, self.name("outer"))).collect();
        let columns = names.iter().map(|(column, name)| Expr::Column(column.clone()).alias(name));
        let values = LogicalPlanBuilder::from(input.clone()).project(columns)?;
        let domain = if is_distinct { values.distinct()? } else { values }.build()?;
        let links = names.iter().map(|(column, name)| (Expr::Column(column.clone()), name.clone())).collect();
        let mut carry = Carry { unnesting: self, outer: schema, source: Source::Domain(domain), links, names };
        let plan = carry.plan(plan)?;
        Ok(Related { plan, links: carry.links, nulls: NullEquality::NullEqualsNull })
    }
}

impl Carry<'_> {
    /// Adds the outer values as further columns to the plan.
    fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        check()?;
        if !depends_on(&plan, self.outer)? {
            return match &self.source {
                Source::Equations => Ok(plan),
                Source::Domain(domain) if matches!(&plan, LogicalPlan::EmptyRelation(one) if one.produce_one_row) => {
                    Ok(domain.clone())
                }
                Source::Domain(domain) => LogicalPlanBuilder::from(plan).cross_join(domain.clone())?.build(),
            };
        }
        let plan = self.node(plan)?;
        // Sub-queries in its expressions that used outer columns use the carried ones now.
        self.unnesting.node(plan)
    }

    fn node(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        match plan {
            LogicalPlan::Filter(filter) => self.filter(filter),
            LogicalPlan::Projection(projection) => self.projection(projection),
            LogicalPlan::SubqueryAlias(alias) => {
                let input = self.plan(Arc::unwrap_or_clone(alias.input))?;
                LogicalPlanBuilder::from(input).alias(alias.alias)?.build()
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let input = self.plan(Arc::unwrap_or_clone(input))?;
                LogicalPlanBuilder::from(input).distinct()?.build()
            }
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Sort(sort) => self.limited(sort.expr, sort.input, 0, sort.fetch),
            LogicalPlan::Limit(limit) => self.limit(limit),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Unnest(unnest) => self.unnest(unnest),
            // A function in FROM.
            LogicalPlan::Subquery(function) => self.plan(Arc::unwrap_or_clone(function.subquery)),
            LogicalPlan::RecursiveQuery(_) => {
                Err(external(unsupported("a column of the outer query in a recursive query")))
            }
            other => Err(external(unsupported(format_args!("a column of the outer query in `{}`", other.display())))),
        }
    }

    fn keys(&self, schema: &DFSchema) -> Vec<Expr> {
        self.links.iter().filter_map(|(_, name)| named(schema, name)).collect()
    }

    /// Replaces outer columns in an expression with the columns that carry their values.
    fn inner(&self, expr: Expr, schema: &DFSchema) -> Result<Expr> {
        let replaced = expr.transform_up(rewriter(&mut |expr| match &expr {
            Expr::OuterReferenceColumn(_, column) => match self.carried(column, schema) {
                Some(column) => Ok(Transformed::yes(Expr::Column(column))),
                None => Ok(Transformed::no(expr)),
            },
            _ => with_subplan(expr, &mut |plan| self.nested(plan, schema, schema)),
        }))?;
        Ok(replaced.data)
    }

    /// The column with the value of an outer column.
    fn carried(&self, outer: &Column, schema: &DFSchema) -> Option<Column> {
        let (_, name) = self.names.iter().find(|(column, _)| column == outer)?;
        Some(Column::from(schema.qualified_field_with_unqualified_name(name).ok()?))
    }

    /// The same in a sub-query, for which the carried columns are outer ones. Columns of `around` hide others.
    fn nested(&self, plan: LogicalPlan, schema: &DFSchema, around: &DFSchema) -> Result<LogicalPlan> {
        let replaced = plan.transform_up(|node| {
            let mut own = around.clone();
            own.merge(&merge_schema(&node.inputs()));
            let names = NamePreserver::new(&node);
            node.map_expressions(rewriter(&mut |expr| {
                let name = names.save(&expr);
                let replaced = expr.transform_up(rewriter(&mut |expr| match &expr {
                    Expr::OuterReferenceColumn(_, column) => {
                        let carried = self.carried(column, schema).filter(|_| !around.has_column(column));
                        let Some(column) = carried else { return Ok(Transformed::no(expr)) };
                        let field = Arc::clone(schema.field_from_column(&column)?);
                        Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
                    }
                    _ => with_subplan(expr, &mut |plan| self.nested(plan, schema, &own)),
                }))?;
                Ok(replaced.update_data(|expr| name.restore(expr)))
            }))
        })?;
        Ok(replaced.data)
    }

    fn filter(&mut self, filter: Filter) -> Result<LogicalPlan> {
        let input = self.plan(Arc::unwrap_or_clone(filter.input))?;
        if let Source::Domain(_) = self.source {
            let predicate = self.inner(filter.predicate, input.schema())?;
            return Ok(LogicalPlan::Filter(Filter::try_new(predicate, Arc::new(input))?));
        }
        let (mut rest, mut columns) =
            (Vec::new(), input.schema().columns().into_iter().map(Expr::Column).collect::<Vec<_>>());
        for condition in split_conjunction_owned(filter.predicate) {
            let uses = outer_columns(&condition).iter().any(|(_, column)| self.outer.has_column(column));
            match equation(&condition).filter(|_| uses) {
                Some((outer, inner)) => {
                    let name = self.unnesting.name("key");
                    columns.push(inner.clone().alias(&name));
                    self.links.push((read_outer_columns(outer.clone(), self.outer)?, name));
                }
                None => rest.push(condition),
            }
        }
        let builder = LogicalPlanBuilder::from(input);
        let filtered = match conjunction(rest) {
            Some(predicate) => builder.filter(predicate)?,
            None => builder,
        };
        filtered.project(columns)?.build()
    }

    fn projection(&mut self, projection: Projection) -> Result<LogicalPlan> {
        let input = self.plan(Arc::unwrap_or_clone(projection.input))?;
        let names = NamePreserver::new_for_projection();
        let columns = projection.expr.into_iter().map(|expr| {
            let name = names.save(&expr);
            self.inner(expr, input.schema()).map(|expr| name.restore(expr))
        });
        let mut columns = columns.collect::<Result<Vec<Expr>>>()?;
        columns.extend(self.keys(input.schema()));
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(input))?))
    }

    fn aggregate(&mut self, aggregate: Aggregate) -> Result<LogicalPlan> {
        if aggregate.group_expr.iter().any(|expr| matches!(expr, Expr::GroupingSet(_))) {
            return Err(external(unsupported(
                "ROLLUP, CUBE or GROUPING SETS in a sub-query with a column of the outer query",
            )));
        }
        let input = self.plan(Arc::unwrap_or_clone(aggregate.input))?;
        let names = NamePreserver::new_for_projection();
        let inner = |exprs: Vec<Expr>| -> Result<Vec<Expr>> {
            let renamed = exprs.into_iter().map(|expr| {
                let name = names.save(&expr);
                self.inner(expr, input.schema()).map(|expr| name.restore(expr))
            });
            renamed.collect()
        };
        let is_total = aggregate.group_expr.is_empty();
        let (mut groups, totals) = (inner(aggregate.group_expr)?, inner(aggregate.aggr_expr)?);
        groups.extend(self.keys(input.schema()));
        let grouped = Aggregate::try_new(Arc::new(input), groups, totals.clone())?;
        let grouped = self.unnesting.node(LogicalPlan::Aggregate(grouped))?;
        if is_total { self.with_empty(grouped, totals) } else { Ok(grouped) }
    }

    /// An aggregate without GROUP BY returns a row also for no input: `count(*)` is 0 for outer rows without a match.
    fn with_empty(&mut self, grouped: LogicalPlan, totals: Vec<Expr>) -> Result<LogicalPlan> {
        let Source::Domain(domain) = &self.source else { return Ok(grouped) };
        let domain = domain.clone();
        let schema = Arc::clone(grouped.schema());
        let there = self.unnesting.name("there");
        // The keys are renamed, since the domain has columns of the same names.
        let renamed: Vec<(String, String)> =
            self.links.iter().map(|(_, name)| (name.clone(), self.unnesting.name("key"))).collect();
        let mut columns: Vec<Expr> =
            renamed.iter().filter_map(|(name, new)| Some(named(&schema, name)?.alias(new))).collect();
        let results = &schema.columns()[renamed.len()..];
        columns.extend(results.iter().cloned().map(Expr::Column));
        columns.push(lit(true).alias(&there));
        let right = LogicalPlanBuilder::from(grouped).project(columns)?.build()?;
        let column = |name: &String| Expr::Column(Column::from_name(name));
        let on = renamed.iter().map(|(name, new)| (column(name), column(new))).collect();
        let joined = Join::try_new(
            Arc::new(domain),
            Arc::new(right),
            on,
            None,
            JoinType::Left,
            JoinConstraint::On,
            NullEquality::NullEqualsNull,
            false,
        )?;
        let mut columns: Vec<Expr> = Vec::with_capacity(schema.fields().len());
        for (result, total) in results.iter().zip(totals) {
            let data_type = schema.field_from_column(result)?.data_type().clone();
            let none = match total.unalias() {
                Expr::AggregateFunction(function) => function.func.default_value(&data_type)?,
                _ => (&data_type).try_into()?,
            };
            let value = Expr::Column(result.clone());
            columns.push(if none.is_null() {
                value
            } else {
                let value = when(column(&there).is_null(), Expr::Literal(none, None)).otherwise(value)?;
                value.alias_qualified(result.relation.clone(), &result.name)
            });
        }
        columns.extend(renamed.iter().map(|(name, _)| column(name)));
        LogicalPlanBuilder::from(LogicalPlan::Join(joined)).project(columns)?.build()
    }

    /// `unnest(outer.list)`.
    fn unnest(&mut self, unnest: Unnest) -> Result<LogicalPlan> {
        let columns = unnest.schema.columns();
        let input = self.plan(Arc::unwrap_or_clone(unnest.input))?;
        let lists = LogicalPlanBuilder::from(input).unnest_columns_with_options(unnest.exec_columns, unnest.options)?;
        let keys = self.keys(lists.schema());
        lists.project(columns.into_iter().map(Expr::Column).chain(keys))?.build()
    }

    fn window(&mut self, window: Window) -> Result<LogicalPlan> {
        let input = self.plan(Arc::unwrap_or_clone(window.input))?;
        let keys = self.keys(input.schema());
        let names = NamePreserver::new_for_projection();
        let exprs = window.window_expr.into_iter().map(|expr| {
            let name = names.save(&expr);
            let expr = self.inner(expr, input.schema())?.transform_up(rewriter(&mut |expr| match expr {
                Expr::WindowFunction(mut function) => {
                    function.params.partition_by.extend(keys.iter().cloned());
                    Ok(Transformed::yes(Expr::WindowFunction(function)))
                }
                expr => Ok(Transformed::no(expr)),
            }))?;
            Ok(name.restore(expr.data))
        });
        let exprs = exprs.collect::<Result<Vec<Expr>>>()?;
        Ok(LogicalPlan::Window(Window::try_new(exprs, Arc::new(input))?))
    }

    fn limit(&mut self, limit: Limit) -> Result<LogicalPlan> {
        let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return Err(external(unsupported("a computed LIMIT in a sub-query with a column of the outer query")));
        };
        match Arc::unwrap_or_clone(limit.input) {
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => self.limited(sort.expr, sort.input, skip, fetch),
            // The sort below may use columns that the projection removes.
            LogicalPlan::Projection(projection) => {
                let input = LogicalPlan::Limit(Limit { skip: limit.skip, fetch: limit.fetch, input: projection.input });
                self.projection(Projection::try_new_with_schema(projection.expr, Arc::new(input), projection.schema)?)
            }
            input => self.limited(Vec::new(), Arc::new(input), skip, fetch),
        }
    }

    /// Applies a limit for each outer value, by numbering its rows.
    fn limited(
        &mut self,
        order: Vec<SortExpr>,
        input: Arc<LogicalPlan>,
        skip: usize,
        fetch: Option<usize>,
    ) -> Result<LogicalPlan> {
        let input = self.plan(Arc::unwrap_or_clone(input))?;
        if skip == 0 && fetch.is_none() {
            return Ok(input);
        }
        let columns = input.schema().columns();
        let order = order.into_iter().map(|key| {
            let expr = self.inner(key.expr, input.schema())?;
            Ok(SortExpr { expr, asc: key.asc, nulls_first: key.nulls_first })
        });
        let mut number = WindowFunction::new(row_number_udwf(), Vec::new());
        number.params.order_by = order.collect::<Result<_>>()?;
        number.params.partition_by = self.keys(input.schema());
        let name = self.unnesting.name("number");
        let numbered = LogicalPlanBuilder::from(input).window([Expr::WindowFunction(Box::new(number)).alias(&name)])?;
        let number = || Expr::Column(Column::from_name(&name));
        let after = (skip > 0).then(|| number().gt(lit(skip as u64)));
        let until = fetch.map(|fetch| number().lt_eq(lit(skip.saturating_add(fetch) as u64)));
        let numbered = match conjunction(after.into_iter().chain(until)) {
            Some(condition) => numbered.filter(condition)?,
            None => numbered,
        };
        numbered.project(columns.into_iter().map(Expr::Column))?.build()
    }

    fn join(&mut self, join: Join) -> Result<LogicalPlan> {
        let Join { left, right, on, filter, join_type, join_constraint, null_equality, null_aware, schema: _ } = join;
        // Rows of the right side that have no partner need the outer values too.
        let keeps_right = matches!(join_type, JoinType::Right | JoinType::Full);
        let right_uses = keeps_right || depends_on(&right, self.outer)?;
        let equations = matches!(self.source, Source::Equations);
        if !keeps_left(join_type) && !keeps_right {
            return Err(external(unsupported(format_args!("a column of the outer query below a {join_type} join"))));
        }
        let left = self.plan(Arc::unwrap_or_clone(left))?;
        let (mut right, mut same) = (Arc::unwrap_or_clone(right), Vec::new());
        if right_uses {
            right = self.plan(right)?;
            if !equations {
                (right, same) = self.renamed(right)?;
            }
        }
        let both = left.schema().join(right.schema())?;
        // The left side has the outer values, so a key of the right side that uses one is no key any more.
        let (mixed, on): (Vec<_>, Vec<_>) = on.into_iter().partition(|(_, key)| key.contains_outer());
        let equals =
            if null_equality == NullEquality::NullEqualsNull { Operator::IsNotDistinctFrom } else { Operator::Eq };
        let filter = conjunction(mixed.into_iter().map(|(own, other)| binary_expr(own, equals, other)).chain(filter));
        let on = on.into_iter().map(|(own, other)| Ok((self.inner(own, &both)?, other)));
        let on = on.collect::<Result<Vec<_>>>()?;
        let filter = filter.map(|filter| self.inner(filter, &both)).transpose()?;
        let is_same = |(own, other): &(String, Expr)| {
            Some(binary_expr(named(left.schema(), own)?, Operator::IsNotDistinctFrom, other.clone()))
        };
        let filter = conjunction(filter.into_iter().chain(same.iter().filter_map(is_same)));
        let columns: Vec<Column> = left.schema().columns();
        let (left, right) = (Arc::new(left), Arc::new(right));
        let rights: Vec<Column> = right.schema().columns();
        let joined = Join::try_new(left, right, on, filter, join_type, join_constraint, null_equality, null_aware)?;
        let joined = LogicalPlan::Join(joined);
        if !right_uses || equations || joined.schema().fields().len() == columns.len() {
            return Ok(joined);
        }
        // Each row keeps one set of keys, from a side that it has.
        let merged = columns.into_iter().map(|column| match same.iter().find(|(own, _)| *own == column.name) {
            Some((name, other)) if keeps_right => coalesce(vec![Expr::Column(column), other.clone()]).alias(name),
            _ => Expr::Column(column),
        });
        let others = rights.into_iter().map(Expr::Column).filter(|column| same.iter().all(|(_, key)| key != column));
        let columns: Vec<Expr> = merged.chain(others).collect();
        LogicalPlanBuilder::from(self.unnesting.node(joined)?).project(columns)?.build()
    }

    /// Renames the keys of a join's other side. Returns the former name of each, with its new column.
    fn renamed(&mut self, plan: LogicalPlan) -> Result<(LogicalPlan, Vec<(String, Expr)>)> {
        let mut same = Vec::new();
        let mut columns = Vec::with_capacity(plan.schema().fields().len());
        for column in plan.schema().columns() {
            if self.links.iter().any(|(_, name)| *name == column.name) {
                let name = self.unnesting.name("same");
                same.push((column.name.clone(), Expr::Column(Column::from_name(&name))));
                columns.push(Expr::Column(column).alias(name));
            } else {
                columns.push(Expr::Column(column));
            }
        }
        Ok((LogicalPlanBuilder::from(plan).project(columns)?.build()?, same))
    }

    fn union(&mut self, union: Union) -> Result<LogicalPlan> {
        let inputs = union.inputs.into_iter().map(|input| {
            let columns = input.schema().columns();
            let input = self.plan(Arc::unwrap_or_clone(input))?;
            let keys = self.keys(input.schema());
            let columns = columns.into_iter().map(Expr::Column).chain(keys);
            LogicalPlanBuilder::from(input).project(columns)?.build().map(Arc::new)
        });
        let whole = Union::try_new_with_loose_types(inputs.collect::<Result<_>>()?)?;
        let whole = LogicalPlan::Union(whole);
        let now = whole.schema().columns();
        let columns = union.schema.iter().zip(&now).map(|((qualifier, field), column)| {
            let same = column.relation.as_ref() == qualifier && column.name == *field.name();
            let column = Expr::Column(column.clone());
            if same { column } else { column.alias_qualified(qualifier.cloned(), field.name()) }
        });
        let columns: Vec<Expr> = columns.chain(self.keys(whole.schema())).collect();
        LogicalPlanBuilder::from(whole).project(columns)?.build()
    }
}
