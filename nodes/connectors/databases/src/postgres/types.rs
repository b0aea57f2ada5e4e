//! Maps PostgreSQL types to the Arrow types of a source's schema.
//!
//! Less obvious mappings:
//! - `numeric(p,s)` is `Decimal128(p,s)`, and `Decimal256` with more than 38 digits or without a precision. A value that
//!   needs more than 76 digits, NaN and the infinities are GL3011 when read.
//! - `money` is a decimal with the scale that the database's `lc_monetary` gives it.
//! - `interval` keeps months, days and microseconds apart, as PostgreSQL stores it.
//! - a domain is its base type; an array of a basic type is a list, unless it is declared with several dimensions.
//! - every other type is text, as the server prints it: `character(n)` without its padding, enums, `uuid`, `json`,
//!   networks, ranges, geometry, composite types and their arrays, and whatever extensions bring. The protocol can send
//!   any type in that form. `logical_types` says how they compare.

use std::fmt;

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, IntervalUnit, TimeUnit};
use greylag_protocol::decimal::{UNCONSTRAINED, mark_wide};

/// Format codes of the protocol.
pub(super) const TEXT_FORMAT: i16 = 0;
pub(super) const BINARY_FORMAT: i16 = 1;
/// Digits of the largest `money`, and its scale in most places.
pub(crate) const MONEY_DIGITS: u8 = 19;
const MONEY_SCALE: i8 = 2;
/// Scale of a `numeric` without one, if it has to fit 38 digits.
const FREE_NUMERIC_SCALE: i8 = 10;
/// The modifier of a type that has none.
pub(crate) const NO_MODIFIER: i32 = -1;

/// A supported type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PgType {
    Scalar(Scalar),
    Array(Scalar),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scalar {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    Numeric,
    /// `text` and `character varying`.
    Text,
    /// `character(n)`.
    Bpchar,
    /// The internal type `"char"`.
    Char,
    Name,
    Bytea,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Uuid,
    Json,
    Jsonb,
    Money,
    Oid,
    /// Any other type, as the server prints it.
    Printed,
}

/// Oid of a type, oid of its array type, name. From `pg_type.dat`; these never change.
const BASIC: [(u32, u32, Scalar, &str); 23] = [
    (16, 1000, Scalar::Bool, "boolean"),
    (17, 1001, Scalar::Bytea, "bytea"),
    (18, 1002, Scalar::Char, "\"char\""),
    (19, 1003, Scalar::Name, "name"),
    (20, 1016, Scalar::Int8, "bigint"),
    (21, 1005, Scalar::Int2, "smallint"),
    (23, 1007, Scalar::Int4, "integer"),
    (25, 1009, Scalar::Text, "text"),
    (26, 1028, Scalar::Oid, "oid"),
    (114, 199, Scalar::Json, "json"),
    (700, 1021, Scalar::Float4, "real"),
    (701, 1022, Scalar::Float8, "double precision"),
    (790, 791, Scalar::Money, "money"),
    (1042, 1014, Scalar::Bpchar, "character"),
    (1043, 1015, Scalar::Text, "character varying"),
    (1082, 1182, Scalar::Date, "date"),
    (1083, 1183, Scalar::Time, "time"),
    (1114, 1115, Scalar::Timestamp, "timestamp"),
    (1184, 1185, Scalar::Timestamptz, "timestamp with time zone"),
    (1186, 1187, Scalar::Interval, "interval"),
    (1700, 1231, Scalar::Numeric, "numeric"),
    (2950, 2951, Scalar::Uuid, "uuid"),
    (3802, 3807, Scalar::Jsonb, "jsonb"),
];

impl Scalar {
    pub(super) fn of_oid(oid: u32) -> Option<Self> {
        BASIC.iter().find(|(scalar, ..)| *scalar == oid).map(|(_, _, scalar, _)| *scalar)
    }

    fn arrow(self, modifier: i32) -> DataType {
        match self {
            Self::Bool => DataType::Boolean,
            Self::Int2 => DataType::Int16,
            Self::Int4 => DataType::Int32,
            Self::Int8 => DataType::Int64,
            Self::Float4 => DataType::Float32,
            Self::Float8 => DataType::Float64,
            Self::Numeric => decimal(modifier),
            Self::Money if modifier == NO_MODIFIER => DataType::Decimal128(MONEY_DIGITS, MONEY_SCALE),
            Self::Money => decimal(modifier),
            Self::Oid => DataType::UInt32,
            Self::Bytea => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Time => DataType::Time64(TimeUnit::Microsecond),
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Self::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Self::Text
            | Self::Bpchar
            | Self::Char
            | Self::Name
            | Self::Uuid
            | Self::Json
            | Self::Jsonb
            | Self::Printed => DataType::Utf8,
        }
    }

    pub(super) fn is_text(self) -> bool {
        self.arrow(NO_MODIFIER) == DataType::Utf8
    }
}

/// Wire format of a column that is returned as this type: text format for text, binary for all others.
pub(super) fn wire_format(data_type: &DataType) -> i16 {
    match data_type {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => TEXT_FORMAT,
        _ => BINARY_FORMAT,
    }
}

impl PgType {
    /// A type by its oid; 0 is none.
    pub(crate) fn of_oid(oid: u32) -> Option<Self> {
        let basic = BASIC.iter().find_map(|(scalar_oid, array_oid, scalar, _)| match oid {
            _ if oid == *scalar_oid => Some(Self::Scalar(*scalar)),
            _ if oid == *array_oid => Some(Self::Array(*scalar)),
            _ => None,
        });
        basic.or((oid != 0).then_some(Self::Scalar(Scalar::Printed)))
    }

