//! The properties of a value in a source that decide what may be pushed down. `dialects` has the facts about each
//! source.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use greylag_protocol::schema::{Dialect, NativeColumn};
use serde::{Deserialize, Serialize};

use super::{charset::Charset, find_capabilities, storage::Storage};
use crate::catalog::logical_type::{LogicalType, Rules};

/// Type families. Sources compare values within one family by value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Kind {
    Boolean,
    Signed,
    Unsigned,
    Float,
    Decimal,
    Text,
    Binary,
    Date,
    Timestamp,
    /// Held as text, which has the same order.
    Uuid,
    /// Held as text, which has the same equality within one logical type, but another order.
    Label,
    Other,
}

/// Whether a source's own `=`, `<` and `ORDER BY` on a column agree with DataFusion's on the decoded values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Agreement {
    /// They agree.
    Native,
    /// Text with a collation. The source's `=` matches at least all equal values; `Bytewise` and `Bytes` of `ir` agree.
    Forced,
    /// Unknown, so no comparison is pushed down.
    Unknown,
}

/// Properties of a value in a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Traits {
    pub(crate) kind: Kind,
    pub(crate) agreement: Agreement,
    /// Whether a value is NULL in the source exactly if it is NULL in Arrow.
    pub(crate) null_agrees: bool,
    pub(crate) storage: Storage,
    pub(crate) charset: Charset,
}

impl Traits {
    pub(crate) const NOTHING: Self = Self {
        kind: Kind::Other,
        agreement: Agreement::Unknown,
        null_agrees: false,
        storage: Storage::Any,
        charset: Charset::Unstated,
    };

    pub(crate) fn native(kind: Kind) -> Self {
        Self { kind, agreement: Agreement::Native, null_agrees: true, ..Self::NOTHING }
    }

    /// Returns whether the source can read the literal as a value of this column, and does not change it.
    pub(crate) fn holds(self, value: &ScalarValue) -> bool {
        !self.storage.cuts(value) && value.try_as_str().flatten().is_none_or(|text| self.charset.can_encode(text))
    }

    /// The properties of a text column that has this logical type.
    pub(crate) fn adjust_to_type(self, of: Option<&LogicalType>) -> Self {
        match of.filter(|_| self.kind == Kind::Text).map(|of| (&of.rules, &of.operator_schema)) {
            Some((Rules::Uuid, _)) => Self::native(Kind::Uuid),
            Some((Rules::Enum(_), Some(_)) | (Rules::MariaDbUuid, _)) => Self::native(Kind::Label),
            // Outside of MySQL, as in a materialized view, they have no collation.
            Some((Rules::MySqlEnum(_) | Rules::MySqlSet(_), _)) if self.agreement != Agreement::Native => {
                Self { agreement: Agreement::Forced, null_agrees: true, ..self }
            }
            _ => self,
        }
    }
}

pub(crate) fn kind(data_type: &DataType) -> Kind {
    match data_type {
        DataType::Boolean => Kind::Boolean,
        DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64 => Kind::Signed,
        DataType::UInt8 | DataType::UInt16 | DataType::UInt32 | DataType::UInt64 => Kind::Unsigned,
        DataType::Float32 | DataType::Float64 => Kind::Float,
        DataType::Decimal128(_, _) | DataType::Decimal256(_, _) => Kind::Decimal,
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => Kind::Text,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => Kind::Binary,
        DataType::Date32 => Kind::Date,
        DataType::Timestamp(_, _) => Kind::Timestamp,
        _ => Kind::Other,
    }
}

/// The properties of a source's column.
pub(crate) fn column(dialect: Dialect, data_type: &DataType, native: Option<&NativeColumn>) -> Traits {
    let kind = kind(data_type);
    if dialect == Dialect::DataFusion {
        return Traits::native(kind);
    }
    let source = find_capabilities(dialect);
    let Some(native) = native.filter(|native| !source.is_foreign_type(&native.type_name)) else {
        return Traits::NOTHING;
    };
    let trusted = native.order_is_binary && source.compares_type(data_type);
    let agreement = match (kind, trusted) {
        (Kind::Other, _) => Agreement::Unknown,
        (_, true) => Agreement::Native,
        (Kind::Float, false) if source.compares_as_double(&native.type_name) => Agreement::Native,
        (Kind::Text, false) if source.is_collated_text(&native.type_name) => Agreement::Forced,
        _ => Agreement::Unknown,
    };
    let null_agrees = source.agrees_on_null(&native.type_name, agreement);
    let storage = Storage::of(dialect, data_type, &native.type_name);
    Traits { kind, agreement, null_agrees, storage, ..Traits::NOTHING }
}

