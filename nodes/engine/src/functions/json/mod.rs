//! Functions for JSON stored as text, which is how sources return their `json` and `jsonb` columns.

mod document;
pub(super) mod edit;
mod path;
mod read;
pub(super) mod sql_path;
mod write;

use std::borrow::Cow;

use arrow::{
    array::{ArrayRef, BooleanArray},
    datatypes::{DataType, Field},
};
use datafusion::common::Result;
use greylag_protocol::text::json::{MARK, marked_as};

use self::document::Document;
pub(crate) use self::read::{Json, read};
use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Boolean, Integer, List, Text, Texts},
        Scalar, failed, form, repeating, scalar, unsupported,
    },
    growth::Growth::{self, Arguments as Times, Constants},
    regex::TEXTS,
};

/// Functions that have an operator.
const OPERATORS: [(&str, &str); 4] =
    [("json_get", "->"), ("json_get_text", "->>"), ("json_get_path", "#>"), ("json_get_path_text", "#>>")];

/// The operator of a function, if it has one.
pub(super) fn operator(function: &str) -> Option<&'static str> {
    OPERATORS.iter().find(|(name, _)| *name == function).map(|(_, operator)| *operator)
}

/// The function of an operator.
pub(crate) fn of_operator(operator: &str) -> Option<&'static Scalar> {
    let (name, _) = OPERATORS.iter().find(|(_, own)| *own == operator)?;
    FUNCTIONS.iter().find(|scalar| scalar.name() == *name)
}

/// The JSON type of an aggregate's result.
pub(super) fn kind_of(aggregate: &str) -> &'static str {
    if aggregate.starts_with("jsonb") { "jsonb" } else { "json" }
}

/// Marks the field as JSON.
pub(crate) fn marked(field: Field) -> Field {
    marked_as(field, MARK.1)
}

const TEXT: Gives = Gives::Always(DataType::Utf8);
/// Each child of two bytes becomes a text of its own.
const LISTED: Growth = Times(48);

pub(super) static FUNCTIONS: [Scalar; 18] = [
    scalar!(Times(1), "json_get" =>
        form(&[Text, Text], Gives::SameJson, |args| args.texts(|row| step(args, row, raw))),
        form(&[Text, Integer], Gives::SameJson, |args| args.texts(|row| step(args, row, raw)))),
    scalar!(Times(1), "json_get_text" =>
        form(&[Text, Text], TEXT, |args| args.texts(|row| step(args, row, shown))),
        form(&[Text, Integer], TEXT, |args| args.texts(|row| step(args, row, shown)))),
    scalar!(Times(2), "json_get_path" => form(&[Text, Text], Gives::SameJson, |args| follow_quoted_array(args, raw)),
 form(&[Text, Texts], Gives::SameJson, |args| named(args, raw))),
    scalar!(Times(2), "json_get_path_text" => form(&[Text, Text], TEXT, |args| follow_quoted_array(args, shown)),
 form(&[Text, Texts], TEXT, |args| named(args, shown))),
    scalar!(Times(1), "json_extract_path", "jsonb_extract_path" =>
        repeating(&[Text, Text], Gives::SameJson, |args| named(args, raw))),
    scalar!(Times(1), "json_extract_path_text", "jsonb_extract_path_text" =>
        repeating(&[Text, Text], TEXT, |args| named(args, shown))),
    scalar!(Times(2), "json_extract" => form(&[Text, Text], Gives::Json, |args| along(args, raw))),
    scalar!(Times(2), "json_extract_string" => form(&[Text, Text], TEXT, |args| along(args, shown))),
    scalar!(Times(2), "json_extract_scalar" => form(&[Text, Text], TEXT, |args| along(args, single))),
    scalar!(Constants, "json_array_length", "jsonb_array_length" =>
        form(&[Text], Gives::Always(DataType::Int32), length)),
    scalar!(Constants, "json_typeof", "jsonb_typeof" =>
        form(&[Text], TEXT, |args| args.texts(|row| Some(read(args.text(0, row)?).map(|json| json.kind().into()))))),
    scalar!(Constants, "json_valid" => form(&[Text], Gives::Always(DataType::Boolean), |args| {
        args.each::<bool, BooleanArray>(|row| Some(Ok(read(args.text(0, row)?).is_ok())))
    })),
    scalar!(Times(8), "json_build_object" =>
        repeating(&[Any], Gives::Json, |args| args.texts(|row| Some(write::object(args, row))))),
    scalar!(Times(16), "jsonb_build_object" =>
        repeating(&[Any], Gives::Jsonb, |args| normalized(args, |row| Some(write::object(args, row))))),
    scalar!(Times(8), "json_build_array" =>
        repeating(&[Any], Gives::Json, |args| args.texts(|row| Some(write::array(args, row))))),
    scalar!(Times(16), "jsonb_build_array" =>
        repeating(&[Any], Gives::Jsonb, |args| normalized(args, |row| Some(write::array(args, row))))),
    scalar!(Times(8), "to_json", "array_to_json", "row_to_json" =>
        form(&[Any], Gives::Json, |args| args.texts(|row| args.place(0, row).map(|_| write::value(args, 0, row)))),
        form(&[Any, Boolean], Gives::Json, |args| args.texts(|row| write::write_in_lines(args, row)))),
    scalar!(Times(16), "to_jsonb" => form(&[Any], Gives::Jsonb, |args| {
        normalized(args, |row| args.place(0, row).map(|_| write::value(args, 0, row)))
    })),
];

