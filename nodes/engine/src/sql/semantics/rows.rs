//! Row values: `(a, b) IN (SELECT ..)`, `(a, b) = (1, 2)`, `(a, b) IS NULL`. DataFusion compares one value with one
//! column, and treats a row as a struct, which is never NULL. Here rows are compared value by value.

use datafusion::sql::sqlparser::{
    ast::{
        BinaryOperator, CaseWhen, Expr, Ident, Query, Select, SetExpr, TableAlias, TableAliasColumnDef, TableFactor,
        TableWithJoins, UnaryOperator, Value, helpers::attached_token::AttachedToken,
    },
    dialect::GenericDialect,
    parser::Parser,
};
use greylag_protocol::{MeshError, Result};

use crate::{
    limits::too_much,
    sql::ast::{Copies, literal},
    trees::copy_expr,
};

/// Most conditions that are nested from the left.
const CHAIN_MAX: usize = 64;
/// Most values of rows that are compared by `<` or the like: each adds levels to the condition.
const ORDERED_VALUES_MAX: usize = 250;

/// Rewrites `row IN (subquery)` in a WHERE condition, where unknown counts as false.
pub(crate) fn in_condition(select: &mut Select) {
    let mut open: Vec<&mut Expr> = select.selection.iter_mut().collect();
    while let Some(condition) = open.pop() {
        if let Expr::InSubquery { expr, subquery, negated: false } = &*condition {
            if let Some(row) = row(expr)
                && let Ok(equal) = exists(subquery, &row, |equal| equal)
            {
                *condition = equal;
            }
            continue;
        }
        match condition {
            Expr::BinaryOp { left, op: BinaryOperator::And, right } => open.extend([left.as_mut(), right.as_mut()]),
            Expr::Nested(inner) => open.push(inner),
            _ => {}
        }
    }
}

/// Rewrites `row IN (subquery)` anywhere else, where the result is true, false or unknown.
pub(crate) fn in_subquery(expr: &mut Expr, copies: &mut Copies) -> Result<()> {
    let Expr::InSubquery { expr: value, subquery, negated } = &*expr else { return Ok(()) };
    let Some(row) = row(value) else { return Ok(()) };
    copies.add(expr, 1)?;
    let equal = exists(subquery, &row, |equal| equal)?;
    let unknown = exists(subquery, &row, |equal| Expr::IsNull(Box::new(Expr::Nested(Box::new(equal)))))?;
    let truth = |value: bool| literal(Value::Boolean(value));
    *expr = Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![
            CaseWhen { condition: equal, result: truth(!negated) },
            CaseWhen { condition: unknown, result: literal(Value::Null) },
        ],
        else_result: Some(Box::new(truth(*negated))),
    };
    Ok(())
}

/// Rewrites comparisons of two rows, a row in a list of rows, and tests for NULL.
pub(crate) fn compared(expr: &mut Expr, copies: &mut Copies) -> Result<()> {
    let plain = match &*expr {
        Expr::BinaryOp { left, op, right } => match (row(left), row(right)) {
            (Some(left), Some(right)) => {
                copies.add(expr, 1)?;
                comparison(&left, op, &right)?
            }
            _ => return Ok(()),
        },
        Expr::InList { expr: value, list, negated } => {
            if row(value).is_none() {
                return Ok(());
            }
            copies.add(value, list.len())?;
            let value = row(value).unwrap_or_default();
            let items = list.iter().map(|item| {
                let item = row(item).ok_or_else(|| MeshError::invalid_statement("a row is compared with rows"))?;
                equal(&value, &item)
            });
            let any = join(items.collect::<Result<_>>()?, BinaryOperator::Or)?;
            if *negated { not(any) } else { any }
        }
        Expr::IsNull(value) => match row(value) {
            Some(values) => all(values, |value| Expr::IsNull(Box::new(value)))?,
            None => return Ok(()),
        },
        Expr::IsNotNull(value) => match row(value) {
            Some(values) => all(values, |value| Expr::IsNotNull(Box::new(value)))?,
            None => return Ok(()),
        },
        _ => return Ok(()),
    };
    *expr = Expr::Nested(Box::new(plain));
    Ok(())
}

fn row(expr: &Expr) -> Option<Vec<Expr>> {
    match expr {
        Expr::Tuple(values) if values.len() > 1 => Some(values.iter().map(copy_expr).collect()),
        Expr::Nested(inner) => row(inner),
        _ => None,
    }
}

