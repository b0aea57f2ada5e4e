//! Reads from `pg_catalog` what a PostgreSQL database offers: tables of every kind that the account may read, their
//! columns, keys and estimates, and the composite types that it may use.
//!
//! Sizes, statistics and comments are optional: if a lock, a missing privilege or an encoding keeps the server from
//! returning them, the tables are read without.
//!
//! INVARIANT: a column is reported as NOT NULL, and a set of columns as a key, only if the server itself enforces it
//! for every row that a `SELECT` on the table returns. So foreign tables, views and parents of an inheritance tree have
//! neither.

use std::collections::BTreeMap;

use arrow::datatypes::Schema;
use greylag_protocol::{
    MeshError, Result, SourceName,
    schema::{Dialect, ForeignKey, NativeColumn, RowGroups, SourceSchema, TableSchema, WireSchema},
};

use super::{
    definition::{DEFINITION, GENERATION, TREE},
    foreign_keys,
    held::{Held, REPEATABLE_READ},
    logical_types,
    quoting::literal,
    session::{Session, TextRow, text},
    shared::can_export,
    types::{MONEY_DIGITS, NO_MODIFIER, PgType, Scalar, field},
};
use crate::server::comment;

/// Bytes that a row takes besides its columns: header, item pointer, padding.
const ROW_OVERHEAD_BYTES: u64 = 32;
/// Assumed bytes of a column of variable width.
const WIDTH_GUESS_BYTES: u64 = 32;
/// Prefix for the name of a composite type; no type's own name begins with it. A composite value whose fields are all
/// NULL `IS NULL`, but is not returned as NULL.
const COMPOSITE: &str = "composite ";
/// `numerictypmodin` of the largest `money` without its scale.
const NUMERIC_MODIFIER_BASE: i32 = ((MONEY_DIGITS as i32) << 16) + 4;
/// Oid of the collation `default`: the database's own.
const DEFAULT_COLLATION: &str = "100";
/// Oid of the access method `heap`.
const HEAP: u32 = 2;
/// Partitions are listed only if they have at most so many columns together, so that the schema fits into a message.
const PARTITION_COLUMNS_MAX: u32 = 50_000;
/// Marks a table that cannot be read in parts.
const ONE_PIECE: RowGroups = RowGroups { count: 1, digest: 0 };

/// No view or function of the account runs here, so its settings need not apply.
pub(super) const SETTINGS: &str = "SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL DateStyle = 'ISO, YMD'; \
    SET LOCAL quote_all_identifiers = off; SET LOCAL jit = off; SET LOCAL statement_timeout = '30s'; \
    SET LOCAL lock_timeout = '250ms'";
const FACTS: &str = "SELECT current_setting('server_version'), current_setting('server_encoding'), \
    coalesce(to_jsonb(d)->>'datlocprovider', 'c'), d.datcollate FROM pg_database d WHERE d.datname = current_database()";

/// Kinds of relations: ordinary, partitioned and foreign tables, views, materialised views, and composite types.
pub(super) const HAS_COLUMNS: &str = "c.relkind IN ('r', 'p', 'f', 'v', 'm', 'c')";
/// Whether the current role may read something of the relation `c` in the schema `n`.
pub(super) const READABLE: &str = "has_schema_privilege(n.oid, 'USAGE') \
    AND CASE c.relkind WHEN 'c' THEN has_type_privilege(c.reltype, 'USAGE') \
        ELSE has_any_column_privilege(c.oid, 'SELECT') END";

/// Whose rights the tables are listed for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    Account,
    /// Every table is listed, and each reader's privileges select among them. The statistics of columns are left out,
    /// because they contain values. No table is read in parts, because a grant of columns does not cover `ctid`.
    Roles,
}

impl Audience {
    /// Returns SQL for a condition on the account's privileges, as far as those matter.
    fn require(self, privilege: &str) -> &str {
        if self == Self::Account { privilege } else { "true" }
    }
}

