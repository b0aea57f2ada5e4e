//! Views: puts their queries in the place of their names, in the text of a statement, before anything else happens to
//! it. So a view is authorized, planned and cached as if its query had been written there.
//!
//! INVARIANT: what a view means does not depend on the statement around it, because its query is kept with the full
//! names of its tables.

mod measures;

use std::{collections::BTreeSet, ops::ControlFlow, sync::Arc};

use arrow::datatypes::Schema;
use datafusion::sql::{
    parser::Statement as DfStatement,
    planner::object_name_to_table_reference,
    sqlparser::ast::{
        DataType, Expr, Ident, ObjectName, ObjectNamePart, Query, Select, SetExpr, Statement, TableAlias, TableFactor,
        TableWithJoins, VisitorMut,
    },
};
use greylag_ports::planner::Catalog;
use greylag_protocol::{
    MeshError, Result,
    messages::control::TableName,
    schema::WireSchema,
    state::{VIEW_DEPTH_MAX, VIEWS_SCHEMA, View, ViewQuery, Views},
    versions::AsOf,
};

use self::measures::Measures;
use super::{
    ast::folded,
    cte_scopes::CteScopes,
    limits::text::Text,
    placeholders::number_placeholders,
    refusals::refuse_clauses,
    row_types::{fills_row_type, find_row_type},
    statement::one_statement,
};
use crate::{
    catalog::{MESH_CATALOG, resolve},
    error::{mesh_error, unsupported},
    limits::run_metered,
    trees::{into_flow, visit_mut},
};

/// All queries of views in one statement, bytes.
const BYTES_MAX: usize = 1 << 20;

/// The statement with the queries of the views that it names; `None` if it names none.
pub(crate) fn expanded(sql: &str, views: &Views) -> Result<Option<String>> {
    run_metered(sql.len() + BYTES_MAX, || {
        let mut statement = one_statement(Text::of(sql)?)?;
        let mut naming = Naming::new(views, Box::new(Expand));
        let Some(query) = query_of(&mut statement) else {
            return Ok(described(&statement).and_then(|name| naming.view(name)).map(|view| columns_of(&view.name)));
        };
        refuse_clauses(query)?;
        // The printed statement may have its clauses in another order.
        number_placeholders(query)?;
        match visit_mut(query, &mut naming) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) if naming.found.bytes == 0 => Ok(None),
            ControlFlow::Continue(()) => Ok(Some(statement.to_string())),
        }
    })
}

/// What the query of a view means. The columns are left to the planner.
pub(crate) fn query(sql: &str, catalog: &Catalog, views: &Views) -> Result<ViewQuery> {
    run_metered(sql.len(), || {
        let mut statement = one_statement(Text::of(sql)?)?;
        let invalid = || MeshError::invalid_resource("a view needs a query: `SELECT ...`");
        let DfStatement::Statement(inner) = &mut statement else { return Err(invalid()) };
        if !matches!(**inner, Statement::Query(_)) {
            return Err(invalid());
        }
        let mut naming = Naming::new(views, Box::new(Qualify(catalog)));
        if let ControlFlow::Break(error) = visit_mut(inner.as_mut(), &mut naming) {
            return Err(error);
        }
        let Found { tables, depth, .. } = naming.found;
        if depth >= VIEW_DEPTH_MAX {
            let message = format!("more than {VIEW_DEPTH_MAX} views would use each other");
            return Err(MeshError::invalid_resource(message));
        }
        let columns = WireSchema(Arc::new(Schema::empty()));
        Ok(ViewQuery { text: statement.to_string(), tables: tables.into_iter().collect(), depth: depth + 1, columns })
    })
}

/// The table that a statement describes.
fn described(statement: &DfStatement) -> Option<&ObjectName> {
    let DfStatement::Statement(inner) = statement else { return None };
    match inner.as_ref() {
        Statement::ExplainTable { table_name, .. } => Some(table_name),
        Statement::ShowColumns { show_options, .. } => show_options.show_in.as_ref()?.parent_name.as_ref(),
        _ => None,
    }
}

