//! A principal's tables with their names in GraphQL, and the relations that their foreign keys give. Tables, columns
//! and relations refer to each other by position.

use std::collections::BTreeMap;

use greylag_protocol::name::quote_identifier;

use super::{
    listing::{Entry, Listing},
    names::{Scope, Wish},
    scalars::{Scalar, ValueType},
};

pub(super) const QUERY: &str = "Query";
pub(super) const DIRECTION: &str = "Direction";
/// The comparison of lists and of JSON.
pub(super) const NULL_COMPARISON: &str = "NullComparison";
/// The only root field of an empty catalog: a type must have a field.
pub(super) const NO_TABLES: &str = "no_tables";
pub(super) const AND: &str = "_and";
pub(super) const OR: &str = "_or";
pub(super) const NOT: &str = "_not";
/// Schemas that names leave out.
const USUAL_SCHEMAS: [&str; 2] = ["public", "main"];

pub(super) struct Catalog {
    pub(super) tables: Vec<Table>,
    /// The fields of `Query`, with their tables.
    pub(super) roots: BTreeMap<String, (Shape, usize)>,
}

/// What a field returns of the rows that it finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Page,
    One,
    Count,
}

#[derive(Default)]
pub(super) struct Table {
    /// Its full name, quoted.
    pub(super) sql: String,
    /// Of its type, and of the root field that lists its rows.
    pub(super) name: String,
    pub(super) filter_name: String,
    pub(super) order_name: String,
    pub(super) comment: Option<String>,
    pub(super) columns: Vec<Column>,
    /// Empty if a part of it is masked.
    pub(super) primary_key: Vec<usize>,
    pub(super) relations: Vec<Relation>,
    members: BTreeMap<String, Member>,
}

pub(super) struct Column {
    /// Quoted.
    pub(super) sql: String,
    pub(super) name: String,
    pub(super) comment: Option<String>,
    pub(super) of_type: ValueType,
    pub(super) is_nullable: bool,
    pub(super) is_masked: bool,
}

/// A field that leads to the rows of another table.
pub(super) struct Relation {
    pub(super) name: String,
    pub(super) shape: Shape,
    pub(super) target: usize,
    /// Columns that must be equal: the own one, and the target's.
    pub(super) pairs: Vec<(usize, usize)>,
}

/// A field of a table's type.
#[derive(Clone, Copy)]
pub(super) enum Member {
    Column(usize),
    Relation(usize),
}

impl Table {
    pub(super) fn find_member(&self, name: &str) -> Option<Member> {
        self.members.get(name).copied()
    }
}

/// A table as it is listed.
struct Listed<'a> {
    path: [&'a str; 3],
    /// One entry for each column.
    columns: Vec<&'a Entry<'a>>,
    entries: &'a [Entry<'a>],
}

/// A foreign key of `child`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ForeignKey {
    child: usize,
    parent: usize,
    pairs: Vec<(usize, usize)>,
}

impl Catalog {
    pub(super) fn new(listing: &Listing) -> Self {
        let entries: Vec<Entry> = listing.list_entries().collect();
        let listed: Vec<Listed> = entries.chunk_by(|a, b| a.table == b.table).map(Listed::new).collect();
        let comparisons = Scalar::ALL.map(Scalar::name_comparison);
        let reserved = [QUERY, "Mutation", "Subscription", "ID", DIRECTION, NULL_COMPARISON, NO_TABLES].into_iter();
        let mut scope =
            Scope::new(reserved.chain(Scalar::ALL.map(Scalar::name)).chain(comparisons.iter().map(String::as_str)));
        let names = scope.assign_names(&listed.iter().map(Listed::make_wish).collect::<Vec<_>>());
        let (mut tables, mut scopes, mut roots) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (at, (listed, name)) in listed.iter().zip(names).enumerate() {
            let mut fields = Scope::new([AND, OR, NOT]);
            let mut table = listed.make_table(&mut fields);
            (table.filter_name, table.order_name) =
                (scope.derive_name(&name, "filter"), scope.derive_name(&name, "order"));
            roots.insert(scope.derive_name(&name, "count"), (Shape::Count, at));
            if !table.primary_key.is_empty() {
                roots.insert(scope.derive_name(&name, "by_pk"), (Shape::One, at));
            }
            roots.insert(name.clone(), (Shape::Page, at));
            tables.push(Table { name, ..table });
            scopes.push(fields);
        }
        let keys = list_foreign_keys(&listed, &tables);
        add_relations(&mut tables, &mut scopes, &listed, &keys);
        Self { tables, roots }
    }
}