/// Reads the whole catalog. `schemas` are exposed in the order given; `source.table` refers to the first. `explicit`
/// says that they are configured, so each must exist.
pub(super) async fn read(
    mut held: Held,
    source: &SourceName,
    schemas: &[String],
    explicit: bool,
    audience: Audience,
) -> Result<SourceSchema> {
    let reads_parts = audience == Audience::Account && can_export(&held);
    let facts = held.begin(REPEATABLE_READ, &format!("{SETTINGS}; {FACTS}")).await?;
    let facts = facts.first().ok_or_else(|| MeshError::internal("pg_database has no row for this database"))?;
    let session = held.session()?;
    if text(facts, 1) == "SQL_ASCII" {
        // Otherwise the server refuses a whole result for one byte that is not UTF-8.
        session.text_rows("SET LOCAL client_encoding = SQL_ASCII").await?;
    }
    let names = schemas.iter().map(|name| literal(name)).collect::<Vec<_>>().join(", ");
    if explicit {
        let is_usable = audience.require("has_schema_privilege(oid, 'USAGE')");
        let sql = format!("SELECT nspname FROM pg_namespace WHERE nspname IN ({names}) AND {is_usable}");
        let found = session.text_rows(&sql).await?;
        if let Some(missing) = schemas.iter().find(|name| !found.iter().any(|row| text(row, 0) == name.as_str())) {
            let message = format!("option `schemas`: the database has no schema `{missing}` that the account may use");
            return Err(MeshError::invalid_resource(message));
        }
    }
    let database = DatabaseFacts {
        other_encoding: Some(text(facts, 1).to_owned()).filter(|name| !matches!(name.as_str(), "UTF8" | "SQL_ASCII")),
        collation_is_binary: collation_is_binary(text(facts, 2), text(facts, 3)),
    };
    let mut tables = BTreeMap::new();
    let listed = select_relations(session, &names, audience).await?;
    for row in read_rows(session, |is_detailed| tables_sql(&listed, is_detailed)).await? {
        if is_utf8(text(&row, 2)) {
            tables.insert(text(&row, 0).to_owned(), Building::new(&row, reads_parts));
        }
    }
    for row in read_rows(session, |is_detailed| columns_sql(&listed, is_detailed, audience)).await? {
        if let Some(table) = tables.get_mut(text(&row, 0))
            && is_utf8(text(&row, 1))
        {
            table.column(&row, &database);
        }
    }
    for row in session.text_rows(&keys_sql(&listed)).await? {
        if let Some(table) = tables.get_mut(text(&row, 0)) {
            table.key_column(&row);
        }
    }
    for row in session.text_rows(&foreign_keys::write_sql(&listed)).await? {
        if let Some(table) = tables.get_mut(text(&row, 0)) {
            foreign_keys::read_column(|at| text(&row, at)).append_to(&mut table.foreign_keys);
        }
    }
    for row in session.text_rows(&ancestors_sql(&listed)).await? {
        if let Some(table) = tables.get_mut(text(&row, 0)) {
            table.ancestors.push([1, 2].map(|index| text(&row, index).to_owned()));
        }
    }
    session.end_transaction().await?;
    let mut tables: Vec<TableSchema> = tables.into_values().map(|table| table.finish(&database)).collect();
    tables.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
    tables.sort_by_key(|table| table.columns.is_composite_type());
    Ok(SourceSchema {
        source: source.clone(),
        kind: "postgres".into(),
        dialect: Dialect::Postgres,
        version: format!("PostgreSQL {}", text(facts, 0)),
        default_schema: schemas.first().cloned().unwrap_or_default(),
        tables,
    })
}

/// SQL for whether the relation `c` in the schema `n` is listed.
async fn select_relations(session: &mut Session, schemas: &str, audience: Audience) -> Result<String> {
    let readable = format!("n.nspname IN ({schemas}) AND {HAS_COLUMNS} AND {}", audience.require(READABLE));
    let too_many = format!(
        "SELECT 1 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.relispartition AND {readable} \
         HAVING sum(c.relnatts) > {PARTITION_COLUMNS_MAX}"
    );
    Ok(if session.text_rows(&too_many).await?.is_empty() { readable } else { readable + " AND NOT c.relispartition" })
}

/// Runs a query with its optional details, or else without.
async fn read_rows(session: &mut Session, write_sql: impl Fn(bool) -> String) -> Result<Vec<TextRow>> {
    match session.try_text_rows(&write_sql(true)).await? {
        Some(rows) => Ok(rows),
        None => session.text_rows(&write_sql(false)).await,
    }
}

/// Whether a name has arrived unchanged, so that a sub-query can use it.
fn is_utf8(name: &str) -> bool {
    !name.contains(char::REPLACEMENT_CHARACTER)
}

struct DatabaseFacts {
    /// The server's encoding, unless it stores the very bytes of UTF-8, in which text is sent and returned.
    other_encoding: Option<String>,
    /// Whether the database's default collation compares bytes.
    collation_is_binary: bool,
}

