//! Writes batches as CSV and JSON. Unlike the connectors' tests, this crate is optimised, which the largest fixture needs.

use std::fmt::Write as _;

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    datatypes::{DataType, Float64Type, Schema},
    util::display::array_value_to_string,
};
use base64::{Engine, engine::general_purpose::STANDARD};

pub fn csv_bytes(batches: &[RecordBatch], schema: &Schema) -> Vec<u8> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(schema.fields().iter().map(|field| field.name())).unwrap();
    for batch in batches {
        for row in 0..batch.num_rows() {
            writer.write_record(batch.columns().iter().map(|column| csv_value(column, row))).unwrap();
        }
    }
    writer.into_inner().unwrap()
}

fn csv_value(column: &ArrayRef, row: usize) -> Vec<u8> {
    if column.is_null(row) {
        return b"\\N".to_vec();
    }
    match column.data_type() {
        DataType::Binary => column.as_binary::<i32>().value(row).to_vec(),
        DataType::Utf8 => column.as_string::<i32>().value(row).as_bytes().to_vec(),
        _ => text(column, row).into_bytes(),
    }
}

fn text(column: &ArrayRef, row: usize) -> String {
    match column.data_type() {
        DataType::Float64 => format!("{:e}", column.as_primitive::<Float64Type>().value(row)),
        _ => array_value_to_string(column, row).unwrap(),
    }
}

pub fn ndjson_text(batches: &[RecordBatch]) -> String {
    let mut out = String::new();
    for batch in batches {
        let schema = batch.schema();
        for row in 0..batch.num_rows() {
            let mut parts = Vec::new();
            for (column, field) in batch.columns().iter().zip(schema.fields()) {
                let value = match column.data_type() {
                    // A key that is missing and one that is null mean the same.
                    _ if column.is_null(row) && row % 2 == 0 => continue,
                    _ if column.is_null(row) => "null".to_owned(),
                    DataType::Binary => continue,
                    DataType::Utf8 => serde_json::to_string(column.as_string::<i32>().value(row)).unwrap(),
                    DataType::Date32 | DataType::Timestamp(..) => format!("\"{}\"", text(column, row)),
                    _ => text(column, row),
                };
                parts.push(format!("\"{}\":{value}", field.name()));
            }
            writeln!(out, "{{{}}}", parts.join(",")).unwrap();
        }
    }
    out
}

/// Writes a row as a JSON object with all of its keys, and with bytes in Base64.
pub fn write_object(batch: &RecordBatch, row: usize) -> String {
    let members = batch.schema_ref().fields().iter().zip(batch.columns()).map(|(field, column)| {
        let text = array_value_to_string(column, row).unwrap();
        let value = match field.data_type() {
            _ if column.is_null(row) => "null".to_owned(),
            DataType::Binary => format!("\"{}\"", STANDARD.encode(column.as_binary::<i32>().value(row))),
            data_type if data_type.is_numeric() || *data_type == DataType::Boolean => text,
            _ => serde_json::Value::from(text).to_string(),
        };
        format!("\"{}\":{value}", field.name())
    });
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
}