impl<'a> Listed<'a> {
    fn new(entries: &'a [Entry<'a>]) -> Self {
        let columns = entries.chunk_by(|a, b| a.column == b.column).map(|same| &same[0]).collect();
        Self { path: entries[0].table, columns, entries }
    }

    fn write_sql(&self) -> String {
        self.path.map(quote_identifier).join(".")
    }

    fn make_wish(&self) -> Wish {
        let text = match self.path {
            [.., name] if self.entries[0].is_view => name.to_owned(),
            [source, schema, name] if schema == source || USUAL_SCHEMAS.contains(&schema) => format!("{source}_{name}"),
            path => path.join("_"),
        };
        Wish { text, identity: self.write_sql() }
    }

    fn find_column(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|entry| entry.column == name)
    }

    fn make_table(&self, scope: &mut Scope) -> Table {
        let wishes = self.columns.iter().map(|entry| Wish { text: entry.column.into(), identity: entry.column.into() });
        let names = scope.assign_names(&wishes.collect::<Vec<_>>());
        let members = names.iter().enumerate().map(|(at, name)| (name.clone(), Member::Column(at))).collect();
        let columns = self.columns.iter().zip(names).map(|(entry, name)| Column {
            sql: quote_identifier(entry.column),
            name,
            comment: entry.comment.map(str::to_owned),
            of_type: ValueType::new(entry.arrow_type, entry.source_type.filter(|_| !entry.is_masked)),
            // A mask can give NULL, also below a view.
            is_nullable: entry.is_nullable || entry.is_masked || entry.is_view,
            is_masked: entry.is_masked,
        });
        let columns: Vec<Column> = columns.collect();
        let key = self.columns.iter().enumerate().filter_map(|(at, entry)| Some((entry.primary?, at)));
        let mut primary_key: Vec<usize> = key.collect::<BTreeMap<_, _>>().into_values().collect();
        if !primary_key.iter().all(|at| columns[*at].is_fit_for_keys()) {
            primary_key.clear();
        }
        let comment = self.entries[0].table_comment.map(str::to_owned);
        Table { sql: self.write_sql(), comment, columns, primary_key, members, ..Table::default() }
    }
}

impl Column {
    /// Masked values of different rows can be equal.
    fn is_fit_for_keys(&self) -> bool {
        !self.is_masked && self.of_type.is_comparable()
    }
}

/// Keys whose tables are both readable, and whose columns can all be compared.
fn list_foreign_keys(listed: &[Listed], tables: &[Table]) -> Vec<ForeignKey> {
    let positions: BTreeMap<[&str; 3], usize> = listed.iter().enumerate().map(|(at, table)| (table.path, at)).collect();
    let mut keys = Vec::new();
    for (child, table) in listed.iter().enumerate() {
        let parts = table.entries.iter().filter_map(|entry| Some((entry.reference.as_ref()?, entry.column)));
        let mut parts: Vec<_> = parts.collect();
        parts.sort_by_key(|(reference, _)| (reference.key, reference.table, reference.position));
        for parts in parts.chunk_by(|(a, _), (b, _)| (a.key, a.table) == (b.key, b.table)) {
            let Some(&parent) = positions.get(&parts[0].0.table) else { continue };
            let pairs = parts.iter().map(|(reference, column)| {
                let pair = (table.find_column(column)?, listed[parent].find_column(reference.column)?);
                let (own, other) = (&tables[child].columns[pair.0], &tables[parent].columns[pair.1]);
                (own.is_fit_for_keys() && other.is_fit_for_keys() && own.of_type.can_equal(other.of_type))
                    .then_some(pair)
            });
            keys.extend(pairs.collect::<Option<_>>().map(|pairs| ForeignKey { child, parent, pairs }));
        }
    }
    keys.sort();
    keys.dedup();
    keys
}

/// For each key: the parent's row at the child, and the children's rows and their count at the parent.
fn add_relations(tables: &mut [Table], scopes: &mut [Scope], listed: &[Listed], keys: &[ForeignKey]) {
    let mut wanted: Vec<(Vec<Wish>, Vec<Relation>)> = tables.iter().map(|_| Default::default()).collect();
    for between in keys.chunk_by(|a, b| (a.child, a.parent) == (b.child, b.parent)) {
        for ForeignKey { child, parent, pairs } in between {
            let own: Vec<&str> = pairs.iter().map(|(own, _)| listed[*child].columns[*own].column).collect();
            let (columns, [.., children]) = (own.join("_"), listed[*child].path);
            let to_parent = match columns.strip_suffix("_id") {
                Some(stem) if own.len() == 1 && listed[*child].find_column(stem).is_none() => stem.to_owned(),
                _ => format!("{columns}_row"),
            };
            let is_plain = between.len() == 1 && child != parent && listed[*parent].find_column(children).is_none();
            let to_children = if is_plain { children.to_owned() } else { format!("{children}_by_{columns}") };
            let reversed = pairs.iter().map(|(own, other)| (*other, *own)).collect();
            let ends = [
                (*child, to_parent, Shape::One, *parent, pairs.clone()),
                (*parent, to_children, Shape::Page, *child, reversed),
            ];
            for (at, text, shape, target, pairs) in ends {
                wanted[at].0.push(Wish { text, identity: format!("{} {}", tables[target].sql, own.join(",")) });
                wanted[at].1.push(Relation { name: String::new(), shape, target, pairs });
            }
        }
    }
    for ((table, scope), (wishes, relations)) in tables.iter_mut().zip(scopes).zip(wanted) {
        for (name, relation) in scope.assign_names(&wishes).into_iter().zip(relations) {
            if relation.shape == Shape::Page {
                let (name, pairs) = (scope.derive_name(&name, "count"), relation.pairs.clone());
                table.relations.push(Relation { name, shape: Shape::Count, target: relation.target, pairs });
            }
            table.relations.push(Relation { name, ..relation });
        }
        table.relations.sort_by(|a, b| a.name.cmp(&b.name));
        let named = table.relations.iter().enumerate();
        table.members.extend(named.map(|(at, relation)| (relation.name.clone(), Member::Relation(at))));
    }
}