/// Whether a collation compares bytes. Providers: libc, ICU, and PostgreSQL 17's built-in ones, which all do.
fn collation_is_binary(provider: &str, collate: &str) -> bool {
    match provider {
        "c" => matches!(collate, "C" | "POSIX"),
        "b" => true,
        _ => false,
    }
}

fn tables_sql(listed: &str, is_detailed: bool) -> String {
    let estimated = "l.relpages::int8 * current_setting('block_size')::int8";
    // Measuring waits for whoever holds or awaits an exclusive lock.
    let measured = format!(
        "CASE WHEN l.oid IN (SELECT relation FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND relation > 0) \
         THEN {estimated} ELSE pg_relation_size(l.oid) END"
    );
    let (bytes, comment) =
        if is_detailed { (measured.as_str(), "obj_description(c.oid, 'pg_class')") } else { (estimated, "NULL") };
    // The tenth field says if `ctid` can divide the table: column grants do not cover it, and only heaps have pages.
    format!(
        "SELECT c.oid, n.nspname, c.relname, c.relkind, c.relhassubclass, \
            CASE c.relkind WHEN 'p' THEN p.rows ELSE c.reltuples::float8 END, p.bytes, {DEFINITION}, {comment}, \
            p.is_heap AND has_table_privilege(c.oid, 'SELECT'), {GENERATION}, p.is_volatile \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         CROSS JOIN LATERAL (SELECT sum(greatest(l.reltuples::float8, 0)) FILTER (WHERE l.relkind = 'r') AS rows, \
            sum({bytes}) FILTER (WHERE l.relkind IN ('r', 'm') AND (c.relkind = 'p' OR l.oid = c.oid)) AS bytes, \
            bool_or(l.relkind IN ('v', 'f')) AS is_volatile, \
            bool_and(l.relkind = 'p' OR l.relam = {HEAP}) AS is_heap FROM pg_class l WHERE l.oid = ANY ({TREE})) p \
         WHERE {listed}"
    )
}

/// Types whose least and greatest values are numbers.
const RANGED: &str = "'int2'::regtype, 'int4'::regtype, 'int8'::regtype, 'date'::regtype";

/// Has the columns of `pg_stats`, and needs no privilege on it.
const NO_STATISTICS: &str = "(SELECT '' AS schemaname, '' AS tablename, '' AS attname, false AS inherited, \
    0 AS n_distinct, 0 AS null_frac, NULL AS histogram_bounds, NULL AS most_common_vals WHERE false)";

fn columns_sql(listed: &str, is_detailed: bool, audience: Audience) -> String {
    let statistics = if is_detailed && audience == Audience::Account { "pg_stats" } else { NO_STATISTICS };
    let comment = if is_detailed { "col_description(c.oid, a.attnum)" } else { "NULL" };
    let is_readable = audience.require("has_column_privilege(c.oid, a.attnum, 'SELECT')");
    let type_facts = logical_types::select_facts();
    let money = "'money'::regtype, 'money[]'::regtype";
    format!(
        "WITH RECURSIVE resolved(oid, base, modifier) AS ( \
            SELECT oid, oid, {NO_MODIFIER} FROM pg_type WHERE typtype <> 'd' \
            UNION ALL SELECT d.oid, r.base, CASE WHEN d.typtypmod >= 0 THEN d.typtypmod ELSE r.modifier END \
            FROM pg_type d JOIN resolved r ON d.typbasetype = r.oid WHERE d.typtype = 'd') \
         SELECT c.oid, a.attname, \
            CASE b.typtype WHEN 'c' THEN '{COMPOSITE}' ELSE '' END || format_type(r.base, m.modifier), \
            r.base, a.attndims, \
            CASE WHEN r.base IN ({money}) THEN {NUMERIC_MODIFIER_BASE} + scale(0::money::numeric) ELSE m.modifier END, \
            a.attnotnull AND NOT EXISTS (SELECT FROM pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'n' \
                AND NOT k.convalidated AND k.conkey = ARRAY[a.attnum]), \
            a.attcollation, coalesce(to_jsonb(l)->>'collprovider', 'c'), l.collcollate, b.typlen, s.n_distinct, \
            {comment}, s.null_frac, v.least, v.greatest, {type_facts} \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped \
         JOIN resolved r ON r.oid = a.atttypid JOIN pg_type b ON b.oid = r.base \
         CROSS JOIN LATERAL (SELECT CASE WHEN a.atttypmod >= 0 THEN a.atttypmod ELSE r.modifier END) m(modifier) \
         LEFT JOIN pg_collation l ON l.oid = a.attcollation \
         LEFT JOIN {statistics} s ON s.schemaname = n.nspname AND s.tablename = c.relname AND s.attname = a.attname \
            AND s.inherited = (c.relkind = 'p') \
         LEFT JOIN LATERAL (SELECT min(day) AS least, max(day) AS greatest FROM ( \
            SELECT CASE WHEN r.base = 'date'::regtype THEN value::date - '1970-01-01'::date ELSE value::int8 END \
            FROM unnest(CASE WHEN r.base IN ({RANGED}) AND a.attndims = 0 \
                THEN s.histogram_bounds::text::text[] || s.most_common_vals::text::text[] END) b(value) \
            WHERE value NOT LIKE '%infinity') known(day)) v ON true \
         WHERE {listed} AND (c.relkind = 'c' OR {is_readable}) \
         ORDER BY c.oid, a.attnum"
    )
}

