//! Operators with a schema, collations, and references to functions, which are names here and oids in PostgreSQL.

use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, Ident, ObjectName, TableAlias, TableFactor, Value};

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
            match [&left, &right].map(|side| origins.of_column(side)) {
                [Some(Origin::FunctionOid), Some(Origin::Function)] => name_function(left),
                [Some(Origin::Function), Some(Origin::FunctionOid)] => name_function(right),
                _ => {}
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

/// `p.oid` becomes `p.proname`.
fn name_function(oid: &mut Expr) {
    let column = match oid {
        Expr::Identifier(column) => Some(column),
        Expr::CompoundIdentifier(parts) => parts.last_mut(),
        _ => None,
    };
    if let Some(column) = column {
        *column = Ident::new("proname");
    }
}

/// `pg_proc` is empty, except for those who look up the functions that `pg_type` names.
pub(super) fn replace_functions_table(factor: &mut TableFactor, origins: &Origins) {
    if let TableFactor::Table { name, alias, args: None, .. } = factor
        && origins.stands_for_type_functions(name)
    {
        *name = ObjectName::from(["pg_catalog", "pg_type_functions"].map(Ident::new).to_vec());
        alias.get_or_insert_with(|| TableAlias {
            explicit: true,
            name: Ident::new("pg_proc"),
            columns: Vec::new(),
            at: None,
        });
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
