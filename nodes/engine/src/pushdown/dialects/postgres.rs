//! PostgreSQL. Text is compared by bytes with `COLLATE "C"`; literals are written so that neither
//! `standard_conforming_strings` nor the session's time zone or date style changes them.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;

use super::{
    Grammar,
    capabilities::{Capabilities, LikeForm, SumForm, groups_natively, sorts_natively, strip_length},
    values,
};
use crate::{
    analyzer::{infinity::find_infinity, logical_types::COMPOSITE},
    pushdown::{
        capability::{Agreement, Kind, Traits},
        ir::{OrderKey, Select},
        storage::Storage,
    },
};

/// Types whose values decode to text and whose `=` is that of text.
const TEXT_TYPES: [&str; 2] = ["text", "character varying"];
/// `NAMEDATALEN`, without the terminating zero.
const NAME_BYTES: usize = 63;
/// The first release that reads a range of pages without reading the others.
const PAGES_VERSION_MIN: u32 = 14;

pub(super) struct Postgres;

impl Capabilities for Postgres {
    fn compares_type(&self, data_type: &DataType) -> bool {
        !matches!(data_type, DataType::Timestamp(TimeUnit::Nanosecond, _))
    }

    fn compares_as_double(&self, type_name: &str) -> bool {
        matches!(type_name, "double precision" | "real")
    }

    fn is_collated_text(&self, type_name: &str) -> bool {
        TEXT_TYPES.contains(&strip_length(type_name).as_str()) && !type_name.ends_with(']')
    }

    fn matches_equal_bytes(&self, _: &ScalarValue) -> bool {
        true
    }

    fn reads_every_label(&self) -> bool {
        true
    }

    fn agrees_on_null(&self, type_name: &str, _: Agreement) -> bool {
        !type_name.starts_with(COMPOSITE)
    }

    fn find_storage(&self, data_type: &DataType, base: &str, _: Option<usize>) -> Storage {
        match base {
            "name" => Storage::Bytes(NAME_BYTES),
            "character" if *data_type == DataType::Utf8 => Storage::Padded,
            _ => Storage::Any,
        }
    }

    fn sorts_alike(&self, traits: Traits) -> bool {
        if traits.kind == Kind::Text { traits.agreement != Agreement::Unknown } else { sorts_natively(traits) }
    }

    fn sorts_nulls_first(&self) -> bool {
        false
    }

    fn groups_alike(&self, traits: Traits) -> bool {
        if traits.kind == Kind::Text { traits.agreement != Agreement::Unknown } else { groups_natively(traits) }
    }

    fn choose_like(&self, agreement: Agreement) -> Option<LikeForm> {
        match agreement {
            Agreement::Native => Some(LikeForm::AsItIs),
            Agreement::Forced => Some(LikeForm::Bytewise),
            Agreement::Unknown => None,
        }
    }

    fn choose_sum(&self, column: &DataType, kind: Kind, result: &DataType) -> Option<SumForm> {
        match (column, result) {
            // A cast would round the sum of a `numeric` without a scale.
            (DataType::Int64, DataType::Decimal128(..)) => Some(SumForm::AsItIs),
            (DataType::Decimal128(..) | DataType::Decimal256(..), _) => result.is_decimal().then_some(SumForm::AsItIs),
            (_, DataType::Int64) if kind == Kind::Signed => Some(SumForm::Cast),
            _ => None,
        }
    }

    /// Dates are left out, because the source would print them in the time zone and style of its account.
    fn may_not_fit(&self, data_type: &DataType, agreement: Agreement) -> bool {
        match data_type {
            // Not `money`, which always fits.
            decimal if decimal.is_decimal() => agreement == Agreement::Native,
            DataType::List(item) => !matches!(item.data_type(), DataType::Timestamp(..) | DataType::Date32),
            DataType::Interval(_) | DataType::Time64(_) => true,
            _ => false,
        }
    }