fn columns_of(view: &str) -> String {
    format!(
        "SELECT name AS column_name, type AS data_type, nullable AS is_nullable, source_type \
         FROM greylag.system.columns WHERE schema = '{VIEWS_SCHEMA}' AND \"table\" = '{view}' ORDER BY position"
    )
}

fn query_of(statement: &mut DfStatement) -> Option<&mut Statement> {
    match statement {
        DfStatement::Statement(inner) if matches!(**inner, Statement::Query(_)) => Some(inner),
        DfStatement::Explain(explain) => query_of(&mut explain.statement),
        _ => None,
    }
}

/// What has been found in a query.
#[derive(Default)]
struct Found {
    tables: BTreeSet<TableName>,
    /// Of the views that it names.
    depth: u32,
    /// Of their queries.
    bytes: usize,
}

impl Found {
    /// GL1005 if the text would become too long.
    fn add(&mut self, bytes: usize, what: &str) -> Result<()> {
        self.bytes += bytes;
        match self.bytes > BYTES_MAX {
            true => Err(unsupported(format!("so many or such large views, `{what}` among them"))),
            false => Ok(()),
        }
    }
}

/// What happens to a name in FROM.
trait Work {
    /// Whether measures and the past versions of views are replaced too.
    fn expands(&self) -> bool;
    fn view(&mut self, factor: &mut TableFactor, view: &View, found: &mut Found) -> Result<()>;
    fn table(&mut self, name: &mut ObjectName, found: &mut Found) -> Result<()>;
}

/// Walks over the names in FROM that stand for tables or views, and over the types of rows.
struct Naming<'a> {
    views: &'a Views,
    ctes: CteScopes,
    found: Found,
    work: Box<dyn Work + 'a>,
    /// Whether the next cast of the walk names the type of a row.
    awaits_row_type: bool,
}

impl<'a> Naming<'a> {
    fn new(views: &'a Views, work: Box<dyn Work + 'a>) -> Self {
        Self { views, ctes: CteScopes::default(), found: Found::default(), work, awaits_row_type: false }
    }

    fn is_common(&self, name: &ObjectName) -> bool {
        let [ObjectNamePart::Identifier(name)] = name.0.as_slice() else { return false };
        self.ctes.contains(&folded(name))
    }

    /// `name`, `views.name` or `greylag.views.name`.
    fn view(&self, name: &ObjectName) -> Option<View> {
        let parts: Option<Vec<String>> = name.0.iter().map(|part| part.as_ident().map(folded)).collect();
        let parts = parts?;
        let (own, before) = parts.split_last()?;
        let is_view = match before {
            // Stored views have `WITH t AS (SELECT * FROM t)` for the table `t`, also if they are called `t` themselves.
            [] => !self.ctes.is_pending(own),
            [schema] => schema == VIEWS_SCHEMA,
            [catalog, schema] => catalog == MESH_CATALOG && schema == VIEWS_SCHEMA,
            _ => false,
        };
        self.views.get(own).filter(|_| is_view).map(|view| view.value.clone())
    }

    /// A past version of a materialized view is that version of its table.
    fn name_stored_version(&self, name: &ObjectName) -> Option<TableName> {
        let (last, before) = name.0.split_last()?;
        let (own, as_of) = AsOf::split_name(&last.as_ident()?.value);
        let as_of = as_of?;
        let present = [before, &[ObjectNamePart::Identifier(Ident::with_quote('"', own))]].concat();
        let stored = self.view(&ObjectName(present))?.name_storage()?;
        Some(TableName { table: as_of.name_table(&stored.table), ..stored })
    }

    /// The measures that expressions beside this FROM can name.
    fn measures(&self, from: &[TableWithJoins]) -> Measures {
        match self.work.expands() {
            true => Measures::of(from, &|name| self.view(name).filter(|_| !self.is_common(name))),
            false => Measures::default(),
        }
    }

    fn replaced(&mut self, bytes: Result<usize>) -> ControlFlow<MeshError> {
        match bytes.and_then(|bytes| self.found.add(bytes, "measures")) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }

