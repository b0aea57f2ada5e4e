//! Binds a view that is read as a table. Its query gets a binder of its own, and the grant of the view's owner if it is
//! shared. The reader's row filter and masks come above it.
//!
//! ```text
//! masks, row filter   of the reader, on the view
//!   sealed guard      if the view is shared
//!     the query       with the owner's row filters and masks at its scans
//! ```

use std::sync::Arc;

use datafusion::{
    common::{Result, TableReference, internal_err},
    logical_expr::LogicalPlanBuilder,
};
use greylag_ports::planner::{Catalog, NestedView, name_nested_view};
use greylag_protocol::{ErrorCode, MeshError, filter::RowFilter, obligation::TableObligation, step::StepTimes};

use super::{
    result::QueryResult,
    scope::RelationId,
    state::Binder,
    withheld::{Mark, Text},
};
use crate::{
    analyzer::{
        governed::{GovernedTable, MaskedColumns, seal},
        view_zone::ViewZone,
    },
    catalog::resolve,
    error::{external, mesh_error},
    sql::statement::find_query,
};

impl Binder<'_> {
    /// Returns `None` if the name is not that of a nested view.
    pub(super) fn bind_nested_view(
        &mut self,
        relation: RelationId,
        reference: &TableReference,
    ) -> Result<Option<QueryResult>> {
        let catalog = self.context.catalog;
        let name = (!catalog.views.is_empty()).then(|| resolve(catalog, reference).ok()).flatten();
        let Some(view) = name.and_then(|found| catalog.find_view(&found.name())) else { return Ok(None) };
        let name = &view.described.table;
        if !self.context.grant.covers(name) {
            return internal_err!("the decision about this statement does not cover `{name}`");
        }
        self.withheld.note_table(relation, name, view.described.columns.0.fields(), self.context.grant);
        let obligation = self.context.grant.obligation(name);
        let mut result =
            self.bind_view_query(view, obligation).map_err(|error| external(conceal_error(mesh_error(error), view)))?;
        if view.owner.is_some() && !view.is_stored {
            result.plan = seal(result.plan);
        }
        match obligation {
            Some(obligation) => self.govern_view(result, obligation.clone()).map(Some),
            None => Ok(Some(result)),
        }
    }

    fn bind_view_query(&mut self, view: &NestedView, obligation: Option<&TableObligation>) -> Result<QueryResult> {
        let mut shared = self.context.grant.shared_views().iter();
        let grant = shared
            .find(|(name, _)| *name == name_nested_view(&view.described.table))
            .map_or(self.context.grant, |(_, grant)| grant);
        let catalog = Catalog { views: view.query.catalog.views.clone(), ..self.context.catalog.clone() };
        let context = self.context.enter_view(&catalog, grant);
        let Some(query) = find_query(&*view.query.statement) else { return internal_err!("a view has no query") };
        let mut binder = Binder::new(&context);
        binder.withheld.text = self.withheld.text.max(if view.owner.is_some() { Text::SharedView } else { Text::View });
        let bound = binder.bind_outermost(query)?;
        if self.withheld.text != Text::Statement {
            self.withheld.restore(&binder.withheld.take_since(Mark::default()));
        }
        let mut outputs = bound.list_outputs();
        if view.owner.is_some() || obligation.is_some() {
            // `*` may stand for further columns by now, which nobody has shared or decided on.
            outputs.retain(|output| view.described.columns.0.field_with_name(&output.name).is_ok());
        }
        // The order could tell of masked or hidden values.
        let keeps_order =
            obligation.is_none_or(|obligation| obligation.masks.is_empty() && obligation.hidden.is_empty());
        let mut order = if keeps_order { bound.order } else { Vec::new() };
        let result = QueryResult::project(bound.plan, outputs, order.iter_mut().map(|key| &mut key.expr).collect())?;
        let mut plan = binder.finish_plan(result.plan)?;
        if let Some(zone) = view.zone {
            plan = ViewZone { view: &view.described.table, zone }.apply(plan)?;
        }
        Ok(QueryResult { plan, order, ..result })
    }

    fn govern_view(&self, result: QueryResult, mut obligation: TableObligation) -> Result<QueryResult> {
        let result = result.qualify(&obligation.table.table)?;
        let before = Arc::clone(result.plan.schema());
        // Obligations go by name, so a mask would miss the second of two columns with one name.
        if !result.names.iter().zip(before.fields()).all(|(name, field)| **name == **field.name()) {
            let message =
                format!("policies cannot be applied to `{}`, whose columns need different names", obligation.table);
            return Err(external(MeshError::denied(message)));
        }
        // A column is missing if policies hide it in the view's inputs.
        let has_column = |column: &str| result.names.iter().any(|name| **name == *column);
        obligation.masks.retain(|mask| has_column(&mask.column));
        obligation.hidden.retain(|hidden| has_column(&hidden.column));
        self.check_tested_columns(&result, &obligation)?;
        let rows = Arc::new(GovernedTable::of_plan(result.plan));
        let governed = GovernedTable::new(
            &obligation.table,
            rows,
            &obligation,
            self.context.grant.salt(),
            &mut StepTimes::default(),
        )?;
        let plan = LogicalPlanBuilder::scan(TableReference::bare(&*obligation.table.table), Arc::new(governed), None)?
            .build()?;
        let names =
            result.names.into_iter().filter(|name| obligation.hidden.iter().all(|hidden| hidden.column != **name));
        Ok(QueryResult { order: result.order, ..QueryResult::new(plan, names.collect()) })
    }

    /// GL2003 unless the conditions of the policies on a view get the true values of the columns that they test.
    fn check_tested_columns(&self, result: &QueryResult, obligation: &TableObligation) -> Result<()> {
        let of_masks = obligation.masks.iter().flat_map(|mask| &mask.rules).flat_map(|rule| &rule.when);
        let tested: Vec<&str> = obligation.filter.iter().chain(of_masks).flat_map(RowFilter::columns).collect();
        if tested.is_empty() {
            return Ok(());
        }
        let masked = MaskedColumns::list(self.context.grant).trace(&result.plan)?;
        let has_true_values = |column: &str| {
            let position = result.names.iter().position(|name| **name == *column);
            position.is_some_and(|position| masked.get(position) == Some(&false))
        };
        if tested.into_iter().all(has_true_values) {
            return Ok(());
        }
        Err(external(MeshError::denied(format!(
            "policies cannot be applied to `{}`: they test a column that is masked or missing in its inputs",
            obligation.table
        ))))
    }
}

/// An error about the columns of a shared view's inputs would suggest their other columns.
fn conceal_error(error: MeshError, view: &NestedView) -> MeshError {
    if view.owner.is_none() || error.code != ErrorCode::UnknownColumn {
        return error;
    }
    MeshError::new(
        ErrorCode::SharingEnded,
        format!("the owner of `{}` can no longer read all its columns", view.described.table),
    )
}
