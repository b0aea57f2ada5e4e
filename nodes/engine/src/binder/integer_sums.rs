//! Divides sums of integers as integers, where the summed values are `integer` in PostgreSQL but `bigint` here:
//! differences of dates, series, and counters of recursions. Their sum is a `numeric`, whose quotient has a fraction.
//!
//! ```text
//! SELECT sum(shipped - ordered) / count(*) FROM orders
//! SELECT div(sum(shipped - ordered), count(*)) FROM orders
//! ```
//!
//! The values keep their 64 bits, because programs rely on that type and on its range.

use std::collections::HashSet;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Result, ScalarValue, TableReference,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        BinaryExpr, Distinct, Expr, ExprSchemable, LogicalPlan, Operator,
        utils::{grouping_set_to_exprlist, merge_schema},
    },
};

use crate::{
    functions::{overloads::is_overloaded, scalar_function},
    limits::spend_steps,
    trees::{rewrite_keeping_names, rewriter},
};

/// The type of a value, or of an array's elements, in PostgreSQL and here. Arithmetic gives the greater of two widths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Width {
    Integer,
    /// The value is an `integer` in PostgreSQL, and a `bigint` here.
    WidenedInteger,
    Bigint,
    /// The value is a `bigint` in PostgreSQL, and a `numeric` here.
    WidenedBigint,
    Other,
}

impl Width {
    fn of_type(data_type: &DataType) -> Self {
        use DataType::{Int8, Int16, Int32, Int64, Null, UInt8, UInt16, UInt32};
        match data_type {
            DataType::List(item) => Self::of_type(item.data_type()),
            Null | Int8 | Int16 | Int32 | UInt8 | UInt16 => Self::Integer,
            Int64 | UInt32 => Self::Bigint,
            _ => Self::Other,
        }
    }

    fn sum_up(self) -> Self {
        match self {
            Self::Integer => Self::Bigint,
            Self::WidenedInteger => Self::WidenedBigint,
            _ => Self::Other,
        }
    }
}

/// What the binder notes for the correction.
#[derive(Default)]
pub(super) struct IntegerSums {
    /// Whether the statement has a sum that may be of integers.
    has_sum: bool,
    /// The scans of series whose bounds are of the type `integer`.
    series: HashSet<TableReference>,
}

impl IntegerSums {
    pub(super) fn note_sum(&mut self, value_type: &DataType) {
        self.has_sum |= value_type.is_integer();
    }

    pub(super) fn note_series(&mut self, scan: &TableReference, bounds: &[Expr]) -> Result<()> {
        if self.measure_all(bounds, &[])? < Width::Bigint {
            self.series.insert(scan.clone());
        }
        Ok(())
    }

    /// Works from the top down, so that each quotient is judged by operands that are still as they were written.
    pub(super) fn correct_quotients(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if !self.has_sum {
            return Ok(plan);
        }
        let corrected = plan.transform_down_with_subqueries(|node| {
            if !has_quotient(&node)? {
                return Ok(Transformed::no(node));
            }
            let original = node.clone();
            let inputs = original.inputs();
            let mut correct = |expr| self.correct_quotient(expr, &inputs);
            rewrite_keeping_names(node, &mut |expr| expr.transform_down(rewriter(&mut correct)))
        })?;
        Ok(corrected.data)
    }

    fn correct_quotient(&self, expr: Expr, inputs: &[&LogicalPlan]) -> Result<Transformed<Expr>> {
        let is_whole = is_quotient(&expr) && self.measure(&expr, inputs)? == Width::WidenedBigint;
        Ok(match expr {
            Expr::BinaryExpr(sides) if is_whole => {
                Transformed::yes(scalar_function("div")?.call(vec![*sides.left, *sides.right]))
            }
            other => Transformed::no(other),
        })
    }

