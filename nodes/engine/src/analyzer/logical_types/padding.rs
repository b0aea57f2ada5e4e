//! PostgreSQL's `character(n)` beside a literal or a `varchar`: trailing blanks count on neither side. Beside a `text`,
//! those of the text count. Values of `character(n)` arrive without them, so only the other side is trimmed:
//!
//! ```text
//! SELECT code = name, code = 'a ' FROM t
//! SELECT code = rtrim(name, ' '), code = 'a' FROM t
//! ```

use std::sync::Arc;

use datafusion::{
    common::{DFSchema, ScalarValue},
    functions::string::expr_fn::rtrim,
    logical_expr::{Expr, lit},
};

use super::{
    functions::Operation,
    meanings::{Meaning, Operand, is_list},
};
use crate::catalog::logical_type::{LogicalType, Rules};

/// Trims each literal and `varchar` that is compared with a `character(n)`, unless a `text` takes part.
pub(super) fn trim_compared(operands: &mut [Operand<'_>], schema: &DFSchema) {
    let meanings = || operands.iter().map(|(_, meaning)| meaning);
    let has_text = meanings().any(|meaning| matches!(meaning, Meaning::Plain | Meaning::Typed(_)));
    if has_text || !meanings().any(|meaning| matches!(meaning, Meaning::Padded)) {
        return;
    }
    for (expr, meaning) in operands {
        match meaning {
            // A source can compute `rtrim` of its columns.
            Meaning::Varying if expr.any_column_refs() && !is_list(expr, schema) => {
                **expr = rtrim(vec![std::mem::take(expr), lit(" ")]);
            }
            Meaning::Varying | Meaning::Untyped => trim_blanks(expr),
            _ => {}
        }
    }
}

/// Removes the trailing blanks of a text, or of the texts in an array.
pub(super) fn trim_blanks(expr: &mut Expr) {
    match expr {
        Expr::Literal(ScalarValue::Utf8(Some(text)), _) => text.truncate(text.trim_end_matches(' ').len()),
        Expr::Literal(value, _) if value.is_null() => {}
        Expr::ScalarFunction(call) if call.name() == "make_array" => call.args.iter_mut().for_each(trim_blanks),
        _ => {
            let character = LogicalType::new("character", Rules::Opaque { is_canonical: true });
            Operation::Trim.wrap(&Arc::new(character), expr);
        }
    }
}
