//! Makes a source's schema from a list of its tables and their Arrow columns.

use std::{collections::BTreeSet, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Field, Schema},
};
use greylag_connectors_base::conversion::simplify_field;
use greylag_protocol::{
    MeshError, Result,
    ipc::encode_schema,
    schema::{Dialect, NativeColumn, SourceSchema, TableSchema},
    state::SourceSpec,
};

use super::{
    Settings,
    sql::{Naming, UNNAMED_SCHEMA},
};

pub(crate) const TABLES_MAX: usize = 10_000;
/// These schemas describe the system itself, and are left out unless option `schemas` names them.
const OWN_SCHEMAS: [&str; 2] = ["information_schema", "pg_catalog"];

/// Catalog and schema are empty if the source has none.
#[derive(Debug, Clone)]
pub(crate) struct TablePlace {
    pub catalog: String,
    pub schema: String,
    pub name: String,
}

impl Settings {
    pub(crate) fn includes(&self, table: &TablePlace) -> bool {
        self.catalog.as_ref().is_none_or(|catalog| *catalog == table.catalog)
            && match self.schemas.is_empty() {
                true => !OWN_SCHEMAS.iter().any(|own| own.eq_ignore_ascii_case(&table.schema)),
                false => self.schemas.contains(&table.schema),
            }
    }

    /// How sub-queries name these tables. GL6002 if they are in several catalogs, or if `catalog` has none.
    pub(crate) fn choose_naming(&self, all: &[TablePlace]) -> Result<Naming> {
        let included = || all.iter().filter(|table| self.includes(table));
        let catalogs: BTreeSet<&str> = included().map(|table| table.catalog.as_str()).collect();
        let known: BTreeSet<&str> = all.iter().map(|table| table.catalog.as_str()).collect();
        if catalogs.len() > 1 || self.catalog.as_deref().is_some_and(|name| !known.is_empty() && !known.contains(name))
        {
            let known = known.into_iter().take(20).collect::<Vec<_>>().join("`, `");
            return Err(MeshError::invalid_resource(format!("set option `catalog` to one of `{known}`")));
        }
        if included().count() > TABLES_MAX {
            return Err(MeshError::source_refused(format!(
                "it has more than {TABLES_MAX} tables; choose some with option `schemas`"
            )));
        }
        let catalog = catalogs.first().filter(|name| !name.is_empty()).map(ToString::to_string);
        let has_schemas = included().all(|table| !table.schema.is_empty());
        Ok(Naming { catalog: catalog.or_else(|| self.catalog.clone()), has_schemas, quote: self.quote })
    }
}

/// A column that the source is not known to compare as the engine does.
pub(crate) fn describe_column(field: &Field) -> (Field, NativeColumn) {
    let plain = simplify_field(field, &mut |leaf| match leaf {
        DataType::LargeUtf8 => Some(DataType::Utf8),
        DataType::LargeBinary => Some(DataType::Binary),
        DataType::Date64 => Some(DataType::Date32),
        DataType::Decimal32(digits, scale) | DataType::Decimal64(digits, scale) => {
            Some(DataType::Decimal128(*digits, *scale))
        }
        DataType::Timestamp(unit, Some(_)) => Some(DataType::Timestamp(*unit, Some("UTC".into()))),
        _ => None,
    });
    (plain, NativeColumn { type_name: field.data_type().to_string(), ..NativeColumn::default() })
}

/// Columns of type `Null` count as unsupported, like those that cannot cross the mesh.
pub(crate) fn assemble_table(place: &TablePlace, columns: impl Iterator<Item = (Field, NativeColumn)>) -> TableSchema {
    let (supported, others): (Vec<_>, Vec<_>) = columns.partition(|(field, _)| {
        !field.data_type().is_null() && encode_schema(&Arc::new(Schema::new(vec![field.clone()]))).is_ok()
    });
    let (fields, native): (Vec<_>, Vec<_>) = supported.into_iter().unzip();
    let schema = if place.schema.is_empty() { UNNAMED_SCHEMA } else { &place.schema };
    TableSchema {
        schema: schema.to_owned(),
        name: place.name.clone(),
        columns: Schema::new(fields).into(),
        native,
        unsupported: others.into_iter().map(|(field, native)| (field.name().clone(), native.type_name)).collect(),
        primary_key: Vec::new(),
        unique: Vec::new(),
        foreign_keys: Vec::new(),
        rows: None,
        bytes: None,
        row_groups: None,
        definition: String::new(),
        comment: None,
    }
}

pub(crate) fn assemble_source(
    spec: &SourceSpec,
    settings: &Settings,
    version: String,
    mut tables: Vec<TableSchema>,
) -> SourceSchema {
    tables.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
    let names = || tables.iter().map(|table| &table.schema);
    let usual = || names().find(|name| *name == UNNAMED_SCHEMA || name.eq_ignore_ascii_case("public"));
    let only = || names().next().filter(|first| names().all(|name| name == *first));
    let default_schema =
        settings.schemas.first().or_else(usual).or_else(only).map_or(UNNAMED_SCHEMA, String::as_str).to_owned();
    SourceSchema {
        source: spec.name.clone(),
        kind: spec.kind.clone(),
        dialect: Dialect::Standard,
        version,
        default_schema,
        tables,
    }
}

/// A column of a listing as texts; empty ones for NULL.
pub(crate) fn read_texts(column: Option<&ArrayRef>) -> Result<Vec<String>> {
    let texts = column.and_then(|column| cast(column, &DataType::Utf8).ok()).ok_or_else(report_odd_listing)?;
    Ok(texts.as_string::<i32>().iter().map(|text| text.unwrap_or_default().to_owned()).collect())
}

/// The text under `code` in a reply to `GetInfo` of ADBC or `GetSqlInfo` of Flight SQL, which have one layout.
pub(crate) fn find_info(batches: &[arrow::array::RecordBatch], code: u32) -> Option<String> {
    batches.iter().find_map(|batch| {
        let row = read_texts(batch.columns().first()).ok()?.iter().position(|own| *own == code.to_string())?;
        read_texts(Some(&batch.columns().get(1)?.as_union_opt()?.value(row))).ok()?.pop()
    })
}

pub(crate) fn report_odd_listing() -> MeshError {
    MeshError::source_refused("its list of tables does not have the standard's columns")
}
