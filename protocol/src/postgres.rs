//! What clients know of PostgreSQL: its data types and settings. Its catalog (`pg_catalog`) and the PostgreSQL gateway
//! describe results with the same types, so that a client finds the type of a column wherever it looks.

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, IntervalUnit, TimeUnit};

use crate::{decimal::UNCONSTRAINED, text::json};

/// The version that clients are told. They choose their catalog queries by it.
pub const VERSION: &str = "15.0";
/// The database that clients connect to: all sources are schemas of it.
pub const DATABASE: &str = "greylag";

/// The oid of `unknown`, the type of a literal or a parameter that has been given none.
pub const UNKNOWN_OID: u32 = 705;

/// The class of tables.
pub const PG_CLASS: i64 = 1259;

/// Catalog tables that clients name as classes of objects, with their oids.
pub const CLASSES: [(&str, i64); 12] = [
    ("pg_am", 2601),
    ("pg_attribute", 1249),
    ("pg_class", PG_CLASS),
    ("pg_constraint", 2606),
    ("pg_database", 1262),
    ("pg_extension", 3079),
    ("pg_namespace", 2615),
    ("pg_proc", 1255),
    ("pg_rewrite", 2618),
    ("pg_tablespace", 1213),
    ("pg_trigger", 2620),
    ("pg_type", 1247),
];

/// Marks a text column as an `int2vector`: numbers with blanks between them.
pub const VECTOR: &str = "greylag.int2vector";

/// Marks a text column as a `uuid`, which is how sources return theirs.
const UUID_TEXT: &str = "greylag.uuid";

/// Marks the field if the source's own type says more than the Arrow type: `json`, `jsonb` and `uuid` are texts.
pub fn marked(field: &Field, native: Option<&str>) -> Option<Field> {
    let mark = match native? {
        "jsonb" => return Some(json::mark_jsonb(field.clone())),
        "json" => json::MARK.1,
        "uuid" => UUID_TEXT,
        _ => return None,
    };
    Some(json::marked_as(field.clone(), mark))
}

/// A data type.
#[derive(Debug, PartialEq, Eq)]
pub struct PgType {
    pub oid: u32,
    pub name: &'static str,
    /// As in SQL: `integer` for `int4`.
    pub sql_name: &'static str,
    /// The type of its arrays.
    pub array_oid: u32,
    /// Bytes of a value; -1 if they differ.
    pub size: i16,
    /// One letter, as in `pg_type.typcategory`.
    pub category: &'static str,
}

macro_rules! types {
    ($($constant:ident $oid:literal $name:literal $sql_name:literal $array:literal $size:literal $category:literal;)*) => {
        $(pub static $constant: PgType = PgType {
            oid: $oid, name: $name, sql_name: $sql_name, array_oid: $array, size: $size, category: $category,
        };)*

        /// All types.
        pub static TYPES: &[&PgType] = &[$(&$constant,)*];
    };
}

types! {
    BOOL 16 "bool" "boolean" 1000 1 "B";
    BYTEA 17 "bytea" "bytea" 1001 -1 "U";
    CHAR 18 "char" "\"char\"" 1002 1 "Z";
    NAME 19 "name" "name" 1003 64 "S";
    INT8 20 "int8" "bigint" 1016 8 "N";
    INT2 21 "int2" "smallint" 1005 2 "N";
    INT2VECTOR 22 "int2vector" "int2vector" 1006 -1 "A";
    INT4 23 "int4" "integer" 1007 4 "N";
    TEXT 25 "text" "text" 1009 -1 "S";
    OID 26 "oid" "oid" 1028 4 "N";
    JSON 114 "json" "json" 199 -1 "U";
    FLOAT4 700 "float4" "real" 1021 4 "N";
    FLOAT8 701 "float8" "double precision" 1022 8 "N";
    BPCHAR 1042 "bpchar" "character" 1014 -1 "S";
    VARCHAR 1043 "varchar" "character varying" 1015 -1 "S";
    DATE 1082 "date" "date" 1182 4 "D";
    TIME 1083 "time" "time without time zone" 1183 8 "D";
    TIMESTAMP 1114 "timestamp" "timestamp without time zone" 1115 8 "D";
    TIMESTAMPTZ 1184 "timestamptz" "timestamp with time zone" 1185 8 "D";
    INTERVAL 1186 "interval" "interval" 1187 16 "T";
    NUMERIC 1700 "numeric" "numeric" 1231 -1 "N";
    UUID 2950 "uuid" "uuid" 2951 16 "U";
    JSONB 3802 "jsonb" "jsonb" 3807 -1 "U";
}

