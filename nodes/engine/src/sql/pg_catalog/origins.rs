//! Finds out which names of a statement stand for tables and columns of PostgreSQL's catalog. A user's table, a common
//! table or an alias may have the same names, so no rewrite goes by a name alone.

use std::{collections::HashMap, ops::ControlFlow};

use datafusion::sql::{
    planner::object_name_to_table_reference,
    sqlparser::{
        ast::{Expr, Ident, ObjectName, Statement, TableFactor, Visit, Visitor},
        tokenizer::Span,
    },
};
use greylag_ports::postgres_catalog::schema_of;
use greylag_protocol::Result;

use super::{
    forms::{Form, check_type_name, find_form},
    own_name,
    tracing::{Column, Relation, Resolver, Scope, find_tag, split_name, trace_names},
};
use crate::{catalog::system, sql::ast::name_parts, trees::visit};

/// What is special about a column of the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    ConstraintKind,
    RelationKind,
    TypeKind,
    /// The name of a function. PostgreSQL stores its oid, with 0 for none.
    Function,
    /// `pg_proc.oid`.
    FunctionOid,
    /// An `int2vector`: the first element is `[0]`, and clients read it as `1 2 3`.
    Vector,
    /// The columns of a constraint.
    Key,
    /// Always NULL.
    Absent,
    /// `xmin` and the like, which every table of PostgreSQL has.
    Version,
    /// No column, but a function that PostgreSQL calls without brackets.
    Call,
    /// A result of `_pg_expandarray`.
    Element,
    /// A `regclass` or the like that a sub-query has made.
    Object(Form),
    Other,
}

fn classify_column(table: &str, column: &str) -> Option<Origin> {
    Some(match (table.strip_prefix("pg_catalog.")?, column) {
        ("pg_constraint", "contype") => Origin::ConstraintKind,
        ("pg_constraint", "conkey" | "confkey") => Origin::Key,
        ("pg_class", "relkind") => Origin::RelationKind,
        ("pg_type", "typtype") => Origin::TypeKind,
        ("pg_type", "typinput" | "typoutput" | "typreceive" | "typsend") => Origin::Function,
        ("pg_proc", "oid") => Origin::FunctionOid,
        ("pg_index", "indclass" | "indcollation" | "indkey" | "indoption") => Origin::Vector,
        ("pg_class", "reloptions") | ("pg_attribute", "attoptions") => Origin::Absent,
        _ => Origin::Other,
    })
}

/// A name at one place in the text.
type Place = (Span, String);

fn locate(name: &Ident) -> Place {
    (name.span, name.value.clone())
}

#[derive(Default)]
pub(super) struct Origins {
    columns: HashMap<Place, Origin>,
    /// With their schemas, such as `pg_catalog.pg_class`.
    tables: HashMap<Place, String>,
    has_user_tables: bool,
}

impl Origins {
    pub(super) fn find(statement: &mut Statement) -> Result<Self> {
        let mut origins = Self::default();
        trace_names(statement, &mut origins)?;
        Ok(origins)
    }

    /// The origin of an expression that is a column's name.
    pub(super) fn of_column(&self, expr: &Expr) -> Option<Origin> {
        self.columns.get(&locate(name_parts(expr)?.last()?)).copied()
    }

    /// The table of the catalog that a name in FROM stands for.
    pub(super) fn of_table(&self, name: &ObjectName) -> Option<&str> {
        self.tables.get(&locate(name.0.last()?.as_ident()?)).map(String::as_str)
    }

    /// Whether this is `pg_proc` in a statement that may look up the functions of types in it.
    pub(super) fn stands_for_type_functions(&self, name: &ObjectName) -> bool {
        self.of_table(name) == Some("pg_catalog.pg_proc")
            && self.columns.values().any(|origin| *origin == Origin::Function)
    }

    /// Whether a part of the statement may read a user's table, itself or through a common table.
    pub(super) fn may_read_user_tables(&self, tree: &impl Visit) -> bool {
        struct Search<'a>(&'a Origins);
        impl Visitor for Search<'_> {
            type Break = ();

            fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
                match factor {
                    TableFactor::Table { name, args: None, .. } if self.0.of_table(name).is_none() => {
                        ControlFlow::Break(())
                    }
                    _ => ControlFlow::Continue(()),
                }
            }
        }
        self.has_user_tables && visit(tree, &mut Search(self)).is_break()
    }
}

impl Resolver for Origins {
    type Tag = Origin;

    fn describe_table(&mut self, name: &ObjectName) -> Relation<Origin> {
        let table = object_name_to_table_reference(name.clone(), true).ok().and_then(|name| system(&name));
        let (Some(table), Some(own)) = (table, name.0.last().and_then(|part| part.as_ident())) else {
            self.has_user_tables = true;
            return Relation::unknown();
        };
        let relation = schema_of(&table).map_or_else(Relation::unknown, |schema| {
            let names = schema.fields().iter().map(|field| field.name().as_str());
            Relation::new(names.map(|name| Column { name: name.into(), tag: classify_column(&table, name) }).collect())
        });
        self.tables.insert(locate(own), table);
        relation
    }

    fn resolve_column(&mut self, parts: &mut [Ident], scopes: &[Scope<Origin>]) -> Result<()> {
        let (table, column) = split_name(parts);
        let origin = find_tag(scopes, table.as_deref(), &column)
            .or_else(|| is_version(scopes, table.as_deref()?, &column).then_some(Origin::Version))
            .or_else(|| is_bare_call(scopes, parts, &column).then_some(Origin::Call));
        if let (Some(name), Some(origin)) = (parts.last(), origin) {
            self.columns.insert(locate(name), origin);
        }
        Ok(())
    }

    fn check_expression(&self, expr: &Expr) -> Result<()> {
        check_type_name(expr)
    }

    fn tag_expression(&self, expr: &Expr) -> Option<Origin> {
        if is_expansion(expr) { Some(Origin::Element) } else { find_form(expr).map(Origin::Object) }
    }
}

/// Whether this calls `_pg_expandarray`.
pub(super) fn is_expansion(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if own_name(&call.name).as_deref() == Some("_pg_expandarray"))
}

fn is_version(scopes: &[Scope<Origin>], table: &str, column: &str) -> bool {
    let is_catalog = |table: &Relation<Origin>| {
        !table.is_open && table.columns().all(|known| known.tag.is_some() && *known.name != *column)
    };
    let innermost = || scopes.iter().rfind(|scope| scope.find_relations(Some(table)).next().is_some());
    ["cmax", "cmin", "xmax", "xmin"].contains(&column)
        && innermost().is_some_and(|scope| scope.find_relations(Some(table)).all(is_catalog))
}

/// A user's column of that name wins, and so does a table whose columns are not known yet.
fn is_bare_call(scopes: &[Scope<Origin>], parts: &[Ident], name: &str) -> bool {
    let lacks_column =
        |relation: &Relation<Origin>| !relation.is_open && relation.columns().all(|column| &*column.name != name);
    matches!((parts, name), ([Ident { quote_style: None, .. }], "current_role" | "current_schema"))
        && scopes.iter().flat_map(|scope| &scope.relations).all(lacks_column)
}