pub(super) static INTERNAL: [Scalar; 21] = [
    // A JSON value whose field may have lost its mark.
    scalar!(Times(1), "json_of_document" => form(&[Text], Gives::Json, |args| args.column(0).cloned())),
    scalar!(Times(4), "json_of_lines" => form(&[List], Gives::Json, |args| args.texts(|row| write::join_lines(args, row)))),
    // An array of JSON values as one document.
    scalar!(Times(4), "json_of_documents" => form(&[List], Gives::Json, |args| args.texts(|row| write::join_documents(args, row)))),
    // The parts of `json_agg` and `json_object_agg`.
    scalar!(Times(8), "json_member" => form(&[Any, Any], TEXT, write::member)),
    scalar!(Times(4), "json_of_values" => form(&[List], Gives::Json, |args| args.texts(|row| write::joined(args, row, "[", "]")))),
    scalar!(Times(16), "jsonb_of_values" => form(&[List], Gives::Jsonb, |args| normalized(args, |row| write::joined(args, row, "[", "]")))),
    scalar!(Times(16), "json_of_elements" => form(&[List], Gives::Json, |args| args.texts(|row| write::elements_joined(args, row)))),
    scalar!(Times(16), "jsonb_of_elements" => form(&[List], Gives::Jsonb, |args| normalized(args, |row| write::elements_joined(args, row)))),
    scalar!(Times(4), "json_of_members" => form(&[List], Gives::Json, |args| args.texts(|row| write::joined(args, row, "{ ", " }")))),
    scalar!(Times(16), "jsonb_of_members" => form(&[List], Gives::Jsonb, |args| normalized(args, |row| write::joined(args, row, "{", "}")))),
    scalar!(Times(8), "json_of_row" => repeating(&[Boolean, Any], Gives::Json, |args| args.texts(|row| write::write_row(args, row)))),
    // The rows of `json_array_elements`, `json_each` and the like.
    scalar!(LISTED, "json_elements" => form(&[Text], TEXTS, |args| list_elements(args, raw))),
    scalar!(LISTED, "json_element_texts" => form(&[Text], TEXTS, |args| list_elements(args, shown))),
    // The document that a record is filled from.
    scalar!(Times(1), "json_require_object" => form(&[Text], TEXT, |args| args.texts(|row| require_object(args.text(0, row)?).transpose()))),
    // A member whose column has a length.
    scalar!(Times(1), "json_fit_member" => form(&[Text, Integer], TEXT, |args| args.texts(|row| Some(fit_length(args.text(0, row)?, args.integer(1, row)?))))),
    // A member that cannot be converted. The second argument describes its column.
    scalar!(Constants, "json_refuse_member" => form(&[Text, Text], TEXT, |args| args.texts(|row| {
        args.text(0, row)?;
        Some(unsupported(format_args!("a value for {}", args.text(1, row)?)))
    }))),
    // A member of `json_to_record` that becomes an array.
    scalar!(LISTED, "json_vector" => form(&[Text], TEXTS, |args| list_elements(args, |element| {
        if element.starts_with('[') { unsupported("a column of several dimensions from JSON") } else { shown(element) }
    }))),
    scalar!(LISTED, "json_keys" => form(&[Text], TEXTS, |args| list_members(args, |key, _| Ok(Some(key.to_owned()))))),
    scalar!(LISTED, "json_values" => form(&[Text], TEXTS, |args| list_members(args, |_, value| raw(value)))),
    scalar!(LISTED, "json_value_texts" => form(&[Text], TEXTS, |args| list_members(args, |_, value| shown(value)))),
    scalar!(LISTED, "json_alone" => form(&[Text], TEXTS, |args| args.text_lists(|row| Some(raw(args.text(0, row)?).map(|json| vec![json]))))),
];

