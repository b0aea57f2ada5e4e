//! Reads from the catalog whether a table can be followed, and what its rows depend on besides the changes in the WAL.
//!
//! INVARIANT: no advice publishes a table without a replica identity, because its application's updates would then fail.

use greylag_protocol::{
    MeshError, Result,
    messages::capture::{CapturedRows, FollowedTable},
    name::quote_identifier,
    state::CapturePosition,
};
use ring::digest::{SHA256, digest};

use super::super::{
    definition::TREE,
    held::{Held, READ_COMMITTED},
    quoting::literal,
    session::{Session, TextRow, text},
};

/// The publication that has to include each followed table.
pub(super) const PUBLICATION: &str = "greylag";
/// No view or function of the account runs here, so its search path need not apply.
pub(super) const SETTINGS: &str = "SET LOCAL search_path = pg_catalog, pg_temp; SET LOCAL jit = off; \
    SET LOCAL statement_timeout = '10min'; SET LOCAL lock_timeout = '30s'";
/// The first version in which a publication can name a schema.
const SCHEMAS_VERSION: u32 = 15;

/// What is known of a table that can be followed.
pub(super) struct TableFacts {
    /// The oids of the table and its partitions.
    pub relations: Vec<u32>,
    pub key: Vec<KeyColumn>,
    server: String,
    digest: String,
    is_wal_limited: bool,
}

pub(super) struct KeyColumn {
    pub name: String,
    /// Its position among the stored columns.
    pub position: usize,
    /// Its type and the equality operator of its index, as SQL.
    pub type_name: String,
    pub equality: String,
    /// The clause `COLLATE`, or nothing for a type without collations.
    pub collation: String,
}

/// The fields of the row that [`write_facts_query`] returns.
#[derive(Clone, Copy)]
enum Fact {
    Name,
    Account,
    Server,
    Relations,
    Stamps,
    IsPlainTable,
    IsStandby,
    IsLogical,
    IsWalLimited,
    HasRoomForSlot,
    MayReplicate,
    MaySelect,
    HasRowSecurity,
    HasIdentities,
    HasPublication,
    PublishesAllChanges,
    PublishesViaRoot,
    IsPublished,
    HasRowFilter,
}

struct FactsRow(TextRow);

impl FactsRow {
    fn get(&self, fact: Fact) -> &str {
        text(&self.0, fact as usize)
    }

    fn holds(&self, fact: Fact) -> bool {
        self.get(fact) == "t"
    }
}

impl TableFacts {
    pub(super) fn name_position(&self, lsn: u64) -> CapturePosition {
        let mut position = CapturePosition::default();
        position.server.clone_from(&self.server);
        position.table.clone_from(&self.digest);
        position.lsn = lsn;
        position
    }

    pub(super) fn announce_rows(&self, lsn: u64) -> CapturedRows {
        let mut announced = CapturedRows::default();
        announced.position = self.name_position(lsn);
        announced.key = self.key.iter().map(|column| column.position).collect();
        announced.is_wal_limited = self.is_wal_limited;
        announced
    }
}

pub(super) fn quote_table(table: &FollowedTable) -> String {
    format!("{}.{}", quote_identifier(&table.schema), quote_identifier(&table.table))
}

/// Does what [`read_facts`] does, in a transaction of its own.
pub(super) async fn check_table(held: &mut Held, table: &FollowedTable) -> Result<TableFacts> {
    held.begin(READ_COMMITTED, SETTINGS).await?;
    let session = held.session()?;
    let facts = read_facts(session, table).await?;
    session.end_transaction().await?;
    Ok(facts)
}

/// Fails with GL6002 unless the table can be followed.
pub(super) async fn read_facts(session: &mut Session, table: &FollowedTable) -> Result<TableFacts> {
    let found = session.text_rows(&write_facts_query(table, session.version)).await?.pop();
    let row = FactsRow(found.ok_or_else(|| refuse(&quote_table(table), "it does not exist"))?);
    let key_rows = session.text_rows(&write_key_query(table)).await?;
    if let Some(obstacle) = find_obstacle(&row, &key_rows) {
        return Err(refuse(row.get(Fact::Name), obstacle));
    }
    let mut key = Vec::new();
    for key_row in &key_rows {
        let name = text(key_row, 0);
        let lacks_key = || refuse(row.get(Fact::Name), &format!("the view needs `{name}`, a column of its key"));
        key.push(KeyColumn {
            name: name.to_owned(),
            position: table.columns.0.index_of(name).map_err(|_| lacks_key())?,
            type_name: text(key_row, 1).to_owned(),
            equality: text(key_row, 2).to_owned(),
            collation: text(key_row, 4).to_owned(),
        });
    }
    let missing = list_missing_statements(&row);
    if !missing.is_empty() {
        let advice = format!("its database's administrator has to run: {}", missing.join(" "));
        return Err(refuse(row.get(Fact::Name), &advice));
    }
    let stamps = format!("{} {key_rows:?}", row.get(Fact::Stamps));
    let digest = digest(&SHA256, stamps.as_bytes());
    Ok(TableFacts {
        relations: row.get(Fact::Relations).split(',').filter_map(|oid| oid.parse().ok()).collect(),
        key,
        server: row.get(Fact::Server).to_owned(),
        digest: digest.as_ref()[..16].iter().map(|byte| format!("{byte:02x}")).collect(),
        is_wal_limited: row.holds(Fact::IsWalLimited),
    })
}

