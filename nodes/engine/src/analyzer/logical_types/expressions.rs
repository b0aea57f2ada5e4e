//! Rewrites one expression from its leaves up, and derives its meaning.

use std::{iter::once, sync::Arc};

use datafusion::{
    common::{
        DFSchema, Result, internal_err,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        Between, BinaryExpr, Case, Expr, Like, LogicalPlan, Operator, Projection, Subquery, binary_expr, expr::InList,
        lit,
    },
};

use super::{
    calls, casts,
    functions::{Operation, find_call, find_element},
    meanings::{Meaning, Operand, find_text, is_list},
    operands::{Scope, complete_meaning, insert_keys, make_comparable, resolve_operands, unite_operands},
    plans::rewrite_plan,
    texts::find_common_meaning,
};
use crate::{
    catalog::logical_type::{LogicalType, Method, Relation, Rules, TypeOperations},
    functions::{read_json, scalar_function},
    limits::stop::check,
    trees::rewriter,
};

/// These patterns match the text of a composite value, in which NULL is an empty member.
const ONLY_NULL_MEMBERS: &str = r"^\(,*\)$";
const NO_NULL_MEMBER: &str = r#"^\(([^,"]|"[^"]*")+(,([^,"]|"[^"]*")+)*\)$"#;

pub(super) fn rewrite_expression(expr: &mut Expr, scope: &Scope<'_>) -> Result<Meaning> {
    check()?;
    if casts::unwrap_exempt(expr) {
        return Ok(Meaning::Plain);
    }
    let mut children = Vec::new();
    let rewritten = std::mem::take(expr).map_children(rewriter(&mut |mut child| {
        children.push(rewrite_expression(&mut child, scope)?);
        Ok(Transformed::yes(child))
    }));
    *expr = rewritten?.data;
    rewrite_node(expr, &children, scope)
}

/// `children` are in the order in which DataFusion visits them.
fn rewrite_node(expr: &mut Expr, children: &[Meaning], scope: &Scope<'_>) -> Result<Meaning> {
    let first = children.first().cloned().unwrap_or_default();
    Ok(match expr {
        Expr::Column(column) => scope.find_column(column).unwrap_or_default(),
        Expr::OuterReferenceColumn(_, column) => {
            scope.walk_outward().skip(1).find_map(|outer| outer.find_column(column)).unwrap_or_default()
        }
        Expr::Literal(value, _) => {
            let data_type = value.data_type();
            let element = find_element(&data_type).unwrap_or(&data_type);
            if element.is_string() || element.is_null() { Meaning::Untyped } else { Meaning::Plain }
        }
        Expr::Placeholder(_) => Meaning::Untyped,
        Expr::Alias(_) | Expr::Unnest(_) => first,
        Expr::Cast(_) | Expr::TryCast(_) => casts::rewrite_cast(expr, &first, scope)?,
        Expr::Case(case) => rewrite_case(case, children, &scope.schema)?,
        Expr::ScalarFunction(_) => calls::rewrite_scalar(expr, children, &scope.schema)?,
        Expr::AggregateFunction(_) => calls::rewrite_aggregate(expr, children, &scope.schema)?,
        Expr::WindowFunction(_) => calls::rewrite_window(expr, children, &scope.schema)?,
        Expr::HigherOrderFunction(call) => match first.logical_type().filter(|of| of.rules != Rules::Uuid) {
            Some(of) => return Err(of.refuse_operation(format_args!("`{}`", call.func.name()))),
            None => Meaning::Plain,
        },
        Expr::ScalarSubquery(subquery) => rewrite_subquery(subquery, scope)?,
        Expr::BinaryExpr(binary) if joins_documents(binary, children) => {
            let sides = [&mut binary.left, &mut binary.right].map(|side| std::mem::take(&mut **side));
            *expr = scalar_function("jsonb_concat")?.call(sides.into());
            Meaning::Typed(Arc::new(LogicalType::new("jsonb", Rules::Jsonb)))
        }
        Expr::BinaryExpr(binary) if find_relation(binary.op).is_none() => {
            rewrite_operator(binary, children, &scope.schema)?
        }
        _ => {
            rewrite_condition(expr, children, scope)?;
            Meaning::Plain
        }
    })
}