fn keys_sql(listed: &str) -> String {
    format!(
        "SELECT c.oid, i.indexrelid, i.indisprimary, a.attname \
         FROM pg_index i JOIN pg_class c ON c.oid = i.indrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
         CROSS JOIN LATERAL unnest(i.indkey::int2[]) WITH ORDINALITY k(attnum, position) \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.attnum \
         WHERE {listed} AND c.relkind IN ('r', 'p') \
            AND i.indisunique AND i.indisvalid AND NOT i.indisexclusion \
            AND i.indpred IS NULL AND i.indexprs IS NULL AND k.position <= i.indnkeyatts \
         ORDER BY c.oid, NOT i.indisprimary, i.indexrelid, k.position"
    )
}

/// The tables above each partition, the root last, whether or not they are listed: their policies govern it.
fn ancestors_sql(listed: &str) -> String {
    format!(
        "WITH RECURSIVE above(start, oid, depth) AS ( \
            SELECT c.oid, c.oid, 0 FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
            WHERE c.relispartition AND {listed} \
            UNION ALL SELECT a.start, h.inhparent, a.depth + 1 FROM above a JOIN pg_inherits h ON h.inhrelid = a.oid) \
         SELECT a.start, n.nspname, c.relname FROM above a JOIN pg_class c ON c.oid = a.oid \
         JOIN pg_namespace n ON n.oid = c.relnamespace WHERE a.depth > 0 ORDER BY a.depth"
    )
}

/// A table while its catalog rows are being read.
struct Building {
    schema: String,
    name: String,
    definition: String,
    generation: String,
    comment: Option<String>,
    kind: Kind,
    /// The planner's estimate; negative if there is none.
    rows: f64,
    bytes: Option<u64>,
    has_parts: bool,
    is_volatile: bool,
    ancestors: Vec<[String; 2]>,
    fields: Vec<arrow::datatypes::Field>,
    native: Vec<NativeColumn>,
    unsupported: Vec<(String, String)>,
    row_bytes: u64,
    /// Index oid, whether primary, columns.
    keys: Vec<(String, bool, Vec<String>)>,
    foreign_keys: Vec<ForeignKey>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The server enforces constraints on every row that a scan returns.
    Enforced,
    /// A table whose rows may come from elsewhere.
    Loose,
    CompositeType,
}

impl Building {
    fn new(row: &TextRow, reads_parts: bool) -> Self {
        let has_children = text(row, 4) == "t";
        let kind = match text(row, 3) {
            "c" => Kind::CompositeType,
            "p" => Kind::Enforced,
            "r" if !has_children => Kind::Enforced,
            _ => Kind::Loose,
        };
        Self {
            schema: text(row, 1).to_owned(),
            name: text(row, 2).to_owned(),
            definition: text(row, 7).to_owned(),
            generation: text(row, 10).to_owned(),
            comment: comment(text(row, 8)),
            kind,
            rows: text(row, 5).parse().unwrap_or(-1.0),
            bytes: text(row, 6).parse().ok(),
            has_parts: reads_parts && text(row, 9) == "t",
            is_volatile: text(row, 11) == "t",
            ancestors: Vec::new(),
            fields: Vec::new(),
            native: Vec::new(),
            unsupported: Vec::new(),
            row_bytes: ROW_OVERHEAD_BYTES,
            keys: Vec::new(),
            foreign_keys: Vec::new(),
        }
    }

