//! Reads the foreign keys of a PostgreSQL database.

use greylag_protocol::{postgres::REFERENTIAL_ACTIONS, schema::ForeignKey};

/// One row for each column of a key. `listed` is a condition on the table `c` in the schema `n`. A key that refers to
/// a partitioned table has a copy for each partition, which is left out.
pub(super) fn write_sql(listed: &str) -> String {
    format!(
        "SELECT c.oid, k.conname, rn.nspname, r.relname, a.attname, ra.attname, k.confupdtype, k.confdeltype \
         FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid JOIN pg_namespace n ON n.oid = c.relnamespace \
         JOIN pg_class r ON r.oid = k.confrelid JOIN pg_namespace rn ON rn.oid = r.relnamespace \
         CROSS JOIN LATERAL unnest(k.conkey, k.confkey) WITH ORDINALITY pair(own, referenced, position) \
         JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = pair.own \
         JOIN pg_attribute ra ON ra.attrelid = r.oid AND ra.attnum = pair.referenced \
         WHERE k.contype = 'f' AND {listed} \
            AND NOT EXISTS (SELECT FROM pg_constraint p WHERE p.oid = k.conparentid AND p.conrelid = k.conrelid) \
         ORDER BY c.oid, k.conname, pair.position"
    )
}

pub(super) fn read_column<'a>(field: impl Fn(usize) -> &'a str) -> ForeignKey {
    ForeignKey {
        name: field(1).to_owned(),
        referenced_schema: field(2).to_owned(),
        referenced_table: field(3).to_owned(),
        columns: vec![(field(4).to_owned(), field(5).to_owned())],
        on_update: name_action(field(6)).to_owned(),
        on_delete: name_action(field(7)).to_owned(),
    }
}

fn name_action(letter: &str) -> &'static str {
    let found = REFERENTIAL_ACTIONS.iter().find(|(known, _)| *known == letter);
    found.map_or("NO ACTION", |(_, name)| name)
}