fn rewrite_condition(expr: &mut Expr, children: &[Meaning], scope: &Scope<'_>) -> Result<()> {
    let replacement = match (&mut *expr, children) {
        (Expr::BinaryExpr(binary), _) => rewrite_comparison(binary, children, &scope.schema)?,
        (Expr::Between(between), _) => rewrite_between(between, children, &scope.schema)?,
        (Expr::InList(list), _) => rewrite_in_list(list, children, &scope.schema)?,
        (Expr::Like(Like { expr, pattern, .. }), [Meaning::Typed(of), _]) if is_citext(of) => {
            [expr, pattern].into_iter().for_each(|text| Operation::SortKey.wrap(of, text));
            None
        }
        (Expr::SimilarTo(similar), [Meaning::Typed(of), _]) if is_citext(of) => {
            similar.case_insensitive = true;
            None
        }
        (Expr::IsNull(row), [Meaning::Typed(of)]) if is_composite(of) && !is_list(row, &scope.schema) => {
            Some(binary_expr(std::mem::take(row), Operator::RegexMatch, lit(ONLY_NULL_MEMBERS)).is_not_false())
        }
        (Expr::IsNotNull(row), [Meaning::Typed(of)]) if is_composite(of) && !is_list(row, &scope.schema) => {
            Some(binary_expr(std::mem::take(row), Operator::RegexMatch, lit(NO_NULL_MEMBER)).is_true())
        }
        (Expr::Exists(exists), _) => return rewrite_subquery(&mut exists.subquery, scope).map(drop),
        (Expr::InSubquery(test), [value]) => {
            return compare_with_subquery((&mut test.expr, value), Operator::Eq, &mut test.subquery, scope);
        }
        (Expr::SetComparison(test), [value]) => {
            return compare_with_subquery((&mut test.expr, value), test.op, &mut test.subquery, scope);
        }
        _ => None,
    };
    if let Some(replacement) = replacement {
        *expr = replacement;
    }
    Ok(())
}

pub(super) fn is_citext(of: &LogicalType) -> bool {
    matches!(of.rules, Rules::CaseInsensitive { .. })
}

/// Prefix of the connector's names for composite types. A composite value whose fields are all NULL `IS NULL`.
pub(crate) const COMPOSITE: &str = "composite ";

fn is_composite(of: &LogicalType) -> bool {
    of.name.starts_with(COMPOSITE) && !of.name.ends_with("[]")
}

fn find_relation(op: Operator) -> Option<Relation> {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    match op {
        Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom => Some(Relation::Equality),
        Lt | LtEq | Gt | GtEq => Some(Relation::Order),
        _ => None,
    }
}

/// Whether an expression is a literal or a placeholder, with or without casts.
pub(crate) fn is_constant(expr: &Expr) -> bool {
    match (expr, find_call(expr)) {
        (Expr::Cast(cast), _) => is_constant(&cast.expr),
        (_, Some((function, [text]))) => function.operation == Operation::Read && is_constant(text),
        _ => matches!(expr, Expr::Literal(..) | Expr::Placeholder(_)),
    }
}