/// Finds the type in which a gateway passes on a parameter with this oid.
pub fn find_arrow_type(oid: u32) -> DataType {
    if let Some(element) = element_of(oid) {
        return DataType::new_list(find_arrow_type(element.oid), true);
    }
    match type_with(oid).map_or("text", |known| known.name) {
        "bool" => DataType::Boolean,
        "bytea" => DataType::Binary,
        "int2" => DataType::Int16,
        "int4" => DataType::Int32,
        "int8" | "oid" => DataType::Int64,
        "float4" => DataType::Float32,
        "float8" => DataType::Float64,
        "date" => DataType::Date32,
        "time" => DataType::Time64(TimeUnit::Microsecond),
        "timestamp" => DataType::Timestamp(TimeUnit::Microsecond, None),
        "timestamptz" => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
        "interval" => DataType::Interval(IntervalUnit::MonthDayNano),
        "numeric" => DataType::Decimal128(DECIMAL128_MAX_PRECISION, 10),
        _ => DataType::Utf8,
    }
}

/// The type with this oid.
pub fn type_with(oid: u32) -> Option<&'static PgType> {
    TYPES.iter().find(|known| known.oid == oid).copied()
}

/// The type whose arrays have this oid.
pub fn element_of(array_oid: u32) -> Option<&'static PgType> {
    TYPES.iter().find(|known| known.array_oid == array_oid).copied()
}

/// The type of a column as clients get it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ColumnType {
    /// The type itself, or the one of its elements.
    pub of: &'static PgType,
    pub is_array: bool,
    /// Precision and scale of a `numeric`, or the longest text, in PostgreSQL's encoding; -1 without limits.
    pub modifier: i32,
}

impl ColumnType {
    pub fn of(field: &Field) -> Self {
        let (key, _) = json::MARK;
        match field.metadata().get(key).map(String::as_str) {
            _ if json::is_jsonb(field) => return Self { of: &JSONB, is_array: false, modifier: -1 },
            Some(name) if name == json::MARK.1 => return Self { of: &JSON, is_array: false, modifier: -1 },
            Some(UUID_TEXT) => return Self { of: &UUID, is_array: false, modifier: -1 },
            Some(VECTOR) => return Self { of: &INT2VECTOR, is_array: false, modifier: -1 },
            _ => {}
        }
        match field.data_type() {
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
                let item = Self::of(item);
                match item.of == &JSON {
                    // An array of rows or maps is JSON as a whole.
                    true => item,
                    false => Self { is_array: true, ..item },
                }
            }
            other => {
                let (of, modifier) = scalar(other);
                Self { of, is_array: false, modifier }
            }
        }
    }

    /// The type of a table's column as its source has declared it. It can say more than the type in a result, where
    /// `character varying(25)` is `text`.
    pub fn declared(field: &Field, native: Option<&str>) -> Self {
        let (base, length) = match native.and_then(|native| native.strip_suffix(')')?.split_once('(')) {
            Some((base, length)) => (Some(base), length.parse().ok()),
            None => (native, None),
        };
        let of = match base {
            Some("character varying" | "varchar") => &VARCHAR,
            Some("character" | "char") => &BPCHAR,
            _ => return Self::of(marked(field, native).as_ref().unwrap_or(field)),
        };
        Self { of, is_array: false, modifier: length.map_or(-1, |length: i32| length + MODIFIER_BASE) }
    }

    /// Most characters of a text, if its type limits them.
    pub fn characters_max(self) -> Option<i32> {
        let is_text = self.of == &VARCHAR || self.of == &BPCHAR;
        (is_text && self.modifier >= MODIFIER_BASE).then(|| self.modifier - MODIFIER_BASE)
    }

    pub fn oid(self) -> u32 {
        if self.is_array { self.of.array_oid } else { self.of.oid }
    }

    /// Bytes of a value; -1 if they differ.
    pub fn size(self) -> i16 {
        if self.is_array { -1 } else { self.of.size }
    }
}

fn scalar(data_type: &DataType) -> (&'static PgType, i32) {
    let of = match data_type {
        DataType::Boolean => &BOOL,
        DataType::Int8 | DataType::UInt8 | DataType::Int16 => &INT2,
        DataType::UInt16 | DataType::Int32 => &INT4,
        DataType::UInt32 | DataType::Int64 => &INT8,
        DataType::UInt64 => return (&NUMERIC, modifier(20, 0)),
        DataType::Float16 | DataType::Float32 => &FLOAT4,
        DataType::Float64 => &FLOAT8,
        decimal if *decimal == UNCONSTRAINED => &NUMERIC,
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale)
        | DataType::Decimal256(precision, scale) => return (&NUMERIC, modifier(*precision, *scale)),
        DataType::Date32 | DataType::Date64 => &DATE,
        DataType::Timestamp(_, None) => &TIMESTAMP,
        DataType::Timestamp(_, Some(_)) => &TIMESTAMPTZ,
        DataType::Time32(_) | DataType::Time64(_) => &TIME,
        DataType::Interval(IntervalUnit::YearMonth | IntervalUnit::DayTime | IntervalUnit::MonthDayNano)
        | DataType::Duration(_) => &INTERVAL,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => &BYTEA,
        DataType::Struct(_) | DataType::Map(..) | DataType::Union(..) => &JSON,
        DataType::Dictionary(_, values) => return scalar(values),
        _ => &TEXT,
    };
    (of, -1)
}