    fn has_infinite_dates(&self) -> bool {
        true
    }

    fn reads_pages(&self, major_version: u32) -> bool {
        major_version >= PAGES_VERSION_MIN
    }

    fn holds_snapshots(&self) -> bool {
        true
    }

    fn names_content(&self) -> bool {
        true
    }
}

impl Grammar for Postgres {
    fn write_select(&self, select: &Select) -> Option<String> {
        super::select::write(self, select)
    }

    fn literal(&self, value: &ScalarValue) -> Option<String> {
        if let Some(text) = values::text(value) {
            return text_literal(text);
        }
        if let Some(bytes) = values::bytes(value) {
            return Some(bytes_literal(bytes));
        }
        if let Some(infinity) = find_infinity(value) {
            return text_literal(infinity.text());
        }
        if let Some((time, zone)) = values::timestamp(value) {
            return match (value, zone) {
                (ScalarValue::TimestampNanosecond(_, _), _) => None,
                (_, None) => Some(format!("TIMESTAMP '{time}'")),
                (_, Some(zone)) if values::is_utc(zone) => Some(format!("TIMESTAMPTZ '{time}+00:00'")),
                (_, Some(_)) => None,
            };
        }
        match value {
            ScalarValue::Boolean(Some(value)) => Some(if *value { "TRUE" } else { "FALSE" }.into()),
            ScalarValue::Int64(Some(i64::MIN)) => Some(format!("CAST('{}' AS bigint)", i64::MIN)),
            ScalarValue::Date32(_) => values::date(value).map(|day| format!("DATE '{day}'")),
            _ => values::integer(value).or_else(|| values::decimal(value)).or_else(|| {
                let double = values::double(value)?;
                Some(format!("CAST('{double:e}' AS double precision)"))
            }),
        }
    }

    fn one(&self) -> &'static str {
        "CAST(1 AS bigint)"
    }

    fn page(&self, number: u64) -> Option<String> {
        Some(format!("'({number},0)'::tid"))
    }

    fn cast(&self, scalar: &str, to: &DataType) -> Option<String> {
        Some(match to {
            DataType::Utf8 => format!("CAST({scalar} AS varchar)"),
            DataType::Float64 => format!("CAST({scalar} AS double precision)"),
            DataType::Int64 => format!("CAST({scalar} AS bigint)"),
            DataType::Decimal128(precision, scale) => format!("CAST({scalar} AS numeric({precision},{scale}))"),
            _ => return None,
        })
    }

    fn bytewise(&self, text: &str) -> Option<String> {
        Some(format!("({text} COLLATE \"C\")"))
    }

    /// `COLLATE "C"` would order by the bytes of the server's encoding.
    fn bytes(&self, text: &str) -> Option<String> {
        Some(format!("convert_to({text}, 'UTF8')"))
    }

    fn bytes_literal(&self, value: &ScalarValue) -> Option<String> {
        values::text(value).map(|text| bytes_literal(text.as_bytes()))
    }

    fn like_text(&self, text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    fn order(&self, scalar: &str, key: &OrderKey) -> String {
        let direction = if key.descending { " DESC" } else { "" };
        // NULLs sort as the largest value by default.
        let nulls = match (key.nulls_first, key.descending) {
            (true, true) | (false, false) => "",
            (true, false) => " NULLS FIRST",
            (false, true) => " NULLS LAST",
        };
        format!("{scalar}{direction}{nulls}")
    }
}

fn bytes_literal(bytes: &[u8]) -> String {
    format!("decode('{}', 'hex')", hex::encode_upper(bytes))
}

fn text_literal(text: &str) -> Option<String> {
    if text.contains('\0') {
        None
    } else if text.contains('\\') {
        Some(format!("E{}", values::quoted(&text.replace('\\', "\\\\"), '\'')))
    } else {
        Some(values::quoted(text, '\''))
    }
}
