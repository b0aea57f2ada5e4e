//! Describes the columns of a PostgreSQL behind an ADBC or ODBC driver by its own catalog, so that they have the types
//! that the connector `postgres` gives them. Drivers know neither the digits of a `numeric` nor the labels of an enum.

use std::collections::BTreeMap;

use arrow::datatypes::{DataType, Field};
use greylag_ports::logical_type::{LogicalType, Rules};
use greylag_protocol::{
    Result,
    schema::{NativeColumn, TableSchema, VARYING_TEXT},
};

use super::driver::Session;
use crate::{
    postgres::{
        logical_types::{find_type, select_facts},
        types::{MONEY_DIGITS, NO_MODIFIER, PgType, Scalar, field},
    },
    standard::{
        catalog::{TablePlace, assemble_table},
        dialect::is_read_as_text,
    },
};

/// The number of columns of [`write_columns_sql`].
const FACTS: usize = 19;

/// The schema and the name of a table.
type TableKey = [String; 2];

pub(super) struct Catalog {
    columns: BTreeMap<TableKey, Vec<Column>>,
    /// The tables above each partition, the root last. Their policies govern it.
    ancestors: BTreeMap<TableKey, Vec<TableKey>>,
}

struct Column {
    name: String,
    type_name: String,
    pg_type: PgType,
    modifier: i32,
    is_required: bool,
    is_key: bool,
    /// Texts can be sent only to a database that has an encoding for each.
    is_utf8: bool,
    is_sorted_by_bytes: bool,
    table_rows: Option<u64>,
    logical_type: Option<LogicalType>,
}

/// Every value is selected as text, which all drivers pass on alike. A table with heirs enforces nothing for their rows.
fn write_columns_sql() -> String {
    let money_modifier = (i32::from(MONEY_DIGITS) << 16) + 4;
    let names: Vec<String> = (0..FACTS).map(|at| format!("f{at}")).collect();
    let texts: Vec<String> = names.iter().map(|name| format!("format('%s', {name})")).collect();
    let enforces = "(c.relkind = 'p' OR c.relkind = 'r' AND NOT c.relhassubclass)";
    format!(
        "WITH RECURSIVE resolved(oid, base, modifier) AS ( \
            SELECT oid, oid, {NO_MODIFIER} FROM pg_type WHERE typtype <> 'd' \
            UNION ALL SELECT d.oid, r.base, CASE WHEN d.typtypmod >= 0 THEN d.typtypmod ELSE r.modifier END \
            FROM pg_type d JOIN resolved r ON d.typbasetype = r.oid WHERE d.typtype = 'd') \
         SELECT {texts} FROM (SELECT n.nspname, c.relname, a.attname, format_type(r.base, m.modifier), r.base, \
            a.attndims, \
            CASE WHEN r.base = 'money'::regtype THEN {money_modifier} + scale(0::money::numeric) ELSE m.modifier END, \
            a.attnotnull AND {enforces} AND NOT EXISTS (SELECT FROM pg_constraint k WHERE k.conrelid = c.oid \
                AND k.contype = 'n' AND NOT k.convalidated AND k.conkey = ARRAY[a.attnum]), \
            {enforces} AND EXISTS (SELECT FROM pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'p' \
                AND a.attnum = ANY (k.conkey)), \
            current_setting('server_encoding') = 'UTF8', \
            CASE l.collname WHEN 'default' THEN (SELECT datcollate IN ('C', 'POSIX') \
                    AND coalesce(to_jsonb(d)->>'datlocprovider', 'c') = 'c' \
                    FROM pg_database d WHERE datname = current_database()) \
                ELSE l.collcollate IN ('C', 'POSIX') AND l.collprovider = 'c' END, \
            c.reltuples::int8, a.attnum, {type_facts} \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         JOIN resolved r ON r.oid = a.atttypid JOIN pg_type b ON b.oid = r.base \
         CROSS JOIN LATERAL (SELECT CASE WHEN a.atttypmod >= 0 THEN a.atttypmod ELSE r.modifier END) m(modifier) \
         LEFT JOIN pg_collation l ON l.oid = a.attcollation \
         WHERE c.relkind IN ('r', 'p', 'f', 'v', 'm') AND n.nspname = ANY (@schemas)) facts({names}) ORDER BY facts.f12",
        texts = texts.join(", "),
        names = names.join(", "),
        type_facts = select_facts(),
    )
}

/// Lists each partition with the tables above it, whether or not the source has those.
const ANCESTORS_SQL: &str = "WITH RECURSIVE above(start, oid, depth) AS ( \
        SELECT oid, oid, 0 FROM pg_class WHERE relispartition AND relkind IN ('r', 'p', 'f') \
        UNION ALL SELECT a.start, h.inhparent, a.depth + 1 FROM above a JOIN pg_inherits h ON h.inhrelid = a.oid) \
    SELECT pn.nspname::text, p.relname::text, n.nspname::text, c.relname::text FROM above a \
    JOIN pg_class p ON p.oid = a.start JOIN pg_namespace pn ON pn.oid = p.relnamespace \
    JOIN pg_class c ON c.oid = a.oid JOIN pg_namespace n ON n.oid = c.relnamespace WHERE a.depth > 0 ORDER BY a.depth";

