//! Maps MySQL and MariaDB types to the Arrow types of a source's schema.
//!
//! Less obvious mappings:
//! - `TINYINT(1)`, which some read as a boolean, holds -128 to 127 and is `Int8`.
//! - `DECIMAL(p,s)` is `Decimal128(p,s)`, and `Decimal256(p,s)` with more than 38 digits.
//! - `DATETIME` has no time zone, `TIMESTAMP` is UTC. Dates that do not exist (`0000-00-00`, `2024-01-00`) are NULL.
//! - `TIME` outside of 00:00:00 to 23:59:59.999999 is GL3011. `BIT(n)` is `UInt64`, `YEAR` is `Int16`.
//! - `ENUM`, `SET`, `JSON`, `UUID` and the network addresses are text, each with its logical type.
//! - Geometry is binary, as the server stores it: four bytes with the number of its reference system, then WKB.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, TimeUnit};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::decimal::mark_wide;
use mysql_async::{
    Column,
    consts::{ColumnFlags, ColumnType},
};

/// Character set number of binary data.
const BINARY_CHARACTER_SET: u16 = 63;

/// Wire type of a result's column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wire {
    /// Any of the integers and `YEAR`.
    Integer,
    Float,
    Double,
    Decimal,
    Date,
    /// `DATETIME`: no time zone.
    Datetime,
    /// `TIMESTAMP`: UTC.
    Timestamp,
    Time,
    Bit,
    Text,
    Bytes,
    /// The literal NULL.
    Null,
}

impl Wire {
    /// `None` for unsupported types.
    pub(super) fn of(column: &Column) -> Option<Self> {
        use ColumnType as T;
        Some(match column.column_type() {
            T::MYSQL_TYPE_TINY
            | T::MYSQL_TYPE_SHORT
            | T::MYSQL_TYPE_INT24
            | T::MYSQL_TYPE_LONG
            | T::MYSQL_TYPE_LONGLONG
            | T::MYSQL_TYPE_YEAR => Self::Integer,
            T::MYSQL_TYPE_FLOAT => Self::Float,
            T::MYSQL_TYPE_DOUBLE => Self::Double,
            T::MYSQL_TYPE_DECIMAL | T::MYSQL_TYPE_NEWDECIMAL => Self::Decimal,
            T::MYSQL_TYPE_DATE | T::MYSQL_TYPE_NEWDATE => Self::Date,
            T::MYSQL_TYPE_DATETIME | T::MYSQL_TYPE_DATETIME2 => Self::Datetime,
            T::MYSQL_TYPE_TIMESTAMP | T::MYSQL_TYPE_TIMESTAMP2 => Self::Timestamp,
            T::MYSQL_TYPE_TIME | T::MYSQL_TYPE_TIME2 => Self::Time,
            T::MYSQL_TYPE_BIT => Self::Bit,
            T::MYSQL_TYPE_GEOMETRY | T::MYSQL_TYPE_VECTOR => Self::Bytes,
            T::MYSQL_TYPE_JSON | T::MYSQL_TYPE_ENUM | T::MYSQL_TYPE_SET => Self::Text,
            T::MYSQL_TYPE_STRING
            | T::MYSQL_TYPE_VAR_STRING
            | T::MYSQL_TYPE_VARCHAR
            | T::MYSQL_TYPE_TINY_BLOB
            | T::MYSQL_TYPE_MEDIUM_BLOB
            | T::MYSQL_TYPE_LONG_BLOB
            | T::MYSQL_TYPE_BLOB => {
                let is_text = column.character_set() != BINARY_CHARACTER_SET
                    || column.flags().intersects(ColumnFlags::ENUM_FLAG | ColumnFlags::SET_FLAG);
                if is_text { Self::Text } else { Self::Bytes }
            }
            T::MYSQL_TYPE_NULL => Self::Null,
            _ => return None,
        })
    }
}

/// A column as `information_schema.COLUMNS` describes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Declared {
    /// `DATA_TYPE`, in lower case.
    pub data_type: String,
    /// `COLUMN_TYPE`, in lower case.
    pub column_type: String,
    pub precision: Option<i64>,
    pub scale: Option<i64>,
    pub character_set: String,
    pub collation: String,
}

impl Declared {
    /// `None` for unsupported types.
    pub(super) fn arrow(&self) -> Option<DataType> {
        let unsigned = self.column_type.contains("unsigned") || self.column_type.contains("zerofill");
        Some(match (self.data_type.as_str(), unsigned) {
            ("tinyint", false) => DataType::Int8,
            ("tinyint", true) => DataType::UInt8,
            ("smallint", false) => DataType::Int16,
            ("smallint", true) => DataType::UInt16,
            ("mediumint" | "int" | "integer", false) => DataType::Int32,
            ("mediumint" | "int" | "integer", true) => DataType::UInt32,
            ("bigint", false) => DataType::Int64,
            ("bigint", true) => DataType::UInt64,
            ("float", _) => DataType::Float32,
            ("double", _) => DataType::Float64,
            ("decimal", _) => self.decimal()?,
            ("date", _) => DataType::Date32,
            ("datetime", _) => DataType::Timestamp(TimeUnit::Microsecond, None),
            ("timestamp", _) => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            ("time", _) => DataType::Time64(TimeUnit::Microsecond),
            ("year", _) => DataType::Int16,
            ("bit", _) => DataType::UInt64,
            ("char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext", _) => DataType::Utf8,
            ("enum" | "set" | "json" | "uuid" | "inet4" | "inet6", _) => DataType::Utf8,
            ("binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" | "vector", _) => {
                DataType::Binary
            }
            ("geometry" | "point" | "linestring" | "polygon", _) => DataType::Binary,
            ("multipoint" | "multilinestring" | "multipolygon", _) => DataType::Binary,
            ("geometrycollection" | "geomcollection", _) => DataType::Binary,
            _ => return None,
        })
    }

