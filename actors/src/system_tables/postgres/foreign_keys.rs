//! Makes the rows of `pg_catalog` and `information_schema` about foreign keys.

use greylag_protocol::{
    name::{dotted, part},
    postgres::{DATABASE, REFERENTIAL_ACTIONS},
};

use super::{
    objects::{Constraint, Key, Object, Objects},
    values::{Row, row},
};

/// Lists the rows that foreign keys add to a table of either schema.
pub(super) fn list_rows(table: &str, objects: &Objects) -> Vec<Row> {
    let links = objects.foreign_keys.iter().map(|constraint| Link {
        constraint,
        from: &objects.tables[constraint.reference.from],
        to: &objects.tables[constraint.reference.to],
    });
    match table {
        "pg_constraint" => links.map(|link| link.describe_constraint()).collect(),
        "pg_object_definitions" => links.map(|link| link.describe_definition()).collect(),
        "table_constraints" => links.map(|link| link.describe_table_constraint()).collect(),
        "referential_constraints" => links.map(|link| link.describe_reference()).collect(),
        "key_column_usage" => links.flat_map(|link| link.list_columns(Side::Own)).collect(),
        "constraint_column_usage" => links.flat_map(|link| link.list_columns(Side::Referenced)).collect(),
        "foreign_key_columns" => links.flat_map(|link| link.list_pairs()).collect(),
        _ => Vec::new(),
    }
}

/// One of the two tables of a foreign key.
#[derive(Clone, Copy)]
enum Side {
    /// The table that has the key.
    Own,
    /// The table that the key refers to.
    Referenced,
}

/// A foreign key with its two tables.
struct Link<'a> {
    constraint: &'a Constraint<'a>,
    from: &'a Object<'a>,
    to: &'a Object<'a>,
}

impl Link<'_> {
    /// Finds the unique key that is referred to. There is none if its columns may be NULL.
    fn find_key(&self) -> Option<&Key> {
        let referenced = &self.constraint.referenced_numbers;
        self.to.keys.iter().find(|key| {
            key.columns.len() == referenced.len()
                && key.columns.iter().all(|column| referenced.contains(&column.number))
        })
    }

    fn describe_constraint(&self) -> Row {
        let key = self.constraint.reference.key;
        let find_letter = |action: &str| {
            REFERENTIAL_ACTIONS.iter().find(|(_, name)| *name == action).map_or("a", |(letter, _)| *letter)
        };
        row! {
            oid: self.constraint.oid,
            conname: key.name.as_str(),
            connamespace: self.from.namespace,
            contype: "f",
            convalidated: true,
            conrelid: self.from.oid,
            conindid: self.find_key().map_or(0, |key| key.index_oid),
            confrelid: self.to.oid,
            confupdtype: find_letter(&key.on_update),
            confdeltype: find_letter(&key.on_delete),
            confmatchtype: "s",
            conislocal: true,
            connoinherit: true,
            conkey: self.constraint.own_numbers.clone(),
            confkey: self.constraint.referenced_numbers.clone(),
        }
    }

    fn describe_table_constraint(&self) -> Row {
        let row = row! {
            constraint_type: "FOREIGN KEY",
            is_deferrable: "NO",
            initially_deferred: "NO",
            enforced: "YES",
        };
        self.add_names(self.from, row)
    }

    fn describe_definition(&self) -> Row {
        row! { oid: self.constraint.oid, part: 0, definition: self.write_definition() }
    }

    /// Writes the key as in `CREATE TABLE`.
    fn write_definition(&self) -> String {
        let key = self.constraint.reference.key;
        let own: Vec<_> = key.columns.iter().map(|(own, _)| part(own)).collect();
        let referenced: Vec<_> = key.columns.iter().map(|(_, referenced)| part(referenced)).collect();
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
                unique_constraint_catalog: DATABASE,
                unique_constraint_schema: self.to.schema.as_str(),
                unique_constraint_name: unique.name.as_str(),
            });
        }
        self.add_names(self.from, row)
    }

    /// Lists the key's columns in one of its tables.
    fn list_columns(&self, side: Side) -> Vec<Row> {
        let table = match side {
            Side::Own => self.from,
            Side::Referenced => self.to,
        };
        let pairs = self.constraint.reference.key.columns.iter().zip(&self.constraint.referenced_numbers);
        let mut rows = Vec::new();
        for (position, ((own, referenced), referenced_number)) in (1..).zip(pairs) {
            let name = match side {
                Side::Own => own,
                Side::Referenced => referenced,
            };
            let position_in_key = self.find_position_in_key(*referenced_number).unwrap_or(position);
            let row = row! {
                column_name: name.as_str(),
                ordinal_position: position,
                position_in_unique_constraint: position_in_key,
            };
            rows.push(self.add_names(table, row));
        }
        rows
    }

    /// Finds the position of a referenced column in the unique key that is referred to, starting at 1.
    fn find_position_in_key(&self, number: i64) -> Option<i64> {
        let index = self.find_key()?.columns.iter().position(|column| column.number == number)?;
        Some(index as i64 + 1)
    }

    /// Lists each column with the one that it refers to, by the names that the source uses.
    fn list_pairs(&self) -> Vec<Row> {
        let key = self.constraint.reference.key;
        let name = &self.from.known.name;
        let rows = (1..).zip(&key.columns).map(|(position, (own, referenced))| {
            row! {
                source: name.source.as_str(),
                schema: name.schema.as_str(),
                table: name.table.as_str(),
                name: key.name.as_str(),
                position: position,
                column: own.as_str(),
                referenced_schema: key.referenced_schema.as_str(),
                referenced_table: key.referenced_table.as_str(),
                referenced_column: referenced.as_str(),
                on_update: key.on_update.as_str(),
                on_delete: key.on_delete.as_str(),
            }
        });
        rows.collect()
    }

    /// Adds the columns that name the key and one of its tables.
    fn add_names(&self, table: &Object, mut row: Row) -> Row {
        row.extend(row! {
            constraint_catalog: DATABASE,
            constraint_schema: self.from.schema.as_str(),
            constraint_name: self.constraint.reference.key.name.as_str(),
            table_catalog: DATABASE,
            table_schema: table.schema.as_str(),
            table_name: table.name(),
        });
        row
    }
}
