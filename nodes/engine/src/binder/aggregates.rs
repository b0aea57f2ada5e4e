//! Binds calls of aggregates. An aggregate belongs to the innermost query whose columns it reads, which need not be the
//! query in which it stands: `SELECT (SELECT max(t.x)) FROM t` has one row.

use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, Result, ScalarValue, internal_err},
    logical_expr::{
        AggregateUDF, Expr, ExprSchemable, Operator, SortExpr, binary_expr, cast,
        expr::{AggregateFunction, NullTreatment},
        lit,
        planner::{ContextProvider, PlannerResult, RawAggregateExpr},
    },
    sql::sqlparser::ast::{BinaryOperator, FunctionArg, FunctionArgExpr},
};

use super::{
    calls::Call,
    literals::adopt_type,
    mistakes::{Condition, reject},
    nodes::{drop_repeated_keys, is_literal, split_nested_keys},
    scope::{Clause, NamedColumn},
    state::Binder,
};
use crate::{
    analyzer::{floats::normalize_key, semantics::truth::convert_flag},
    functions::call::unsupported,
};

/// Aggregates whose results show the order of their rows. Without ORDER BY, they take the order of their input.
pub(super) const ORDER_SENSITIVE: [&str; 12] = [
    "array_agg",
    "first_value",
    "group_concat",
    "json_agg",
    "json_group_array",
    "json_group_object",
    "json_object_agg",
    "jsonb_agg",
    "jsonb_object_agg",
    "last_value",
    "nth_value",
    "string_agg",
];

/// Window functions that are also aggregates, for a row that the group does not have.
const HYPOTHETICAL: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];
/// Most keys of such an aggregate. Each adds levels to a condition.
const HYPOTHETICAL_KEYS_MAX: usize = 32;