/// Makes the operands comparable, or returns their type if [`Operation::Compare`] is to compare the first with the
/// others.
fn prepare_comparison(
    operands: &mut [Operand<'_>],
    op: Operator,
    schema: &DFSchema,
) -> Result<Option<Arc<LogicalType>>> {
    let (relation, operation) = (find_relation(op).unwrap_or(Relation::Order), format_args!("`{op}`"));
    let Some(of) = resolve_operands(operands, relation, &operation, schema)? else { return Ok(None) };
    let can_compare = match of.rules {
        Rules::Interval => false,
        Rules::Opaque { .. } => of.operator_schema.is_some(),
        _ => of.find_method(relation) == Some(Method::SortKey),
    };
    if let [(value, _), constants @ ..] = &*operands
        && can_compare
        && constants.iter().all(|(expr, _)| is_constant(expr))
        && !is_list(value, schema)
    {
        return Ok(Some(of));
    }
    insert_keys(&of, operands, relation, &operation).map(|()| None)
}

fn rewrite_comparison(binary: &mut BinaryExpr, children: &[Meaning], schema: &DFSchema) -> Result<Option<Expr>> {
    let swapped = binary.op.swap().filter(|_| is_constant(&binary.left));
    let op = swapped.unwrap_or(binary.op);
    let mut operands: Vec<_> = [&mut *binary.left, &mut *binary.right].into_iter().zip(children).collect();
    if swapped.is_some() {
        operands.reverse();
    }
    let of = prepare_comparison(&mut operands, op, schema)?;
    Ok(of.map(|of| Operation::Compare(op).call(&of, take_expressions(operands))))
}

fn take_expressions(operands: Vec<Operand<'_>>) -> Vec<Expr> {
    operands.into_iter().map(|(expr, _)| std::mem::take(expr)).collect()
}

fn rewrite_between(between: &mut Between, children: &[Meaning], schema: &DFSchema) -> Result<Option<Expr>> {
    let Between { expr, negated, low, high } = between;
    let is_column = matches!(**expr, Expr::Column(_));
    let mut operands: Vec<_> = [&mut **expr, &mut **low, &mut **high].into_iter().zip(children).collect();
    // Two comparisons would copy the value, and double the statement at each level of nesting.
    if !is_column {
        return make_comparable(&mut operands, Relation::Order, &"BETWEEN", schema).map(|()| None);
    }
    Ok(prepare_comparison(&mut operands, Operator::LtEq, schema)?.map(|of| {
        let compare = |op, bound: &Expr| Operation::Compare(op).call(&of, vec![(**expr).clone(), bound.clone()]);
        let within = compare(Operator::GtEq, low).and(compare(Operator::LtEq, high));
        if *negated { !within } else { within }
    }))
}

fn rewrite_in_list(list: &mut InList, children: &[Meaning], schema: &DFSchema) -> Result<Option<Expr>> {
    let negated = list.negated;
    let mut operands: Vec<_> = once(&mut *list.expr).chain(&mut list.list).zip(children).collect();
    Ok(prepare_comparison(&mut operands, Operator::Eq, schema)?.map(|of| {
        let found = Operation::Compare(Operator::Eq).call(&of, take_expressions(operands));
        if negated { !found } else { found }
    }))
}

/// Operators other than comparisons. Most that the source has for these types mean something else for text.
fn rewrite_operator(binary: &mut BinaryExpr, children: &[Meaning], schema: &DFSchema) -> Result<Meaning> {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch, StringConcat};
    let BinaryExpr { left, op, right } = binary;
    let mut operands: Vec<_> = [&mut **left, &mut **right].into_iter().zip(children).collect();
    for (at, of) in children.iter().enumerate().filter_map(|(at, meaning)| Some((at, meaning.logical_type()?))) {
        let is_supported = match (&of.rules, *op) {
            (Rules::Interval, _) => true,
            (Rules::Opaque { .. }, _) => false,
            (_, StringConcat | RegexMatch | RegexNotMatch | RegexIMatch | RegexNotIMatch) => true,
            _ => false,
        };
        match *op {
            _ if !is_supported => return Err(of.refuse_operation(format_args!("`{op}`"))),
            StringConcat if !is_list(operands[at].0, schema) => casts::convert_to_text(of, operands[at].0),
            RegexMatch if at == 0 && is_citext(of) => *op = RegexIMatch,
            RegexNotMatch if at == 0 && is_citext(of) => *op = RegexNotIMatch,
            _ => {}
        }
    }
    Ok(match find_common_meaning(&operands) {
        Meaning::Bits if *op == StringConcat => Meaning::Bits,
        _ => Meaning::Plain,
    })
}

