//! Paths of joins along foreign keys, by breadth-first search.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use greylag_protocol::Result;
use serde_json::json;

use super::{
    Tools,
    catalog::{Table, quote_name},
};

pub(super) struct ForeignKey {
    from: Table,
    to: Table,
    /// Of `from` and of `to`.
    columns: Vec<(String, String)>,
}

/// The way from one table to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct JoinPath {
    pub to: Table,
    /// What follows `FROM first AS t0`.
    pub sql: String,
    pub joins: usize,
    /// Whether a row of the first table can meet several rows, so that sums count it more than once.
    pub multiplies_rows: bool,
}

impl JoinPath {
    fn extend(&self, key: &ForeignKey, is_forward: bool) -> Self {
        let (to, joins) = (if is_forward { &key.to } else { &key.from }, self.joins + 1);
        let equalities = key.columns.iter().map(|(own, referenced)| {
            let (near, far) = if is_forward { (own, referenced) } else { (referenced, own) };
            format!("t{joins}.{} = t{}.{}", quote_name(far), self.joins, quote_name(near))
        });
        let on = equalities.collect::<Vec<_>>().join(" AND ");
        let sql = format!("{} JOIN {} AS t{joins} ON {on}", self.sql, to.write()).trim_start().to_owned();
        Self { to: to.clone(), sql, joins, multiplies_rows: self.multiplies_rows || !is_forward }
    }
}

/// A path for each foreign key from or to `start`, and then a shortest one to each further table; the short ones first.
pub(super) fn list_paths(keys: &[ForeignKey], start: &Table, joins_max: usize) -> Vec<JoinPath> {
    let mut steps: BTreeMap<&Table, Vec<(&ForeignKey, bool)>> = BTreeMap::new();
    for is_forward in [true, false] {
        for key in keys {
            steps.entry(if is_forward { &key.from } else { &key.to }).or_default().push((key, is_forward));
        }
    }
    let first = JoinPath { to: start.clone(), sql: String::new(), joins: 0, multiplies_rows: false };
    let (mut open, mut seen, mut paths) = (VecDeque::from([first]), BTreeSet::from([start]), Vec::new());
    while let Some(path) = open.pop_front().filter(|path| path.joins < joins_max) {
        for (key, is_forward) in steps.get(&path.to).into_iter().flatten() {
            let is_new = seen.insert(if *is_forward { &key.to } else { &key.from });
            if is_new || path.joins == 0 {
                let longer = path.extend(key, *is_forward);
                open.extend(is_new.then(|| longer.clone()));
                paths.push(longer);
            }
        }
    }
    paths
}

impl Tools<'_> {
    /// Lists the foreign keys of one source whose tables and columns the caller may read.
    pub(super) async fn list_foreign_keys(self, source: &str) -> Result<Vec<ForeignKey>> {
        let sql = "SELECT schema, \"table\", name, \"column\", referenced_schema, referenced_table, referenced_column \
                   FROM information_schema.foreign_key_columns WHERE source = $1 ORDER BY 1, 2, 3, position";
        let mut keys = BTreeMap::new();
        for [schema, table, name, column, to_schema, to_table, to_column] in self.list(sql, &[json!(source)]).await? {
            let (from, to) =
                (Table([source.to_owned(), schema, table]), Table([source.to_owned(), to_schema, to_table]));
            let key = keys.entry((from.clone(), name)).or_insert(ForeignKey { from, to, columns: Vec::new() });
            key.columns.push((column, to_column));
        }
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let sql = "SELECT schema, \"table\", name FROM greylag.system.columns WHERE source = $1 AND NOT readable";
        let unreadable: BTreeSet<[String; 3]> = self.list(sql, &[json!(source)]).await?.into_iter().collect();
        let can_read = |Table([_, schema, table]): &Table, column: &String| {
            !unreadable.contains(&[schema, table, column].map(String::clone))
        };
        keys.retain(|_, key| key.columns.iter().all(|(from, to)| can_read(&key.from, from) && can_read(&key.to, to)));
        Ok(keys.into_values().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str) -> Table {
        Table(["s", "p", name].map(str::to_owned))
    }

    #[test]
    fn paths_follow_keys_in_both_directions() {
        let key = |from, column: &str, to| ForeignKey {
            from: table(from),
            to: table(to),
            columns: vec![(column.to_owned(), "id".to_owned())],
        };
        let keys =
            [key("orders", "buyer", "people"), key("orders", "seller", "people"), key("lines", "order", "orders")];
        let paths = list_paths(&keys, &table("lines"), 5);
        let to_people = "JOIN s.p.orders AS t1 ON t1.id = t0.\"order\" JOIN s.p.people AS t2 ON t2.id = t1.buyer";
        assert_eq!((paths.len(), paths[1].sql.as_str(), paths[1].multiplies_rows), (2, to_people, false));
        let paths = list_paths(&keys, &table("people"), 1);
        let found: Vec<_> = paths.iter().map(|path| (path.sql.as_str(), path.multiplies_rows)).collect();
        let join = "JOIN s.p.orders AS t1 ON t1";
        assert_eq!(found, [(&*format!("{join}.buyer = t0.id"), true), (&*format!("{join}.seller = t0.id"), true)]);
        assert_eq!(list_paths(&[key("people", "boss", "people")], &table("people"), 9).len(), 2);
    }
}
