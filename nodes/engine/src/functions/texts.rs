//! Functions of texts that DataFusion lacks: quoting, `format`, and the names of types.

use std::borrow::Cow;

use arrow::{
    array::ArrayRef,
    datatypes::{DataType, Field},
};
use datafusion::common::Result;
use greylag_protocol::{name::quote_identifier, postgres::ColumnType};

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Text},
        Scalar, failed, form, repeating, scalar, unsupported,
    },
    escapes::read_escapes,
    growth::{
        Growth::{Arguments as Times, Constants, Worst},
        Row,
    },
    written,
};

const TEXT: Gives = Gives::Always(DataType::Utf8);

/// Widest field of `format`.
const WIDTH_MAX: usize = 1_000;
/// Most bytes that a value of fixed size takes as text.
const FIELD_BYTES: u64 = 48;

/// Words that need quotes when used as names.
const RESERVED: &str = " \
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both \
    case cast char character check coalesce collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp current_user dec \
    decimal default deferrable desc distinct do else end except exists extract false fetch float for foreign \
    freeze from full grant greatest group grouping having ilike in initially inner inout int integer intersect \
    interval into is isnull join lateral leading least left like limit localtime localtimestamp national natural \
    nchar none normalize not notnull null nullif numeric offset on only or order out outer overlaps overlay \
    placing position precision primary real references returning right row select session_user setof similar \
    smallint some substring symmetric table tablesample then time timestamp to trailing treat trim true union \
    unique user using values varchar variadic verbose when where window with xmlattributes xmlconcat xmlelement \
    xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable ";

pub(super) static FUNCTIONS: [Scalar; 6] = [
    scalar!(Times(3), "unistr" => form(&[Text], TEXT, |args| args.texts(|row| {
        let text = read_escapes(args.text(0, row)?, '\\');
        Some(text.map_or_else(|| failed("a text has an invalid Unicode escape: write `\\hhhh` or `\\+hhhhhh`"), Ok))
    }))),
    scalar!(Times(8), "quote_literal" => form(&[Any], TEXT, |args| {
        args.texts(|row| args.place(0, row).map(|(array, row)| written(array, row).map(|text| literal(&text))))
    })),
    scalar!(Times(8), "quote_nullable" => form(&[Any], TEXT, |args| {
        args.texts(|row| Some(match args.place(0, row) {
            Some((array, row)) => written(array, row).map(|text| literal(&text)),
            None => Ok("NULL".to_owned()),
        }))
    })),
    scalar!(Times(3), "quote_ident" => form(&[Text], TEXT, |args| {
        args.texts(|row| Some(Ok(identifier(args.text(0, row)?).into_owned())))
    })),
    scalar!(Worst(places_filled), "format" => repeating(&[Text, Any], TEXT, format)),
    scalar!(Constants, "typeof", "pg_typeof" => form(&[Any], TEXT, type_name)),
];

/// Most bytes that `format` produces for a row: each placeholder can take the longest value, quoted and padded.
fn places_filled(row: &Row<'_>) -> u64 {
    let places = row.text(0).bytes().filter(|byte| *byte == b'%').count() as u64;
    let longest = (1..row.args.len()).map(|arg| row.bytes(arg)).max().unwrap_or(0);
    let each = longest.saturating_mul(8).saturating_add(FIELD_BYTES).saturating_add(WIDTH_MAX as u64);
    row.bytes(0).saturating_add(places.saturating_mul(each))
}

/// Quotes a text as an SQL literal.
fn literal(text: &str) -> String {
    let (begin, escaped) = match text.contains('\\') {
        true => ("E'", text.replace('\\', "\\\\")),
        false => ("'", text.to_owned()),
    };
    format!("{begin}{}'", escaped.replace('\'', "''"))
}

fn identifier(name: &str) -> Cow<'_, str> {
    let first = name.starts_with(|first: char| first.is_ascii_lowercase() || first == '_');
    let plain = first && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if plain && !RESERVED.contains(&format!(" {name} ")) {
        return Cow::Borrowed(name);
    }
    Cow::Owned(quote_identifier(name))
}

/// `format(text, value, ...)`
fn format(args: &Arguments) -> Result<ArrayRef> {
    args.texts(|row| Some(formatted(args, row, args.text(0, row)?)))
}