/// Whether the two values may be compared with each other.
pub(crate) fn comparable(left: Traits, right: Traits) -> bool {
    left.kind == right.kind
        && left.kind != Kind::Other
        && left.agreement != Agreement::Unknown
        && right.agreement != Agreement::Unknown
}

#[cfg(test)]
mod tests {
    use super::*;

    fn native(type_name: &str, order_is_binary: bool) -> NativeColumn {
        NativeColumn { type_name: type_name.into(), order_is_binary, ..NativeColumn::default() }
    }

    fn agreement(dialect: Dialect, data_type: DataType, type_name: &str, binary: bool) -> Agreement {
        column(dialect, &data_type, Some(&native(type_name, binary))).agreement
    }

    #[test]
    fn columns_are_trusted_only_as_far_as_their_source_says() {
        use Agreement::{Forced, Native, Unknown};
        use Dialect::{DataFusion, MySql, Postgres, Sqlite};
        let cases = [
            (DataFusion, DataType::Utf8, "Utf8", false, Native),
            (Postgres, DataType::Utf8, "text", false, Forced),
            (Postgres, DataType::Utf8, "text", true, Native),
            (Postgres, DataType::Utf8, "character varying(25)", false, Forced),
            (Postgres, DataType::Utf8, "character(1)", false, Unknown),
            (Postgres, DataType::Utf8, "citext", false, Unknown),
            (Postgres, DataType::Utf8, "mood", false, Unknown),
            (Postgres, DataType::Utf8, "inet", false, Unknown),
            (Postgres, DataType::Utf8, "text[]", false, Unknown),
            (Postgres, DataType::Utf8, "character varying(25)[]", false, Unknown),
            (Postgres, DataType::Int32, "integer", true, Native),
            (Postgres, DataType::Int32, "integer", false, Unknown),
            (MySql, DataType::Utf8, "varchar(10)", false, Forced),
            (MySql, DataType::Utf8, "enum('a','b')", false, Unknown),
            (MySql, DataType::Utf8, "json", false, Unknown),
            (MySql, DataType::Boolean, "tinyint(1)", true, Unknown),
            (Sqlite, DataType::Utf8, "TEXT", false, Unknown),
            (Sqlite, DataType::Utf8, "TEXT", true, Native),
            (Sqlite, DataType::Decimal128(15, 2), "DECIMAL(15,2)", true, Native),
            (Sqlite, DataType::Decimal128(16, 2), "DECIMAL(16,2)", true, Unknown),
            (Sqlite, DataType::Boolean, "BOOLEAN", true, Unknown),
        ];
        for (dialect, data_type, type_name, binary, expected) in cases {
            assert_eq!(agreement(dialect, data_type, type_name, binary), expected, "{dialect:?} {type_name} {binary}");
        }
        assert_eq!(column(Sqlite, &DataType::Int64, None), Traits::NOTHING);
    }

    #[test]
    fn values_are_grouped_only_where_the_source_tells_them_apart() {
        use Dialect::{MySql, Postgres};
        for (dialect, data_type, type_name, expected) in [
            (MySql, DataType::Utf8, "varchar(255)", true),
            (MySql, DataType::Utf8, "varchar(256)", false),
            (MySql, DataType::Utf8, "longtext", false),
            (MySql, DataType::Binary, "blob", false),
            (MySql, DataType::Binary, "binary(16)", true),
            (MySql, DataType::Int64, "bigint(20)", true),
            (Postgres, DataType::Utf8, "text", true),
        ] {
            let traits = column(dialect, &data_type, Some(&native(type_name, true)));
            assert_eq!(find_capabilities(dialect).groups_alike(traits), expected, "{dialect:?} {type_name}");
        }
    }

    #[test]
    fn a_composite_value_has_a_null_of_its_own() {
        let null_agrees =
            |name: &str| column(Dialect::Postgres, &DataType::Utf8, Some(&native(name, false))).null_agrees;
        assert!(null_agrees("inet") && null_agrees("mood") && null_agrees("\"composite x\""));
        assert!(!null_agrees("composite pair"));
    }
}
