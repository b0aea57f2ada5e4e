//! Finds the meanings of texts that have no logical type: `character(n)`, `varchar`, bit strings and `json`.

use std::mem::discriminant;

pub(crate) use greylag_ports::logical_type::PADDED;
use greylag_protocol::schema::Dialect;

use super::{
    meanings::{Meaning, Operand, find_text},
    padding::trim_blanks,
};
use crate::{catalog::SourceTable, functions::read_json};

/// PostgreSQL's names of two more types of text. The field of a cast to such a type, or to [`PADDED`], has its name.
pub(crate) const VARYING: &str = "character varying";
pub(crate) const BITS: &str = "bit varying";

/// Finds the meaning of a column without a logical type.
pub(super) fn describe_text(table: &SourceTable, column: usize) -> Meaning {
    match table.table().native.get(column) {
        Some(native) if table.source().dialect == Dialect::Postgres => describe_type(&native.type_name),
        // PostgreSQL has this name for `char(n)` behind a driver too.
        Some(native) if table.source().dialect == Dialect::Standard && native.type_name.starts_with("character(") => {
            Meaning::Padded
        }
        Some(native) if table.source().dialect == Dialect::DataFusion && native.type_name == PADDED => Meaning::Padded,
        _ => Meaning::Plain,
    }
}

/// Finds the meaning of a type of PostgreSQL, such as `character(4)[]`.
pub(super) fn describe_type(name: &str) -> Meaning {
    match name.split(['(', '[']).next() {
        Some("character" | PADDED) => Meaning::Padded,
        Some(VARYING) => Meaning::Varying,
        Some("bit" | BITS) => Meaning::Bits,
        _ => Meaning::Plain,
    }
}

/// Finds the meaning of a choice between operands without a logical type: that of all but the literals, if they agree.
pub(super) fn find_common_meaning(operands: &[Operand<'_>]) -> Meaning {
    let mut meanings =
        operands.iter().map(|(_, meaning)| *meaning).filter(|meaning| !matches!(meaning, Meaning::Untyped));
    match meanings.next() {
        // A literal that is no document makes the choice a text.
        Some(Meaning::Json) if !operands.iter().all(is_json) => Meaning::Plain,
        Some(Meaning::Typed(_)) => Meaning::Plain,
        Some(first) if meanings.all(|other| discriminant(other) == discriminant(first)) => first.clone(),
        _ => Meaning::Plain,
    }
}

/// Finds the meaning of such a choice, and reads its literals as values with that meaning.
pub(super) fn unite_texts(operands: &mut [Operand<'_>]) -> Meaning {
    let common = find_common_meaning(operands);
    if matches!(common, Meaning::Padded) {
        for (literal, _) in operands.iter_mut().filter(|(_, meaning)| matches!(meaning, Meaning::Untyped)) {
            trim_blanks(literal);
        }
    }
    common
}

fn is_json((expr, meaning): &Operand<'_>) -> bool {
    match meaning {
        Meaning::Untyped => find_text(expr).is_none_or(|text| read_json(text).is_ok()),
        other => matches!(other, Meaning::Json),
    }
}
