//! Converts conditions for sources that are not DataFusion: comparisons of columns with literals and with each other,
//! IN lists, LIKE, NULL tests, and AND, OR, NOT over them. No arithmetic, no functions, and only casts that change no
//! value.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{
    common::ScalarValue,
    logical_expr::{
        Between, BinaryExpr, Expr, Operator,
        utils::{split_binary, split_conjunction},
    },
};
use greylag_protocol::schema::Dialect;

use super::{BaseColumn, DEPTH_MAX, Operand, PARTS_MAX, Pushable, Scope, affinity, like, logical, operand};
use crate::pushdown::{
    capability::{Agreement, Kind, comparable, kind},
    dialects::{is_utc, literal},
    find_capabilities,
    ir::{BinaryOp, IsTest, Scalar},
};

pub(super) fn condition(scope: Scope<'_>, expr: &Expr, depth: usize) -> Option<Pushable> {
    if depth > DEPTH_MAX {
        return None;
    }
    if let Some(typed) = logical::convert_condition(scope, expr) {
        return Some(typed);
    }
    match expr {
        Expr::Alias(alias) => condition(scope, &alias.expr, depth + 1),
        Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }) => conjunction(scope, expr, depth),
        Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }) => disjunction(scope, expr, depth),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => comparison(scope, left, comparison_op(*op)?, right),
        Expr::Not(inner) if matches!(**inner, Expr::Column(_)) => test_flag(scope, inner, false),
        Expr::Not(inner) => {
            let inner = condition(scope, inner, depth + 1)?;
            Some(Pushable::exact(Scalar::Not(Box::new(inner.exact?))))
        }
        Expr::IsNull(inner) => null_test(scope, inner, IsTest::Null),
        Expr::IsNotNull(inner) => null_test(scope, inner, IsTest::NotNull),
        Expr::Between(between) => self::between(scope, between),
        Expr::InList(list) => {
            let Operand::Column(column) = operand(scope, &list.expr)? else { return None };
            in_list(scope, column, &list.list, list.negated)
        }
        Expr::Like(like) => like::like(scope, like),
        Expr::Column(_) => test_flag(scope, expr, true),
        _ => None,
    }
}

/// Asks for the rows in which a boolean column has this value.
fn test_flag(scope: Scope<'_>, flag: &Expr, value: bool) -> Option<Pushable> {
    let Operand::Column(column) = operand(scope, flag)? else { return None };
    if affinity::applies_to(scope.dialect, column) {
        return affinity::compare(column, BinaryOp::Eq, &value.into());
    }
    if column.traits.kind != Kind::Boolean || column.traits.agreement != Agreement::Native {
        return None;
    }
    let flag = column.scalar.clone();
    Some(Pushable::exact(if value { flag } else { Scalar::Not(Box::new(flag)) }))
}

fn conjunction(scope: Scope<'_>, expr: &Expr, depth: usize) -> Option<Pushable> {
    let parts = split_conjunction(expr);
    if parts.len() > PARTS_MAX {
        return None;
    }
    let pushed: Vec<Pushable> = parts.iter().filter_map(|part| condition(scope, part, depth + 1)).collect();
    let exact: Option<Vec<Scalar>> = pushed.iter().map(|part| part.exact.clone()).collect();
    let exact = exact.filter(|exact| exact.len() == parts.len()).and_then(Scalar::all);
    let loose = Scalar::all(pushed.into_iter().map(|part| part.loose).collect())?;
    Some(Pushable { loose, exact })
}

fn disjunction(scope: Scope<'_>, expr: &Expr, depth: usize) -> Option<Pushable> {
    let parts = split_binary(expr, Operator::Or);
    if parts.len() > PARTS_MAX {
        return None;
    }
    let pushed: Option<Vec<Pushable>> = parts.into_iter().map(|part| condition(scope, part, depth + 1)).collect();
    let pushed = pushed?;
    let exact: Option<Vec<Scalar>> = pushed.iter().map(|part| part.exact.clone()).collect();
    let loose = Scalar::any(pushed.into_iter().map(|part| part.loose).collect())?;
    Some(Pushable { loose, exact: exact.and_then(Scalar::any) })
}

