//! SQLite's mathematical functions (<https://www.sqlite.org/lang_mathfunc.html>), which views and generated columns
//! may call. Most builds of SQLite have them, but the bundled one does not.
//!
//! The result is NULL if an argument is not a number, or is outside of the function's domain.

use rusqlite::{
    Connection, Result,
    functions::{Context, FunctionFlags},
    types::{Value, ValueRef},
};

type Unary = fn(f64) -> f64;
type Binary = fn(f64, f64) -> f64;

/// These return an integer as it is.
const ROUNDING: [(&str, Unary); 4] =
    [("ceil", f64::ceil), ("ceiling", f64::ceil), ("floor", f64::floor), ("trunc", f64::trunc)];
const UNARY: [(&str, Unary); 20] = [
    ("acos", f64::acos),
    ("acosh", f64::acosh),
    ("asin", f64::asin),
    ("asinh", f64::asinh),
    ("atan", f64::atan),
    ("atanh", f64::atanh),
    ("cos", f64::cos),
    ("cosh", f64::cosh),
    ("exp", f64::exp),
    ("sin", f64::sin),
    ("sinh", f64::sinh),
    ("sqrt", f64::sqrt),
    ("tan", f64::tan),
    ("tanh", f64::tanh),
    ("degrees", f64::to_degrees),
    ("radians", f64::to_radians),
    ("ln", |x| require_positive(x).ln()),
    ("log", |x| require_positive(x).log10()),
    ("log10", |x| require_positive(x).log10()),
    ("log2", |x| require_positive(x).log2()),
];
const BINARY: [(&str, Binary); 5] = [
    ("atan2", f64::atan2),
    ("log", |base, x| require_positive(x).ln() / require_positive(base.ln())),
    ("mod", |x, y| x % y),
    ("pow", f64::powf),
    ("power", f64::powf),
];

pub(super) fn register_functions(connection: &Connection) -> Result<()> {
    let flags = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    for (name, round) in ROUNDING {
        connection.create_scalar_function(name, 1, flags, move |call| match read_number(call, 0) {
            Value::Real(real) => Ok(Value::Real(round(real))),
            other => Ok(other),
        })?;
    }
    for (name, compute) in UNARY {
        connection.create_scalar_function(name, 1, flags, move |call| Ok(read_double(call, 0).map(compute)))?;
    }
    for (name, compute) in BINARY {
        connection.create_scalar_function(name, 2, flags, move |call| {
            Ok(read_double(call, 0).zip(read_double(call, 1)).map(|(x, y)| compute(x, y)))
        })?;
    }
    connection.create_scalar_function("pi", 0, flags, |_| Ok(std::f64::consts::PI))
}

/// SQLite makes NULL of a result that is NaN.
fn require_positive(number: f64) -> f64 {
    if number > 0.0 { number } else { f64::NAN }
}

fn read_number(call: &Context<'_>, at: usize) -> Value {
    match call.get_raw(at) {
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        // Rust would also read the words `inf` and `nan`.
        ValueRef::Text(text) if text.iter().any(u8::is_ascii_digit) => {
            let text = String::from_utf8_lossy(text.trim_ascii());
            text.parse().map(Value::Integer).or_else(|_| text.parse().map(Value::Real)).unwrap_or(Value::Null)
        }
        _ => Value::Null,
    }
}

fn read_double(call: &Context<'_>, at: usize) -> Option<f64> {
    match read_number(call, at) {
        Value::Integer(integer) => Some(integer as f64),
        Value::Real(real) => Some(real),
        _ => None,
    }
}