fn refuse(table: &str, why: &str) -> MeshError {
    MeshError::invalid_resource(format!("`{table}` cannot be followed: {why}"))
}

/// Returns what only a decision of the table's owner can remove.
fn find_obstacle(row: &FactsRow, key_rows: &[TextRow]) -> Option<&'static str> {
    let obstacles = [
        (row.holds(Fact::IsStandby), "the server is a standby; let the source's `url` name the primary"),
        (
            !row.holds(Fact::IsPlainTable),
            "it is a view, is foreign or unlogged, or has children that are no partitions",
        ),
        (row.holds(Fact::HasRowSecurity), "row security can hide its rows from the account without changing them"),
        (key_rows.is_empty(), "it needs a primary key that is not deferrable, or REPLICA IDENTITY USING INDEX"),
        (key_rows.iter().any(|column| text(column, 3) == "t"), "the WAL lacks the generated column of its key"),
        (!row.holds(Fact::HasIdentities), "it and its partitions need REPLICA IDENTITY DEFAULT or FULL"),
        (row.holds(Fact::HasRowFilter), "the publication `greylag` has a row filter for it"),
    ];
    obstacles.into_iter().find_map(|(is_present, obstacle)| is_present.then_some(obstacle))
}

fn list_missing_statements(row: &FactsRow) -> Vec<String> {
    let table = row.get(Fact::Name);
    let account = row.get(Fact::Account);
    let has_publication = row.holds(Fact::HasPublication);
    let alter = |change: &str| format!("ALTER PUBLICATION {PUBLICATION} {change};");
    let statements = [
        (!row.holds(Fact::IsLogical), "ALTER SYSTEM SET wal_level = logical; /* and restart */".to_owned()),
        (
            !row.holds(Fact::HasRoomForSlot),
            "ALTER SYSTEM SET max_replication_slots = /* more than are in use, and restart */;".to_owned(),
        ),
        (!row.holds(Fact::MayReplicate), format!("ALTER ROLE {account} REPLICATION;")),
        (!row.holds(Fact::MaySelect), format!("GRANT SELECT ON {table} TO {account};")),
        (!has_publication, format!("CREATE PUBLICATION {PUBLICATION} FOR TABLE {table};")),
        (
            has_publication && !row.holds(Fact::PublishesAllChanges),
            alter("SET (publish = 'insert, update, delete, truncate')"),
        ),
        (row.holds(Fact::PublishesViaRoot), alter("SET (publish_via_partition_root = false)")),
        (
            has_publication && !row.holds(Fact::PublishesViaRoot) && !row.holds(Fact::IsPublished),
            alter(&format!("ADD TABLE {table}")),
        ),
    ];
    statements.into_iter().filter_map(|(is_missing, statement)| is_missing.then_some(statement)).collect()
}

