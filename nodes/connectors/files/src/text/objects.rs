//! JSON objects that come from no file, as rows: their types are inferred and their values converted as in files.

use std::{collections::BTreeMap, sync::Arc};

use arrow::{
    array::{ArrayRef, BinaryArray, cast::AsArray},
    datatypes::DataType,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use greylag_connectors_base::declared::write_declaration;
use greylag_protocol::{ErrorCode, MeshError, Result};

use super::{
    Kind, Value,
    column::{Reading, TextColumn},
    json::{Keys, read_object},
    sample::{DecimalMark, Sampled},
    spelling::Spelling,
};
use crate::{settings::TextOptions, table::Meaning};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ObjectColumn {
    pub name: String,
    pub data_type: DataType,
    pub is_json: bool,
    pub is_inferred: bool,
    /// The sample has only nulls, so the column may have numbers, which would have the wrong order as text.
    pub is_unseen: bool,
}

impl ObjectColumn {
    pub(crate) fn declare(name: &str, data_type: DataType) -> Self {
        Self { name: name.to_owned(), data_type, is_json: false, is_inferred: false, is_unseen: false }
    }

    pub(crate) fn find_meaning(&self) -> Meaning {
        if self.is_unseen {
            let cause = "its sampled values are all null; declare its type in option `types`, or raise `sample_pages`";
            return Meaning::Ambiguous(format!("column `{}` is ambiguous: {cause}", self.name));
        }
        if self.is_json { Meaning::Json } else { Meaning::Plain }
    }
}

/// What all objects that were added have in common.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObjectSample {
    keys: Keys,
    columns: BTreeMap<usize, Sampled>,
}

impl ObjectSample {
    pub(crate) fn add_objects(&mut self, objects: &[&str]) -> Result<()> {
        let options = TextOptions::default();
        let mut row = Vec::new();
        for object in objects {
            read_object(object, &mut self.keys, &mut row).map_err(refuse_row)?;
            row.iter().enumerate().for_each(|(at, value)| self.columns.entry(at).or_default().add(value, &options));
        }
        Ok(())
    }

    pub(crate) fn list_columns(&self) -> Vec<ObjectColumn> {
        let describe = |(name, sampled): (&String, &Sampled)| {
            let Reading { data_type, meaning, .. } =
                sampled.choose_reading(name, DecimalMark::Unknown, &TextOptions::default());
            let is_json = meaning == Meaning::Json;
            let is_unseen = !is_json && !sampled.has_values();
            ObjectColumn { name: name.clone(), data_type, is_json, is_inferred: true, is_unseen }
        };
        self.keys.names.iter().zip(self.columns.values()).map(describe).collect()
    }
}

/// An array for each column. Missing keys are NULL. Other keys are left out, unless the result `is_complete`: then a
/// value of such a key is an error. `table` is for messages.
pub(crate) fn convert_objects(
    table: &str,
    objects: &[&str],
    columns: &[ObjectColumn],
    is_complete: bool,
) -> Result<Vec<ArrayRef>> {
    let mut keys = Keys::default();
    let mut row = Vec::new();
    let mut builders = Vec::new();
    for column in columns {
        let data_type = column.data_type.clone();
        let meaning = column.find_meaning();
        let is_inferred = column.is_inferred;
        let builder = TextColumn::new(&Reading { data_type, spelling: Spelling::default(), meaning, is_inferred });
        builders.push((keys.find_or_add(column.name.as_bytes(), 0).map_err(refuse_row)?, builder, column));
    }
    let known = keys.names.len();
    for object in objects {
        read_object(object, &mut keys, &mut row).map_err(refuse_row)?;
        if is_complete && row.iter().skip(known).any(|value| value.kind != Kind::Null) {
            return Err(refuse_row(
                "has a key that the sampled rows lack, so it is not a column: raise `sample_pages`, declare it in \
                 `types`, or select only the columns that you need",
            ));
        }
        for (place, builder, column) in &mut builders {
            builder.append(row.get(*place).unwrap_or(&Value::default())).map_err(|_| refuse_value(table, column))?;
        }
    }
    let finish = |(_, mut builder, column): (_, TextColumn, &ObjectColumn)| match column.data_type {
        DataType::Binary => decode_base64(&builder.finish()).ok_or_else(|| refuse_value(table, column)),
        _ => Ok(builder.finish()),
    };
    builders.into_iter().map(finish).collect()
}

fn decode_base64(texts: &ArrayRef) -> Option<ArrayRef> {
    let values = texts.as_binary::<i32>().iter().map(|text| text.map(|text| STANDARD.decode(text)).transpose());
    Some(Arc::new(values.collect::<Result<BinaryArray, _>>().ok()?))
}

fn refuse_row(what: &str) -> MeshError {
    MeshError::source_refused(format!("a row {what}"))
}

fn refuse_value(table: &str, ObjectColumn { name, data_type, .. }: &ObjectColumn) -> MeshError {
    let example = write_declaration(table, name, "text");
    let message = format!(
        "a value of column `{name}` does not fit `{data_type}`; declare another type, as in `types: {example}`"
    );
    MeshError::new(ErrorCode::ValueOutOfRange, message)
}
