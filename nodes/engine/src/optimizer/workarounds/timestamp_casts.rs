//! Keeps comparisons with a cast timestamp exact. DataFusion moves such a cast to the constant, where it cuts off the
//! digits that the column's unit lacks, and forgets the offset of a time zone. So these casts are hidden from that
//! rule, and moved here.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TreeNode, TreeNodeRecursion},
    },
    logical_expr::{
        BinaryExpr, Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast, binary_expr, expr::InList, lit,
        utils::merge_schema,
    },
};

use crate::{
    functions::identity::EXACT_CAST,
    trees::{rewrite_keeping_names, rewriter},
};

/// Applies DataFusion's simplifier to one node of a plan.
pub(super) fn simplify_node(
    node: LogicalPlan,
    simplify: impl FnOnce(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    if !has_timestamp_cast(&node)? {
        return simplify(node);
    }
    let schema = match &node {
        LogicalPlan::TableScan(scan) => {
            DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?
        }
        node => merge_schema(&node.inputs()),
    };
    let hidden = node
        .map_expressions(rewriter(&mut |expr| expr.transform_up(rewriter(&mut |expr| Ok(hide_cast(expr, &schema))))))?;
    if !hidden.transformed {
        return simplify(hidden.data);
    }
    let node = simplify(hidden.data)?.data;
    let revealed = rewrite_keeping_names(node, &mut |expr| {
        expr.transform_down(rewriter(&mut |expr| Ok(reveal_cast(expr, &schema))))
    })?;
    Ok(Transformed::yes(revealed.data))
}

fn has_timestamp_cast(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(|expr| {
        found |= expr.exists(|expr| Ok(split_cast(expr).is_some_and(|(value, _)| value.as_literal().is_none())))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// The operand and the type of a cast to a timestamp.
fn split_cast(expr: &Expr) -> Option<(&Expr, &DataType)> {
    let (Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field })) = expr else { return None };
    matches!(field.data_type(), DataType::Timestamp(..)).then(|| (expr.as_ref(), field.data_type()))
}

fn find_hidden(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.args.first().filter(|_| call.func == *EXACT_CAST)
}

/// What a cast between timestamps does to their ticks.
enum Change {
    /// Multiplies them by this.
    Scale(i64),
    /// Adds the offset of a time zone, which depends on the day.
    Shift,
}

fn find_change(from: &DataType, to: &DataType) -> Option<Change> {
    let (DataType::Timestamp(unit, zone), DataType::Timestamp(new_unit, new_zone)) = (from, to) else { return None };
    if zone.is_none() && !matches!(new_zone.as_deref(), None | Some("UTC" | "+00:00")) {
        return Some(Change::Shift);
    }
    (new_unit > unit).then(|| Change::Scale(count_ticks(*new_unit) / count_ticks(*unit)))
}

/// In a second.
fn count_ticks(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => 1,
        TimeUnit::Millisecond => 1_000,
        TimeUnit::Microsecond => 1_000_000,
        TimeUnit::Nanosecond => 1_000_000_000,
    }
}

fn hide_cast(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    // An earlier pass has left it hidden.
    if let Some(once) = find_hidden(&expr).filter(|inner| find_hidden(inner).is_some()) {
        return Transformed::yes(once.clone());
    }
    match split_cast(&expr).and_then(|(value, to)| find_change(&value.get_type(schema).ok()?, to)) {
        Some(_) => Transformed::yes(EXACT_CAST.call(vec![expr])),
        None => Transformed::no(expr),
    }
}

/// A cast that is compared with constants stays hidden unless it can be moved: readers of Parquet would move it too.
fn reveal_cast(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_constant = |expr: &Expr| expr.as_literal().is_some();
    let moved = match &expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.supports_propagation() => {
            match (find_hidden(left), find_hidden(right)) {
                (Some(cast), _) if is_constant(right) => move_in_comparison(cast, *op, right, schema),
                (_, Some(cast)) if is_constant(left) => {
                    op.swap().and_then(|op| move_in_comparison(cast, op, left, schema))
                }
                _ => return Transformed::no(expr),
            }
        }
        Expr::InList(list) if list.list.iter().all(is_constant) => match find_hidden(&list.expr) {
            Some(cast) => move_in_list(cast, list, schema),
            None => return Transformed::no(expr),
        },
        _ => match find_hidden(&expr) {
            Some(cast) => Some(cast.clone()),
            None => return Transformed::no(expr),
        },
    };
    match moved {
        // The operand may be another hidden cast.
        Some(moved) => Transformed { transformed: true, ..reveal_cast(moved, schema) },
        None => Transformed::new(expr, false, TreeNodeRecursion::Jump),
    }
}

fn move_in_comparison(cast: &Expr, op: Operator, constant: &Expr, schema: &DFSchema) -> Option<Expr> {
    let (floor, is_exact) = round_down(constant, cast, schema)?;
    let op = match op {
        _ if is_exact => op,
        Operator::Lt | Operator::LtEq => Operator::LtEq,
        Operator::Gt | Operator::GtEq => Operator::Gt,
        _ => return None,
    };
    Some(binary_expr(split_cast(cast)?.0.clone(), op, floor))
}

fn move_in_list(cast: &Expr, list: &InList, schema: &DFSchema) -> Option<Expr> {
    let rounded = list.list.iter().map(|constant| round_down(constant, cast, schema));
    let exact = rounded.map(|floor| floor.and_then(|(floor, is_exact)| is_exact.then_some(floor)));
    Some(split_cast(cast)?.0.clone().in_list(exact.collect::<Option<_>>()?, list.negated))
}

/// The constant in the type of the cast's operand, and whether that has kept all its digits.
fn round_down(constant: &Expr, cast: &Expr, schema: &DFSchema) -> Option<(Expr, bool)> {
    let (value, to) = split_cast(cast)?;
    let from = value.get_type(schema).ok()?;
    let Change::Scale(factor) = find_change(&from, to)? else { return None };
    let ScalarValue::Int64(ticks) = constant.as_literal()?.cast_to(&DataType::Int64).ok()? else { return None };
    let floor = ScalarValue::Int64(ticks.map(|ticks| ticks.div_euclid(factor))).cast_to(&from).ok()?;
    Some((lit(floor), ticks.is_none_or(|ticks| ticks % factor == 0)))
}
