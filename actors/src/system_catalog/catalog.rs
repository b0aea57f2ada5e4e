//! Declares the tables of the catalog: tables, columns, views, terms, dashboards, and the relations between them.

use super::{column::UnixMs, declaration::declare_table};

declare_table! {
    /// Each row is a table, view or system table that the reader may know of. Administrators also get a row for each
    /// source whose tables could not be read.
    TABLES = "tables";

    struct TablesRow {
        /// The name of the table's source. It is `greylag` for views and system tables.
        source: String,
        /// The table's schema within its source. It is empty in the row of a source.
        schema: String,
        /// The name of the table. It is empty in the row of a source.
        name: String,
        /// The kind of row: `table`, `view`, `system`, or `source` for a source whose tables could not be read.
        kind: &'static str,
        /// The source's estimate of the number of rows. It is NULL if there is none, or if the reader may not see all
        /// rows.
        rows: Option<u64>,
        /// The source's estimate of the size in bytes. It is NULL if there is none, or if the reader may not see all
        /// values.
        bytes: Option<u64>,
        /// The number of columns that the reader can name.
        columns: u32,
        /// The columns of the primary key, separated by commas. It is NULL if there is no key, or if one of its columns
        /// is hidden from the reader.
        primary_key: Option<String>,
        /// The columns that are left out because their types are not supported, or the error of a source. It is NULL if
        /// there is neither.
        error: Option<String>,
        /// The declared description of the table, or else the comment of its source or view. It is NULL if there is
        /// neither.
        comment: Option<String>,
        /// The contact that the table's contract or else its description names. It is NULL if there is none.
        owner: Option<String>,
        /// The glossary terms that describe the table, separated by commas.
        terms: String,
        /// True if the reader may select from the table.
        readable: bool,
        /// The ids of the policies that limit the reader's rows, separated by commas. It is NULL if no policy does.
        filtered_by: Option<String>,
    }
}

declare_table! {
    /// Each row is a column that the reader can name, in a table of `system.tables`. Hidden columns and those of
    /// unsupported types are left out.
    COLUMNS = "columns";

    struct ColumnsRow {
        /// The name of the table's source. It is `greylag` for views and system tables.
        source: String,
        /// The table's schema within its source.
        schema: String,
        /// The name of the column's table.
        table: String,
        /// The name of the column.
        name: String,
        /// The column's position among those that the reader can name, starting at 1.
        position: u32,
        /// The column's Arrow type, such as `Int64` or `Utf8`.
        arrow_type as "type": String,
        /// The column's type as its source names it. It is NULL if the source names none, and for views and system
        /// tables.
        source_type: Option<String>,
        /// True if the column may contain NULL.
        nullable: bool,
        /// The column's position in the primary key, starting at 1. It is NULL for other columns, and if a column of
        /// the key is hidden from the reader.
        primary_key: Option<u32>,
        /// The column's tags, separated by commas. A materialized view inherits the tags of all that it has read.
        tags: String,
        /// True if the reader gets masked values, in some rows at least.
        masked: bool,
        /// The declared description of the column, or else its source's comment, or the built-in description of a
        /// system column. It is NULL if there is none.
        comment: Option<String>,
        /// The contact that the column's description names. It is NULL if there is none.
        owner: Option<String>,
        /// The glossary terms that describe the column, separated by commas.
        terms: String,
        /// The masks that apply to the reader, such as `hash` or `partial:1*2`, separated by commas. It is NULL if the
        /// column is not masked.
        mask: Option<String>,
        /// The ids of the policies that mask the column for the reader, separated by commas. It is NULL if no policy
        /// does.
        masked_by: Option<String>,
        /// A mark that tells another mesh how an enum, a `uuid` or a similar type compares. It is NULL for other types
        /// and for masked columns.
        logical_type: Option<String>,
        /// Whether the reader may select the column. It is false for one that the reader may only describe.
        readable: bool,
    }
}

