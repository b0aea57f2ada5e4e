//! Lists the tables that a statement names. DataFusion's function for this visits each common table twice, which
//! doubles its work with each one that is nested in another.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use datafusion::{
    common::TableReference,
    sql::{
        planner::object_name_to_table_reference,
        sqlparser::{
            ast::{Expr, Query, Spanned, Statement, TableFactor, Visitor},
            tokenizer::Span,
        },
    },
};
use greylag_protocol::{MeshError, Result, diagnosis::Position};

use crate::{
    error::mesh_error,
    limits::spend_steps,
    sql::{ast::find_position, cte_scopes::CteScopes, row_types::find_row_type},
    trees::{into_flow, into_result, visit},
};

/// Steps that a table counts as, since it will be searched for in the catalog and decided about.
const TABLE_STEPS: usize = 1_000;

/// What a statement names in the catalog.
pub(crate) struct Names {
    /// The tables and the types of rows, without common tables and table functions. They are sorted and distinct.
    pub(crate) tables: Vec<TableReference>,
    pub(crate) has_row_type: bool,
}

impl Names {
    pub(super) fn of_table(table: TableReference) -> Self {
        Self { tables: vec![table], has_row_type: false }
    }
}

pub(crate) fn list_tables(statement: &Statement) -> Result<Names> {
    let mut tables = Tables::default();
    into_result(visit(statement, &mut tables))?;
    tables.found.extend(tables.row_types.clone());
    spend_steps(TABLE_STEPS * tables.found.len());
    Ok(Names { tables: tables.found.into_keys().collect(), has_row_type: !tables.row_types.is_empty() })
}

pub(super) fn find_table(statement: &Statement, table: &TableReference) -> Option<Position> {
    let mut tables = Tables::default();
    into_result(visit(statement, &mut tables)).ok()?;
    find_position(*tables.found.get(table).or(tables.row_types.get(table))?)
}

/// The names without a schema that a query reads and does not define itself.
pub(crate) fn list_free_names(query: &Query) -> BTreeSet<String> {
    let mut tables = Tables::default();
    // A name that is not valid has failed in `list_tables` already.
    let _ = visit(query, &mut tables);
    tables.found.keys().filter(|name| name.schema().is_none()).map(|name| name.table().to_owned()).collect()
}

#[derive(Default)]
struct Tables {
    /// Each table with the place at which it is first named.
    found: BTreeMap<TableReference, Span>,
    row_types: BTreeMap<TableReference, Span>,
    ctes: CteScopes,
}

impl Visitor for Tables {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<MeshError> {
        self.ctes.enter_query(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<MeshError> {
        self.ctes.leave_query();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<MeshError> {
        let Some(name) = find_row_type(expr) else { return ControlFlow::Continue(()) };
        let reference = object_name_to_table_reference(name.clone(), true).map_err(mesh_error);
        into_flow(reference.map(|reference| {
            self.row_types.entry(reference).or_insert_with(|| name.span());
        }))
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<MeshError> {
        let TableFactor::Table { name, args: None, .. } = factor else { return ControlFlow::Continue(()) };
        match object_name_to_table_reference(name.clone(), true) {
            Ok(TableReference::Bare { table }) if self.ctes.contains(&table) => {}
            Ok(table) => {
                self.found.entry(table).or_insert_with(|| name.span());
            }
            Err(error) => return ControlFlow::Break(mesh_error(error)),
        }
        ControlFlow::Continue(())
    }
}
