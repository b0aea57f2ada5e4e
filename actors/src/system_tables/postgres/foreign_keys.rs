//! Rows of `pg_catalog` and `information_schema` about foreign keys.

use greylag_protocol::{
    name::dotted,
    postgres::{DATABASE, REFERENTIAL_ACTIONS},
};

use super::{
    objects::{Constraint, Key, Object, Objects},
    values::{Row, row},
};

/// The rows that foreign keys add to a table of either schema.
pub(super) fn list_rows(table: &str, objects: &Objects) -> Vec<Row> {
    let links = objects.foreign_keys.iter().map(|constraint| Link {
        constraint,
        from: &objects.tables[constraint.reference.from],
        to: &objects.tables[constraint.reference.to],
    });
    match table {
        "pg_constraint" => links.map(|link| link.describe_constraint()).collect(),
        "pg_object_definitions" => {
            links.map(|link| row! { oid: link.constraint.oid, part: 0, definition: link.write_definition() }).collect()
        }
        "table_constraints" => {
            let kind =
                row! { constraint_type: "FOREIGN KEY", is_deferrable: "NO", initially_deferred: "NO", enforced: "YES" };
            links.map(|link| link.add_names(link.from, kind.clone())).collect()
        }
        "referential_constraints" => links.map(|link| link.describe_reference()).collect(),
        "key_column_usage" => links.flat_map(|link| link.list_columns(link.from, 0)).collect(),
        "constraint_column_usage" => links.flat_map(|link| link.list_columns(link.to, 1)).collect(),
        "foreign_key_columns" => links.flat_map(|link| link.list_pairs()).collect(),
        _ => Vec::new(),
    }
}

/// A foreign key with its two tables.
struct Link<'a> {
    constraint: &'a Constraint<'a>,
    from: &'a Object<'a>,
    to: &'a Object<'a>,
}

impl Link<'_> {
    /// The key that is referred to. `None` if its columns may be NULL.
    fn find_key(&self) -> Option<&Key> {
        let referenced = &self.constraint.numbers[1];
        self.to.keys.iter().find(|key| {
            key.columns.len() == referenced.len() && key.columns.iter().all(|(number, _)| referenced.contains(number))
        })
    }

    fn describe_constraint(&self) -> Row {
        let (key, [own, referenced]) = (self.constraint.reference.key, self.constraint.numbers.clone());
        let find_letter = |action: &str| {
            REFERENTIAL_ACTIONS.iter().find(|(_, name)| *name == action).map_or("a", |(letter, _)| *letter)
        };
        row! {
            oid: self.constraint.oid, conname: key.name.as_str(), connamespace: self.from.namespace, contype: "f",
            convalidated: true, conrelid: self.from.oid, conindid: self.find_key().map_or(0, |key| key.index_oid),
            confrelid: self.to.oid, confupdtype: find_letter(&key.on_update), confdeltype: find_letter(&key.on_delete),
            confmatchtype: "s", conislocal: true, connoinherit: true, conkey: own, confkey: referenced,
        }
    }

    fn write_definition(&self) -> String {
        let key = self.constraint.reference.key;
        let (own, referenced): (Vec<_>, Vec<_>) =
            key.columns.iter().map(|(own, referenced)| (dotted([own.as_str()]), dotted([referenced.as_str()]))).unzip();
        let table = dotted([self.to.schema.as_str(), &key.referenced_table]);
        let mut text = format!("FOREIGN KEY ({}) REFERENCES {table}({})", own.join(", "), referenced.join(", "));
        for (event, action) in [("UPDATE", &key.on_update), ("DELETE", &key.on_delete)] {
            if action != "NO ACTION" {
                text.push_str(&format!(" ON {event} {action}"));
            }
        }
        text
    }

    fn describe_reference(&self) -> Row {
        let key = self.constraint.reference.key;
        let mut row =
            row! { match_option: "NONE", update_rule: key.on_update.as_str(), delete_rule: key.on_delete.as_str() };
        if let Some(unique) = self.find_key() {
            row.extend(row! {
                unique_constraint_catalog: DATABASE, unique_constraint_schema: self.to.schema.as_str(),
                unique_constraint_name: unique.name.as_str(),
            });
        }
        self.add_names(self.from, row)
    }

    /// `side` is 0 for the columns that refer, and 1 for those that they refer to.
    fn list_columns(&self, table: &Object, side: usize) -> Vec<Row> {
        let columns = self.constraint.reference.key.columns.iter().zip(&self.constraint.numbers[1]);
        let rows = (1..).zip(columns).map(|(position, ((own, referenced), number))| {
            let in_key =
                self.find_key().and_then(|key| (1..).zip(&key.columns).find(|(_, column)| column.0 == *number));
            let row = row! {
                column_name: [own, referenced][side].as_str(), ordinal_position: position,
                position_in_unique_constraint: in_key.map_or(position, |(position, _)| position),
            };
            self.add_names(table, row)
        });
        rows.collect()
    }

    /// Each column with the one that it refers to, by the names that the source has.
    fn list_pairs(&self) -> Vec<Row> {
        let (key, name) = (self.constraint.reference.key, &self.from.known.name);
        let rows = (1..).zip(&key.columns).map(|(position, (own, referenced))| {
            row! {
                source: name.source.as_str(), schema: name.schema.as_str(), table: name.table.as_str(),
                name: key.name.as_str(), position: position, column: own.as_str(),
                referenced_schema: key.referenced_schema.as_str(), referenced_table: key.referenced_table.as_str(),
                referenced_column: referenced.as_str(), on_update: key.on_update.as_str(),
                on_delete: key.on_delete.as_str(),
            }
        });
        rows.collect()
    }

    fn add_names(&self, table: &Object, mut row: Row) -> Row {
        row.extend(row! {
            constraint_catalog: DATABASE, constraint_schema: self.from.schema.as_str(),
            constraint_name: self.constraint.reference.key.name.as_str(), table_catalog: DATABASE,
            table_schema: table.schema.as_str(), table_name: table.known.name.table.as_str(),
        });
        row
    }
}