pub(super) fn comparison_op(op: Operator) -> Option<BinaryOp> {
    Some(match op {
        Operator::Eq => BinaryOp::Eq,
        Operator::NotEq => BinaryOp::NotEq,
        Operator::Lt => BinaryOp::Lt,
        Operator::LtEq => BinaryOp::LtEq,
        Operator::Gt => BinaryOp::Gt,
        Operator::GtEq => BinaryOp::GtEq,
        _ => return None,
    })
}

fn comparison(scope: Scope<'_>, left: &Expr, op: BinaryOp, right: &Expr) -> Option<Pushable> {
    match (operand(scope, left), operand(scope, right)) {
        (Some(Operand::Column(left)), Some(Operand::Column(right))) => columns(left, op, right),
        (_, Some(Operand::Literal(value))) => compare_with_literal(scope, left, op, value),
        (Some(Operand::Literal(value)), _) => compare_with_literal(scope, right, op.mirrored(), value),
        _ => None,
    }
}

fn compare_with_literal(scope: Scope<'_>, expr: &Expr, op: BinaryOp, value: &ScalarValue) -> Option<Pushable> {
    if let Some(Operand::Column(column)) = operand(scope, expr) {
        return compare(scope.dialect, column, op, value);
    }
    // A session in UTC casts a local time to the instant with the same digits. Other zones call a function.
    let Expr::Cast(cast) = expr else { return None };
    let ScalarValue::TimestampMicrosecond(micros, Some(zone)) = value else { return None };
    let Operand::Column(column) = operand(scope, &cast.expr)? else { return None };
    let is_local = *column.field.data_type() == DataType::Timestamp(TimeUnit::Microsecond, None);
    if !is_local || !is_utc(zone) || *cast.field.data_type() != value.data_type() {
        return None;
    }
    compare(scope.dialect, column, op, &ScalarValue::TimestampMicrosecond(*micros, None))
}

/// Compares two columns of one source.
pub(crate) fn columns(left: &BaseColumn, op: BinaryOp, right: &BaseColumn) -> Option<Pushable> {
    let same_unit = left.traits.kind != Kind::Timestamp || left.field.data_type() == right.field.data_type();
    if !comparable(left.traits, right.traits) || !same_unit || left.traits.kind == Kind::Float {
        return None;
    }
    // Labels are compared as texts here, which have another order.
    if left.traits.kind == Kind::Label
        && (left.logical_type != right.logical_type || !matches!(op, BinaryOp::Eq | BinaryOp::NotEq))
    {
        return None;
    }
    let native = left.traits.agreement == Agreement::Native && right.traits.agreement == Agreement::Native;
    let (left, right) = (left.scalar.clone(), right.scalar.clone());
    let scalar = match op {
        _ if native => Scalar::binary(op, left, right),
        BinaryOp::Eq | BinaryOp::NotEq => Scalar::binary(op, left.bytewise(), right.bytewise()),
        _ => Scalar::binary(op, left.bytes(), right.bytes()),
    };
    Some(Pushable::exact(scalar))
}

