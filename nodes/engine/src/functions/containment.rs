//! Functions and operators of ranges and network addresses, which are held as text. The analyzer knows which texts they
//! are, and passes the name of their type.

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::common::Result;

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Date, Decimal, Instant, Integer, Local, Text},
        Scalar, failed, form, scalar, unsupported,
    },
    growth::Growth::{Arguments as Times, Constants},
    network::Network,
    range::Range,
    written,
};
use crate::catalog::logical_type::{RangeOf, Rules};

const TEXT: Gives = Gives::Always(DataType::Utf8);
const BOOLEAN: Gives = Gives::Always(DataType::Boolean);

macro_rules! range {
    ($name:literal, $bound:ident, $of:ident) => {
        scalar!(Times(16), $name =>
            form(&[$bound, $bound], TEXT, |args| make_ranges(args, RangeOf::$of)),
            form(&[$bound, $bound, Text], TEXT, |args| make_ranges(args, RangeOf::$of)))
    };
}

macro_rules! test {
    ($name:literal, $test:expr) => {
        scalar!(Constants, $name => form(&[Text], BOOLEAN, |args| args.booleans(|row| args.text(0, row).map($test).map(Ok))))
    };
}

pub(super) static FUNCTIONS: [Scalar; 13] = [
    range!("int4range", Integer, Integer),
    range!("int8range", Integer, Integer),
    range!("numrange", Decimal, Numeric),
    range!("daterange", Date, Date),
    range!("tsrange", Local, Timestamp),
    range!("tstzrange", Instant, Timestamptz),
    test!("isempty", |range| range == "empty"),
    test!("lower_inc", |range| range.starts_with('[')),
    test!("upper_inc", |range| range.ends_with(']')),
    test!("lower_inf", |range| range.starts_with("(,")),
    test!("upper_inf", |range| range.ends_with(",)")),
    scalar!(Times(2), "host" => form(&[Text], TEXT, |args| {
        args.texts(|row| Some(read_network(args.text(0, row)?).map(|network| network.address.to_string())))
    })),
    scalar!(Constants, "masklen" => form(&[Text], Gives::Always(DataType::Int32), |args| {
        args.counts(|row| Some(read_network(args.text(0, row)?).map(|network| network.prefix as usize)))
    })),
];

pub(super) static INTERNAL: [Scalar; 2] = [
    // Two operands, their operator and their type. Without the type, they are plain texts.
    scalar!(Times(4), "relate_values" =>
        form(&[Any, Any, Text], BOOLEAN, |args| unsupported(format_args!("`{}` for texts", args.text(2, 0).unwrap_or_default()))),
        form(&[Any, Any, Text, Text], BOOLEAN, relate_values)),
    // A range, and `lower` or `upper`.
    scalar!(Times(1), "range_bound" => form(&[Text, Text], TEXT, |args| args.texts(|row| {
        let (lower, upper) = args.text(0, row)?.trim_matches(['[', '(', ')', ']']).split_once(',')?;
        let bound = if args.text(1, row)? == "lower" { lower } else { upper };
        (!bound.is_empty()).then(|| Ok(bound.trim_matches('"').to_owned()))
    }))),
];

fn read_network(text: &str) -> Result<Network> {
    Network::parse(text).map_or_else(|| failed("a text is not a network address"), Ok)
}

fn read_range(text: &str, of: RangeOf) -> Result<Range> {
    Range::parse(text, of)
        .map_or_else(|| failed("a range is not valid: its lower bound must not exceed the upper one"), Ok)
}

fn write_argument(args: &Arguments, arg: usize, row: usize) -> Option<Result<String>> {
    args.place(arg, row).map(|(values, place)| written(values, place))
}

/// A NULL bound is none.
fn make_ranges(args: &Arguments, of: RangeOf) -> Result<ArrayRef> {
    let make = |row| {
        let [lower, upper] = [0, 1].map(|arg| write_argument(args, arg, row).unwrap_or(Ok(String::new())));
        match args.optional(2, "[)", |arg| args.text(arg, row)) {
            Some(ends @ ("[)" | "[]" | "(]" | "()")) => {
                read_range(&format!("{}{},{}{}", &ends[..1], lower?, upper?, &ends[1..]), of)
            }
            _ => failed("the ends of a range are `[)`, `[]`, `(]` or `()`"),
        }
    };
    args.texts(|row| Some(make(row).map(|range| range.to_string())))
}

fn relate_values(args: &Arguments) -> Result<ArrayRef> {
    let (operator, name) = (args.text(2, 0).unwrap_or_default(), args.text(3, 0).unwrap_or_default());
    let rules = Rules::find_builtin(name);
    let relate = |left: String, right: String| {
        let found = match rules {
            Some(Rules::Range(of)) => {
                // A value of the bounds' type is the range of only itself.
                let is_range = |text: &str| text.starts_with(['[', '(']) || text.eq_ignore_ascii_case("empty");
                let read =
                    |text: String| read_range(&if is_range(&text) { text } else { format!("[{text},{text}]") }, of);
                read(left)?.relate(operator, &read(right)?)
            }
            _ => read_network(&left)?.relate(operator, &read_network(&right)?),
        };
        found.map_or_else(|| unsupported(format_args!("`{operator}` for the type `{name}`")), Ok)
    };
    args.booleans(|row| {
        let (left, right) = (write_argument(args, 0, row)?, write_argument(args, 1, row)?);
        Some(left.and_then(|left| relate(left, right?)))
    })
}