    fn decimal(&self) -> Option<DataType> {
        let precision = self.precision?;
        let scale = i8::try_from(self.scale?).ok()?;
        let precision = u8::try_from(precision).ok()?;
        let decimal = if precision <= DECIMAL128_MAX_PRECISION { DataType::Decimal128 } else { DataType::Decimal256 };
        (scale <= precision.cast_signed()).then_some(decimal(precision, scale))
    }

    /// Adds what Arrow's type does not say. `column_type` is in its own case.
    pub(super) fn mark_field(&self, field: Field, column_type: &str) -> Field {
        let rules = match (self.data_type.as_str(), field.data_type()) {
            (_, &DataType::Decimal256(_, scale)) => return mark_wide(field, scale),
            ("enum", _) => Rules::MySqlEnum(parse_labels(column_type)),
            ("set", _) => Rules::MySqlSet(parse_labels(column_type)),
            ("json", _) => Rules::MySqlJson,
            ("uuid", _) => Rules::MariaDbUuid,
            ("inet4" | "inet6", _) => Rules::Network { prints_mask: false },
            _ => return field,
        };
        LogicalType::new(&self.data_type, rules).mark_field(field)
    }

    /// Whether `=`, `<` and `ORDER BY` agree with Arrow's on the returned values.
    ///
    /// Text agrees only under a collation that compares code points and does not pad: the plain `_bin` ones treat `'a'`
    /// and `'a '` as equal. Floats do not agree (0.0 and -0.0 are one value); `YEAR` reads two-digit numbers as years;
    /// a literal compared with `ENUM`, `SET`, `JSON`, `BIT`, `TIME` or an address is first converted to that type.
    pub(super) fn order_is_binary(&self) -> bool {
        match self.data_type.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "integer" | "bigint" | "decimal" => true,
            "date" | "datetime" | "timestamp" => true,
            "binary" | "varbinary" | "tinyblob" | "blob" | "mediumblob" | "longblob" => true,
            "varchar" | "tinytext" | "text" | "mediumtext" | "longtext" => {
                matches!(self.character_set.as_str(), "utf8mb4" | "utf8mb3" | "utf8" | "ascii")
                    && (self.collation.ends_with("_nopad_bin") || self.collation == "utf8mb4_0900_bin")
            }
            _ => false,
        }
    }
}

/// The labels of `enum('a','it''s')`.
fn parse_labels(column_type: &str) -> Vec<String> {
    let mut labels = Vec::new();
    let mut rest = column_type.chars().peekable();
    while rest.any(|character| character == '\'') {
        let label = std::iter::from_fn(|| match rest.next()? {
            '\'' => rest.next_if_eq(&'\''),
            '\\' => Some(match rest.next()? {
                '0' => '\0',
                'n' => '\n',
                'r' => '\r',
                other => other,
            }),
            other => Some(other),
        });
        labels.push(label.collect());
    }
    labels
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    fn declared(data_type: &str, column_type: &str) -> Declared {
        Declared { data_type: data_type.into(), column_type: column_type.into(), ..Declared::default() }
    }

    #[test]
    fn integers_keep_their_sign_and_width() {
        assert_eq!(declared("tinyint", "tinyint(1)").arrow(), Some(DataType::Int8));
        assert_eq!(declared("int", "int(10) unsigned").arrow(), Some(DataType::UInt32));
        assert_eq!(declared("bigint", "bigint(20) unsigned zerofill").arrow(), Some(DataType::UInt64));
        assert_eq!(declared("polygon", "polygon").arrow(), Some(DataType::Binary));
        assert_eq!(declared("novelty", "novelty").arrow(), None);
    }

    #[test]
    fn decimals_keep_their_digits() {
        for (precision, expected) in [(38, DataType::Decimal128(38, 2)), (65, DataType::Decimal256(65, 2))] {
            let column = Declared { precision: Some(precision), scale: Some(2), ..declared("decimal", "") };
            assert_eq!(column.arrow(), Some(expected));
        }
    }

    #[test]
    fn labels_are_read_as_they_were_written() {
        let config = ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() };
        proptest!(config, |(labels in prop::collection::vec("[an',)é\\\\\n]{0,4}", 1..4))| {
            let escape = |label: &String| label.replace('\\', "\\\\").replace('\n', "\\n").replace('\'', "''");
            let written = labels.iter().map(escape).collect::<Vec<_>>().join("','");
            prop_assert_eq!(parse_labels(&format!("enum('{written}')")), labels);
        });
    }

    #[test]
    fn only_collations_without_padding_are_binary() {
        let varchar = |character_set: &str, collation: &str| Declared {
            character_set: character_set.into(),
            collation: collation.into(),
            ..declared("varchar", "varchar(9)")
        };
        assert!(varchar("utf8mb4", "utf8mb4_nopad_bin").order_is_binary());
        assert!(varchar("utf8mb4", "utf8mb4_0900_bin").order_is_binary());
        assert!(!varchar("utf8mb4", "utf8mb4_bin").order_is_binary());
        assert!(!varchar("utf8mb4", "utf8mb4_general_ci").order_is_binary());
        assert!(!varchar("latin1", "latin1_nopad_bin").order_is_binary());
    }
}
