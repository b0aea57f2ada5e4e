//! Makes the rows of two tables that PostgreSQL lacks. The engine looks a relation up in them: `pg_relation_names` has
//! its oid, and `pg_relation_facts` what functions such as `pg_table_size` return.
//!
//! INVARIANT: a fact is one that `system.tables` or `system.views` shows to the same reader.

use std::collections::BTreeMap;

use greylag_ports::postgres_catalog;
use greylag_protocol::{postgres::CLASSES, principal::Principal, statement::Session};

use super::{
    objects::{Object, Objects},
    values::{Row, row},
};

/// A table, a view or an index.
#[derive(Clone, Copy)]
struct Relation<'a> {
    schema: &'a str,
    name: &'a str,
    /// The source and its own schema, with which a statement can name a table too.
    place: Option<(&'a str, &'a str)>,
    /// Most tables of the catalog itself have no oid here.
    oid: Option<i64>,
    bytes: Option<i64>,
    definition: Option<&'a str>,
    is_readable: bool,
}

/// Lists the rows of `pg_relation_names`. A relation has a qualifier if its name alone finds another one. As in
/// PostgreSQL, `-` stands for the oid 0.
pub(super) fn list_oids(objects: &Objects, session: &Session) -> Vec<Row> {
    let named = name_relations(&list_relations(objects, session));
    let describe = |(name, relation): (&String, &Relation)| {
        let is_shadowed = named.get(relation.name).is_none_or(|first| first.oid != relation.oid);
        let qualifier = is_shadowed.then_some(relation.schema);
        Some(row! { name: name.as_str(), oid: relation.oid?, qualifier: qualifier, relname: relation.name })
    };
    named.iter().filter_map(describe).chain([row! { name: "-", oid: 0 }]).collect()
}

/// Lists the rows of `pg_relation_facts`, in which the digits of an oid are one more name. No name is there twice.
pub(super) fn list_facts(objects: &Objects, session: &Session) -> Vec<Row> {
    let relations = list_relations(objects, session);
    let mut named = name_relations(&relations);
    named.extend(relations.iter().filter_map(|relation| Some((relation.oid?.to_string(), *relation))));
    let describe = |(name, relation): (String, Relation)| {
        row! {
            name: name,
            oid: relation.oid,
            bytes: relation.bytes,
            definition: relation.definition,
            readable: relation.is_readable,
        }
    };
    named.into_iter().map(describe).collect()
}

/// Finds the relation that each name stands for. A name that fits several stands for the first.
fn name_relations<'a>(relations: &[Relation<'a>]) -> BTreeMap<String, Relation<'a>> {
    let mut named = BTreeMap::new();
    for relation in relations {
        let Relation { schema, name, place, .. } = *relation;
        named.entry(format!("{schema}.{name}")).or_insert(*relation);
        if let Some((source, own_schema)) = place {
            named.entry(format!("{source}.{own_schema}.{name}")).or_insert(*relation);
        }
        if schema != "information_schema" {
            named.entry(name.to_owned()).or_insert(*relation);
        }
    }
    named
}

/// Lists the relations in the order in which their schemas are searched: `pg_catalog`, the search path, all others.
fn list_relations<'a>(objects: &'a Objects, session: &Session) -> Vec<Relation<'a>> {
    let mut relations: Vec<Relation> =
        postgres_catalog::schemas().filter_map(|(name, _)| describe_catalog_table(name)).collect();
    for table in &objects.tables {
        let relation = describe_table(table, &session.principal);
        relations.push(relation);
        for key in &table.keys {
            relations.push(Relation { name: &key.name, oid: Some(key.index_oid), bytes: None, ..relation });
        }
    }
    let mut path = objects.list_search_path(session);
    path.insert(0, "pg_catalog");
    relations.sort_by_cached_key(|relation| {
        let position = path.iter().position(|schema| *schema == relation.schema);
        (position.unwrap_or(path.len()), relation.schema)
    });
    relations
}

fn describe_table<'a>(table: &'a Object, reader: &Principal) -> Relation<'a> {
    let known = table.known;
    let bytes = if known.is_stored() { known.show_bytes() } else { Some(0) };
    Relation {
        schema: &table.schema,
        name: table.name(),
        place: Some((known.name.source.as_str(), known.name.schema.as_str())),
        oid: Some(table.oid),
        bytes: bytes.and_then(|bytes| i64::try_from(bytes).ok()),
        definition: known.show_view_sql(reader),
        is_readable: known.visibility.readable,
    }
}

fn describe_catalog_table(full_name: &str) -> Option<Relation<'_>> {
    let (schema, name) = full_name.split_once('.')?;
    let oid = CLASSES.iter().find(|(class, _)| *class == name).map(|(_, oid)| *oid);
    Some(Relation { schema, name, place: None, oid, bytes: Some(0), definition: None, is_readable: true })
}
