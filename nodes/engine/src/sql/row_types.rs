//! Finds the places where a statement names the type of a row: `ROW(1, 'a')::t` and `json_populate_record(NULL::t, doc)`.
//! That type is a table or a source's composite type, and is authorized like a table that the statement reads.

use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, ObjectName, TableFactor, TableFunctionArgs, Value,
};

use super::ast::{function_name, read_plain_call, strip_brackets};

/// The functions that fill a row from JSON.
pub(crate) const POPULATING: [&str; 4] =
    ["json_populate_record", "json_populate_recordset", "jsonb_populate_record", "jsonb_populate_recordset"];

/// A cast to a type that the parser does not know.
pub(crate) struct NamedCast<'a> {
    pub(crate) value: &'a Expr,
    pub(crate) to: &'a ObjectName,
}

impl<'a> NamedCast<'a> {
    pub(crate) fn read(expr: &'a Expr) -> Option<Self> {
        match strip_brackets(expr) {
            Expr::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type: DataType::Custom(to, modifiers),
                array: false,
                format: None,
            } if modifiers.is_empty() => Some(Self { value: strip_brackets(expr), to }),
            _ => None,
        }
    }

    /// Reads the cast of a row that is written out.
    pub(crate) fn read_of_row(expr: &'a Expr) -> Option<Self> {
        let cast = Self::read(expr)?;
        let is_row = match cast.value {
            Expr::Function(call) => function_name(&call.name) == "row",
            other => matches!(other, Expr::Tuple(_)),
        };
        is_row.then_some(cast)
    }

    pub(crate) fn is_of_null(&self) -> bool {
        matches!(self.value, Expr::Value(literal) if literal.value == Value::Null)
    }

    /// Whether the type is `record`, which stands for any row.
    pub(crate) fn is_to_record(&self) -> bool {
        function_name(self.to) == "record"
    }
}

/// A call of one of the [`POPULATING`] functions.
pub(crate) struct Populating<'a> {
    pub(crate) name: String,
    pub(crate) base: &'a Expr,
    pub(crate) document: &'a Expr,
}

impl<'a> Populating<'a> {
    pub(crate) fn read(expr: &'a Expr) -> Option<Self> {
        let (name, args) = read_plain_call(strip_brackets(expr))?;
        let [base, document] = args[..] else { return None };
        POPULATING.contains(&name.as_str()).then_some(Self { name, base, document })
    }
}

/// Whether an expression makes a row of a named type.
pub(crate) fn is_typed_row(expr: &Expr) -> bool {
    NamedCast::read_of_row(expr).is_some() || Populating::read(expr).is_some()
}

/// The type of a row that this expression itself names.
pub(super) fn find_row_type(expr: &Expr) -> Option<&ObjectName> {
    let cast = NamedCast::read_of_row(expr).or_else(|| NamedCast::read(Populating::read(expr)?.base))?;
    if cast.is_to_record() { None } else { Some(cast.to) }
}

/// Whether an item of FROM calls a function whose first argument names the type of a row.
pub(super) fn fills_row_type(factor: &TableFactor) -> bool {
    let (TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
    | TableFactor::Function { name, args, .. }) = factor
    else {
        return false;
    };
    let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(base))) = args.first() else { return false };
    POPULATING.contains(&function_name(name).as_str()) && NamedCast::read(base).is_some_and(|cast| !cast.is_to_record())
}