/// Returns the value as it is written.
fn raw(written: &str) -> Result<Option<String>> {
    Ok(Some(written.to_owned()))
}

fn require_object(written: &str) -> Result<Option<String>> {
    if written.trim_start().starts_with('{') {
        raw(written)
    } else {
        failed("a record can only be made of a JSON object")
    }
}

/// Only blanks may be cut off.
fn fit_length(text: &str, length: i64) -> Result<String> {
    let kept: String = text.chars().take(length as usize).collect();
    match text[kept.len()..].trim_start_matches(' ') {
        "" => Ok(kept),
        _ => failed(format!("a text is too long for a column of {length} characters")),
    }
}

/// Returns a string without quotes and escapes, NULL for `null`, and anything else as it is written.
fn shown(written: &str) -> Result<Option<String>> {
    Ok(match written {
        "null" => None,
        written if written.starts_with('"') => match read(written)? {
            Json::Text(text) => Some(text.into_owned()),
            _ => None,
        },
        written => Some(written.to_owned()),
    })
}

/// As [`shown`], but NULL for objects and arrays.
fn single(written: &str) -> Result<Option<String>> {
    if written.starts_with(['{', '[']) { Ok(None) } else { shown(written) }
}

type Given = fn(&str) -> Result<Option<String>>;

/// Selects one child of a value: a member by key, or an element by index.
fn step(args: &Arguments, row: usize, given: Given) -> Option<Result<String>> {
    let text = args.text(0, row)?;
    let json = match read(text) {
        Ok(json) => json,
        Err(error) => return Some(Err(error)),
    };
    let found = match (&json, args.text(1, row), args.integer(1, row)) {
        (Json::Object(members), Some(key), _) => member(members, key),
        (Json::Array(elements), _, Some(place)) => element(elements, place),
        _ => None,
    };
    given(found?).transpose()
}

/// Of several members with the same key, the last one counts.
fn member<'a>(members: &[(Cow<'_, str>, &'a str)], key: &str) -> Option<&'a str> {
    members.iter().rev().find(|(own, _)| own == key).map(|(_, value)| *value)
}

/// Counts from 0, or from the end for negative indexes.
fn element<'a>(elements: &[&'a str], place: i64) -> Option<&'a str> {
    let place = if place < 0 { place.checked_add(elements.len() as i64)? } else { place };
    elements.get(usize::try_from(place).ok()?).copied()
}