    fn measure(&self, expr: &Expr, inputs: &[&LogicalPlan]) -> Result<Width> {
        spend_steps(1);
        let derive_type = |value: &Expr| value.get_type(&merge_schema(inputs)).ok();
        let known = match expr {
            Expr::Alias(alias) => Some(self.measure(&alias.expr, inputs)?),
            Expr::Negative(value) => Some(self.measure(value, inputs)?),
            Expr::Literal(ScalarValue::Int64(Some(number)), _) if i32::try_from(*number).is_ok() => {
                Some(Width::WidenedInteger)
            }
            // Such a placeholder has taken the type of the value beside it.
            Expr::Placeholder(_) if derive_type(expr) == Some(DataType::Int64) => Some(Width::WidenedInteger),
            // `sql::semantics::integers` widens the first row of a recursion like this.
            Expr::TryCast(cast) if *cast.field.data_type() == DataType::Int64 && !cast.expr.any_column_refs() => {
                Some(self.measure(&cast.expr, inputs)?.clamp(Width::WidenedInteger, Width::Bigint))
            }
            // The binder makes a `bigint` of DataFusion's unsigned `ntile`.
            Expr::Cast(cast)
                if *cast.field.data_type() == DataType::Int64 && derive_type(&cast.expr) == Some(DataType::UInt64) =>
            {
                Some(self.measure(&cast.expr, inputs)?.min(Width::Bigint))
            }
            Expr::Column(column) => {
                let owner =
                    inputs.iter().find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?)));
                owner.map(|(input, at)| self.measure_column(input, at)).transpose()?
            }
            Expr::ScalarSubquery(query) => Some(self.measure_column(&query.subquery, 0)?),
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Minus, right })
                if [right, left].into_iter().all(|side| derive_type(side) == Some(DataType::Date32)) =>
            {
                Some(Width::WidenedInteger)
            }
            Expr::BinaryExpr(sides) => Some(self.measure_all([&*sides.right, &*sides.left], inputs)?),
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
                Some(self.measure_all(results.map(Box::as_ref), inputs)?)
            }
            Expr::ScalarFunction(call) => {
                // The analyzer has yet to choose the type of `power(2, 3)` and its like.
                let is_open =
                    is_overloaded(&call.func) && call.args.iter().filter_map(derive_type).all(|of| of.is_numeric());
                self.measure_call(call.name(), &call.args, inputs)?.or(is_open.then_some(Width::Other))
            }
            Expr::AggregateFunction(call) => self.measure_call(call.func.name(), &call.params.args, inputs)?,
            Expr::WindowFunction(call) => self.measure_call(call.fun.name(), &call.params.args, inputs)?,
            _ => None,
        };
        Ok(known.or_else(|| derive_type(expr).as_ref().map(Width::of_type)).unwrap_or(Width::Other))
    }

    fn measure_all<'a>(&self, exprs: impl IntoIterator<Item = &'a Expr>, inputs: &[&LogicalPlan]) -> Result<Width> {
        let mut widest = Width::Integer;
        for expr in exprs {
            widest = widest.max(self.measure(expr, inputs)?);
            if widest == Width::Other {
                break;
            }
        }
        Ok(widest)
    }

    /// Returns `None` for a function whose result has the same type in PostgreSQL.
    fn measure_call(&self, name: &str, args: &[Expr], inputs: &[&LogicalPlan]) -> Result<Option<Width>> {
        Ok(Some(match name {
            "ntile" | "num_nonnulls" | "num_nulls" | "width_bucket" => Width::WidenedInteger,
            // In PostgreSQL, a wider integer as the second argument leaves the type of the first.
            "nullif" => match self.measure_all(args.last(), inputs)? {
                Width::Other => Width::Other,
                second => self.measure_all(args.first(), inputs)?.max(second.min(Width::WidenedInteger)),
            },
            "array_append" | "array_concat" | "array_prepend" | "array_remove_all" | "array_replace_all"
            | "make_array" => self.measure_all(args, inputs)?,
            "sum" => self.measure_all(args, inputs)?.sum_up(),
            "gcd" | "lcm" | "mod" | "series_values" => self.measure_all(args, inputs)?.max(Width::WidenedInteger),
            "abs" | "coalesce" | "greatest" | "least" => self.measure_all(args, inputs)?,
            "array_agg" | "array_element" | "array_slice" | "bit_and" | "bit_or" | "bit_xor" | "first_value"
            | "lag" | "last_value" | "lead" | "max" | "min" | "nth_value" => self.measure_all(args.first(), inputs)?,
            _ => return Ok(None),
        }))
    }

    /// Follows a column down to the node that computes it.
    fn measure_column(&self, plan: &LogicalPlan, at: usize) -> Result<Width> {
        let inputs = plan.inputs();
        let schema = plan.schema();
        let calls: &[Expr] = match plan {
            LogicalPlan::Aggregate(aggregate) => &aggregate.aggr_expr,
            LogicalPlan::Distinct(Distinct::On(distinct)) => &distinct.select_expr,
            LogicalPlan::Projection(projection) => &projection.expr,
            LogicalPlan::Window(window) => &window.window_expr,
            _ => &[],
        };
        // The computed columns are the last ones.
        if let Some(own) = (at + calls.len()).checked_sub(schema.fields().len()) {
            return self.measure_all(calls.get(own), &inputs);
        }
        match plan {
            LogicalPlan::Aggregate(aggregate) => {
                self.measure_all(grouping_set_to_exprlist(&aggregate.group_expr)?.get(at).copied(), &inputs)
            }
            LogicalPlan::Join(_) => self.measure(&Expr::from(schema.qualified_field(at)), &inputs),
            LogicalPlan::RecursiveQuery(recursion) => self.measure_column(&recursion.static_term, at),
            LogicalPlan::TableScan(scan) if self.series.contains(&scan.table_name) => Ok(Width::WidenedInteger),
            LogicalPlan::Unnest(unnest) => self.measure_column(&unnest.input, unnest.dependency_indices[at]),
            LogicalPlan::Values(values) => self.measure_all(values.values.iter().filter_map(|row| row.get(at)), &[]),
            LogicalPlan::Distinct(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Subquery(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Union(_)
            | LogicalPlan::Window(_) => {
                inputs.iter().try_fold(Width::Integer, |widest, input| Ok(widest.max(self.measure_column(input, at)?)))
            }
            _ => Ok(Width::of_type(schema.field(at).data_type())),
        }
    }
}

fn is_quotient(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Divide, .. }))
}

fn has_quotient(node: &LogicalPlan) -> Result<bool> {
    let mut is_found = false;
    node.apply_expressions(|expr| {
        is_found = is_found || expr.exists(|part| Ok(is_quotient(part)))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(is_found)
}
