//! Normalizes NaNs where a plan makes them or reads them from files, so that its comparisons, sorts, groups and joins see
//! only one. `EdgeScanExec` does the same for the rows of sub-queries. A result shows the sign of a zero, so zeros are
//! normalized only where they are compared.
//!
//! ```text
//! WHERE a * b - c < 0 ORDER BY a, id
//! WHERE normalize_nan(a * b - c) < 0 ORDER BY normalize_zero(a), id
//! ```

use std::{
    collections::HashSet,
    sync::{Arc, LazyLock},
};

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion},
        utils::take_function_args,
    },
    logical_expr::{
        Case, Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, Projection, ReturnFieldArgs,
        ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, SortExpr, TryCast, Volatility, expr::InList,
    },
};

use crate::{
    analyzer::workarounds::extremes,
    floats::{Equals, has_floats, normalize},
    functions::unary::{call, is_unary},
    trees::{is_literal, is_nested, rewrite_keeping_names, rewriter},
};

/// These functions compare their first two arguments, or the elements of those.
const COMPARING: [&str; 8] = [
    "array_has",
    "array_has_all",
    "array_has_any",
    "array_position",
    "array_positions",
    "array_remove_all",
    "array_replace_all",
    "nullif",
];
const EQUATING: [Operator; 4] = [Operator::Eq, Operator::NotEq, Operator::IsDistinctFrom, Operator::IsNotDistinctFrom];

static NANS: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Normalize::make_function(Equals::Nans));
static ZEROS: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| Normalize::make_function(Equals::Zeros));

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    vec![Arc::clone(&NANS), Arc::clone(&ZEROS)]
}

pub(crate) fn is_ours(function: &ScalarUDF) -> bool {
    function.inner().is::<Normalize>()
}

fn normalizes_nans(function: &ScalarUDF) -> bool {
    function.inner().downcast_ref::<Normalize>().is_some_and(|normalize| normalize.equals == Equals::Nans)
}

/// Makes both zeros the same key.
pub(crate) fn normalize_key(key: &mut Expr, schema: &DFSchema) {
    if key.get_type(schema).is_ok_and(|found| has_floats(&found)) {
        *key = call(&ZEROS, std::mem::take(key));
    }
}

/// Normalizes the zeros among the operands of an expression that DataFusion compares by their bits.
pub(super) fn normalize_operands(expr: &mut Expr, schema: &DFSchema) {
    let compared: Vec<&mut Expr> = match expr {
        Expr::ScalarFunction(call) if COMPARING.contains(&call.name()) => call.args.iter_mut().take(2).collect(),
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            when_then_expr.iter_mut().map(|(when, _)| when).chain([value]).map(Box::as_mut).collect()
        }
        // A list of literals has got both zeros instead, so that a source can check it.
        Expr::InList(InList { expr, list, .. }) if !list.iter().all(is_literal) => {
            list.iter_mut().chain([expr.as_mut()]).collect()
        }
        Expr::BinaryExpr(binary) if EQUATING.contains(&binary.op) && is_nested(&binary.right, schema) => {
            vec![&mut binary.left, &mut binary.right]
        }
        // The optimiser compares the constants of two conditions by their bits.
        Expr::BinaryExpr(binary) if binary.op.negate().is_some() => {
            [binary.left.as_mut(), binary.right.as_mut()].into_iter().filter(|side| is_signed_literal(side)).collect()
        }
        _ => return,
    };
    compared.into_iter().for_each(|operand| normalize_key(operand, schema));
}

/// Whether an expression is a literal with any casts and signs.
fn is_signed_literal(expr: &Expr) -> bool {
    match expr {
        Expr::Negative(value) | Expr::Cast(Cast { expr: value, .. }) => is_signed_literal(value),
        Expr::ScalarFunction(call) if is_ours(&call.func) || is_unary(&call.func) => is_signed_literal(&call.args[0]),
        other => other.as_literal().is_some(),
    }
}

/// Whether the outermost operation of a coerced expression may return an unusual NaN.
pub(super) fn may_make_nan(expr: &Expr, schema: &DFSchema) -> bool {
    let has_type = |value: &Expr, test: fn(&DataType) -> bool| value.get_type(schema).is_ok_and(|found| test(&found));
    match expr {
        // The right operand is the short one in a chain, and has the same type as the left one.
        Expr::BinaryExpr(binary) if binary.op.is_numerical_operators() => {
            has_type(&binary.right, DataType::is_floating)
        }
        Expr::Negative(value) => has_type(value, DataType::is_floating),
        Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
            field.data_type().is_floating() && has_type(expr, DataType::is_string)
        }
        _ => false,
    }
}

/// Normalizes the result of an operation instead of its operands.
pub(super) fn normalize_result(operation: Expr) -> Result<Expr> {
    let operation = operation.map_children(rewriter(&mut |operand| match operand {
        Expr::ScalarFunction(mut inner) if normalizes_nans(&inner.func) => Ok(Transformed::yes(inner.args.remove(0))),
        other => Ok(Transformed::no(other)),
    }))?;
    Ok(call(&NANS, operation.data))
}