fn not(expr: Expr) -> Expr {
    Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(Expr::Nested(Box::new(expr))) }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let nested = |expr| Box::new(Expr::Nested(Box::new(expr)));
    Expr::BinaryOp { left: nested(left), op, right: nested(right) }
}

/// A long list becomes a balanced tree.
fn join(mut exprs: Vec<Expr>, op: BinaryOperator) -> Result<Expr> {
    if exprs.len() > CHAIN_MAX {
        let right = join(exprs.split_off(exprs.len() / 2), op.clone())?;
        return Ok(binary(join(exprs, op.clone())?, op, right));
    }
    let joined = exprs.into_iter().reduce(|left, right| binary(left, op.clone(), right));
    joined.ok_or_else(|| MeshError::invalid_statement("a row has no values"))
}

fn all(values: Vec<Expr>, test: impl Fn(Expr) -> Expr) -> Result<Expr> {
    join(values.into_iter().map(test).collect(), BinaryOperator::And)
}

fn equal(left: &[Expr], right: &[Expr]) -> Result<Expr> {
    if left.len() != right.len() {
        return Err(MeshError::invalid_statement("compared rows must have the same number of values"));
    }
    let pairs = left.iter().zip(right).map(|(left, right)| binary(left.clone(), BinaryOperator::Eq, right.clone()));
    join(pairs.collect(), BinaryOperator::And)
}

fn comparison(left: &[Expr], op: &BinaryOperator, right: &[Expr]) -> Result<Expr> {
    use BinaryOperator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let strict = match op {
        Eq => return equal(left, right),
        NotEq => return equal(left, right).map(not),
        Lt | LtEq => Lt,
        Gt | GtEq => Gt,
        _ => return Err(MeshError::invalid_statement(format!("`{op}` does not apply to rows"))),
    };
    if left.len() > ORDERED_VALUES_MAX {
        return Err(too_much(format_args!("{ORDERED_VALUES_MAX} values in rows that are compared by `{op}`")));
    }
    equal(left, right)?;
    // The first values that differ decide. Only the last ones are compared with the operator itself.
    let mut decided: Option<Expr> = None;
    for (left, right) in left.iter().zip(right).rev() {
        decided = Some(match decided {
            None => binary(left.clone(), op.clone(), right.clone()),
            Some(rest) => {
                let first = binary(left.clone(), strict.clone(), right.clone());
                binary(first, Or, binary(binary(left.clone(), Eq, right.clone()), And, rest))
            }
        });
    }
    decided.ok_or_else(|| MeshError::invalid_statement("a row has no values"))
}

/// `EXISTS (SELECT 1 FROM (subquery) r WHERE condition)`, with a condition made from `a = r.c1 AND b = r.c2`.
fn exists(subquery: &Query, row: &[Expr], condition: impl FnOnce(Expr) -> Expr) -> Result<Expr> {
    let names: Vec<Ident> = (1..=row.len()).map(|at| Ident::new(format!("__column{at}"))).collect();
    let table = Ident::new("__row");
    let columns: Vec<Expr> =
        names.iter().map(|name| Expr::CompoundIdentifier(vec![table.clone(), name.clone()])).collect();
    let mut query = template()?;
    if let SetExpr::Select(select) = query.body.as_mut() {
        let columns_named = names.into_iter().map(|name| TableAliasColumnDef { name, data_type: None }).collect();
        select.from = vec![TableWithJoins {
            relation: TableFactor::Derived {
                lateral: false,
                subquery: Box::new(subquery.clone()),
                alias: Some(TableAlias { explicit: true, name: table, columns: columns_named, at: None }),
                sample: None,
            },
            joins: Vec::new(),
        }];
        select.selection = Some(condition(equal(row, &columns)?));
    }
    Ok(Expr::Exists { subquery: Box::new(query), negated: false })
}

/// Parses `SELECT 1` to get a query with all fields of the parser's syntax tree.
fn template() -> Result<Query> {
    let parsed = Parser::new(&GenericDialect {}).try_with_sql("SELECT 1").and_then(|mut parser| parser.parse_query());
    parsed
        .map(|query| *query)
        .map_err(|error| MeshError::internal(format!("the parser cannot read a constant query: {error}")))
}