/// Follows a path into a value.
fn walk(text: &str, path: &[Cow<'_, str>], given: Given) -> Result<Option<String>> {
    let mut at = text.trim();
    if path.is_empty() {
        read(at)?;
    }
    for name in path {
        let found = match read(at)? {
            Json::Object(members) => member(&members, name),
            Json::Array(elements) => name.parse().ok().and_then(|place| element(&elements, place)),
            _ => None,
        };
        match found {
            Some(found) => at = found,
            None => return Ok(None),
        }
    }
    given(at)
}

/// Follows a path that is given as one text.
fn along(args: &Arguments, given: Given) -> Result<ArrayRef> {
    args.texts(|row| {
        let (text, names) = (args.text(0, row)?, args.text(1, row)?);
        path::of_dollar(names).and_then(|names| walk(text, &names, given)).transpose()
    })
}

/// Follows a path such as `{a,b,1}`. A NULL in it leads nowhere.
fn follow_quoted_array(args: &Arguments, given: Given) -> Result<ArrayRef> {
    args.texts(|row| {
        let text = args.text(0, row)?;
        let Ok(names) = greylag_protocol::text::list::elements(args.text(1, row)?) else {
            return Some(failed("a path into JSON is written like `{a,b,1}`"));
        };
        let names = names.into_iter().map(|name| name.map(Cow::Owned)).collect::<Option<Vec<_>>>()?;
        walk(text, &names, given).transpose()
    })
}

/// Follows a path whose names are a list, or separate arguments.
fn named(args: &Arguments, given: Given) -> Result<ArrayRef> {
    args.texts(|row| {
        let names = args.list_texts(1, row).unwrap_or_else(|| (1..args.len()).map(|arg| args.text(arg, row)).collect());
        let names = names.into_iter().map(|name| name.map(Cow::Borrowed)).collect::<Option<Vec<_>>>()?;
        walk(args.text(0, row)?, &names, given).transpose()
    })
}

fn length(args: &Arguments) -> Result<ArrayRef> {
    args.counts(|row| {
        Some(match read(args.text(0, row)?) {
            Ok(Json::Array(elements)) => Ok(elements.len()),
            Ok(_) => failed("`json_array_length` takes an array"),
            Err(error) => Err(error),
        })
    })
}

/// Writes the result as `jsonb` does.
fn normalized(args: &Arguments, json: impl Fn(usize) -> Option<Result<String>>) -> Result<ArrayRef> {
    args.texts(|row| Some(json(row)?.and_then(|json| normalize(&json))))
}

/// JSON as `jsonb` writes it.
pub(crate) fn normalize(json: &str) -> Result<String> {
    Ok(Document::parse(json)?.to_string())
}

fn list_elements(args: &Arguments, given: Given) -> Result<ArrayRef> {
    args.text_lists(|row| {
        Some(read(args.text(0, row)?).and_then(|json| match json {
            Json::Array(elements) => elements.into_iter().map(given).collect(),
            _ => failed("only a JSON array has elements"),
        }))
    })
}

fn list_members(args: &Arguments, given: fn(&str, &str) -> Result<Option<String>>) -> Result<ArrayRef> {
    args.text_lists(|row| {
        Some(read(args.text(0, row)?).and_then(|json| match json {
            Json::Object(members) => members.into_iter().map(|(key, value)| given(&key, value)).collect(),
            _ => failed("only a JSON object has keys"),
        }))
    })
}

/// Whether a function converts its arguments to JSON.
pub(crate) fn writes_arguments(function: &str) -> bool {
    let own = function.strip_prefix("jsonb_").or_else(|| function.strip_prefix("json_"));
    matches!(own, Some("agg" | "build_array" | "build_object" | "object_agg"))
        || matches!(function, "array_to_json" | "row_to_json" | "to_json" | "to_jsonb")
}
