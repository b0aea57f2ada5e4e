//! Converts values to JSON as PostgreSQL does: `json` keeps its input and adds whitespace of its own; `jsonb` sorts
//! keys, keeps the last of duplicate ones, and writes numbers without exponents.

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, Field},
};
use datafusion::common::Result;
use greylag_protocol::text::{
    json::{self, quoted},
    text_at,
};

use super::read::{Json, read};
use crate::{
    error::external,
    functions::{
        arguments::Arguments,
        call::{failed, unsupported},
        elements, written,
    },
};

/// Most zeros that are added to a number to remove its exponent.
const ZEROS_MAX: usize = 1_000;

/// `json_build_object(key, value, ...)`
pub(super) fn object(args: &Arguments, row: usize) -> Result<String> {
    if !args.len().is_multiple_of(2) {
        return failed("`json_build_object` takes keys and values in turn");
    }
    let members = (0..args.len()).step_by(2).map(|arg| {
        let Some((keys, place)) = args.place(arg, row) else { return failed("a JSON key is NULL") };
        Ok(format!("{} : {}", key(keys, place)?, value(args, arg + 1, row)?))
    });
    Ok(format!("{{{}}}", members.collect::<Result<Vec<_>>>()?.join(", ")))
}

/// `json_build_array(value, ...)`
pub(super) fn array(args: &Arguments, row: usize) -> Result<String> {
    let elements = (0..args.len()).map(|arg| value(args, arg, row));
    Ok(format!("[{}]", elements.collect::<Result<Vec<_>>>()?.join(", ")))
}

/// One argument as JSON.
pub(super) fn value(args: &Arguments, arg: usize, row: usize) -> Result<String> {
    match (args.place(arg, row), args.field(arg)) {
        (Some((array, place)), Some(field)) => of(array, place, field),
        _ => Ok("null".to_owned()),
    }
}

/// `row_to_json(row, in_lines)` and `array_to_json(array, in_lines)`: each member or element may begin a line.
pub(super) fn write_in_lines(args: &Arguments, row: usize) -> Option<Result<String>> {
    args.place(0, row)?;
    let in_lines = args.boolean(1, row)?;
    Some(value(args, 0, row).and_then(|json| match read(&json)? {
        Json::Array(elements) if in_lines => Ok(format!("[{}]", elements.join(",\n "))),
        Json::Object(members) if in_lines => {
            let members: Vec<String> = members.iter().map(|(key, value)| format!("{}:{value}", quoted(key))).collect();
            Ok(format!("{{{}}}", members.join(",\n ")))
        }
        _ => Ok(json.clone()),
    }))
}

/// Writes a list whose texts are JSON already, in any number of dimensions.
pub(super) fn join_documents(args: &Arguments, row: usize) -> Option<Result<String>> {
    fn join(values: &ArrayRef, row: usize) -> Result<String> {
        if values.is_null(row) {
            return Ok("null".to_owned());
        }
        if let Some(document) = text_at(values, row) {
            return Ok(document.to_owned());
        }
        let parts = elements(values, row)?;
        let joined = (0..parts.len()).map(|at| join(&parts, at)).collect::<Result<Vec<_>>>()?;
        Ok(format!("[{}]", joined.join(",")))
    }
    args.place(0, row).map(|(lists, place)| join(lists, place))
}

/// `json_member(key, value)`: one member in the form that `json_of_members` expects.
pub(super) fn member(args: &Arguments) -> Result<ArrayRef> {
    args.texts(|row| {
        Some(match args.place(0, row) {
            Some((keys, place)) => key(keys, place).and_then(|key| Ok(format!("{key} : {}", value(args, 1, row)?))),
            None => failed("a JSON key is NULL"),
        })
    })
}

/// Joins a list of JSON texts, for `json_agg` and `json_object_agg`.
pub(super) fn joined(args: &Arguments, row: usize, begin: &str, end: &str) -> Option<Result<String>> {
    let (lists, place) = args.place(0, row)?;
    let json = elements(lists, place).map(|values| {
        let values = (0..values.len()).map(|row| text_at(&values, row).filter(|_| values.is_valid(row)));
        let values: Vec<&str> = values.map(|value| value.unwrap_or("null")).collect();
        format!("{begin}{}{end}", values.join(", "))
    });
    Some(json)
}