    fn column(&mut self, row: &TextRow, database: &DatabaseFacts) {
        let name = text(row, 1);
        let type_name = text(row, 2);
        self.row_bytes += text(row, 10).parse().unwrap_or(WIDTH_GUESS_BYTES);
        let pg_type = match text(row, 3).parse().ok().and_then(PgType::of_oid) {
            // The number of dimensions is part of the column's declaration, not of the type of a result.
            Some(PgType::Array(_)) if text(row, 4).parse::<i32>().is_ok_and(|dimensions| dimensions > 1) => {
                PgType::Scalar(Scalar::Printed)
            }
            Some(pg_type) => pg_type,
            None => {
                self.unsupported.push((name.to_owned(), type_name.to_owned()));
                return;
            }
        };
        let modifier = text(row, 5).parse().unwrap_or(NO_MODIFIER);
        let not_null = text(row, 6) == "t" && self.kind == Kind::Enforced;
        let collation_is_binary = database.other_encoding.is_none()
            && match text(row, 7) {
                DEFAULT_COLLATION => database.collation_is_binary,
                _ => collation_is_binary(text(row, 8), text(row, 9)),
            };
        let field = field(name, pg_type, modifier, !not_null);
        self.fields.push(
            match logical_types::find_type(pg_type, type_name, std::array::from_fn(|at| text(row, 16 + at))) {
                Some(logical_type) => logical_type.mark_field(field),
                None => field,
            },
        );
        self.native.push(NativeColumn {
            type_name: type_name.to_owned(),
            order_is_binary: pg_type.order_is_binary(collation_is_binary),
            distinct: text(row, 11).parse().ok().and_then(|distinct| self.distinct(distinct)),
            range: text(row, 14).parse().ok().zip(text(row, 15).parse().ok()),
            nulls: text(row, 13).parse().ok().map(|part: f64| (part * self.rows.max(0.0)) as u64),
            comment: comment(text(row, 12)),
        });
    }

    /// `n_distinct`: a count, or if negative, a fraction of the rows.
    fn distinct(&self, estimate: f64) -> Option<u64> {
        let distinct = if estimate < 0.0 { -estimate * self.rows.max(0.0) } else { estimate };
        (distinct >= 1.0).then_some(distinct as u64)
    }

    fn key_column(&mut self, row: &TextRow) {
        let index = text(row, 1);
        let column = text(row, 3);
        match self.keys.last_mut() {
            Some((last, _, columns)) if last == index => columns.push(column.to_owned()),
            _ => self.keys.push((index.to_owned(), text(row, 2) == "t", vec![column.to_owned()])),
        }
    }

    fn finish(self, database: &DatabaseFacts) -> TableSchema {
        let not_null = |column: &String| self.fields.iter().any(|field| field.name() == column && !field.is_nullable());
        let mut primary_key = Vec::new();
        let mut unique = Vec::new();
        for (_, is_primary, columns) in &self.keys {
            match columns.iter().all(not_null) {
                true if *is_primary => primary_key = columns.clone(),
                true if !unique.contains(columns) => unique.push(columns.clone()),
                _ => {}
            }
        }
        // Before the first ANALYZE there is no estimate (or, before PostgreSQL 14, zero): take it from the size.
        let rows = match (self.rows, self.bytes) {
            (rows, Some(bytes)) if rows <= 0.0 => Some(bytes / self.row_bytes),
            (rows, _) if rows >= 0.0 && !(rows == 0.0 && self.kind == Kind::Loose) => Some(rows as u64),
            _ => None,
        };
        let mut columns = WireSchema::from(Schema::new(self.fields)).with_ancestors(&self.ancestors);
        if !self.generation.is_empty() {
            columns = columns.with_generation(&self.generation);
        }
        if let Some(encoding) = &database.other_encoding {
            columns = columns.with_encoding(encoding);
        }
        if self.is_volatile {
            columns = columns.mark_volatile();
        }
        TableSchema {
            schema: self.schema,
            name: self.name,
            columns: if self.kind == Kind::CompositeType { columns.mark_composite_type() } else { columns },
            native: self.native,
            primary_key,
            unique,
            foreign_keys: self.foreign_keys,
            rows,
            bytes: self.bytes,
            row_groups: (!self.has_parts).then_some(ONE_PIECE),
            definition: self.definition,
            unsupported: self.unsupported,
            comment: self.comment,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_collations_that_compare_bytes_are_binary() {
        for (provider, collate, binary) in [
            ("c", "C", true),
            ("c", "POSIX", true),
            ("c", "en_US.utf8", false),
            ("c", "C.UTF-8", false),
            ("i", "C", false),
            ("b", "", true),
        ] {
            assert_eq!(collation_is_binary(provider, collate), binary, "{provider} {collate}");
        }
    }
}
