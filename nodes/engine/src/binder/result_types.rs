//! Gives an expression the kind of type that it has in PostgreSQL, where DataFusion derives another one. The operators
//! and calls around it are chosen by that type. The analyzer decides about digits.

use std::mem;

use arrow::datatypes::DataType;
use datafusion::logical_expr::{Case, Expr, cast, expr::ScalarFunction, type_coercion::binary::comparison_coercion};

use super::{
    sets::{INTEGER_DIGITS, promote_type},
    state::Binder,
};
use crate::analyzer::semantics::unsigned::is_count;

/// Functions that compute in double precision, but that DataFusion also has for `real`.
const OF_DOUBLES: [&str; 24] = [
    "acos", "acosh", "asin", "asinh", "atan", "atan2", "atanh", "cbrt", "cos", "cosh", "cot", "degrees", "exp", "ln",
    "log", "log10", "log2", "power", "radians", "sin", "sinh", "sqrt", "tan", "tanh",
];

impl Binder<'_> {
    pub(super) fn settle_result_type(&self, expr: Expr) -> Expr {
        match expr {
            count if is_count(&count) => cast(count, DataType::Int32),
            Expr::Case(case) => self.promote_first_result(case),
            Expr::ScalarFunction(call) if call.name() == "nullif" => self.keep_first_type(call),
            Expr::ScalarFunction(call) if self.counts_seconds_of_date(&call) => {
                cast(Expr::ScalarFunction(call), DataType::Decimal128(INTEGER_DIGITS, 0))
            }
            Expr::ScalarFunction(call) => self.convert_arguments(call),
            other => other,
        }
    }

    /// DataFusion gives a CASE the type of its first result until it has coerced the plan.
    fn promote_first_result(&self, mut case: Case) -> Expr {
        let results = case.when_then_expr.iter_mut().map(|(_, result)| result).chain(&mut case.else_expr);
        let mut typed = results.filter_map(|result| Some((self.derive_type(result).ok()?, result)));
        let Some((own, first)) = typed.find(|(own, _)| !own.is_null()) else { return Expr::Case(case) };
        let promoted = if own.is_temporal() {
            Some(typed.fold(own.clone(), |known, (other, _)| promote_type(&known, &other).unwrap_or(known)))
        } else if own.is_integer() && typed.any(|(other, _)| other.is_decimal() || other.is_floating()) {
            // Only the analyzer knows whether a double, such as `stddev`, stays one. It then converts this decimal.
            comparison_coercion(&own, &DataType::Decimal128(1, 0))
        } else {
            None
        };
        if let Some(promoted) = promoted.filter(|promoted| *promoted != own) {
            **first = cast(mem::take(first), promoted);
        }
        Expr::Case(case)
    }

    /// `nullif` compares a `real`, a date or a local time in a wider type, but returns it as it is.
    fn keep_first_type(&self, mut call: ScalarFunction) -> Expr {
        let mut types = call.args.iter().map(|arg| self.derive_type(arg).unwrap_or(DataType::Null));
        match types.next() {
            Some(own @ (DataType::Float32 | DataType::Date32 | DataType::Timestamp(_, None)))
                if types.any(|other| other != own) =>
            {
                cast(Expr::ScalarFunction(call), own)
            }
            // Other numbers are compared with a `real`, and returned, as doubles.
            Some(own) if (own.is_integer() || own.is_decimal()) && types.any(|other| other == DataType::Float32) => {
                call.args[0] = cast(mem::take(&mut call.args[0]), DataType::Float64);
                Expr::ScalarFunction(call)
            }
            _ => Expr::ScalarFunction(call),
        }
    }

    /// Whether this is `extract(epoch FROM date)` or the like, which has no fraction.
    fn counts_seconds_of_date(&self, call: &ScalarFunction) -> bool {
        let is_date = |value: &Expr| matches!(self.derive_type(value), Ok(DataType::Date32));
        call.name() == "extract_seconds" && call.args.last().is_some_and(is_date)
    }

    fn convert_arguments(&self, mut call: ScalarFunction) -> Expr {
        let (args, applies, to): (_, fn(&DataType) -> bool, _) = match (call.func.name(), &mut call.args[..]) {
            (name, args) if OF_DOUBLES.contains(&name) => (args, |own| *own == DataType::Float32, DataType::Float64),
            ("round", args @ [_]) => (args, DataType::is_integer, DataType::Float64),
            ("round" | "trunc", args @ [_, _]) => {
                (&mut args[..1], DataType::is_integer, DataType::Decimal128(INTEGER_DIGITS, 0))
            }
            ("substr", [_, numbers @ ..]) => {
                (numbers, |own| matches!(own, DataType::Int8 | DataType::Int16), DataType::Int32)
            }
            ("quote_literal" | "quote_nullable", args) => (args, |own| *own == DataType::Boolean, DataType::Utf8),
            _ => return Expr::ScalarFunction(call),
        };
        for arg in args.iter_mut().filter(|arg| self.derive_type(arg).is_ok_and(|own| applies(&own))) {
            *arg = cast(mem::take(arg), to.clone());
        }
        Expr::ScalarFunction(call)
    }
}
