//! MySQL and MariaDB. Everything but plain ASCII is written in hexadecimal, so that neither `sql_mode` nor the
//! connection's character set changes it; text is compared by its UTF-8 bytes.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;

use super::{
    Grammar,
    capabilities::{Capabilities, LikeForm, SumForm, groups_natively, sorts_natively, strip_length},
    mysql_dates, values,
};
use crate::pushdown::{
    capability::{Agreement, Kind, Traits},
    convert::BaseColumn,
    ir::{DateColumn, OrderKey, Select},
    storage::Storage,
};

const TEXT_TYPES: [&str; 6] = ["varchar", "char", "text", "tinytext", "mediumtext", "longtext"];
/// Bytes of a character in the widest character set.
const CHARACTER_BYTES: usize = 4;
/// Longest value that is sorted and grouped by completely: `max_sort_length`, minus the bytes for the length.
const SORTED_BYTES_MAX: usize = 1020;
/// Most digits of a decimal that is summed without the risk of silent clamping.
const SUM_DIGITS_MAX: u8 = 28;

pub(super) struct MySql;

impl Capabilities for MySql {
    fn compares_type(&self, data_type: &DataType) -> bool {
        // Booleans are numbers, which may be others than 0 and 1.
        !matches!(data_type, DataType::Boolean | DataType::Timestamp(TimeUnit::Nanosecond, _))
    }

    /// `double(m,d)` compares with a tolerance.
    fn compares_as_double(&self, type_name: &str) -> bool {
        type_name == "double"
    }

    fn is_collated_text(&self, type_name: &str) -> bool {
        strip_length(type_name).split_whitespace().next().is_some_and(|base| TEXT_TYPES.contains(&base))
    }

    /// Not for characters that the column's character set may lack.
    fn matches_equal_bytes(&self, value: &ScalarValue) -> bool {
        values::text(value).is_some_and(is_plain)
    }

    /// MariaDB reads some UUIDs as NULL.
    fn reads_every_label(&self) -> bool {
        false
    }

    fn find_storage(&self, data_type: &DataType, base: &str, length: Option<usize>) -> Storage {
        let times = |unit: usize| length.map_or(Storage::Any, |length| Storage::Bytes(length.saturating_mul(unit)));
        match (base, data_type) {
            ("datetime", _) => {
                Storage::Digits(length.and_then(|digits| u32::try_from(digits).ok()).unwrap_or_default())
            }
            ("decimal", DataType::Decimal128(_, scale)) => Storage::Digits(scale.unsigned_abs().into()),
            ("char" | "varchar", _) => times(CHARACTER_BYTES),
            ("binary" | "varbinary", _) => times(1),
            ("tinytext" | "tinyblob", _) => Storage::Bytes(u8::MAX.into()),
            _ => Storage::Any,
        }
    }

    /// `max_sort_length` truncates the compared values.
    fn sorts_alike(&self, traits: Traits) -> bool {
        sorts_natively(traits) && !matches!(traits.kind, Kind::Text | Kind::Binary)
    }

    /// `max_sort_length` also applies when it sorts in order to group.
    fn groups_alike(&self, traits: Traits) -> bool {
        let is_whole = !matches!(traits.kind, Kind::Text | Kind::Binary)
            || matches!(traits.storage, Storage::Bytes(..=SORTED_BYTES_MAX));
        groups_natively(traits) && is_whole
    }

    /// Instants are compared correctly only through a function.
    fn indexes_join_key(&self, data_type: &DataType) -> bool {
        !matches!(data_type, DataType::Timestamp(_, Some(_)))
    }

    /// The grammar sets the collation itself.
    fn choose_like(&self, agreement: Agreement) -> Option<LikeForm> {
        (agreement != Agreement::Unknown).then_some(LikeForm::AsItIs)
    }

    fn choose_sum(&self, column: &DataType, _: Kind, result: &DataType) -> Option<SumForm> {
        let is_exact = match (column, result) {
            (DataType::Int8 | DataType::Int16 | DataType::Int32, DataType::Int64) => true,
            // A sum of BIGINT is a decimal that is large enough.
            (DataType::Int64, DataType::Decimal128(..)) => true,
            (DataType::Decimal128(digits, _), DataType::Decimal128(..)) => *digits <= SUM_DIGITS_MAX,
            _ => false,
        };
        is_exact.then_some(SumForm::Cast)
    }