fn rewrite_case(case: &mut Case, children: &[Meaning], schema: &DFSchema) -> Result<Meaning> {
    let mut children = children.iter();
    let mut compared: Vec<_> = case.expr.as_deref_mut().into_iter().zip(&mut children).collect();
    let (has_operand, mut results) = (!compared.is_empty(), Vec::new());
    for (when, then) in &mut case.when_then_expr {
        compared.extend(children.next().map(|meaning| (&mut **when, meaning)));
        results.extend(children.next().map(|meaning| (&mut **then, meaning)));
    }
    results.extend(case.else_expr.as_deref_mut().zip(children.next()));
    if has_operand {
        make_comparable(&mut compared, Relation::Equality, &"CASE", schema)?;
    }
    unite_operands(&mut results)
}

/// Returns the meaning of its first column.
fn rewrite_subquery(subquery: &mut Subquery, scope: &Scope<'_>) -> Result<Meaning> {
    let meanings = rewrite_plan(Arc::make_mut(&mut subquery.subquery), Some(scope))?;
    Ok(meanings.first().map(Meaning::to_column).unwrap_or_default())
}

fn compare_with_subquery(value: Operand<'_>, op: Operator, subquery: &mut Subquery, scope: &Scope<'_>) -> Result<()> {
    let meaning = rewrite_subquery(subquery, scope)?;
    let schema = Arc::clone(subquery.subquery.schema());
    let Some(first) = schema.iter().next() else { return internal_err!("a sub-query has no column") };
    let mut column = Expr::from(first);
    compare_across((value, &scope.schema), ((&mut column, &meaning), &schema), op)?;
    if !matches!(column, Expr::Column(_)) && schema.fields().len() == 1 {
        let keys = Projection::try_new(vec![column.alias("__key")], Arc::clone(&subquery.subquery))?;
        subquery.subquery = Arc::new(LogicalPlan::Projection(keys));
    }
    Ok(())
}

/// Makes two expressions comparable, each of which is over a schema of its own.
pub(super) fn compare_across(
    left: (Operand<'_>, &DFSchema),
    right: (Operand<'_>, &DFSchema),
    op: Operator,
) -> Result<()> {
    let (((left, left_meaning), left_schema), ((right, right_meaning), right_schema)) = (left, right);
    let left_meaning = complete_meaning(left, left_meaning, left_schema);
    let right_meaning = complete_meaning(right, right_meaning, right_schema);
    // From here on, only the side without a logical type is asked for its Arrow type.
    let schema = match (left_meaning.logical_type(), right_meaning.logical_type()) {
        (None, None) if matches!(right_meaning, Meaning::Padded) => left_schema,
        (None, None) if matches!(left_meaning, Meaning::Padded) => right_schema,
        (None, None) => return Ok(()),
        (None, _) => left_schema,
        _ => right_schema,
    };
    let relation = find_relation(op).unwrap_or(Relation::Order);
    make_comparable(&mut [(left, &left_meaning), (right, &right_meaning)], relation, &format_args!("`{op}`"), schema)
}

/// Whether this is `||` of two `jsonb` values. Beside a text, it joins texts.
fn joins_documents(binary: &BinaryExpr, children: &[Meaning]) -> bool {
    let is_jsonb = |meaning: &Meaning| meaning.logical_type().is_some_and(|of| of.rules == Rules::Jsonb);
    let is_document = |(side, meaning): (&Expr, &Meaning)| match meaning {
        Meaning::Untyped => find_text(side).is_none_or(|text| read_json(text).is_ok()),
        meaning => is_jsonb(meaning),
    };
    binary.op == Operator::StringConcat
        && children.iter().any(is_jsonb)
        && [&*binary.left, &*binary.right].into_iter().zip(children).all(is_document)
}
