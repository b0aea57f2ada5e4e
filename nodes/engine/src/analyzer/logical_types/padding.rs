//! PostgreSQL's `character(n)` beside its `varchar`: trailing blanks count on neither side. Beside a `text`, those of the
//! text count. Values of `character(n)` arrive without them, so only the other side is trimmed:
//!
//! ```text
//! SELECT * FROM t WHERE code = name
//! SELECT * FROM t WHERE code = rtrim(name, ' ')
//! ```

use datafusion::{
    common::{DFSchema, Result},
    functions::string::expr_fn::rtrim,
    logical_expr::{Expr, lit},
};
use greylag_protocol::schema::Dialect;

use super::meanings::{Meaning, Operand, find_text, is_list};
use crate::{
    catalog::SourceTable,
    error::{external, unsupported},
    functions::read_json,
};

/// The meaning of a column without a logical type.
pub(super) fn describe_text(table: &SourceTable, column: usize) -> Meaning {
    let Some(native) = table.table().native.get(column) else { return Meaning::Plain };
    if table.source().dialect != Dialect::Postgres || native.type_name.ends_with(']') {
        return Meaning::Plain;
    }
    match native.type_name.split('(').next() {
        Some("character" | "bpchar") => Meaning::Padded,
        Some("character varying") => Meaning::Varying,
        _ => Meaning::Plain,
    }
}

/// Trims each `varchar` that is compared with a `character(n)`, unless a `text` takes part.
pub(super) fn trim_varying(operands: &mut [Operand<'_>], schema: &DFSchema) -> Result<()> {
    let meanings = || operands.iter().map(|(_, meaning)| meaning);
    let has_text = meanings().any(|meaning| matches!(meaning, Meaning::Plain | Meaning::Typed(_)));
    if has_text || !meanings().any(|meaning| matches!(meaning, Meaning::Padded)) {
        return Ok(());
    }
    for (expr, _) in operands.iter_mut().filter(|(_, meaning)| matches!(meaning, Meaning::Varying)) {
        trim_text(expr, schema)?;
    }
    Ok(())
}

fn trim_text(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == "make_array" => {
            call.args.iter_mut().try_for_each(|element| trim_text(element, schema))?;
        }
        _ if is_list(expr, schema) => {
            return Err(external(unsupported(format_args!(
                "a comparison of `character(n)` with a computed `varchar[]`"
            ))));
        }
        _ => *expr = rtrim(vec![std::mem::take(expr), lit(" ")]),
    }
    Ok(())
}

/// The meaning of a choice between operands without a logical type: that of all but the literals, if they agree.
pub(super) fn unite_texts(operands: &[Operand<'_>]) -> Meaning {
    let mut meanings =
        operands.iter().map(|(_, meaning)| *meaning).filter(|meaning| !matches!(meaning, Meaning::Untyped));
    match meanings.next() {
        Some(Meaning::Padded) if meanings.all(|meaning| matches!(meaning, Meaning::Padded)) => Meaning::Padded,
        // A literal that is no document makes the choice a text.
        Some(Meaning::Json) if operands.iter().all(is_json) => Meaning::Json,
        Some(Meaning::Varying) if meanings.all(|meaning| matches!(meaning, Meaning::Varying)) => Meaning::Varying,
        _ => Meaning::Plain,
    }
}

fn is_json((expr, meaning): &Operand<'_>) -> bool {
    match meaning {
        Meaning::Untyped => find_text(expr).is_none_or(|text| read_json(text).is_ok()),
        other => matches!(other, Meaning::Json),
    }
}
