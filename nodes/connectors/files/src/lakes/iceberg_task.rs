//! Keeps the `iceberg` crate from misreading a data file. It filters rows as the file stores them, and gives them the
//! table's types and values only afterwards. So conditions and equality deletes go wrong on a column that the file has
//! in a former type, or leaves to its partition or to a default. It also takes a file's nanoseconds for microseconds,
//! and needs help with nested columns.

use std::collections::BTreeSet;

use arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use greylag_protocol::Result;
use iceberg::{
    expr::BoundPredicate,
    scan::FileScanTask,
    spec::{NestedField, NestedFieldRef, Schema as IcebergSchema, Transform},
};
use parquet::{
    arrow::parquet_to_arrow_schema,
    basic::{LogicalType, TimeUnit as ParquetUnit},
    schema::types::{SchemaDescriptor, Type},
};

use super::{iceberg_nested::reshape_field, iceberg_storage::SourceStorage, refuse_feature};
use crate::{conform::simplify_column, fault::translate_lake_error};

/// The task as it can be read safely, or GL3003. `columns` are the table's, and `filtered` those that conditions name.
pub(super) async fn check_task(
    task: FileScanTask,
    storage: &SourceStorage,
    columns: &Schema,
    filtered: &BTreeSet<String>,
) -> Result<FileScanTask> {
    let compared: BTreeSet<i32> =
        task.deletes().iter().flat_map(|delete| delete.equality_ids.iter().flatten()).copied().collect();
    let is_read = |field: &NestedField| task.project_field_ids().contains(&field.id);
    let mut fields = task.schema().as_struct().fields().to_vec();
    let reads_nested = fields.iter().any(|field| is_read(field) && field.field_type.is_nested());
    // Only the files of other writers can have nanoseconds, and those need a name mapping.
    if task.predicate().is_none() && compared.is_empty() && !reads_nested && task.name_mapping().is_none() {
        return Ok(task);
    }
    let path = task.data_file_path();
    let stored = storage.fetch_footer(path).await?.file_metadata().schema_descr_ptr();
    let types = parquet_to_arrow_schema(&stored, None).map_err(|error| translate_lake_error(path, &error))?;
    let mut is_filter_safe = true;
    for (field, column) in fields.iter_mut().zip(columns.fields()) {
        let at = find_column(&task, field, &stored);
        let is_as_stated = match at {
            Some(at) => simplify_column(types.field(at)).data_type() == simplify_column(column).data_type(),
            None => is_null_if_absent(&task, field),
        };
        let refuse = |feature: &str| refuse_feature(path, &format!("{feature} column `{}`", column.name()));
        if !is_as_stated && compared.contains(&field.id) {
            return Err(refuse("equality deletes, and a former type or no values for their"));
        }
        is_filter_safe &= is_as_stated || !filtered.contains(&field.name);
        if let Some(at) = at
            && is_read(field)
        {
            let own = &stored.root_schema().get_fields()[at];
            // The crate applies a name mapping only to whole columns, and would return NULL.
            if field.field_type.is_nested() && !own.get_basic_info().has_id() {
                return Err(refuse("no field ids for the nested"));
            }
            if stores_nanoseconds(own) && !states_nanoseconds(column) {
                return Err(refuse("nanoseconds instead of microseconds in"));
            }
            let unmatched = || refuse("no values for a field with a default in");
            *field = reshape_field(field, types.field(at)).ok_or_else(unmatched)?;
        }
    }
    // DataFusion checks all conditions again.
    let filter = if is_filter_safe { task.predicate().cloned() } else { None };
    rebuild_task(&task, fields, filter).map_err(|error| translate_lake_error(path, &error))
}

/// The position of a field among the file's columns: by its id, or else by the table's name mapping, or else by
/// position.
fn find_column(task: &FileScanTask, field: &NestedField, stored: &SchemaDescriptor) -> Option<usize> {
    let mapping = task.name_mapping();
    let mapped = mapping.and_then(|mapping| mapping.fields().iter().find(|entry| entry.field_id() == Some(field.id)));
    stored.root_schema().get_fields().iter().zip(1..).position(|(column, number)| match column.get_basic_info() {
        info if info.has_id() => info.id() == field.id,
        info if mapping.is_some() => mapped.is_some_and(|entry| entry.names().iter().any(|name| name == info.name())),
        _ => number == field.id,
    })
}

fn is_null_if_absent(task: &FileScanTask, field: &NestedField) -> bool {
    let mut keys = task.partition_spec().into_iter().flat_map(|spec| spec.fields());
    field.initial_default.is_none()
        && !keys.any(|key| key.source_id == field.id && key.transform == Transform::Identity)
}

/// `INT96` does not count: the crate converts it.
fn stores_nanoseconds(column: &Type) -> bool {
    match column.get_basic_info().logical_type_ref() {
        Some(LogicalType::Timestamp(timestamp)) => timestamp.unit == ParquetUnit::NANOS,
        _ => column.is_group() && column.get_fields().iter().any(|field| stores_nanoseconds(field)),
    }
}

fn states_nanoseconds(column: &Field) -> bool {
    let schema = Schema::new(vec![column.clone()]);
    schema
        .flattened_fields()
        .iter()
        .any(|field| matches!(field.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, _)))
}

fn rebuild_task(
    task: &FileScanTask,
    fields: Vec<NestedFieldRef>,
    filter: Option<BoundPredicate>,
) -> iceberg::Result<FileScanTask> {
    let schema = if fields == task.schema().as_struct().fields() {
        task.schema_ref()
    } else {
        IcebergSchema::builder().with_schema_id(task.schema().schema_id()).with_fields(fields).build()?.into()
    };
    FileScanTask::builder()
        .with_schema(schema)
        .with_predicate(filter)
        .with_file_size_in_bytes(task.file_size_in_bytes())
        .with_start(task.start())
        .with_length(task.length())
        .with_record_count(task.record_count())
        .with_first_row_id(task.first_row_id())
        .with_data_sequence_number(task.data_sequence_number())
        .with_data_file_path(task.data_file_path().to_owned())
        .with_data_file_format(task.data_file_format())
        .with_project_field_ids(task.project_field_ids().to_vec())
        .with_deletes(task.deletes().to_vec())
        .with_partition(task.partition().cloned())
        .with_partition_spec(task.partition_spec().cloned())
        .with_name_mapping(task.name_mapping().cloned())
        .with_unified_partition_type(task.unified_partition_type().cloned())
        .with_case_sensitive(task.case_sensitive())
        .with_key_metadata(task.key_metadata().map(Into::into))
        .build()
}