/// Each change of a catalog row gives it the number of another transaction. The stamps have these numbers for the table
/// and its partitions, its columns, the labels and members of their types, and its membership in the publication.
fn write_facts_query(table: &FollowedTable, version: Option<u32>) -> String {
    let schema_stamps = match version {
        Some(SCHEMAS_VERSION..) => {
            "(SELECT array_agg(s.oid ORDER BY s.oid) FROM pg_publication_namespace s WHERE s.pnpubid = p.oid \
             AND s.pnnspid IN (SELECT relnamespace FROM pg_class WHERE oid = ANY (f.family)))"
        }
        _ => "NULL",
    };
    format!(
        "SELECT c.oid::regclass, quote_ident(current_user), \
            concat_ws('/', extract(epoch FROM pg_postmaster_start_time()), current_database()), \
            array_to_string(t.tree, ','), \
            concat_ws(' ', p.oid, p.xmin, {schema_stamps}, \
                (SELECT array_agg(ARRAY[l.oid::text, l.xmin::text, l.relfilenode::text] ORDER BY l.oid) \
                    FROM pg_class l WHERE l.oid = ANY (t.tree)), \
                (SELECT array_agg(a.xmin::text ORDER BY a.attrelid, a.attnum) FROM pg_attribute a \
                    WHERE a.attrelid = ANY (y.composites || c.oid) AND a.attnum > 0), \
                (SELECT array_agg(e.xmin::text ORDER BY e.oid) FROM pg_enum e WHERE e.enumtypid = ANY (y.types)), \
                (SELECT array_agg(r.oid ORDER BY r.oid) FROM pg_publication_rel r \
                    WHERE r.prpubid = p.oid AND r.prrelid = ANY (f.family))), \
            (c.relkind = 'p' OR cardinality(t.tree) = 1) AND NOT EXISTS (SELECT FROM pg_class l \
                WHERE l.oid = ANY (t.tree) AND (l.relkind NOT IN ('r', 'p') OR l.relpersistence <> 'p')), \
            pg_is_in_recovery(), current_setting('wal_level') = 'logical', \
            coalesce(current_setting('max_slot_wal_keep_size', true), '-1') <> '-1', \
            (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> {slot}) \
                < current_setting('max_replication_slots')::int, \
            EXISTS (SELECT FROM pg_roles r WHERE (r.rolname = current_user AND (r.rolreplication OR r.rolsuper)) \
                OR (r.rolname = 'rds_replication' AND pg_has_role(r.oid, 'USAGE'))), \
            has_table_privilege(c.oid, 'SELECT'), row_security_active(c.oid), \
            NOT EXISTS (SELECT FROM pg_class l WHERE l.oid = ANY (t.tree) AND l.relkind = 'r' \
                AND l.relreplident NOT IN ('f', CASE c.relreplident WHEN 'i' THEN 'i' ELSE 'd' END::\"char\")), \
            p.oid IS NOT NULL, p.pubinsert AND p.pubupdate AND p.pubdelete, \
            (to_jsonb(p)->>'pubviaroot')::boolean, \
            CASE WHEN p.oid IS NOT NULL THEN NOT EXISTS (SELECT FROM pg_class l WHERE l.oid = ANY (t.tree) \
                AND l.relkind = 'r' AND l.oid NOT IN (SELECT relid FROM pg_get_publication_tables('{PUBLICATION}'))) END, \
            EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = ANY (f.family) \
                AND to_jsonb(r)->>'prqual' IS NOT NULL) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         LEFT JOIN pg_publication p ON p.pubname = '{PUBLICATION}' \
         CROSS JOIN LATERAL (SELECT {TREE} OFFSET 0) t(tree) \
         CROSS JOIN LATERAL (SELECT t.tree || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid)) OFFSET 0) f(family) \
         CROSS JOIN LATERAL (WITH RECURSIVE used(oid) AS ( \
                SELECT atttypid FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 \
                UNION SELECT part FROM used JOIN pg_type u ON u.oid = used.oid, unnest(ARRAY[u.typelem, u.typbasetype] \
                    || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = u.typrelid AND attnum > 0)) part) \
            SELECT array_agg(u.oid), array_agg(u.typrelid) FROM used JOIN pg_type u ON u.oid = used.oid) y(types, composites) \
         WHERE n.nspname = {schema} AND c.relname = {name}",
        slot = literal(&table.slot),
        schema = literal(&table.schema),
        name = literal(&table.table),
    )
}

/// The key is that of the index by which the WAL names a row. Strategy 3 of a B-tree is its equality.
fn write_key_query(table: &FollowedTable) -> String {
    format!(
        "SELECT a.attname, format_type(a.atttypid, a.atttypmod), \
            format('OPERATOR(%s.%s)', o.oprnamespace::regnamespace, o.oprname), a.attgenerated <> '', \
            (SELECT format('COLLATE %s.%I', collnamespace::regnamespace, collname) FROM pg_collation \
                WHERE oid = a.attcollation) \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_index i ON i.indrelid = c.oid \
         CROSS JOIN LATERAL unnest(i.indkey::int2[], i.indclass::oid[]) WITH ORDINALITY k(attnum, class, position) \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = k.attnum \
         JOIN pg_opclass s ON s.oid = k.class \
         JOIN pg_amop m ON m.amopfamily = s.opcfamily AND m.amopstrategy = 3 \
            AND m.amoplefttype = s.opcintype AND m.amoprighttype = s.opcintype \
         JOIN pg_operator o ON o.oid = m.amopopr \
         WHERE n.nspname = {schema} AND c.relname = {name} AND k.position <= i.indnkeyatts \
            AND i.indimmediate AND i.indisvalid AND NOT i.indisexclusion \
            AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END \
         ORDER BY k.position",
        schema = literal(&table.schema),
        name = literal(&table.table),
    )
}
