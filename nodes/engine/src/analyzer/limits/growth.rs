//! Predicts what the expressions of a plan cost, as they are and when they have been optimised. A condition is pushed
//! down through the sub-queries below it, and each column in it is replaced with the expression behind that column:
//! `x + x` over `x + x` over ... doubles with each level. So does nested `coalesce`, which is rewritten as a CASE that
//! contains its arguments twice.
//!
//! Columns are traced to their origin, and nothing is assumed to become smaller.

use std::collections::HashMap;

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Column, DFSchema, JoinType, Result, ScalarValue,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, Operator},
};

use crate::{
    columns::ColumnIndex,
    error::external,
    functions::identity::OPAQUE,
    limits::{
        cost::{Cost, Kind, Total},
        stop::check,
    },
};

/// Most alternatives of a regular expression that become a LIKE each.
const ALTERNATIVES_MAX: usize = 4;

/// The expression behind a column.
#[derive(Debug, Clone, Copy)]
pub(super) struct Weight {
    /// When inlined into a condition, which is pushed down as far as possible.
    condition: Cost,
    /// When inlined into another projection: the two are merged only if that computes nothing twice.
    projected: Cost,
}

impl Weight {
    fn plain(kind: Kind) -> Self {
        Self { condition: Cost::leaf(kind), projected: Cost::leaf(kind) }
    }
}

/// Costs of one plan node's expressions, and its columns.
pub(super) struct Grown {
    pub(super) current: Total,
    pub(super) foreseen: Total,
    pub(super) columns: Vec<Weight>,
}