impl Binder<'_> {
    pub(super) fn bind_aggregate(&mut self, call: &Call<'_>) -> Result<Expr> {
        let uses_before: Vec<usize> = self.list_scopes().map(|(_, scope)| scope.uses).collect();
        let bound = self.enter_clause(Clause::Aggregate, |binder| binder.bind_own_aggregate(call))?;
        let owner = self.list_scopes().zip(uses_before).find(|((_, scope), before)| scope.uses > *before);
        if let Some(((depth, _), _)) = owner
            && depth < self.get_depth()
        {
            return self.enter_outer_scope(depth, |binder| {
                let bound = binder.bind_aggregate(call)?;
                binder.lend_aggregate(bound)
            });
        }
        if !self.scope.clause.allows_aggregates() {
            let message = format_args!("aggregate `{}` is not allowed in {}", call.name, self.scope.clause.describe());
            return reject(Condition::GroupingError, call.span, message);
        }
        Ok(bound)
    }

    /// Has the current query compute a value of its groups, and returns the reference by which a sub-query reads it.
    pub(super) fn lend_aggregate(&mut self, value: Expr) -> Result<Expr> {
        let known = self.scope.lent_aggregates.iter().position(|lent| lent.value == value);
        let name = format!("__lent{}_{}", self.get_depth(), known.unwrap_or(self.scope.lent_aggregates.len()));
        let (_, field) = value.to_field(&self.get_schema())?;
        let field = field.as_ref().clone().with_name(&name).with_nullable(true);
        if known.is_none() {
            self.scope.lent_aggregates.push(NamedColumn { name: name.as_str().into(), value });
        }
        Ok(Expr::OuterReferenceColumn(Arc::new(field), Column::from_name(name)))
    }

    fn bind_own_aggregate(&mut self, call: &Call<'_>) -> Result<Expr> {
        let Some(function) = self.context.get_aggregate_meta(&call.name) else { return self.bind_hypothetical(call) };
        let mut parts = self.bind_aggregate_parts(call, function)?;
        if parts.order_by.is_empty() && !parts.distinct && ORDER_SENSITIVE.contains(&parts.func.name()) {
            parts.order_by.clone_from(&self.scope.input_order);
        }
        if parts.func.name() == "any_value" && !parts.order_by.is_empty() {
            parts.func = self.make_aggregate("first_value", Vec::new())?.func;
            parts.null_treatment = Some(NullTreatment::IgnoreNulls);
            parts.distinct = false;
        }
        if let Some(order) = self.order_extreme_row(&parts)? {
            parts.order_by = order;
            parts.func = self.make_aggregate("first_value", Vec::new())?.func;
            parts.distinct = false;
        }
        if !parts.distinct && !parts.func.supports_within_group_clause() {
            parts.order_by = drop_repeated_keys(self.sort_by_members(parts.order_by)?);
        }
        self.plan_aggregate(parts)
    }

    /// For `min` or `max` of rows, returns the order whose first row is the result, which `sort_by_members` can correct.
    pub(super) fn order_extreme_row(&mut self, parts: &RawAggregateExpr) -> Result<Option<Vec<SortExpr>>> {
        let (name @ ("min" | "max"), [row]) = (parts.func.name(), &parts.args[..]) else { return Ok(None) };
        if !matches!(self.derive_type(row), Ok(DataType::Struct(_))) || row.is_volatile() {
            return Ok(None);
        }
        let key = self.copy_expr(row)?.sort(name == "min", false);
        Ok(Some(split_nested_keys(vec![key], &self.get_schema())))
    }

    /// Replaces each key that is a row with its members. DataFusion's aggregates skip the members that are NULL when
    /// they compare rows, which gives no order.
    pub(super) fn sort_by_members(&mut self, keys: Vec<SortExpr>) -> Result<Vec<SortExpr>> {
        let mut order = Vec::with_capacity(keys.len());
        for key in keys {
            let Some(members) = self.split_struct(&key.expr)? else {
                order.push(key);
                continue;
            };
            let members = members.into_iter().map(|member| member.value.sort(key.asc, !key.asc)).collect();
            order.extend(self.sort_by_members(split_nested_keys(members, &self.get_schema()))?);
        }
        Ok(order)
    }

    pub(super) fn bind_aggregate_parts(
        &mut self,
        call: &Call<'_>,
        func: Arc<AggregateUDF>,
    ) -> Result<RawAggregateExpr> {
        let is_ordered_set = func.supports_within_group_clause();
        call.refuse_clause(!call.within_group.is_empty() && !is_ordered_set, "WITHIN GROUP")?;
        call.refuse_clause(call.null_treatment.is_some() && !func.supports_null_handling_clause(), "IGNORE NULLS")?;
        let mut args = match call.args {
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] if func.name() == "count" && !call.is_distinct => {
                Vec::new()
            }
            _ => self.bind_arguments(call, Some(func.signature()))?,
        };
        let keys = if call.order_by.is_empty() { call.within_group } else { call.order_by };
        let mut order_by = self.bind_sort_keys(keys, &mut Self::bind_expr)?;
        if is_ordered_set && let Some(first) = order_by.first() {
            // The key of WITHIN GROUP is the value that is aggregated, except in `listagg`.
            let has_own_value = func.name() == "listagg";
            call.refuse_clause(order_by.len() > 1 && !has_own_value, "several sort keys")?;
            if has_own_value || call.order_by.is_empty() || args.first() != Some(&first.expr) {
                args.insert(0, self.copy_expr(&first.expr)?);
            }
        } else {
            order_by.retain(|key| !is_literal(&key.expr));
            order_by = drop_repeated_keys(order_by);
            if call.is_distinct && order_by.iter().any(|key| !args.contains(&key.expr)) {
                let message = format_args!("with DISTINCT, `{}` can only be ordered by its arguments", call.name);
                return reject(Condition::InvalidColumnReference, call.span, message);
            }
            if !call.is_distinct {
                order_by = split_nested_keys(order_by, &self.get_schema());
            }
        }
        if let ("sum", [value]) = (func.name(), &args[..]) {
            let value_type = self.derive_type(value)?;
            self.integer_sums.note_sum(&value_type);
        }
        if let ("bool_and" | "bool_or", [flag]) = (func.name(), &mut args[..])
            && let Some(condition) = convert_flag(flag, &self.derive_type(flag)?)
        {
            *flag = condition;
        }
        if call.is_distinct {
            args.iter_mut()
                .take(1)
                .chain(order_by.iter_mut().map(|key| &mut key.expr))
                .try_for_each(|value| self.merge_zeros(value))?;
        }
        let filter = call.filter.map(|filter| self.bind_condition(filter).map(Box::new)).transpose()?;
        let null_treatment = call.null_treatment;
        Ok(RawAggregateExpr { func, args, distinct: call.is_distinct, filter, order_by, null_treatment })
    }

    /// DataFusion tells distinct doubles apart by their bits. Adding 0.0 turns -0.0 into 0.0, and changes nothing else.
    fn merge_zeros(&self, value: &mut Expr) -> Result<()> {
        let data_type = self.derive_type(value)?;
        if data_type.is_floating() {
            *value = std::mem::take(value) + lit(ScalarValue::new_zero(&data_type)?);
        } else {
            normalize_key(value, &self.get_schema());
        }
        Ok(())
    }

    /// The expression for an aggregate, which may consist of other aggregates and of functions.
    pub(super) fn plan_aggregate(&self, parts: RawAggregateExpr) -> Result<Expr> {
        if let ("string_agg", [value, delimiter]) = (parts.func.name(), &parts.args[..])
            && (delimiter.any_column_refs() || delimiter.contains_outer() || self.derive_type(value)?.is_binary())
        {
            return self.join_with_delimiters(parts);
        }
        let has_lines = match (parts.func.name(), &parts.args[..]) {
            ("json_agg", [Expr::ScalarFunction(row)]) if row.name() == "json_of_row" => true,
            ("json_agg", [value]) => self.derive_type(value)?.is_nested(),
            _ => false,
        };
        match self.offer_to_planners(parts, |planner, parts| planner.plan_aggregate(parts))? {
            PlannerResult::Planned(expr) if has_lines => match expr.unalias() {
                Expr::ScalarFunction(join) if join.name() == "json_of_values" => {
                    self.call_function("json_of_lines", join.args)
                }
                other => Ok(other),
            },
            PlannerResult::Planned(expr) => Ok(expr),
            PlannerResult::Original(RawAggregateExpr { func, args, distinct, filter, order_by, null_treatment }) => {
                let call = AggregateFunction::new_udf(func, args, distinct, filter, order_by, null_treatment);
                self.correct_statistic(call)
            }
        }
    }

    /// DataFusion's `string_agg` takes only texts, and one delimiter for all rows. The others are collected as pairs.
    fn join_with_delimiters(&self, mut parts: RawAggregateExpr) -> Result<Expr> {
        let is_binary = self.derive_type(&parts.args[0])?.is_binary();
        let piece_type = if is_binary { DataType::Binary } else { DataType::Utf8 };
        if parts.distinct && parts.order_by.iter().any(|key| key.expr != parts.args[0]) {
            return unsupported("`string_agg` with DISTINCT in the order of its delimiters");
        }
        let pair = parts.args.into_iter().map(|piece| cast(piece, piece_type.clone()));
        parts.args = vec![self.call_function("make_array", pair.collect())?];
        parts.func = self.make_aggregate("array_agg", Vec::new())?.func;
        self.call_function("join_pairs", vec![self.plan_aggregate(parts)?])
    }

    pub(super) fn make_aggregate(&self, name: &str, args: Vec<Expr>) -> Result<AggregateFunction> {
        match self.context.get_aggregate_meta(name) {
            Some(function) => Ok(AggregateFunction::new_udf(function, args, false, None, Vec::new(), None)),
            None => internal_err!("the aggregate `{name}` is missing"),
        }
    }

    /// Binds `rank(3) WITHIN GROUP (ORDER BY x)` and its like, by counting the rows that sort before the arguments.
    fn bind_hypothetical(&mut self, call: &Call<'_>) -> Result<Expr> {
        call.refuse_clause(!HYPOTHETICAL.contains(&call.name.as_str()), "WITHIN GROUP")?;
        call.refuse_clause(call.is_distinct, "DISTINCT")?;
        call.refuse_clause(call.null_treatment.is_some(), "IGNORE NULLS")?;
        let values = self.bind_arguments(call, None)?;
        let keys = self.bind_sort_keys(call.within_group, &mut Self::bind_expr)?;
        if values.len() != keys.len() || keys.len() > HYPOTHETICAL_KEYS_MAX {
            let name = &call.name;
            let message = format_args!("`{name}` takes one value for each of up to {HYPOTHETICAL_KEYS_MAX} sort keys");
            return reject(Condition::UndefinedFunction, call.span, message);
        }
        if values.iter().any(Expr::any_column_refs) {
            return unsupported(format_args!("a column as the argument of `{}` WITHIN GROUP", call.name));
        }
        let mut is_before = lit(call.name == "cume_dist");
        for (key, value) in keys.iter().zip(values).rev() {
            let value = adopt_type(value, &self.derive_type(&key.expr)?);
            let ties = binary_expr(self.copy_expr(&key.expr)?, Operator::IsNotDistinctFrom, self.copy_expr(&value)?);
            is_before = self.sorts_before(key, value)?.or(ties.and(is_before));
        }
        let filter = call.filter.map_or_else(|| Ok(lit(true)), |filter| self.bind_condition(filter))?;
        let mut all = self.make_aggregate("count", vec![lit(1_i64)])?;
        let mut before = all.clone();
        all.params.filter = Some(Box::new(filter.clone()));
        before.params.filter = Some(Box::new(filter.and(is_before)));
        if call.name == "dense_rank" {
            before.params.args = vec![self.make_row(keys.into_iter().map(|key| key.expr).collect())?];
            before.params.distinct = true;
        }
        let [all, before] = [all, before].map(Expr::AggregateFunction);
        let divide = |part: Expr, whole: Expr| cast(part, DataType::Float64) / cast(whole, DataType::Float64);
        Ok(match call.name.as_str() {
            "percent_rank" => divide(before, self.call_function("greatest", vec![all, lit(1_i64)])?),
            "cume_dist" => divide(before + lit(1_i64), all + lit(1_i64)),
            _ => before + lit(1_i64),
        })
    }

    fn sorts_before(&self, key: &SortExpr, value: Expr) -> Result<Expr> {
        let by_nulls = match key.nulls_first {
            true => key.expr.clone().is_null().and(value.clone().is_not_null()),
            false => key.expr.clone().is_not_null().and(value.clone().is_null()),
        };
        let op = if key.asc { BinaryOperator::Lt } else { BinaryOperator::Gt };
        Ok(self.apply_operator(key.expr.clone(), &op, value)?.or(by_nulls))
    }
}