/// PostgreSQL adds this to what a modifier says.
const MODIFIER_BASE: i32 = 4;

fn modifier(precision: u8, scale: i8) -> i32 {
    ((i32::from(precision) << 16) | i32::from(scale.max(0))) + MODIFIER_BASE
}

/// Precision and scale of a `numeric` column.
pub fn precision_and_scale(modifier: i32) -> Option<(i32, i32)> {
    let packed = modifier.checked_sub(MODIFIER_BASE).filter(|packed| *packed >= 0)?;
    Some((packed >> 16, packed & 0xffff))
}

/// What a foreign key does to rows that lose their parent: its letter in `pg_constraint`, and its name.
pub const REFERENTIAL_ACTIONS: [(&str, &str); 5] =
    [("a", "NO ACTION"), ("r", "RESTRICT"), ("c", "CASCADE"), ("n", "SET NULL"), ("d", "SET DEFAULT")];

/// Settings that clients read, with their values. All but the reported ones are fixed for their reader.
pub const SETTINGS: [(&str, &str); 45] = [
    ("application_name", ""),
    ("bytea_output", "hex"),
    ("check_function_bodies", "on"),
    ("client_encoding", "UTF8"),
    ("client_min_messages", "notice"),
    ("datestyle", "ISO, MDY"),
    ("default_transaction_deferrable", "off"),
    ("default_transaction_isolation", "read committed"),
    ("default_transaction_read_only", "on"),
    ("enable_hashjoin", "on"),
    ("enable_indexscan", "on"),
    ("enable_mergejoin", "on"),
    ("enable_nestloop", "on"),
    ("enable_seqscan", "on"),
    ("extra_float_digits", "1"),
    ("idle_in_transaction_session_timeout", "0"),
    ("idle_session_timeout", "0"),
    ("in_hot_standby", "off"),
    ("integer_datetimes", "on"),
    ("intervalstyle", "postgres"),
    ("is_superuser", "off"),
    ("jit", "off"),
    ("lc_collate", "C"),
    ("lc_ctype", "C"),
    ("lock_timeout", "0"),
    ("max_identifier_length", "63"),
    ("max_index_keys", "32"),
    ("max_parallel_workers_per_gather", "2"),
    ("plan_cache_mode", "auto"),
    ("random_page_cost", "4"),
    ("row_security", "on"),
    ("search_path", ""),
    ("server_encoding", "UTF8"),
    ("server_version", "15.0 (Greylag)"),
    ("server_version_num", "150000"),
    ("session_authorization", ""),
    ("standard_conforming_strings", "on"),
    ("statement_timeout", "0"),
    ("synchronize_seqscans", "on"),
    ("synchronous_commit", "on"),
    ("timezone", "UTC"),
    ("transaction_deferrable", "off"),
    ("transaction_isolation", "read committed"),
    ("transaction_read_only", "on"),
    ("work_mem", "4MB"),
];

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use std::sync::Arc;

    use super::*;

    #[test]
    fn columns_have_the_types_that_clients_expect() {
        let of = |data_type: DataType| {
            let found = ColumnType::of(&Field::new("x", data_type, true));
            (found.oid(), found.modifier)
        };
        assert_eq!(of(DataType::Int32), (23, -1));
        assert_eq!(of(DataType::Decimal128(12, 2)), (1700, 786_438));
        assert_eq!(precision_and_scale(786_438), Some((12, 2)));
        assert_eq!(precision_and_scale(-1), None);
        let list = |item: DataType| DataType::List(Arc::new(Field::new("item", item, true)));
        assert_eq!(of(list(DataType::Utf8)), (1009, -1));
        assert_eq!(of(list(list(DataType::Int64))), (1016, -1));
        assert_eq!(of(list(DataType::Struct(Default::default()))), (114, -1));
    }

    #[test]
    fn a_table_has_the_types_that_its_source_has_declared() {
        let text = Field::new("x", DataType::Utf8, true);
        for (native, name, length) in [
            (Some("character varying(25)"), "varchar", Some(25)),
            (Some("character varying"), "varchar", None),
            (Some("char(3)"), "bpchar", Some(3)),
            (Some("jsonb"), "jsonb", None),
            (Some("json"), "json", None),
            (Some("character varying(25)[]"), "text", None),
            (None, "text", None),
        ] {
            let found = ColumnType::declared(&text, native);
            assert_eq!((found.of.name, found.characters_max()), (name, length), "{native:?}");
        }
    }

    #[test]
    fn settings_are_sorted_and_types_have_their_own_numbers() {
        assert!(SETTINGS.is_sorted_by_key(|(name, _)| *name));
        let oids: std::collections::BTreeSet<u32> = TYPES.iter().flat_map(|t| [t.oid, t.array_oid]).collect();
        assert_eq!(oids.len(), 2 * TYPES.len());
        assert_eq!(element_of(1009).unwrap().name, "text");
        assert_eq!(type_with(1700).unwrap().sql_name, "numeric");
    }
}
