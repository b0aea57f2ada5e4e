//! Column names as in PostgreSQL: `count` for `count(*)`, `id` for `id::text`, `?column?` for `1 + 1`. DataFusion names
//! a column after its whole expression, which no client could refer to.
//!
//! DataFusion also identifies columns by name. So the binder gives later duplicates a suffix, which is removed when a
//! result leaves the engine.
//!
//! The names are given to the syntax tree, before anything is rewritten.

use std::ops::ControlFlow;

use arrow::datatypes::Field;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Ident, ObjectName, Query, Select, SelectItem, SetExpr, Statement,
    TableFactor, TrimWhereField, VisitorMut,
};

use crate::{
    sql::ast::{folded, strip_brackets},
    trees::{take_expr, visit_mut},
};

/// Starts the suffix; a number follows.
const MARK: char = '\u{1}';
/// PostgreSQL's name for a column without a better one.
const UNNAMED: &str = "?column?";

/// Names all computed columns of the statement. It must run before anything is rewritten.
pub(crate) fn name_columns(statement: &mut Statement) {
    struct Naming;
    impl VisitorMut for Naming {
        type Break = ();

        fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
            select.projection.iter_mut().for_each(name_item);
            ControlFlow::Continue(())
        }
    }
    let _ = visit_mut(statement, &mut Naming);
}

/// The binder names plain columns and those of a `*`, because only it knows their spelling.
fn name_item(item: &mut SelectItem) {
    if let SelectItem::UnnamedExpr(expr) = item
        && !matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
        && !is_star(expr)
    {
        let alias = Ident::with_quote('"', column_name(expr));
        *item = SelectItem::ExprWithAlias { expr: take_expr(expr), alias };
    }
}

fn is_star(expr: &Expr) -> bool {
    match strip_brackets(expr) {
        Expr::Subquery(query) => query_name(query).is_none(),
        other => matches!(other, Expr::QualifiedWildcard(..)),
    }
}

/// The name that PostgreSQL gives to the column of an expression.
pub(crate) fn column_name(expr: &Expr) -> String {
    weak_name(expr).or_else(|weak| weak.ok_or(())).unwrap_or_else(|()| UNNAMED.to_owned())
}

/// `Err` for a name that a type outside of the expression replaces, or for none.
fn weak_name(expr: &Expr) -> Result<String, Option<String>> {
    let strong = |name: &str| Ok(name.to_owned());
    match expr {
        Expr::Identifier(name) => Ok(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded).ok_or(None),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(field) => Some(field),
                AccessExpr::Subscript(_) => None,
            });
            weak_name(field.unwrap_or(root))
        }
        Expr::Function(function) => last(&function.name).ok_or(None),
        Expr::Nested(expr) | Expr::Collate { expr, .. } => weak_name(expr),
        Expr::Cast { expr, data_type, .. } => weak_name(expr).map_err(|_| Some(type_name(data_type))),
        Expr::TypedString(typed) => Err(Some(type_name(&typed.data_type))),
        Expr::Interval(_) => Err(Some("interval".to_owned())),
        Expr::Case { else_result, .. } => {
            let last = else_result.as_ref().map_or(Err(None), |expr| weak_name(expr));
            last.map_err(|_| Some("case".to_owned()))
        }
        Expr::Subquery(query) => query_name(query).ok_or(None),
        Expr::Exists { negated: false, .. } => strong("exists"),
        Expr::Array(_) => strong("array"),
        Expr::Tuple(_) => strong("row"),
        Expr::Extract { .. } => strong("extract"),
        Expr::Substring { shorthand, .. } => strong(if *shorthand { "substr" } else { "substring" }),
        Expr::Position { .. } => strong("position"),
        Expr::Overlay { .. } => strong("overlay"),
        Expr::Ceil { .. } => strong("ceil"),
        Expr::Floor { .. } => strong("floor"),
        Expr::BinaryOp { op: BinaryOperator::Overlaps, .. } => strong("overlaps"),
        Expr::AtTimeZone { .. } => strong("timezone"),
        Expr::Trim { trim_where, .. } => strong(match trim_where {
            Some(TrimWhereField::Leading) => "ltrim",
            Some(TrimWhereField::Trailing) => "rtrim",
            _ => "btrim",
        }),
        _ => Err(None),
    }
}