    /// The Arrow type of a column. `modifier` is PostgreSQL's `atttypmod`.
    pub(super) fn arrow(self, modifier: i32) -> DataType {
        match self {
            Self::Scalar(scalar) => scalar.arrow(modifier),
            Self::Array(scalar) => DataType::new_list(scalar.arrow(modifier), true),
        }
    }

    /// Whether PostgreSQL's `=`, `<` and `ORDER BY` agree with Arrow's on the returned values, given whether the
    /// column's collation compares bytes.
    ///
    /// `numeric`, `date` and the timestamps agree on every value that can be returned at all. Floats do not: 0.0 and
    /// -0.0 are one value in PostgreSQL. `character(n)` ignores trailing blanks, intervals compare 30 days as a month,
    /// and a literal compared with most of the types that are returned as text is first converted to that type.
    pub(crate) fn order_is_binary(self, collation_is_binary: bool) -> bool {
        match self {
            Self::Scalar(scalar) => match scalar {
                Scalar::Bool | Scalar::Int2 | Scalar::Int4 | Scalar::Int8 | Scalar::Numeric => true,
                Scalar::Date | Scalar::Time | Scalar::Timestamp | Scalar::Timestamptz | Scalar::Bytea => true,
                Scalar::Text | Scalar::Name => collation_is_binary,
                Scalar::Float4 | Scalar::Float8 | Scalar::Bpchar | Scalar::Char | Scalar::Interval => false,
                Scalar::Uuid | Scalar::Json | Scalar::Jsonb | Scalar::Money | Scalar::Oid | Scalar::Printed => false,
            },
            Self::Array(_) => false,
        }
    }
}

impl fmt::Display for PgType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Scalar(scalar) | Self::Array(scalar)) = self;
        let name = BASIC.iter().find(|(_, _, basic, _)| basic == scalar).map_or("another type", |(.., name)| name);
        match self {
            Self::Scalar(_) => f.write_str(name),
            Self::Array(_) => write!(f, "{name}[]"),
        }
    }
}

/// `numeric`'s modifier holds precision and, in 11 bits with sign, scale.
fn decimal(modifier: i32) -> DataType {
    if modifier < 4 {
        return UNCONSTRAINED;
    }
    let precision = ((modifier - 4) >> 16) & 0xffff;
    let scale = (((modifier - 4) & 0x7ff) ^ 1024) - 1024;
    // A negative scale means trailing zeros before the point; a scale above the precision, zeros after it.
    let (precision, scale) = if scale < 0 { (precision - scale, 0) } else { (precision.max(scale), scale) };
    match (u8::try_from(precision), i8::try_from(scale)) {
        (Ok(precision @ 1..=DECIMAL128_MAX_PRECISION), Ok(scale)) => DataType::Decimal128(precision, scale),
        (Ok(precision @ 1..=DECIMAL256_MAX_PRECISION), Ok(scale)) => DataType::Decimal256(precision, scale),
        (_, Ok(scale)) if scale.cast_unsigned() < DECIMAL128_MAX_PRECISION => {
            DataType::Decimal256(DECIMAL256_MAX_PRECISION, scale)
        }
        _ => UNCONSTRAINED,
    }
}

/// A field of a table's schema.
pub(crate) fn field(name: &str, pg_type: PgType, modifier: i32, nullable: bool) -> Field {
    let field = Field::new(name, pg_type.arrow(modifier), nullable);
    let (PgType::Scalar(scalar) | PgType::Array(scalar)) = pg_type;
    match scalar.arrow(modifier) {
        DataType::Decimal256(..) if modifier == NO_MODIFIER => mark_wide(field, FREE_NUMERIC_SCALE),
        DataType::Decimal256(_, scale) => mark_wide(field, scale.min(DECIMAL128_MAX_PRECISION.cast_signed())),
        _ => field,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `numerictypmodin` makes it.
    fn modifier(precision: i32, scale: i32) -> i32 {
        ((precision << 16) | (scale & 0x7ff)) + 4
    }

    #[test]
    fn numeric_modifiers() {
        for (precision, scale, expected) in [
            (15, 2, (15, 2)),
            (38, 0, (38, 0)),
            (1000, 4, (76, 4)),
            (40, 2, (40, 2)),
            (3, 5, (5, 5)),
            (2, -3, (5, 0)),
            (500, 500, (76, 38)),
        ] {
            let (p, s) = expected;
            let expected = if p > 38 { DataType::Decimal256(p, s) } else { DataType::Decimal128(p, s) };
            assert_eq!(decimal(modifier(precision, scale)), expected, "numeric({precision},{scale})");
        }
        assert_eq!(decimal(NO_MODIFIER), UNCONSTRAINED);
    }

    #[test]
    fn oids_are_known_both_ways() {
        assert_eq!(PgType::of_oid(1043), Some(PgType::Scalar(Scalar::Text)));
        assert_eq!(PgType::of_oid(1016), Some(PgType::Array(Scalar::Int8)));
        assert_eq!(PgType::of_oid(869), Some(PgType::Scalar(Scalar::Printed)), "inet");
        assert_eq!(PgType::of_oid(0), None);
        assert_eq!(PgType::Array(Scalar::Int8).to_string(), "bigint[]");
    }
}