fn formatted(args: &Arguments, row: usize, format: &str) -> Result<String> {
    let (mut text, mut rest, mut next) = (String::with_capacity(format.len()), format, 1);
    while let Some((before, after)) = rest.split_once('%') {
        text.push_str(before);
        if let Some(after) = after.strip_prefix('%') {
            text.push('%');
            rest = after;
            continue;
        }
        let mut take_argument = |place: Option<usize>| {
            let place = place.unwrap_or(next);
            if place == 0 || place >= args.len() {
                return failed("`format` has too few arguments");
            }
            next = place + 1;
            args.place(place, row).map(|(array, row)| written(array, row)).transpose()
        };
        let (place, after) = read_place(after);
        let mut left = after.starts_with('-');
        let after = after.trim_start_matches('-');
        let (width, after) = match after.strip_prefix('*').map(read_place) {
            Some((width_place, after)) => {
                let given = take_argument(width_place)?.map_or(Ok(0), |width| width.trim().parse::<isize>());
                let Ok(given) = given else { return failed("a width in `format` is no whole number") };
                left |= given < 0;
                (Some(given.unsigned_abs()), after)
            }
            None => number(after),
        };
        let mut letters = after.chars();
        let kind = letters.next();
        rest = letters.as_str();
        let value = take_argument(place)?;
        let value = match (kind, value) {
            (Some('s'), value) => value.unwrap_or_default(),
            (Some('L'), value) => value.map_or_else(|| "NULL".to_owned(), |value| literal(&value)),
            (Some('I'), Some(value)) => identifier(&value).into_owned(),
            (Some('I'), None) => return failed("a name in `format` is NULL"),
            _ => return failed("`format` supports `%s`, `%I`, `%L` and `%%`"),
        };
        let width = width.unwrap_or(0);
        if width > WIDTH_MAX {
            return unsupported(format_args!("a field of `format` that is wider than {WIDTH_MAX}"));
        }
        text.push_str(&if left { format!("{value:<width$}") } else { format!("{value:>width$}") });
    }
    text.push_str(rest);
    Ok(text)
}

/// Parses the `2$` by which a text may name an argument.
fn read_place(text: &str) -> (Option<usize>, &str) {
    match number(text) {
        (Some(place), after) if after.starts_with('$') => (Some(place), &after[1..]),
        _ => (None, text),
    }
}

/// Parses the number that a text begins with.
fn number(text: &str) -> (Option<usize>, &str) {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    (text[..digits].parse().ok(), &text[digits..])
}

/// PostgreSQL's name for a type.
fn type_name(args: &Arguments) -> Result<ArrayRef> {
    let name = args.field(0).map(name_field).unwrap_or_default();
    args.texts(|_| Some(Ok(name.clone())))
}

fn name_field(field: &Field) -> String {
    let marked = ColumnType::of(field).of;
    if field.data_type().is_string() { marked.sql_name.to_owned() } else { name_type(field.data_type()) }
}

/// As PostgreSQL names it.
pub(crate) fn name_type(data_type: &DataType) -> String {
    match data_type {
        DataType::Null => "unknown",
        DataType::Boolean => "boolean",
        DataType::Int8 | DataType::Int16 | DataType::UInt8 => "smallint",
        DataType::Int32 | DataType::UInt16 => "integer",
        DataType::Int64 | DataType::UInt32 => "bigint",
        DataType::Float16 | DataType::Float32 => "real",
        DataType::Float64 => "double precision",
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => "text",
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => "bytea",
        DataType::Date32 | DataType::Date64 => "date",
        DataType::Time32(_) | DataType::Time64(_) => "time without time zone",
        DataType::Timestamp(_, None) => "timestamp without time zone",
        DataType::Timestamp(_, Some(_)) => "timestamp with time zone",
        DataType::Interval(_) | DataType::Duration(_) => "interval",
        DataType::UInt64 => "numeric",
        DataType::List(item) | DataType::LargeList(item) => {
            return format!("{}[]", name_type(item.data_type()).trim_end_matches("[]"));
        }
        DataType::Struct(_) => "record",
        other if other.is_decimal() => "numeric",
        other => return other.to_string(),
    }
    .to_owned()
}

pub(super) static CONCAT: Scalar = scalar!(Times(16), "concat" =>
    repeating(&[Any], TEXT, |args| args.texts(|row| Some(join_arguments(args, 0, "", row)))));
pub(super) static CONCAT_WS: Scalar = scalar!(Worst(|row| (0..row.args.len()).map(|arg| 16 * row.bytes(arg) + row.bytes(0)).sum()), "concat_ws" =>
    repeating(&[Text, Any], TEXT, |args| args.texts(|row| Some(join_arguments(args, 1, args.text(0, row)?, row)))));

/// Casts to text, which depend on the session's time zone.
pub(crate) static WRITE_TEXT: Scalar = scalar!(Times(16), "written" => form(&[Any], TEXT, |args| {
    args.texts(|row| args.place(0, row).map(|(values, place)| written(values, place)))
}));

fn join_arguments(args: &Arguments, first: usize, between: &str, row: usize) -> Result<String> {
    let values = (first..args.len()).filter_map(|arg| args.place(arg, row));
    Ok(values.map(|(values, place)| written(values, place)).collect::<Result<Vec<_>>>()?.join(between))
}
