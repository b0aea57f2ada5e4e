//! The macro that declares a system table, and what a declaration yields: the Arrow schema, batches of rows, and the
//! descriptions for `system.columns` and `docs/system-tables.md`.

use std::{marker::PhantomData, sync::Arc};

use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};
use greylag_protocol::{MeshError, Result};

use super::{
    batch::BatchBuilder,
    column::{Cell, Column},
};
use crate::deprecated::resolve_column;

/// Declares a system table as a constant of the type [`Table`], and the struct of its rows.
///
/// ```text
/// declare_table! {
///     /// Each row is a member of the mesh.
///     NODES = "nodes";
///
///     struct NodesRow {
///         /// The type of the node.
///         node_type as "type": String,
///         /// The address of the node's gateway. It is NULL if the node has none.
///         gateway: Option<String>,
///         @deprecated door: Option<String>,
///     }
/// }
///
/// declare_table! {
///     /// This table has the history of `system.nodes`.
///     NODE_HISTORY = "node_history", history of NODES: NodesRow;
/// }
/// ```
///
/// Users read the doc comments: that of the table in the manual, and those of the fields also in `system.columns`. A
/// field's Rust type determines the column's type, and `Option` makes it nullable. `as` names a column whose name is
/// no good name for a field. A `@deprecated` column has no field: it repeats the column that
/// [`greylag_protocol::deprecated::ALIASES`] names.
macro_rules! declare_table {
    (
        $(#[doc = $table_doc:literal])+
        $table:ident = $name:literal;

        struct $row:ident {
            $(
                $(#[doc = $doc:literal])+
                $field:ident $(as $column:literal)?: $type:ty,
                $(@deprecated $alias:ident: $alias_type:ty,)*
            )+
        }
    ) => {
        #[doc = concat!("A row of `system.", $name, "`.")]
        pub struct $row {
            $($(#[doc = $doc])+ pub $field: $type,)+
        }

        impl $crate::system_catalog::declaration::Row for $row {
            fn list_cells(&self) -> Vec<$crate::system_catalog::column::Cell<'_>> {
                use $crate::system_catalog::column::Value;
                vec![$(self.$field.to_cell()),+]
            }
        }

        $(#[doc = $table_doc])+
        pub const $table: $crate::system_catalog::declaration::Table<$row> = {
            use $crate::system_catalog::{
                column::Value,
                declaration::{Declaration, Table},
            };
            Table::new(Declaration {
                name: $name,
                parent: None,
                #[cfg(test)]
                description: concat!($($table_doc),+),
                columns: &[$(
                    (declare_table!(@name $field $($column)?), <$type>::KIND, <$type>::IS_NULLABLE),
                    $((stringify!($alias), <$alias_type>::KIND, <$alias_type>::IS_NULLABLE),)*
                )+],
                column_descriptions: &[$((declare_table!(@name $field $($column)?), concat!($($doc),+)),)+],
            })
        };
    };
    (
        $(#[doc = $table_doc:literal])+
        $table:ident = $name:literal, history of $parent:ident: $row:ident;
    ) => {
        $(#[doc = $table_doc])+
        pub const $table: $crate::system_catalog::declaration::Table<$row> = {
            use $crate::system_catalog::declaration::{Declaration, Table};
            let parent: Table<$row> = $parent;
            Table::new(Declaration {
                name: $name,
                parent: Some(parent.declaration.name),
                #[cfg(test)]
                description: concat!($($table_doc),+),
                ..parent.declaration
            })
        };
    };
    (@name $field:ident) => {
        stringify!($field)
    };
    (@name $field:ident $column:literal) => {
        $column
    };
}
pub(super) use declare_table;

/// A row of a system table. Only `declare_table!` implements this trait.
pub trait Row {
    /// Lists the values of the fields in the order of their columns.
    fn list_cells(&self) -> Vec<Cell<'_>>;
}

/// A system table whose rows have the type `R`.
pub struct Table<R> {
    pub(super) declaration: Declaration,
    row: PhantomData<fn(R)>,
}

impl<R: Row> Table<R> {
    pub(super) const fn new(declaration: Declaration) -> Self {
        Self { declaration, row: PhantomData }
    }

    /// Builds a batch of this table from its rows.
    pub fn build_batch(&self, rows: impl IntoIterator<Item = R>) -> Result<RecordBatch> {
        let mut builder = self.declaration.begin_batch();
        for row in rows {
            builder.append(&row.list_cells())?;
        }
        self.declaration.finish_batch(builder)
    }
}

/// What is declared about a system table, apart from the Rust type of its rows.
#[derive(Debug, Clone, Copy)]
pub struct Declaration {
    /// The table's name within the schema `system`.
    pub name: &'static str,
    /// The table whose history this one has. Policies treat a history table as a partition of its parent, so it never
    /// shows more than the parent does.
    pub parent: Option<&'static str>,
    /// The table's doc comment, from which a test writes the manual.
    #[cfg(test)]
    pub description: &'static str,
    /// All columns of the row type, including the deprecated ones.
    pub columns: &'static [Column],
    /// The column name and the doc comment of each field.
    pub column_descriptions: &'static [(&'static str, &'static str)],
}

impl Declaration {
    /// Returns the table's columns. A history table has none of its parent's deprecated columns.
    pub fn schema(&self) -> SchemaRef {
        let mut fields = Vec::with_capacity(self.columns.len());
        for (name, kind, is_nullable) in self.columns {
            if self.parent.is_none() || !self.is_deprecated(name) {
                fields.push(Field::new(*name, kind.arrow(), *is_nullable));
            }
        }
        Arc::new(Schema::new(fields))
    }

    /// Returns the description of a column, or `None` if the row type has no such column.
    pub fn describe_column(&self, column: &str) -> Option<String> {
        let current = self.find_current_name(column);
        if current != column {
            return Some(format!("This column is a deprecated name of `{current}`."));
        }
        let (_, description) = self.column_descriptions.iter().find(|(name, _)| *name == column)?;
        Some(description.trim().to_owned())
    }

    pub fn is_deprecated(&self, column: &str) -> bool {
        self.find_current_name(column) != column
    }

    fn find_current_name<'a>(&self, column: &'a str) -> &'a str {
        resolve_column(self.parent.unwrap_or(self.name), column)
    }

    fn begin_batch(&self) -> BatchBuilder {
        let mut columns = self.columns.to_vec();
        columns.retain(|(name, ..)| !self.is_deprecated(name));
        BatchBuilder::new(&columns)
    }

    /// Makes the batch, in which a deprecated column shares the array of the current one.
    fn finish_batch(&self, builder: BatchBuilder) -> Result<RecordBatch> {
        let built = builder.finish();
        let schema = self.schema();
        let names = schema.fields().iter().map(|field| self.find_current_name(field.name()));
        let arrays = names.filter_map(|name| built.get(name).cloned()).collect();
        RecordBatch::try_new(schema, arrays)
            .map_err(|_| MeshError::internal(format!("a row of `system.{}` does not fit its columns", self.name)))
    }
}
