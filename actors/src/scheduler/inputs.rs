//! Describes what the rows of a materialized view are made of: the tables and columns that its query reads, and a
//! fingerprint that changes whenever stored rows no longer fit the query.

use std::collections::BTreeMap;

use arrow::datatypes::Schema;
use greylag_protocol::{
    MeshError, Result, SourceName,
    ids::RESERVED_NAMES,
    messages::control::TableName,
    schema::LOGICAL_TYPE_MARK,
    state::{ControlState, Input},
    wire,
};
use ring::digest::{SHA256, digest};

use crate::{
    coordinator::{
        catalog::requested,
        query::{Findings, pins::has_version_of},
    },
    policy::port::{add_columns, describe_origin, is_restricted},
    ports::planner::{Catalog, Grant},
};

/// Largest encoded size of a view's inputs. The names and types of all their columns go into the log.
const INPUTS_BYTES_MAX: usize = 256 << 10;

/// Lists the tables that a statement reads, sorted by name. Another materialized view is replaced by its own inputs.
///
/// Fails with GL2003 if policies hide rows or values from the run, because the view's readers would get wrong rows.
pub(super) fn list_inputs(state: &ControlState, findings: &Findings) -> Result<Vec<Input>> {
    let (Some(references), Some(grant)) = (&findings.references, &findings.grant) else {
        return Err(MeshError::internal("a refresh has no decision"));
    };
    let past_tables = references.statement.past_tables(&references.catalog);
    let mut inputs = BTreeMap::new();
    if let Some((view, _)) = grant.shared_views().first() {
        let message = format!("the shared view `{view}` cannot go into stored rows, which would outlast its sharing");
        return Err(MeshError::invalid_resource(message));
    }
    if let Some(restricted) =
        grant.obligations().iter().find(|of| of.table.is_view() || state.find_publication(&of.table).is_some())
    {
        return Err(MeshError::denied(format!(
            "policies hide rows or values of `{}` from the scheduler",
            restricted.table
        )));
    }
    for table in references.tables.iter().filter(|table| !table.is_view()) {
        if has_version_of(&past_tables, table) {
            return Err(refuse_input(table));
        }
        if let Some(published) = state.find_publication(table) {
            for input in &published.inputs {
                merge_input(&mut inputs, input);
            }
        } else if table.source == RESERVED_NAMES[0] || state.is_writable(&table.source) {
            return Err(refuse_input(table));
        } else {
            merge_input(&mut inputs, &describe_input(state, table, &references.catalog, findings)?);
        }
    }
    let inputs: Vec<Input> = inputs.into_values().collect();
    for input in &inputs {
        check_unrestricted(input, grant)?;
    }
    if wire::encode(&inputs, INPUTS_BYTES_MAX).is_err() {
        return Err(MeshError::invalid_resource("the view's tables have too many columns"));
    }
    Ok(inputs)
}

/// Computes `StoredVersion::fingerprint`. `upstream` has the fingerprints of the materialized views that are read.
pub(super) fn take_fingerprint(text: &str, columns: &Schema, inputs: &[Input], upstream: &[&String]) -> String {
    let typed_columns = columns.fields().iter().zip(list_logical_types(columns));
    let typed_columns: Vec<_> = typed_columns
        .map(|(field, logical_type)| (field.name(), format!("{}{logical_type}", field.data_type())))
        .collect();
    let columns_read: Vec<_> = inputs.iter().map(|input| (input.table.to_string(), &input.read)).collect();
    // Tables store the digest, so any change of this JSON would make every incremental view refresh in full.
    let description = serde_json::json!([text, typed_columns, columns_read, upstream]).to_string();
    hex::encode(digest(&SHA256, description.as_bytes()))
}

/// Lists the logical type of each column, or an empty string for a plain column. The type of an enum has its labels.
pub(super) fn list_logical_types(columns: &Schema) -> Vec<&str> {
    columns.fields().iter().map(|field| field.metadata().get(LOGICAL_TYPE_MARK).map_or("", String::as_str)).collect()
}

fn describe_input(state: &ControlState, table: &TableName, catalog: &Catalog, findings: &Findings) -> Result<Input> {
    let mut columns = requested(table, catalog)?.columns;
    // Only the inputs that earlier releases have recorded lack a generation.
    if columns.find_generation().is_none() {
        columns = columns.with_generation("");
    }
    let read = match &findings.reads {
        Some(reads) => reads.iter().filter(|read| read.table == *table).flat_map(|read| read.columns.clone()).collect(),
        // If the plan does not say what it reads, every column counts as read.
        None => columns.0.fields().iter().map(|field| field.name().clone()).collect(),
    };
    let schema = catalog.sources.get(&SourceName::new(&table.source)?);
    let origin = schema.and_then(|schema| describe_origin(state, table, schema));
    Ok(Input { table: table.clone(), columns, read, origin })
}

/// Adds an input, or adds its columns to the input that is already known for the same table.
fn merge_input(inputs: &mut BTreeMap<TableName, Input>, input: &Input) {
    let known = inputs.entry(input.table.clone()).or_insert_with(|| input.clone());
    add_columns(&mut known.columns, &input.columns);
    if let (Some(one), Some(other)) = (known.columns.find_generation(), input.columns.find_generation())
        && one != other
    {
        known.columns = known.columns.clone().with_generation(&format!("{one},{other}"));
    }
    known.read.extend_from_slice(&input.read);
    known.read.sort();
    known.read.dedup();
    // Rows that were read at two times are beyond doubt only in what was equal at both.
    let other = input.origin.clone().unwrap_or_default();
    if known.origin != input.origin {
        let origin = known.origin.get_or_insert_default();
        for (digest, other) in [(&mut origin.table, other.table), (&mut origin.rules, other.rules)] {
            if *digest != other {
                digest.clear();
            }
        }
        for (name, other) in other.views {
            let digest = origin.views.entry(name).or_insert_with(|| other.clone());
            if *digest != other {
                digest.clear();
            }
        }
    }
}

/// Fails with GL2003 if the grant keeps back anything of what an input says was read.
pub(super) fn check_unrestricted(input: &Input, grant: &Grant) -> Result<()> {
    if is_restricted(input, grant.obligations()) {
        let message = format!("policies hide rows or values of `{}` from the scheduler", input.table);
        return Err(MeshError::denied(message));
    }
    Ok(())
}

fn refuse_input(table: &TableName) -> MeshError {
    let message = format!("`{table}`: system tables, past versions and unpublished tables cannot be materialized");
    MeshError::invalid_resource(message)
}
