//! Recognises the expressions of PostgreSQL's types `regclass`, `regnamespace` and `regtype`. Such a value compares as
//! an oid and is shown as a name. Here it is one or the other, and its syntax tells which.

use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, BinaryOperator, DataType, ExactNumberInfo, Expr, SelectItem, Spanned, Value,
};
use greylag_protocol::{MeshError, Result, diagnosis::Condition};

use super::own_name;
use crate::{
    functions::catalog::find_written_type,
    sql::{
        ast::{find_plain_values, find_position, literal, strip_brackets},
        semantics::casts::{is_padded, make_padded_type},
    },
};

/// Functions with which clients write the name of an object.
const TEXTS: [&str; 6] = ["concat", "concat_ws", "format", "format_type", "quote_ident", "replace"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Class,
    Namespace,
    Type,
}

impl Kind {
    pub(super) fn of(type_name: &str) -> Option<Self> {
        [Self::Class, Self::Namespace, Self::Type].into_iter().find(|kind| kind.name_type() == type_name)
    }

    pub(super) fn name_type(self) -> &'static str {
        match self {
            Self::Class => "regclass",
            Self::Namespace => "regnamespace",
            Self::Type => "regtype",
        }
    }

    /// Names the table that lists such objects.
    pub(super) fn name_table(self) -> &'static str {
        match self {
            Self::Class => "pg_class",
            Self::Namespace => "pg_namespace",
            Self::Type => "pg_type",
        }
    }

    /// Names the function that finds such an object by its name.
    pub(super) fn name_function(self) -> String {
        format!("to_{}", self.name_type())
    }
}

/// What an expression about an object yields once it is rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Name(Kind),
    Oid(Kind),
    /// The oid that `to_regclass` and its like return. A result has it as a `bigint`, which is their documented type.
    Number(Kind),
}

/// Finds the form of an expression that has not been rewritten yet.
pub(super) fn find_form(expr: &Expr) -> Option<Form> {
    match strip_brackets(expr) {
        Expr::Cast { expr: value, data_type, .. } => {
            let kind = Kind::of(&name_kind(data_type))?;
            Some(if is_name(value) { Form::Oid(kind) } else { Form::Name(kind) })
        }
        Expr::Function(call) => match own_name(&call.name)?.as_str() {
            "pg_typeof" => Some(Form::Name(Kind::Type)),
            "coalesce" | "nullif" => find_common_form(find_plain_values(call)?),
            name => Kind::of(name.strip_prefix("to_")?).map(Form::Number),
        },
        Expr::Case { conditions, else_result, .. } => {
            find_common_form(conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).collect())
        }
        Expr::Subquery(query) => match &query.body.as_select()?.projection[..] {
            [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] => find_form(value),
            _ => None,
        },
        _ => None,
    }
}

/// Finds the form of a choice among values, if all but NULL have the same.
fn find_common_form(values: Vec<&Expr>) -> Option<Form> {
    let mut forms = values.into_iter().filter(|value| **value != literal(Value::Null)).map(find_form);
    let first = forms.next()??;
    forms.all(|form| form == Some(first)).then_some(first)
}

/// Returns GL1004 for a cast of a literal to `regtype` that names no type. The cast's own check comes too late in a query
/// that has no rows.
pub(super) fn check_type_name(expr: &Expr) -> Result<()> {
    if let Expr::Cast { expr: value, data_type, .. } = expr
        && Kind::of(&name_kind(data_type)) == Some(Kind::Type)
        && let Some(name) = text_of(value)
        && name.parse::<u32>().is_err()
        && find_written_type(&name).is_none()
    {
        let error = MeshError::invalid_statement(format!("type `{name}` is not known; `pg_type` lists the known ones"));
        return Err(error.diagnose(Condition::UndefinedObject, find_position(value.span())));
    }
    Ok(())
}

/// Whether the operand of a cast is a name, such as `format('%I.%I', schema, table)`. Other operands are oids.
pub(super) fn is_name(expr: &Expr) -> bool {
    match strip_brackets(expr) {
        Expr::Function(function) => own_name(&function.name).is_some_and(|name| TEXTS.contains(&name.as_str())),
        Expr::BinaryOp { op, .. } => *op == BinaryOperator::StringConcat,
        Expr::Cast { data_type, .. } if is_text_type(data_type) => true,
        other => is_written_name(other),
    }
}

/// Whether an operand is a literal text or a parameter.
pub(super) fn is_written_name(expr: &Expr) -> bool {
    match strip_brackets(expr) {
        Expr::Value(value) => matches!(value.value, Value::Placeholder(_)) || text_of(expr).is_some(),
        Expr::Cast { expr: value, data_type, .. } => is_text_type(data_type) && is_written_name(value),
        _ => false,
    }
}

pub(super) fn is_text_type(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Text | DataType::Varchar(_) | DataType::CharacterVarying(_))
        || plain(data_type).is_some_and(|plain| plain == DataType::Text || is_padded(&plain))
}

/// Returns the name of a type that may be one of the catalog's, or else an empty one.
pub(super) fn name_kind(data_type: &DataType) -> String {
    match data_type {
        DataType::Regclass => "regclass".to_owned(),
        DataType::Custom(name, _) => own_name(name).unwrap_or_default(),
        _ => String::new(),
    }
}

pub(super) fn text_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => value.value.clone().into_string(),
        Expr::Nested(inside) => text_of(inside),
        _ => None,
    }
}

/// A type that has another name here.
pub(super) fn plain(data_type: &DataType) -> Option<DataType> {
    Some(match data_type {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, size)) => {
            DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(plain(element)?), *size))
        }
        DataType::Custom(name, _) => match own_name(name)?.as_str() {
            "text" | "name" | "char" | "varchar" | "sql_identifier" | "character_data" => DataType::Text,
            "bpchar" => make_padded_type(),
            "oid" | "xid" | "int8" => DataType::BigInt(None),
            "int2" => DataType::SmallInt(None),
            "int4" | "cardinal_number" => DataType::Int(None),
            "float4" => DataType::Real,
            "float8" => DataType::DoublePrecision,
            "bool" => DataType::Boolean,
            "numeric" => DataType::Numeric(ExactNumberInfo::None),
            "date" => DataType::Date,
            _ => return None,
        },
        _ => return None,
    })
}