/// Normalizes the keys of sorts, groups and windows, and results such as the sum of both infinities. The plan is optimised
/// and cut already, because these calls would hinder its push-down.
pub(crate) fn normalize_nodes(plan: LogicalPlan) -> Result<LogicalPlan> {
    let normalized = plan.transform_up_with_subqueries(|mut node| {
        let calls = match &mut node {
            LogicalPlan::Sort(sort) => {
                normalize_order(&mut sort.expr, sort.input.schema());
                return Ok(Transformed::yes(node));
            }
            LogicalPlan::Aggregate(aggregate) => {
                extremes::replace_functions(aggregate);
                aggregate.aggr_expr.len()
            }
            LogicalPlan::Window(window) => window.window_expr.len(),
            _ => return Ok(Transformed::no(node)),
        };
        let first_result = node.schema().fields().len() - calls;
        let input = Arc::clone(node.inputs()[0].schema());
        let node = rewrite_keeping_names(node, &mut |mut expr| {
            normalize_keys(&mut expr, &input);
            Ok(Transformed::yes(expr))
        })?;
        node.transform_data(|node| normalize_columns(node, &|position, _| position >= first_result))
    });
    normalized.data()
}

fn normalize_keys(expr: &mut Expr, schema: &DFSchema) {
    match expr {
        Expr::Alias(alias) => normalize_keys(&mut alias.expr, schema),
        Expr::AggregateFunction(call) => normalize_order(&mut call.params.order_by, schema),
        Expr::WindowFunction(call) => {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            order.chain(&mut call.params.partition_by).for_each(|key| normalize_key(key, schema));
        }
        // DataFusion itself puts both zeros into one group, unless they are within a list or a row.
        key if is_nested(key, schema) => normalize_key(key, schema),
        _ => {}
    }
}

/// The order of zeros in the last key decides nothing, so a sort by one number keeps its plain key.
fn normalize_order(order: &mut [SortExpr], schema: &DFSchema) {
    let Some((last, earlier)) = order.split_last_mut() else { return };
    earlier.iter_mut().for_each(|key| normalize_key(&mut key.expr, schema));
    if is_nested(&last.expr, schema) {
        normalize_key(&mut last.expr, schema);
    }
}

/// Normalizes the columns of files that the optimised plan of a sub-query does not merely return.
pub(crate) fn normalize_scans(plan: LogicalPlan) -> Result<LogicalPlan> {
    let used = list_used_names(&plan)?;
    let normalized = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::TableScan(_) => normalize_columns(node, &|_, field| used.contains(field.name())),
        other => Ok(Transformed::no(other)),
    });
    normalized.data()
}

/// Lists the names of the columns that a plan computes with. A node is visited before its inputs, so an alias is known
/// to be used before its definition is reached.
fn list_used_names(plan: &LogicalPlan) -> Result<HashSet<String>> {
    let mut used = HashSet::new();
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            let is_passed_on = match (node, expr) {
                (LogicalPlan::Projection(_), Expr::Column(_)) => true,
                (LogicalPlan::Projection(_), Expr::Alias(alias)) => {
                    alias.expr.try_as_col().is_some() && !used.contains(&alias.name)
                }
                _ => false,
            };
            if !is_passed_on {
                used.extend(expr.column_refs().into_iter().map(|column| column.name.clone()));
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(used)
}

/// Puts a projection above a node if one of the chosen columns has floating-point numbers.
fn normalize_columns(node: LogicalPlan, is_chosen: &dyn Fn(usize, &Field) -> bool) -> Result<Transformed<LogicalPlan>> {
    let schema = Arc::clone(node.schema());
    let needs_it = |position: usize| {
        let field = schema.field(position);
        // A call around a struct would make a scan read all of its fields.
        let is_struct = matches!(field.data_type(), DataType::Struct(_));
        has_floats(field.data_type()) && !is_struct && is_chosen(position, field)
    };
    if !(0..schema.fields().len()).any(needs_it) {
        return Ok(Transformed::no(node));
    }
    let columns = schema.columns().into_iter().enumerate().map(|(position, column)| match needs_it(position) {
        true => call(&NANS, column.clone().into()).alias_qualified(column.relation, column.name),
        false => Expr::Column(column),
    });
    let projection = Projection::try_new_with_schema(columns.collect(), Arc::new(node), Arc::clone(&schema))?;
    Ok(Transformed::yes(LogicalPlan::Projection(projection)))
}

/// The function keeps the field of its argument, with which the nodes above it were planned.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Normalize {
    equals: Equals,
    signature: Signature,
}

impl Normalize {
    fn make_function(equals: Equals) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::new_from_impl(Self { equals, signature: Signature::any(1, Volatility::Immutable) }))
    }
}

impl ScalarUDFImpl for Normalize {
    fn name(&self) -> &str {
        match self.equals {
            Equals::Nans => "normalize_nan",
            Equals::Zeros => "normalize_zero",
        }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        take_function_args(self.name(), args).map(|[data_type]| data_type.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        take_function_args(self.name(), args.arg_fields).map(|[field]| Arc::clone(field))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(match take_function_args(self.name(), args.args)? {
            [ColumnarValue::Array(values)] => normalize(&values, self.equals)?.into(),
            [ColumnarValue::Scalar(value)] => {
                ScalarValue::try_from_array(&normalize(&value.to_array()?, self.equals)?, 0)?.into()
            }
        })
    }
}
