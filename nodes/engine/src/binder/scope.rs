//! The relations, columns, aliases and windows that an expression can name. `names` searches them.

use std::{rc::Rc, sync::Arc};

use datafusion::{
    common::{Column, DFSchema, DFSchemaRef},
    logical_expr::{Expr, LogicalPlan, SortExpr, WindowFrame},
    sql::sqlparser::ast::{Ident, TableFactor},
};

use crate::sql::markers::Exclusion;

/// A column under the name that the statement knows it by.
#[derive(Clone)]
pub(super) struct NamedColumn {
    pub(super) name: Rc<str>,
    /// An expression over the plan's columns. For a column of `FULL JOIN .. USING`, it reads both sides.
    pub(super) value: Expr,
}

/// Identifies an item of FROM by its address in the syntax tree.
pub(super) type RelationId = *const TableFactor;

/// An item of FROM that has a name.
#[derive(Clone)]
pub(super) struct Relation {
    pub(super) id: RelationId,
    pub(super) name: Rc<str>,
    /// The source and schema that may stand before the name. Only a table without an alias has them.
    pub(super) prefixes: Rc<[String]>,
    pub(super) columns: Rc<[NamedColumn]>,
    /// The names that a table's columns had before an alias renamed them. Its whole row keeps these.
    pub(super) member_names: Rc<[Rc<str>]>,
    /// Whether it is a function with one column, for which its name stands too.
    pub(super) is_scalar: bool,
    /// Whether it is a table within a sub-query without an alias, whose name yields to that of any other relation.
    pub(super) is_implied: bool,
    /// Whether an outer join may put NULLs in its place.
    pub(super) may_be_missing: bool,
    /// A column that is NULL exactly where an outer join has done so, and false elsewhere.
    pub(super) marker: Option<Expr>,
}

impl Relation {
    pub(super) fn new(id: RelationId, name: &str, columns: Rc<[NamedColumn]>) -> Self {
        let prefixes = Rc::default();
        Self {
            id,
            name: name.into(),
            prefixes,
            columns,
            member_names: Rc::default(),
            is_scalar: false,
            is_implied: false,
            may_be_missing: false,
            marker: None,
        }
    }
}

/// The names that one or more items of FROM provide.
#[derive(Clone)]
pub(super) struct Namespace {
    pub(super) relations: Vec<Relation>,
    /// The columns that need no table's name, in the order of `*`. They are kept in runs, which joins share.
    pub(super) column_runs: Vec<Rc<[NamedColumn]>>,
    /// The primary key of each table that has one.
    pub(super) primary_keys: Vec<Rc<[Column]>>,
    pub(super) schema: DFSchemaRef,
}

impl Default for Namespace {
    fn default() -> Self {
        Self::without_names(Arc::new(DFSchema::empty()))
    }
}

impl Namespace {
    pub(super) fn without_names(schema: DFSchemaRef) -> Self {
        Self { relations: Vec::new(), column_runs: Vec::new(), primary_keys: Vec::new(), schema }
    }

    pub(super) fn list_columns(&self) -> impl Iterator<Item = &NamedColumn> + Clone {
        self.column_runs.iter().flat_map(|run| run.iter())
    }

    /// Adds the names of another namespace. The schema has the columns of both.
    pub(super) fn append(&mut self, other: &Self, schema: DFSchemaRef) {
        self.relations.extend_from_slice(&other.relations);
        self.column_runs.extend_from_slice(&other.column_runs);
        self.primary_keys.extend_from_slice(&other.primary_keys);
        self.schema = schema;
    }
}

/// One or more items of FROM, after binding.
pub(super) struct Input {
    pub(super) plan: LogicalPlan,
    pub(super) namespace: Namespace,
    /// The order that a sub-query, CTE or view has given to its rows. The plan need not return them in it.
    pub(super) order: Vec<SortExpr>,
}

/// The part of a query in which an expression stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clause {
    From,
    JoinCondition,
    Where,
    GroupBy,
    Having,
    /// The select list, ORDER BY and DISTINCT ON.
    SelectList,
    Qualify,
    ResultOrder,
    Limit,
    Values,
    Aggregate,
    Window,
}

impl Clause {
    pub(super) fn allows_aggregates(self) -> bool {
        matches!(self, Self::Having | Self::SelectList | Self::Qualify | Self::Window)
    }

    pub(super) fn allows_windows(self) -> bool {
        matches!(self, Self::SelectList | Self::Qualify)
    }

    pub(super) fn allows_set_functions(self) -> bool {
        matches!(self, Self::SelectList | Self::GroupBy | Self::From)
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::From => "FROM",
            Self::JoinCondition => "the condition of a join",
            Self::Where => "WHERE",
            Self::GroupBy => "GROUP BY",
            Self::Having => "HAVING",
            Self::SelectList => "the select list",
            Self::Qualify => "QUALIFY",
            Self::ResultOrder => "the ORDER BY of a set operation or of VALUES",
            Self::Limit => "LIMIT or OFFSET",
            Self::Values => "VALUES",
            Self::Aggregate => "an aggregate",
            Self::Window => "a window function",
        }
    }
}

/// A window, with everything that it takes from a named one.
#[derive(Clone, Default)]
pub(super) struct Window {
    pub(super) partition_by: Vec<Expr>,
    pub(super) order_by: Vec<SortExpr>,
    pub(super) frame: Option<WindowFrame>,
    pub(super) exclusion: Option<Exclusion>,
}

/// An item of the select list that is computed once for all its uses.
pub(super) struct SharedItem {
    /// The item's position in the list, counted from 1.
    pub(super) number: usize,
    pub(super) call: Expr,
}

/// What one query adds to the names of the queries around it.
pub(super) struct Scope {
    pub(super) namespace: Namespace,
    pub(super) clause: Clause,
    /// The select list, once it is bound.
    pub(super) outputs: Rc<[NamedColumn]>,
    /// Whether a name of the select list hides a column of FROM.
    pub(super) prefers_outputs: bool,
    pub(super) windows: Vec<(String, Window)>,
    pub(super) shared_items: Vec<SharedItem>,
    /// See [`Input::order`].
    pub(super) input_order: Vec<SortExpr>,
    /// The aggregates of this query that stand in its sub-queries, under the names by which these read them.
    pub(super) lent_aggregates: Vec<NamedColumn>,
    /// The columns that are named where they have to be grouped, each as it was written.
    pub(super) mentions: Vec<(Expr, Vec<Ident>)>,
    /// Counts the names that have been resolved in this scope.
    pub(super) uses: usize,
}

impl Scope {
    pub(super) fn new(namespace: Namespace, clause: Clause) -> Self {
        Self {
            namespace,
            clause,
            outputs: Rc::default(),
            prefers_outputs: false,
            windows: Vec::new(),
            shared_items: Vec::new(),
            input_order: Vec::new(),
            lent_aggregates: Vec::new(),
            mentions: Vec::new(),
            uses: 0,
        }
    }
}
