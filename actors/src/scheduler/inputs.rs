//! What the rows of a materialized view are made of.

use std::collections::{BTreeMap, BTreeSet};

use arrow::datatypes::{DataType, Schema};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    ids::RESERVED_NAMES,
    messages::write::choose_stored_field,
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
    policy::port::{add_columns, is_restricted},
};

/// Of the names and types of all their columns, which go into the log.
const INPUTS_BYTES_MAX: usize = 256 << 10;

/// GL2003 if policies keep anything of them from the run: others would get wrong rows.
pub(super) fn list_inputs(state: &ControlState, findings: &Findings) -> Result<Vec<Input>> {
    let (Some(references), Some(grant)) = (&findings.references, &findings.grant) else {
        return Err(MeshError::internal("a refresh has no decision"));
    };
    let (mut inputs, past) = (BTreeMap::new(), references.statement.past_tables(&references.catalog));
    for table in &references.tables {
        let has_past = has_version_of(&past, table);
        let found = match state.find_publication(table) {
            Some(published) if !has_past => published.inputs.clone(),
            _ if has_past || table.source == RESERVED_NAMES[0] || state.is_writable(&table.source) => {
                let message =
                    format!("`{table}`: system tables, past versions and unpublished tables cannot be materialized");
                return Err(MeshError::new(ErrorCode::InvalidResource, message));
            }
            _ => {
                let columns = requested(table, &references.catalog)?.columns;
                let read = match &findings.reads {
                    Some(reads) => {
                        reads.iter().filter(|read| read.table == *table).flat_map(|read| read.columns.clone()).collect()
                    }
                    None => columns.0.fields().iter().map(|field| field.name().clone()).collect(),
                };
                vec![Input { table: table.clone(), columns, read }]
            }
        };
        for input in found {
            let known = inputs.entry(input.table.clone()).or_insert_with(|| input.clone());
            add_columns(&mut known.columns, &input.columns);
            known.read.extend(input.read);
            known.read.sort();
            known.read.dedup();
        }
    }
    // A column under a constant mask is not read at all.
    let is_masked = |input: &Input| grant.obligation(&input.table).is_some_and(|of| !of.masks.is_empty());
    if let Some(input) = inputs.values().find(|input| is_masked(input) || is_restricted(input, grant.obligations())) {
        let message = format!("policies hide rows or values of `{}` from the scheduler", input.table);
        return Err(MeshError::new(ErrorCode::Denied, message));
    }
    let inputs: Vec<Input> = inputs.into_values().collect();
    let too_many = |_| MeshError::new(ErrorCode::InvalidResource, "the view's tables have too many columns");
    wire::encode(&inputs, INPUTS_BYTES_MAX).map(|_| inputs).map_err(too_many)
}

/// See `StoredVersion::fingerprint`. `upstream` are those of the materialized views that it reads.
pub(super) fn take_fingerprint(text: &str, columns: &Schema, inputs: &[Input], upstream: &[&String]) -> String {
    let types = columns.fields().iter().zip(list_marks(columns));
    let columns: Vec<_> = types.map(|(field, mark)| (field.name(), format!("{}{mark}", field.data_type()))).collect();
    let inputs: Vec<_> = inputs.iter().map(|input| (input.table.to_string(), &input.read)).collect();
    hex::encode(digest(&SHA256, serde_json::json!([text, columns, inputs, upstream]).to_string().as_bytes()))
}

/// The logical type of each column; empty for a plain one. An enum's has its labels.
pub(super) fn list_marks(columns: &Schema) -> Vec<&str> {
    columns.fields().iter().map(|field| field.metadata().get(LOGICAL_TYPE_MARK).map_or("", String::as_str)).collect()
}

/// The position of the growing column. GL6002 if it has no such column or a name twice, GL3006 if a column cannot be
/// stored.
pub fn find_growing(columns: &Schema, name: Option<&str>) -> Result<Option<usize>> {
    columns.fields().iter().try_for_each(|field| choose_stored_field(field).map(drop))?;
    let mut names = BTreeSet::new();
    if let Some(twice) = columns.fields().iter().find(|field| !names.insert(field.name().to_lowercase())) {
        let message =
            format!("two columns are named `{}`, in which Delta ignores case; rename one with AS", twice.name());
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
    }
    let grows = |of: &DataType| of.is_integer() || matches!(of, DataType::Date32 | DataType::Timestamp(..));
    let find = |name: &str| {
        let found = columns.fields().iter().position(|field| field.name() == name && grows(field.data_type()));
        let message =
            format!("INCREMENTAL BY `{name}`: the view has no integer, date or timestamp column of this name");
        found.ok_or_else(|| MeshError::new(ErrorCode::InvalidResource, message))
    };
    name.map(find).transpose()
}