fn query_name(query: &Query) -> Option<String> {
    let mut body = query.body.as_ref();
    let select = loop {
        body = match body {
            SetExpr::Select(select) => break select,
            SetExpr::Query(inner) => &inner.body,
            SetExpr::SetOperation { left, .. } => left,
            SetExpr::Values(_) => return Some("column1".to_owned()),
            _ => return None,
        };
    };
    match select.projection.first()? {
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        SelectItem::UnnamedExpr(expr) => Some(column_name(expr)),
        // `sql::tokens` writes `((SELECT ..) UNION ..)` in this way.
        SelectItem::Wildcard(_) => match &select.from.first()?.relation {
            TableFactor::Derived { subquery, alias: None, .. } => query_name(subquery),
            _ => None,
        },
        _ => None,
    }
}

fn last(name: &ObjectName) -> Option<String> {
    name.0.last()?.as_ident().map(folded)
}

/// The name of a type in PostgreSQL's catalog.
fn type_name(data_type: &DataType) -> String {
    let text = data_type.to_string().to_lowercase();
    let name = text.split('(').next().unwrap_or_default().trim_end_matches("[]").trim();
    let name = match name {
        "int" | "integer" => "int4",
        "bigint" => "int8",
        "smallint" => "int2",
        "real" => "float4",
        "float" | "double" | "double precision" => "float8",
        "boolean" => "bool",
        "decimal" | "dec" => "numeric",
        "character varying" | "char varying" => "varchar",
        "char" | "character" => "bpchar",
        _ if matches!(data_type, DataType::Interval { .. }) => "interval",
        _ if text.starts_with("timestamp") && text.ends_with("with time zone") => "timestamptz",
        _ if text.starts_with("time") => name.split(' ').next().unwrap_or_default(),
        other => other,
    };
    name.to_owned()
}

/// The field under the name that the statement gave it.
pub(crate) fn as_written(field: &Field) -> Field {
    field.clone().with_name(strip_suffix(field.name()))
}

pub(crate) fn add_suffix(name: &str, number: usize) -> String {
    format!("{name}{MARK}{number}")
}

pub(crate) fn strip_suffix(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use datafusion::sql::sqlparser::{dialect::PostgreSqlDialect, parser::Parser};

    use super::*;

    #[test]
    fn columns_are_called_as_in_postgresql() {
        let names = |sql: &str| {
            let statement = Parser::parse_sql(&PostgreSqlDialect {}, sql).unwrap().remove(0);
            let Statement::Query(query) = statement else { unreachable!("it is a query") };
            let SetExpr::Select(select) = *query.body else { unreachable!("it is a SELECT") };
            let name = |item: &SelectItem| match item {
                SelectItem::UnnamedExpr(expr) => column_name(expr),
                other => other.to_string(),
            };
            select.projection.iter().map(name).collect::<Vec<_>>().join(" ")
        };
        for (sql, expected) in [
            ("SELECT 1, 'a', 1 + 1, -x, NULL, a IS NULL", "?column? ?column? ?column? ?column? ?column? ?column?"),
            ("SELECT count(*), pg_catalog.Upper(a), sum(x) OVER ()", "count upper sum"),
            ("SELECT a, t.B, \"B\", (t.a), a::text, (a + 1)::int, a[1]", "a b B a a int4 a"),
            (
                "SELECT 'a'::varchar(3), 1::double precision, '1'::timestamptz, DATE '2020-01-01'",
                "varchar float8 timestamptz date",
            ),
            (
                "SELECT true, CASE WHEN a THEN 1 END, CASE WHEN a THEN 1 ELSE b END, coalesce(a, b)",
                "?column? case b coalesce",
            ),
            (
                "SELECT (SELECT max(a) FROM t), EXISTS (SELECT 1), ARRAY[1], extract(year FROM a)",
                "max exists array extract",
            ),
            (
                "SELECT trim(a), current_date, interval '1 day', a AT TIME ZONE 'UTC'",
                "btrim current_date interval timezone",
            ),
        ] {
            assert_eq!(names(sql), expected, "{sql}");
        }
    }
}