/// `inputs` are the columns of the plan node's inputs, in order.
pub(super) fn of(plan: &LogicalPlan, inputs: &[&[Weight]]) -> Result<Grown> {
    let schemas: Vec<(&DFSchema, ColumnIndex)> =
        plan.inputs().into_iter().map(|input| (input.schema().as_ref(), ColumnIndex::new(input.schema()))).collect();
    let unknown = (Weight::plain(Kind::Untyped), Kind::Untyped, 0);
    let find = |column: &Column| {
        schemas.iter().zip(inputs).find_map(|((schema, index), weights)| {
            let at = index.find(column)?;
            Some((*weights.get(at)?, classify_type(schema.field(at).data_type()), 0))
        })
    };
    let mut known: HashMap<Column, (Weight, Kind, usize)> = HashMap::new();
    plan.apply_expressions(|expr| {
        check()?;
        for (column, uses) in expr.column_refs_counts() {
            known.entry(column.clone()).or_insert_with(|| find(column).unwrap_or(unknown)).2 += uses;
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let look_up = |column: &Column| known.get(column).unwrap_or(&unknown);
    let plain = |column: &Column| Cost::leaf(look_up(column).1);
    let condition = |column: &Column| look_up(column).0.condition;
    let projected = |column: &Column| match look_up(column) {
        (weight, _, 1) if matches!(plan, LogicalPlan::Projection(_)) => weight.projected,
        (_, kind, _) => Cost::leaf(*kind),
    };
    let is_condition = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    let (mut current, mut foreseen, mut computed) = (Total::default(), Total::default(), Vec::new());
    plan.apply_expressions(|expr| {
        // Columns are inlined without their aliases.
        let expr = if let Expr::Alias(alias) = expr { &alias.expr } else { expr };
        let cost = estimate(expr, false, &plain)?;
        let mut weight =
            Weight { condition: estimate(expr, true, &condition)?, projected: estimate(expr, true, &projected)? };
        // No condition is pushed through a column that `opaque` computes.
        if !is_condition && matches!(expr, Expr::ScalarFunction(call) if call.func == *OPAQUE) {
            weight.condition = Cost::leaf(cost.kind);
        }
        current.add(cost);
        current.written += cost.nodes;
        foreseen.add(if is_condition { weight.condition } else { weight.projected });
        computed.push(weight);
        Ok(TreeNodeRecursion::Continue)
    })?;
    foreseen.written = current.written;
    Ok(Grown { current, foreseen, columns: columns(plan, inputs, computed) })
}

/// Returns GL1005 if the arguments of a table function, which are simplified on their own, would grow too much.
pub(crate) fn check_arguments(arguments: &[Expr]) -> Result<()> {
    let mut total = Total::default();
    for argument in arguments {
        total.add(estimate(argument, true, &|_| Cost::leaf(Kind::Untyped))?);
    }
    total.check().map_err(external)
}

/// Whether an expression is on the way to doubling its work with each level, and should not be nested any further.
pub(crate) fn repeats_work(expr: &Expr) -> Result<bool> {
    Ok(estimate(expr, false, &|_| Cost::leaf(Kind::Other))?.repeats_work())
}

fn columns(plan: &LogicalPlan, inputs: &[&[Weight]], computed: Vec<Weight>) -> Vec<Weight> {
    let mut columns = match plan {
        LogicalPlan::Projection(_) => computed,
        // Conditions on keys are pushed through; the other columns are results of the aggregates.
        LogicalPlan::Aggregate(aggregate) => computed.into_iter().take(aggregate.group_expr.len()).collect(),
        LogicalPlan::Join(join) => match (join.join_type, inputs) {
            (JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark, [_, right]) => right.to_vec(),
            _ => inputs.concat(),
        },
        LogicalPlan::Union(_) => {
            let widest = |at: usize| {
                let heavier = |a: Weight, b: Weight| Weight {
                    condition: a.condition.max(b.condition),
                    projected: a.projected.max(b.projected),
                };
                inputs.iter().filter_map(|input| input.get(at)).copied().reduce(heavier)
            };
            (0..plan.schema().fields().len()).map_while(widest).collect()
        }
        _ => inputs.concat(),
    };
    let fields = plan.schema().fields();
    columns.resize(fields.len(), Weight::plain(Kind::Untyped));
    let passes_projections =
        matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Limit(_));
    for (weight, field) in columns.iter_mut().zip(fields) {
        let kind = classify_type(field.data_type());
        (weight.condition.kind, weight.projected.kind) = (kind, kind);
        if !passes_projections {
            weight.projected = Cost::leaf(kind);
        }
    }
    columns
}

fn classify_type(data_type: &DataType) -> Kind {
    match data_type {
        DataType::Null => Kind::Untyped,
        DataType::Boolean => Kind::MaybeBoolean,
        _ => Kind::Other,
    }
}

/// The cost of an expression, with this cost for each column.
fn estimate(expr: &Expr, rewritten: bool, column: &dyn Fn(&Column) -> Cost) -> Result<Cost> {
    let mut operands = Vec::new();
    expr.apply_children(|operand| {
        operands.push(estimate(operand, rewritten, column)?);
        Ok(TreeNodeRecursion::Continue)
    })?;
    if rewritten && let Some(cost) = estimate_rewrite(expr, &operands) {
        return Ok(cost);
    }
    Ok(match (expr, operands.as_slice()) {
        (Expr::Column(name), _) => column(name),
        (Expr::Literal(value, _), _) if !value.is_null() => {
            Cost::literal(classify_type(&value.data_type()), value.try_as_str().flatten().map_or(0, str::len))
        }
        (_, []) => Cost::leaf(Kind::Untyped),
        // Aliases are removed where expressions are merged.
        (Expr::Alias(_), [inner]) if rewritten => *inner,
        (Expr::Alias(_), [inner]) => inner.alias(),
        (Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }), _) => Cost::connective(&operands),
        (Expr::BinaryExpr(_) | Expr::Negative(_), _) => Cost::operator(&operands),
        (Expr::Cast(cast), _) => Cost::cast(&operands, classify_type(cast.field.data_type())),
        (Expr::Case(case), _) => Cost::case(&operands, case.expr.is_some()),
        (Expr::Not(_) | Expr::Like(_) | Expr::Between(_) | Expr::InList(_), _) => Cost::predicate(&operands),
        (Expr::IsNull(_) | Expr::IsTrue(_) | Expr::IsFalse(_) | Expr::IsUnknown(_), _)
        | (Expr::IsNotNull(_) | Expr::IsNotTrue(_) | Expr::IsNotFalse(_) | Expr::IsNotUnknown(_), _) => {
            Cost::test(&operands)
        }
        _ => Cost::call(&operands),
    })
}