    fn factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table { name, args: None, .. } = factor else { return Ok(()) };
        if self.is_common(name) {
            return Ok(());
        }
        if let Some(stored) = self.name_stored_version(name).filter(|_| self.work.expands()) {
            *name = full([&stored.source, &stored.schema, &stored.table]);
            return self.found.add(1, &stored.table);
        }
        match self.view(name) {
            Some(view) => self.work.view(factor, &view, &mut self.found),
            None => self.work.table(name, &mut self.found),
        }
    }
}

impl VisitorMut for Naming<'_> {
    type Break = MeshError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<MeshError> {
        self.ctes.enter_query(query);
        match (query.body.as_ref(), &mut query.order_by) {
            (SetExpr::Select(select), Some(order)) => {
                let measures = self.measures(&select.from);
                self.replaced(measures.replace(order))
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<MeshError> {
        let measures = self.measures(&select.from);
        self.replaced(measures.select(select))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<MeshError> {
        self.ctes.leave_query();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<MeshError> {
        self.awaits_row_type |= find_row_type(expr).is_some();
        match expr {
            Expr::Cast { data_type: DataType::Custom(name, _), .. } if self.awaits_row_type => {
                self.awaits_row_type = false;
                into_flow(self.work.table(name, &mut self.found))
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<MeshError> {
        self.awaits_row_type = fills_row_type(factor);
        into_flow(self.factor(factor))
    }
}

/// Puts the query of a view in its place. The walk then goes on inside of it, where all names are full. A view
/// without a text is to be nested, and only gets its full name.
struct Expand;

impl Work for Expand {
    fn expands(&self) -> bool {
        true
    }

    fn view(&mut self, factor: &mut TableFactor, view: &View, found: &mut Found) -> Result<()> {
        let TableFactor::Table { name, alias, .. } = factor else { return Ok(()) };
        let query = view.query.as_ref().map(|query| query.text.as_str()).unwrap_or_default();
        found.add(query.len().max(1), &view.name)?;
        if query.is_empty() {
            *name = full([MESH_CATALOG, VIEWS_SCHEMA, &view.name]);
            return Ok(());
        }
        let DfStatement::Statement(inner) = one_statement(Text::of(query)?)? else { return Ok(()) };
        let Statement::Query(subquery) = *inner else { return Ok(()) };
        let own = name.0.last().and_then(|part| part.as_ident()).cloned();
        let alias =
            alias.take().or_else(|| own.map(|name| TableAlias { explicit: true, name, columns: Vec::new(), at: None }));
        *factor = TableFactor::Derived { lateral: false, subquery, alias, sample: None };
        Ok(())
    }

    fn table(&mut self, _: &mut ObjectName, _: &mut Found) -> Result<()> {
        Ok(())
    }
}

/// Writes the full names of tables and views.
struct Qualify<'a>(&'a Catalog);

impl Work for Qualify<'_> {
    /// A view keeps the names, since the measures may change.
    fn expands(&self) -> bool {
        false
    }

    fn view(&mut self, factor: &mut TableFactor, view: &View, found: &mut Found) -> Result<()> {
        if let TableFactor::Table { name, .. } = factor {
            *name = full([MESH_CATALOG, VIEWS_SCHEMA, &view.name]);
        }
        if let Some(query) = &view.query {
            found.depth = found.depth.max(query.depth);
            found.tables.extend(query.tables.iter().cloned());
        }
        Ok(())
    }

    fn table(&mut self, name: &mut ObjectName, found: &mut Found) -> Result<()> {
        let reference = object_name_to_table_reference(name.clone(), true).map_err(mesh_error)?;
        let table = resolve(self.0, &reference)?.name();
        *name = full([&table.source, &table.schema, &table.table]);
        found.tables.insert(table);
        Ok(())
    }
}

fn full(parts: [&str; 3]) -> ObjectName {
    ObjectName(parts.iter().map(|part| ObjectNamePart::Identifier(Ident::with_quote('"', *part))).collect())
}
