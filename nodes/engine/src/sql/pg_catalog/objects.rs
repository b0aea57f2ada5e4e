//! Rewrites casts to PostgreSQL's types of catalog objects. A name cast to `regclass` becomes the table's oid, and an oid
//! cast to it becomes the table's name. `uses` converts between the two where the other one is needed.

use datafusion::sql::sqlparser::ast::{DataType, Expr, Ident, Value};
use greylag_protocol::postgres::CLASSES;

use super::{
    forms::{Kind, is_name, is_written_name, name_kind, plain, text_of},
    functions::{fill_template, meaning, parse_template},
};
use crate::{
    sql::ast::{self, call, literal, make_number, make_text},
    trees::copy_expr,
};

pub(super) fn cast(expr: &mut Expr) {
    let Expr::Cast { expr: value, data_type, .. } = expr else { return };
    let type_name = name_kind(data_type);
    let value = value.as_ref();
    let found = match Kind::of(&type_name) {
        Some(kind) if is_name(value) => look_up_oid(kind, value),
        Some(kind) => look_up_name(kind, value),
        None if matches!(type_name.as_str(), "regproc" | "regprocedure") => match text_of(value) {
            Some(text) => Some(make_text(text.rsplit('.').next().unwrap_or_default())),
            None => Some(copy_expr(value)),
        },
        None => None,
    };
    match found {
        Some(found) => *expr = found,
        None => {
            if let Expr::Cast { data_type, .. } = expr
                && let Some(plain) = plain(data_type)
            {
                *data_type = plain;
            }
        }
    }
}

/// The oid that a text stands for without a look at the catalog.
fn class(text: &str) -> Option<Expr> {
    let name = text.trim_start_matches("pg_catalog.");
    let known = CLASSES.iter().find(|(class, _)| *class == name).map(|(_, oid)| *oid);
    let oid = text.parse::<i64>().ok().or(known)?;
    Some(literal(Value::Number(oid.to_string(), false)))
}

/// Makes the look-up of a name. A written name must exist. A computed one gives NULL otherwise, since the check would
/// copy its expression.
fn look_up_oid(kind: Kind, name: &Expr) -> Option<Expr> {
    if kind == Kind::Class
        && let Some(oid) = text_of(name).as_deref().and_then(class)
    {
        return Some(oid);
    }
    let as_text = || ast::cast(copy_expr(name), DataType::Text);
    let oid = meaning(&kind.name_function(), &[as_text()])?;
    if !is_written_name(name) {
        return Some(oid);
    }
    Some(call(Ident::new("require_oid"), vec![oid, as_text(), make_text(kind.name_table())]))
}

fn look_up_name(kind: Kind, oid: &Expr) -> Option<Expr> {
    let sql = match kind {
        Kind::Class => {
            "(SELECT min(concat(quote_ident(r.qualifier) || '.', coalesce(quote_ident(r.relname), r.name))) \
             FROM pg_catalog.pg_relation_names AS r WHERE r.oid = $1)"
        }
        Kind::Namespace => "(SELECT min(quote_ident(n.nspname)) FROM pg_catalog.pg_namespace AS n WHERE n.oid = $1)",
        Kind::Type => return Some(call(Ident::new("format_type"), vec![copy_expr(oid), make_number(-1)])),
    };
    Some(fill_template(parse_template(sql)?, std::slice::from_ref(oid)))
}