/// The cost of what an expression is rewritten to, if that contains operands several times.
fn estimate_rewrite(expr: &Expr, operands: &[Cost]) -> Option<Cost> {
    let (first, rest) = operands.split_first()?;
    let repeat_first = |times: usize| Cost::connective(&[&[first.repeat(times)], rest].concat());
    Some(match expr {
        Expr::Case(case) if case.expr.is_none() => estimate_case(operands, has_few_exceptions(case)),
        Expr::Between(_) | Expr::InSubquery(_) => repeat_first(2),
        Expr::SetComparison(_) => repeat_first(3),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::RegexMatch | Operator::RegexIMatch | Operator::RegexNotMatch | Operator::RegexNotIMatch => {
                repeat_first(count_alternatives(right))
            }
            // `floor(x) = 1` becomes a range of `x`.
            Operator::Eq | Operator::NotEq | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom
                if has_preimage(left) || has_preimage(right) =>
            {
                Cost::connective(operands).repeat(3)
            }
            _ => return None,
        },
        Expr::InList(list) if rest.len() <= 3 && has_preimage(&list.expr) => repeat_first(2 * rest.len()),
        // A short list becomes comparisons before its column is inlined.
        Expr::InList(list) if rest.len() <= 3 && matches!(*list.expr, Expr::Column(_)) => repeat_first(rest.len()),
        Expr::ScalarFunction(call) => match call.name() {
            "coalesce" | "nvl" => {
                let (last, tested) = operands.split_last()?;
                let branches = tested.iter().flat_map(|value| [Cost::test(&[*value]), *value]);
                estimate_case(&branches.chain([*last]).collect::<Vec<_>>(), false)
            }
            "nvl2" => estimate_case(&[&[Cost::test(&[*first])], rest].concat(), false),
            // `x = ANY (ARRAY[1, 2])` becomes such a list.
            "array_has" | "compare_elements" if matches!(call.args.get(1), Some(Expr::Column(_) | Expr::Cast(_))) => {
                Cost::call(&[*first, rest.first()?.repeat(3)])
            }
            "regexp_like" => repeat_first(count_alternatives(call.args.get(1)?)),
            _ => return None,
        },
        _ => return None,
    })
}

/// A short boolean CASE becomes ANDs and ORs, with each condition in its own branch and in all later ones.
fn estimate_case(parts: &[Cost], has_few_exceptions: bool) -> Cost {
    let (case, branches) = (Cost::case(parts, false), parts.len() / 2);
    if case.kind == Kind::Other || branches >= 3 && !has_few_exceptions {
        return case;
    }
    let count_copies = |at: usize| if at.is_multiple_of(2) { branches + 1 - at / 2 } else { 1 };
    let copies: Vec<Cost> = parts.iter().enumerate().map(|(at, part)| part.repeat(count_copies(at))).collect();
    case.max(Cost::connective(&copies))
}

/// Whether all results are `true` or `false`, and fewer than three differ from the others.
fn has_few_exceptions(case: &Case) -> bool {
    let count = |truth: bool| {
        let results = case.when_then_expr.iter().map(|(_, result)| result.as_literal());
        results.filter(|result| *result == Some(&ScalarValue::Boolean(Some(truth)))).count()
    };
    count(true) + count(false) == case.when_then_expr.len() && count(true).min(count(false)) < 3
}

fn count_alternatives(pattern: &Expr) -> usize {
    let text = pattern.as_literal().and_then(ScalarValue::try_as_str).flatten();
    text.map_or(ALTERNATIVES_MAX, |text| text.split('|').count().min(ALTERNATIVES_MAX))
}

/// Whether comparisons of this call become comparisons of its argument.
fn has_preimage(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if matches!(call.name(), "floor" | "date_part"))
}
