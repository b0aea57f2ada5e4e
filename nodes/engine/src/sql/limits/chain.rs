//! Turns long chains of operators into one function call, which `analyzer::limits::chain` computes. The call is flat,
//! where a chain of ten thousand additions would be a tree of that depth.

use datafusion::sql::sqlparser::ast::{self, BinaryOperator, Ident};

use crate::{functions::CHAIN_PREFIX, sql::ast::call as function_call};

/// Longest chain of operators that is left as it is, so that it can be pushed down. `pushdown` has the same limit.
pub(crate) const KEPT: usize = 500;
/// Most operands of one call, not counting literals. All of them are evaluated before the first two are combined.
const OPERANDS_MAX: usize = 512;

/// Operators of the same kind form one chain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    And,
    Or,
    /// All other operators, evaluated from the left, as the parser has nested them.
    Steps,
}

fn kind(operator: &BinaryOperator) -> Option<Kind> {
    match operator {
        BinaryOperator::And => Some(Kind::And),
        BinaryOperator::Or => Some(Kind::Or),
        BinaryOperator::Plus
        | BinaryOperator::Minus
        | BinaryOperator::Multiply
        | BinaryOperator::Divide
        | BinaryOperator::Modulo
        | BinaryOperator::StringConcat
        | BinaryOperator::BitwiseAnd
        | BinaryOperator::BitwiseOr
        | BinaryOperator::PGBitwiseXor
        | BinaryOperator::PGBitwiseShiftLeft
        | BinaryOperator::PGBitwiseShiftRight => Some(Kind::Steps),
        _ => None,
    }
}

/// Replaces a long chain that begins here with one call. Does not recurse.
pub(super) fn shorten_chain(expr: &mut ast::Expr) {
    let ast::Expr::BinaryOp { op, .. } = &*expr else { return };
    let Some(desired) = kind(op) else { return };
    let (mut length, mut at) = (0, &*expr);
    while let ast::Expr::BinaryOp { left, op, .. } = at
        && kind(op) == Some(desired)
    {
        (length, at) = (length + 1, left);
    }
    if length <= KEPT {
        return;
    }
    let (mut operands, mut operators) = (Vec::with_capacity(length + 1), Vec::with_capacity(length));
    let mut rest = std::mem::replace(expr, ast::Expr::Tuple(Vec::new()));
    loop {
        rest = match rest {
            ast::Expr::BinaryOp { left, op, right } if kind(&op) == Some(desired) => {
                operands.push(*right);
                operators.push(op);
                *left
            }
            first => {
                operands.push(first);
                break;
            }
        };
    }
    operands.reverse();
    operators.reverse();
    *expr = match desired {
        Kind::And => {
            // The first conditions stay separate, so that joins and sources can use them.
            let rest = operands.split_off(KEPT);
            let kept = operands.into_iter().reduce(|left, right| binary(left, BinaryOperator::And, right));
            let rest = any_order(rest, &BinaryOperator::And);
            match kept {
                Some(kept) => binary(kept, BinaryOperator::And, rest),
                None => rest,
            }
        }
        Kind::Or => any_order(operands, &BinaryOperator::Or),
        Kind::Steps => from_the_left(operands, operators),
    };
}

fn binary(left: ast::Expr, op: BinaryOperator, right: ast::Expr) -> ast::Expr {
    ast::Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

/// Nests calls in calls; the depth is logarithmic in the length of the chain.
fn any_order(mut operands: Vec<ast::Expr>, operator: &BinaryOperator) -> ast::Expr {
    while operands.len() > OPERANDS_MAX {
        let mut each = operands.into_iter();
        let mut next = Vec::new();
        loop {
            let group: Vec<ast::Expr> = each.by_ref().take(OPERANDS_MAX).collect();
            if group.is_empty() {
                break;
            }
            let operators = vec![operator.clone(); group.len() - 1];
            next.push(call(group, &operators));
        }
        operands = next;
    }
    let operators = vec![operator.clone(); operands.len().saturating_sub(1)];
    call(operands, &operators)
}

/// Each call is the first operand of the next. Literals take no memory, so a call may have any number of them.
fn from_the_left(operands: Vec<ast::Expr>, operators: Vec<BinaryOperator>) -> ast::Expr {
    let mut operands = operands.into_iter();
    let mut part: Vec<ast::Expr> = operands.by_ref().take(1).collect();
    let (mut between, mut computed) = (Vec::new(), 1);
    for (operand, operator) in operands.zip(operators) {
        if computed == OPERANDS_MAX {
            part = vec![call(part, &std::mem::take(&mut between))];
            computed = 1;
        }
        computed += usize::from(!matches!(operand, ast::Expr::Value(_)));
        part.push(operand);
        between.push(operator);
    }
    call(part, &between)
}

fn call(mut operands: Vec<ast::Expr>, operators: &[BinaryOperator]) -> ast::Expr {
    if let (1, Some(one)) = (operands.len(), operands.pop_if(|_| operators.is_empty())) {
        return one;
    }
    let operators: Vec<String> = operators.iter().map(ToString::to_string).collect();
    let name = Ident::with_quote('"', format!("{CHAIN_PREFIX}{}", operators.join(" ")));
    function_call(name, operands)
}
