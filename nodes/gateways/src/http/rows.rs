//! Results with rows as the OpenAPI document describes them, and the choice of their format. `formats` writes them.

use axum::response::Response;
use greylag_client::wire::{CORRECTION_HEADER, MISSING_SOURCES_HEADER, QUERY_HEADER};
use greylag_protocol::Result;
use hyper::{StatusCode, header::ACCEPT};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::{
    IntoParams, PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

use super::{
    call::Call,
    fault::ErrorDetail,
    formats::{Column, Format},
    handler::Output,
    openapi::Description,
};
use crate::session::header_text;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct FormatQuery {
    /// Overrides the header `Accept`. `spreadsheet` is CSV in which no text is a formula.
    #[param(value_type = Option<Format>, inline)]
    format: Option<String>,
}

impl PartialSchema for Format {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new().schema_type(Type::String).enum_values(Some(Self::ALL.map(|(_, _, name)| name))).into()
    }
}

impl ToSchema for Format {}

impl FormatQuery {
    pub(super) fn choose_format(&self, call: &Call) -> Result<Format> {
        Format::accepted(header_text(&call.headers, ACCEPT.as_str())?, self.format.as_deref())
    }
}

/// A response that streams rows in any of the formats.
pub(super) struct Rows(pub(super) Response);

impl Output for Rows {
    fn into_response(self) -> Response {
        self.0
    }

    fn describe(description: &mut Description) {
        for (format, media_type, _) in Format::ALL {
            match format {
                Format::Json => description.add_result::<ResultSet>(StatusCode::OK, media_type),
                Format::JsonLines => description.add_result::<Row>(StatusCode::OK, media_type),
                Format::Csv | Format::Spreadsheet => description.add_text_result(media_type),
                Format::Arrow | Format::Parquet | Format::Frames => description.add_binary_result(media_type),
            }
        }
        description.add_header(StatusCode::OK, QUERY_HEADER, "The id of the query, by which it can be cancelled.");
        description.add_header(StatusCode::OK, CORRECTION_HEADER, "What runs instead, if a model has corrected it.");
        description.add_header(StatusCode::OK, MISSING_SOURCES_HEADER, "The sources that a partial result lacks.");
        description.add_header(StatusCode::OK, "greylag-filtered-tables", "The tables whose rows policies filter.");
        description.add_header(StatusCode::OK, "greylag-masked-columns", "The columns that policies mask.");
    }
}

/// A result. It ends with either `row_count` or `error`.
#[derive(ToSchema)]
#[expect(dead_code, reason = "it is written in pieces, as the rows arrive")]
struct ResultSet {
    columns: Vec<Column>,
    /// The sources that a partial result lacks.
    #[schema(nullable = false)]
    missing_sources: Option<Vec<String>>,
    /// The tables whose rows policies filter for the caller, if there are any.
    filtered_tables: Option<Vec<String>>,
    /// The masked columns that the result may depend on, if there are any.
    masked_columns: Option<Vec<String>>,
    rows: Vec<Row>,
    #[schema(nullable = false)]
    row_count: Option<u64>,
    #[schema(nullable = false)]
    error: Option<ErrorDetail>,
}

/// Values by the names of their columns. If a result in lines of JSON fails, its last line is an `Error` instead.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(value_type = Object)]
pub(super) struct Row(Map<String, Value>);
