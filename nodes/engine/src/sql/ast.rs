//! Builds and reads nodes of the syntax tree, for the passes that rewrite it.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName,
    ObjectNamePart, Value, ValueWithSpan,
};
use greylag_protocol::{ErrorCode, MeshError, Result};

use crate::{error::unsupported, limits::spend_steps, trees::visit_expressions};

/// Most expressions that rewriting may add to a statement. A comparison of rows is written out with some of its values
/// twice, so nested rows would double the statement at each level.
const COPIED_MAX: usize = 100_000;

/// Expressions that a sub-query counts as, since it takes as long to plan.
const SUBQUERY_SIZE: usize = 100;

/// Counts expressions that rewriting duplicates.
#[derive(Default)]
pub(crate) struct Copies(usize);

impl Copies {
    /// Call before duplicating an expression this many times. Returns GL1005 if the statement would grow too much.
    pub(super) fn add(&mut self, expr: &Expr, times: usize) -> Result<()> {
        let mut size = 0;
        let _ = visit_expressions(expr, &mut |part| {
            let is_subquery = matches!(part, Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. });
            size += if is_subquery { SUBQUERY_SIZE } else { 1 };
            if size > COPIED_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        self.0 = self.0.saturating_add(size * times);
        if self.0 <= COPIED_MAX {
            spend_steps(size * times);
            return Ok(());
        }
        Err(unsupported("such deep nesting of row comparisons, BETWEEN SYMMETRIC or WITH TIES"))
    }
}

/// GL1004: the statement is wrong, not just unsupported.
pub(super) fn invalid(message: &str) -> MeshError {
    MeshError::new(ErrorCode::InvalidStatement, message)
}

/// A function call.
pub(crate) fn call(name: Ident, args: Vec<Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)));
    Expr::Function(Function {
        name: ObjectName::from(vec![name]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args: args.collect(),
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// The text of a literal.
pub(super) fn text(value: &Value) -> Option<&str> {
    match value {
        Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) | Value::UnicodeStringLiteral(text) => {
            Some(text)
        }
        Value::DollarQuotedString(quoted) => Some(&quoted.value),
        _ => None,
    }
}

pub(crate) fn literal(value: Value) -> Expr {
    Expr::Value(ValueWithSpan { value, span: datafusion::sql::sqlparser::tokenizer::Span::empty() })
}

/// The name by which DataFusion looks a function up.
pub(crate) fn function_name(name: &ObjectName) -> String {
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => folded(name),
        _ => name.to_string(),
    }
}

/// A name as the planner compares it.
pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}