    fn may_not_fit(&self, data_type: &DataType, _: Agreement) -> bool {
        matches!(data_type, DataType::Time64(_))
    }

    fn holds_snapshots(&self) -> bool {
        true
    }
}

impl Grammar for MySql {
    fn quote(&self, name: &str) -> String {
        values::quoted(name, '`')
    }

    fn literal(&self, value: &ScalarValue) -> Option<String> {
        if let Some(text) = values::text(value) {
            return Some(text_literal(text));
        }
        if let Some(bytes) = values::bytes(value) {
            return Some(format!("X'{}'", hex::encode_upper(bytes)));
        }
        // Compared with `UNIX_TIMESTAMP` of a column: see `mysql_dates`.
        if let ScalarValue::TimestampMicrosecond(Some(micros), Some(_)) = value {
            let seconds = values::decimal(&ScalarValue::Decimal128(Some((*micros).into()), 19, 6))?;
            return Some(seconds.trim_end_matches(".000000").to_owned());
        }
        if let Some((time, zone)) = values::timestamp(value) {
            let fits = zone.is_none() && !matches!(value, ScalarValue::TimestampNanosecond(_, _));
            return fits.then(|| format!("TIMESTAMP '{time}'"));
        }
        match value {
            ScalarValue::Null => Some("NULL".to_owned()),
            ScalarValue::Date32(_) => values::date(value).map(|day| format!("DATE '{day}'")),
            _ => values::integer(value)
                .or_else(|| values::decimal(value))
                .or_else(|| values::double(value).map(|v| format!("{v:e}"))),
        }
    }

    fn cast(&self, scalar: &str, to: &DataType) -> Option<String> {
        Some(match to {
            // Only times are cast to text. PostgreSQL prints them without trailing zeros.
            DataType::Utf8 => {
                format!("TRIM(TRAILING '.' FROM TRIM(TRAILING '0' FROM TIME_FORMAT({scalar}, '%H:%i:%s.%f')))")
            }
            DataType::Int64 => format!("CAST({scalar} AS SIGNED)"),
            DataType::Decimal128(precision, scale) => format!("CAST({scalar} AS DECIMAL({precision},{scale}))"),
            _ => return None,
        })
    }

    fn bytewise(&self, text: &str) -> Option<String> {
        Some(format!("CAST(CONVERT({text} USING utf8mb4) AS BINARY)"))
    }

    fn bytewise_literal(&self, value: &ScalarValue) -> Option<String> {
        values::text(value).map(|text| format!("X'{}'", hex::encode_upper(text.as_bytes())))
    }

    fn bytes(&self, text: &str) -> Option<String> {
        self.bytewise(text)
    }

    fn bytes_literal(&self, value: &ScalarValue) -> Option<String> {
        self.bytewise_literal(value)
    }

    fn like_text(&self, text: &str) -> Option<String> {
        Some(format!("CONVERT({text} USING utf8mb4) COLLATE utf8mb4_bin"))
    }

    fn write_select(&self, select: &Select) -> Option<String> {
        mysql_dates::write(select)
    }

    fn list_dates(&self, columns: &[BaseColumn]) -> Vec<DateColumn> {
        mysql_dates::list_dates(columns)
    }

    fn writes_functions(&self) -> bool {
        true
    }

    fn order(&self, scalar: &str, key: &OrderKey) -> String {
        let direction = if key.descending { " DESC" } else { "" };
        // NULLs sort as the smallest value; any other order needs a separate key.
        match (key.nulls_first, key.descending) {
            (true, false) | (false, true) => format!("{scalar}{direction}"),
            (true, true) => format!("({scalar} IS NULL) DESC, {scalar} DESC"),
            (false, false) => format!("({scalar} IS NULL), {scalar}"),
        }
    }
}

/// Whether the text in plain quotes is read the same with every `sql_mode` and character set.
fn is_plain(text: &str) -> bool {
    text.bytes().all(|b| matches!(b, b' '..=b'~') && b != b'\\')
}

fn text_literal(text: &str) -> String {
    // MariaDB's `EMPTY_STRING_IS_NULL` would read `''` as NULL.
    if is_plain(text) && !text.is_empty() {
        values::quoted(text, '\'')
    } else {
        format!("_utf8mb4 X'{}'", hex::encode_upper(text.as_bytes()))
    }
}
