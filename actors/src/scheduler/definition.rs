//! Plans the query of a materialized view against the present tables and policies.

use arrow::datatypes::SchemaRef;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    name::quote_identifier,
    state::{ControlState, Input, Materialization, Publication, View},
};
use ring::digest::{SHA256, digest};

use super::{
    core::{Upstream, list_upstream},
    inputs::{list_inputs, take_fingerprint},
    keys::{Key, choose_key, find_growing},
    statements::JobStatements,
};
use crate::{
    coordinator::query::{Findings, planning::Prepared},
    policy::port::{is_same_input, note_used_views},
    ports::planner::Growth,
};

/// A view's query, as one run has planned it.
pub(super) struct Definition<'a> {
    pub how: &'a Materialization,
    /// A statement that selects all rows of the view.
    pub sql: String,
    pub columns: SchemaRef,
    /// The position of the column that `INCREMENTAL BY` names. It is `None` too if increments would give wrong rows.
    pub growing: Option<usize>,
    pub key: Key,
    pub inputs: Vec<Input>,
    pub fingerprint: String,
    /// See [`Publication::basis`].
    pub basis: String,
    pub prepared: Prepared,
}

impl Definition<'_> {
    /// Returns whether published rows are those of the same query over the same tables.
    pub(super) fn has_computed(&self, published: &Publication) -> bool {
        let mut inputs = published.inputs.iter().zip(&self.inputs);
        published.stored.fingerprint == self.fingerprint
            && published.basis == self.basis
            && inputs.all(|(earlier, later)| is_same_input(earlier, later))
    }
}

/// A materialized view that the query reads.
struct PublishedView<'a> {
    view: &'a View,
    publication: &'a Publication,
}

pub(super) async fn define_rows<'a>(
    statements: &JobStatements,
    state: &ControlState,
    view: &'a View,
) -> Result<Definition<'a>> {
    let query = view.query.as_ref().ok_or_else(report_conflict)?;
    let how = view.materialized.as_ref().ok_or_else(report_conflict)?;
    let upstream = list_published_upstream(state, view)?;
    let sql = format!("SELECT * FROM ({}) AS {}", query.text, quote_identifier(&view.name));
    statements.look_for_tables(&query.tables).await?;
    let prepared = statements.plan(&sql).await?;
    let mut findings = Findings::of(&prepared);
    findings.reads = statements.list_unmasked_reads(&prepared).await?;
    let mut inputs = list_inputs(state, &findings)?;
    note_used_views(state, view, &mut inputs);
    let columns = statements
        .service
        .mark_columns(&statements.session, &prepared.references, &prepared.grant, &prepared.plan.schema())
        .await?;

    let fingerprints: Vec<&String> = upstream.iter().map(|read| &read.publication.stored.fingerprint).collect();
    let fingerprint = take_fingerprint(&describe_query(&prepared, how), &columns, &inputs, &fingerprints);
    let declared = find_growing(&columns, how)?;
    let (growing, growth, key) = match declared {
        Some(position) => match plan_increments(statements, &prepared, &columns, how, position).await {
            Ok((growth, key)) => (declared, growth, key),
            // The view was declared under an earlier release, or a view that it uses has changed since.
            Err(error) if error.code == ErrorCode::InvalidResource => {
                tracing::warn!(view = view.name, %error, "an incremental view is refreshed in full");
                (None, Growth::default(), choose_key(&columns, how, None)?)
            }
            Err(error) => return Err(error),
        },
        None => (None, Growth::default(), choose_key(&columns, how, None)?),
    };
    let basis = digest_basis(&upstream, &growth);
    Ok(Definition { how, sql, columns, growing, key, inputs, fingerprint, basis, prepared })
}

pub(super) fn report_conflict() -> MeshError {
    MeshError::new(ErrorCode::WriteConflict, "the view, what it reads or its table has changed during the refresh")
}

async fn plan_increments(
    statements: &JobStatements,
    prepared: &Prepared,
    columns: &SchemaRef,
    how: &Materialization,
    growing: usize,
) -> Result<(Growth, Key)> {
    let growth = statements.trace_growth(prepared, growing).await?;
    let key = choose_key(columns, how, Some((growing, &growth)))?;
    Ok((growth, key))
}

/// Returns the texts of a query and of its nested views, with the settings that decide on the stored rows.
fn describe_query(prepared: &Prepared, how: &Materialization) -> String {
    let mut text = prepared.references.statement.text().to_owned();
    text.extend(prepared.references.catalog.list_nested_views().iter().map(|view| view.query.statement.text()));
    // A view without these settings keeps the fingerprint that earlier releases gave it.
    if how.time_zone.is_some() || !how.unique_key.is_empty() || !how.partition_by.is_empty() {
        text += &serde_json::json!([how.time_zone, how.unique_key, how.partition_by]).to_string();
    }
    text
}

/// Fails if an upstream view has published nothing, because its query would be read in its place, without the check of
/// its contract.
fn list_published_upstream<'a>(state: &'a ControlState, view: &'a View) -> Result<Vec<PublishedView<'a>>> {
    let mut published = Vec::new();
    for Upstream { subject, schedule } in list_upstream(state, view) {
        let Some((view, publication)) = state.find_materialized(subject).zip(schedule.published.as_ref()) else {
            return Err(MeshError::invalid_resource(format!("`{subject}` has published nothing yet")));
        };
        published.push(PublishedView { view, publication });
    }
    Ok(published)
}

/// An upstream view may grow under an increment only if both views rise with the same column. Any other new version of
/// it gives another basis.
fn digest_basis(upstream: &[PublishedView<'_>], growth: &Growth) -> String {
    if upstream.is_empty() {
        return String::new();
    }
    let mut needed = Vec::new();
    for PublishedView { view, publication } in upstream {
        let growing = view.materialized.as_ref().and_then(|how| how.incremental_by.clone());
        let rises_alike = growth.origin.is_some() && growth.origin == view.name_storage().zip(growing);
        needed.push(match publication.rewritten_by {
            Some(run) if rises_alike => format!("{} since {run}", view.name),
            _ => format!("{} at {}", view.name, publication.stored.name),
        });
    }
    hex::encode(digest(&SHA256, needed.join("\n").as_bytes()))
}