/// As [`joined`], for the rows or arrays of `json_agg`. Each one after the first begins a line, unless it is NULL.
pub(super) fn join_lines(args: &Arguments, row: usize) -> Option<Result<String>> {
    let values = args.list_texts(0, row)?.into_iter().enumerate().map(|(at, value)| match value {
        Some(value) if at > 0 => format!("\n {value}"),
        value => value.unwrap_or("null").to_owned(),
    });
    Some(Ok(format!("[{}]", values.collect::<Vec<_>>().join(", "))))
}

/// As [`joined`], for a list of other values.
pub(super) fn elements_joined(args: &Arguments, row: usize) -> Option<Result<String>> {
    let (lists, place) = args.place(0, row)?;
    let json = elements(lists, place).and_then(|values| {
        let item = Field::new("item", values.data_type().clone(), true);
        let values = (0..values.len()).map(|row| of(&values, row, &item));
        Ok(format!("[{}]", values.collect::<Result<Vec<_>>>()?.join(", ")))
    });
    Some(json)
}

fn key(keys: &ArrayRef, row: usize) -> Result<String> {
    match keys.data_type() {
        DataType::Boolean => Ok(format!("\"{}\"", keys.as_boolean().value(row))),
        DataType::List(_) | DataType::Struct(_) => unsupported("a list or row as a JSON key"),
        DataType::Timestamp(..) => of(keys, row, &Field::new("key", keys.data_type().clone(), true)),
        _ => written(keys, row).map(|key| quoted(&key)),
    }
}

/// The value of one row as JSON.
fn of(array: &ArrayRef, row: usize, field: &Field) -> Result<String> {
    json::value(array, row, field).map_err(external)
}

/// Removes the exponent of a number, and the sign of zero.
pub(super) fn plain_number(number: &str) -> Result<String> {
    let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = match exponent.parse::<i64>() {
        Ok(exponent) if exponent.unsigned_abs() <= ZEROS_MAX as u64 => exponent,
        _ => return failed("a number is out of range"),
    };
    let digits = format!("{whole}{fraction}");
    let point = whole.len() as i64 + exponent;
    let (whole, fraction) = if point <= 0 {
        ("0".to_owned(), format!("{}{digits}", "0".repeat(point.unsigned_abs() as usize)))
    } else if point as usize >= digits.len() {
        (format!("{digits}{}", "0".repeat(point as usize - digits.len())), String::new())
    } else {
        (digits[..point as usize].to_owned(), digits[point as usize..].to_owned())
    };
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        whole => whole,
    };
    let sign = if digits.contains(|digit: char| digit != '0') { sign } else { "" };
    Ok(if fraction.is_empty() { format!("{sign}{whole}") } else { format!("{sign}{whole}.{fraction}") })
}

/// `json_of_row(may_be_missing, name, value, ...)`. The row of an outer join is missing if all its values are NULL.
pub(super) fn write_row(args: &Arguments, row: usize) -> Option<Result<String>> {
    let values = || (2..args.len()).step_by(2);
    if args.boolean(0, row)? && values().all(|arg| args.place(arg, row).is_none()) {
        return None;
    }
    let members = values()
        .map(|arg| Ok(format!("{}:{}", quoted(args.text(arg - 1, row).unwrap_or_default()), value(args, arg, row)?)));
    Some(members.collect::<Result<Vec<_>>>().map(|members| format!("{{{}}}", members.join(","))))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::functions::json::document::Document;

    #[test]
    fn jsonb_is_written_in_one_way() {
        let cases = [
            ("{\"bb\":1,\"a\":2,\"a\":3}", "{\"a\": 3, \"bb\": 1}"),
            ("[1e2,1.50,-0.0,-1.5e-3,0.00]", "[100, 1.50, 0.0, -0.0015, 0.00]"),
            ("\"\\u00e9\\n\"", "\"é\\n\""),
            ("{\"\":[{},[]]}", "{\"\": [{}, []]}"),
        ];
        for (json, normalized) in cases {
            assert_eq!(Document::parse(json).unwrap().to_string(), normalized);
        }
    }
}