impl Catalog {
    pub(super) fn read(session: &mut Session, tables: &[&TablePlace]) -> Result<Self> {
        let mut schemas: Vec<String> =
            tables.iter().map(|place| crate::postgres::quoting::literal(&place.schema)).collect();
        schemas.dedup();
        let sql = write_columns_sql().replace("@schemas", &format!("ARRAY[{}]::text[]", schemas.join(", ")));
        let mut columns: BTreeMap<TableKey, Vec<Column>> = BTreeMap::new();
        for row in session.read_rows::<FACTS>(&sql)? {
            columns.entry([row[0].clone(), row[1].clone()]).or_default().push(Column::parse(&row));
        }
        let mut ancestors: BTreeMap<TableKey, Vec<TableKey>> = BTreeMap::new();
        for [schema, name, above @ ..] in session.read_rows::<4>(ANCESTORS_SQL)? {
            ancestors.entry([schema, name]).or_default().push(above);
        }
        Ok(Self { columns, ancestors })
    }

    /// `given` has the columns as the driver returns them. The result is `None` if the table is new.
    pub(super) fn describe_table(&self, place: &TablePlace, given: &arrow::datatypes::Schema) -> Option<TableSchema> {
        let table_key = [place.schema.clone(), place.name.clone()];
        let columns = self.columns.get(&table_key)?;
        let described = columns.iter().map(|column| column.describe(given.field_with_name(&column.name).ok()));
        let key = columns.iter().filter(|column| column.is_key).map(|column| column.name.clone());
        let table = assemble_table(place, described);
        Some(TableSchema {
            columns: table.columns.with_ancestors(self.ancestors.get(&table_key).map_or(&[], Vec::as_slice)),
            primary_key: key.collect(),
            rows: columns.first()?.table_rows,
            ..table
        })
    }
}

impl Column {
    fn parse(row: &[String; FACTS]) -> Self {
        let has_dimensions = row[5].parse::<u32>().is_ok_and(|dimensions| dimensions > 1);
        let pg_type = match row[4].parse().ok().and_then(PgType::of_oid) {
            Some(known) if !has_dimensions => known,
            _ => PgType::Scalar(Scalar::Printed),
        };
        let logical_type = find_type(pg_type, &row[3], std::array::from_fn(|at| row[13 + at].as_str()));
        Self {
            name: row[2].clone(),
            type_name: row[3].clone(),
            pg_type,
            modifier: row[6].parse().unwrap_or(NO_MODIFIER),
            is_required: row[7] == "t",
            is_key: row[8] == "t",
            is_utf8: row[9] == "t",
            is_sorted_by_bytes: row[10] == "t",
            table_rows: row[11].parse().ok().filter(|rows| *rows > 0),
            // Standard SQL has no way to name PostgreSQL's operators.
            logical_type: logical_type.map(|logical| LogicalType { operator_schema: None, ..logical }),
        }
    }

    fn describe(&self, given: Option<&Field>) -> (Field, NativeColumn) {
        let own = field(&self.name, self.pg_type, self.modifier, !self.is_required);
        if !self.arrives_unchanged(own.data_type(), given) {
            let opaque = LogicalType::new(&self.type_name, Rules::Opaque { is_canonical: false });
            let printed = Field::new(&self.name, DataType::Utf8, !self.is_required);
            return (opaque.mark_field(printed), self.describe_natively(self.type_name.clone(), false));
        }
        let is_varying_text = self.pg_type == PgType::Scalar(Scalar::Text);
        let type_name = match (is_varying_text, self.is_utf8) {
            (true, true) => VARYING_TEXT.to_owned(),
            (true, false) => "text of another encoding".to_owned(),
            (false, _) => self.type_name.clone(),
        };
        let order_is_binary = self.pg_type.order_is_binary(self.is_utf8 && self.is_sorted_by_bytes);
        let marked = self.logical_type.iter().fold(own, |own, logical| logical.mark_field(own));
        (marked, self.describe_natively(type_name, order_is_binary))
    }

    fn describe_natively(&self, type_name: String, order_is_binary: bool) -> NativeColumn {
        NativeColumn { type_name, order_is_binary, ..NativeColumn::default() }
    }

    /// Returns whether the driver passes on each value of the column. It gets the elements of an array as they are,
    /// also those of the types that are otherwise read as text.
    fn arrives_unchanged(&self, wanted: &DataType, given: Option<&Field>) -> bool {
        let is_delivered = given.is_some_and(|given| match (given.data_type(), wanted) {
            (DataType::List(given), DataType::List(wanted)) => given.data_type() == wanted.data_type(),
            (given, wanted) => given == wanted || (given.is_integer() && wanted.is_integer()),
        });
        match self.pg_type {
            PgType::Scalar(_) => is_read_as_text(wanted) || is_delivered,
            PgType::Array(Scalar::Bpchar | Scalar::Date | Scalar::Timestamp | Scalar::Timestamptz) => false,
            PgType::Array(_) => is_delivered,
        }
    }
}