/// Compares a column with a value.
pub(super) fn compare(dialect: Dialect, column: &BaseColumn, op: BinaryOp, value: &ScalarValue) -> Option<Pushable> {
    let traits = column.traits;
    if affinity::applies_to(dialect, column) {
        return affinity::compare(column, op, value);
    }
    // No value of the column lies between the two times.
    match (traits.storage.round_time_down(value), op) {
        (Some(earlier), BinaryOp::Gt | BinaryOp::GtEq) => return compare(dialect, column, BinaryOp::Gt, &earlier),
        (Some(earlier), BinaryOp::Lt | BinaryOp::LtEq) => return compare(dialect, column, BinaryOp::LtEq, &earlier),
        _ => {}
    }
    let is_narrowed = op == BinaryOp::Eq && find_capabilities(dialect).finds_equal_texts(traits);
    let is_known = traits.agreement != Agreement::Unknown || is_narrowed;
    let is_comparable = traits.kind == kind(&value.data_type()) && is_known;
    if !is_comparable || !is_ordinary(value) || !traits.holds(value) {
        return None;
    }
    literal(dialect, value)?;
    let native = Scalar::binary(op, column.scalar.clone(), Scalar::Literal(value.clone()));
    match (traits.kind, traits.agreement) {
        (Kind::Timestamp, _) if column.field.data_type() != &value.data_type() => None,
        (_, Agreement::Native) => Some(Pushable::exact(native)),
        (Kind::Text, Agreement::Forced) => {
            let (text, value_text) = (column.scalar.clone(), Scalar::Literal(value.clone()));
            let bytes = match op {
                BinaryOp::Eq | BinaryOp::NotEq => Scalar::binary(op, text.bytewise(), value_text.bytewise()),
                _ => Scalar::binary(op, text.bytes(), value_text.bytes()),
            };
            if op == BinaryOp::Eq && find_capabilities(dialect).matches_equal_bytes(value) {
                // The first half alone matches every equal value, and can use an index.
                let exact = Scalar::all(vec![native.clone(), bytes]);
                Some(Pushable { loose: native, exact })
            } else {
                Some(Pushable::exact(bytes))
            }
        }
        (_, Agreement::Unknown) => Some(Pushable { loose: native, exact: None }),
        _ => None,
    }
}

/// Excludes NaN and infinity.
fn is_ordinary(value: &ScalarValue) -> bool {
    match value {
        ScalarValue::Float64(Some(v)) => v.is_finite(),
        ScalarValue::Float32(Some(v)) => v.is_finite(),
        _ => true,
    }
}

fn between(scope: Scope<'_>, between: &Between) -> Option<Pushable> {
    let low = comparison(scope, &between.expr, BinaryOp::GtEq, &between.low)?;
    let high = comparison(scope, &between.expr, BinaryOp::LtEq, &between.high)?;
    let exact = low.exact.zip(high.exact).and_then(|(low, high)| Scalar::all(vec![low, high]));
    if between.negated {
        return Some(Pushable::exact(Scalar::Not(Box::new(exact?))));
    }
    Some(Pushable { loose: Scalar::all(vec![low.loose, high.loose])?, exact })
}

fn in_list(scope: Scope<'_>, column: &BaseColumn, list: &[Expr], negated: bool) -> Option<Pushable> {
    let traits = column.traits;
    if list.is_empty() || list.len() > scope.values_max || traits.kind == Kind::Float {
        return None;
    }
    let mut values = Vec::with_capacity(list.len());
    for item in list {
        let Operand::Literal(value) = operand(scope, item)? else { return None };
        // Each value must be comparable on its own.
        compare(scope.dialect, column, BinaryOp::Eq, value)?;
        values.push(value);
    }
    if affinity::applies_to(scope.dialect, column) {
        return if negated { None } else { affinity::find_among(column, &values) };
    }
    let membership = |bytewise: bool, negated: bool| {
        let form = |scalar: Scalar| if bytewise { scalar.bytewise() } else { scalar };
        Scalar::InList {
            needle: Box::new(form(column.scalar.clone())),
            list: values.iter().map(|value| form(Scalar::Literal((*value).clone()))).collect(),
            negated,
        }
    };
    if traits.agreement == Agreement::Native {
        return Some(Pushable::exact(membership(false, negated)));
    }
    if traits.agreement == Agreement::Unknown {
        return (!negated).then(|| Pushable { loose: membership(false, false), exact: None });
    }
    let bytes = membership(true, negated);
    if negated || !values.iter().all(|value| find_capabilities(scope.dialect).matches_equal_bytes(value)) {
        return Some(Pushable::exact(bytes));
    }
    let native = membership(false, false);
    Some(Pushable { exact: Scalar::all(vec![native.clone(), bytes]), loose: native })
}

fn null_test(scope: Scope<'_>, inner: &Expr, test: IsTest) -> Option<Pushable> {
    let Operand::Column(column) = operand(scope, inner)? else { return None };
    if !column.traits.null_agrees && !affinity::applies_to(scope.dialect, column) {
        return None;
    }
    Some(Pushable::exact(column.scalar.clone().is(test)))
}
