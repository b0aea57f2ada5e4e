//! Operators with a schema, collations, and comparisons of function names with 0.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Value};

use super::origins::{Origin, Origins};
use crate::sql::ast::literal;

pub(super) fn correct(expr: &mut Expr, origins: &Origins) {
    match expr {
        // There is one collation.
        Expr::Collate { expr: collated, collation } if is_default(&collation.to_string()) => {
            *expr = std::mem::replace(collated.as_mut(), literal(Value::Null));
        }
        Expr::BinaryOp { left, op, right } => {
            if let BinaryOperator::PGCustomBinaryOperator(parts) = op
                && let Some(plain) = parts.last().and_then(|operator| plain(operator))
            {
                *op = plain;
            }
            if origins.of_column(left) == Some(Origin::Function)
                && matches!(right.as_ref(), Expr::Value(value) if value.to_string() == "0")
            {
                **right = literal(Value::SingleQuotedString("-".into()));
            }
        }
        _ => {}
    }
}

fn is_default(collation: &str) -> bool {
    let name = collation.rsplit('.').next().unwrap_or_default().trim_matches('"');
    ["default", "c", "posix"].iter().any(|known| name.eq_ignore_ascii_case(known))
}

fn plain(operator: &str) -> Option<BinaryOperator> {
    Some(match operator {
        "~" => BinaryOperator::PGRegexMatch,
        "~*" => BinaryOperator::PGRegexIMatch,
        "!~" => BinaryOperator::PGRegexNotMatch,
        "!~*" => BinaryOperator::PGRegexNotIMatch,
        "~~" => BinaryOperator::PGLikeMatch,
        "!~~" => BinaryOperator::PGNotLikeMatch,
        "=" => BinaryOperator::Eq,
        "<>" | "!=" => BinaryOperator::NotEq,
        "<" => BinaryOperator::Lt,
        ">" => BinaryOperator::Gt,
        "<=" => BinaryOperator::LtEq,
        ">=" => BinaryOperator::GtEq,
        "+" => BinaryOperator::Plus,
        "-" => BinaryOperator::Minus,
        "*" => BinaryOperator::Multiply,
        "/" => BinaryOperator::Divide,
        "||" => BinaryOperator::StringConcat,
        _ => return None,
    })
}