declare_table! {
    /// Each row is a declared view of which the reader may know every table.
    VIEWS = "views";

    struct ViewsRow {
        /// The name of the view within the schema `views`.
        name: String,
        /// The version of the declaration, which grows with each change.
        version: u64,
        /// The description of the view. It is NULL if there is none.
        description: Option<String>,
        /// The view's measures as `name = expression`, one on each line.
        measures: String,
        /// The view's query. It is NULL unless the reader is an administrator.
        sql: Option<String>,
        /// The id of the owner with whose rights the view runs. It is NULL unless the view is shared.
        shared_by: Option<String>,
        /// Why a shared view has no owner any more. It is NULL if it has one, and unless the reader is an
        /// administrator.
        problem: Option<String>,
    }
}

declare_table! {
    /// Each row is a term of the [glossary](catalog.md).
    TERMS = "terms";

    struct TermsRow {
        /// The term that is defined.
        name: String,
        /// The version of the declaration, which grows with each change.
        version: u64,
        /// The meaning of the term.
        definition: String,
        /// The contact for questions about the term. It is NULL if there is none.
        owner: Option<String>,
    }
}

declare_table! {
    /// Each row is a panel of a [dashboard](console.md#dashboards). A reader who is no administrator gets a panel only
    /// if it may know of all that the panel's query names.
    DASHBOARDS = "dashboards";

    struct DashboardsRow {
        /// The name of the dashboard.
        name: String,
        /// The version of the declaration, which grows with each change. It is 0 for the built-in dashboard.
        version: u64,
        /// The title of the dashboard. It is NULL if there is none.
        title: Option<String>,
        /// The description of the dashboard. It is NULL if there is none.
        description: Option<String>,
        /// The panel's position among those that the reader gets, starting at 1.
        position: u32,
        /// The title of the panel.
        panel: String,
        /// The way in which the panel draws its result: `table`, `number`, `line` or `bar`.
        chart: &'static str,
        /// The width of the panel in twelfths of the page.
        width: u32,
        /// The panel's query, which runs with the rights of whoever views it.
        sql: String,
    }
}

declare_table! {
    /// Each row is an edge in one [graph](catalog.md#relations) of sources, tables, columns, views, dashboards,
    /// terms and readers. It leads from what is used to what uses it, and the reader may know of both ends.
    RELATIONS = "relations";

    struct RelationsRow {
        /// The kind of object at which the edge begins: `source`, `table`, `view`, `system`, `column` or `term`.
        from_kind: &'static str,
        /// The full name of the object at which the edge begins.
        from_name: String,
        /// The kind of edge: `contains`, `referenced by`, `feeds`, `flows into`, `shown in`, `describes` or `read by`.
        /// Only administrators see who else has read a table.
        relation: &'static str,
        /// The kind of object at which the edge ends: `source`, `table`, `view`, `system`, `column`, `dashboard` or
        /// `principal`.
        to_kind: &'static str,
        /// The full name of the object at which the edge ends.
        to_name: String,
        /// The columns of a foreign key, the column that a term describes, the organisation of a principal, or whether
        /// a column is `copied`, `computed` or `aggregated`. It is NULL for other edges.
        detail: Option<String>,
        /// The time of the principal's latest read in the history, to within an hour. It is NULL unless `relation` is
        /// `read by`.
        at: Option<UnixMs>,
    }
}

declare_table! {
    /// Each row is a table or view that a [statement has created](writing.md), and that the reader may know of.
    WRITTEN_TABLES = "written_tables";

    struct WrittenTablesRow {
        /// The name of its source.
        source: String,
        /// Its schema within that source.
        schema: String,
        /// The name of the table or view.
        name: String,
        /// What it is: `table`, `view` or `materialized view`.
        kind: String,
        /// The id of the principal that has created it.
        owner: String,
        /// Those with whom it is shared, separated by commas. It is NULL if there are none, and for all readers but its
        /// owner and administrators.
        readers: Option<String>,
        /// The folder of its Delta table within the source's path. It is NULL for a view, and for all readers but its
        /// owner and administrators.
        folder: Option<String>,
    }
}
