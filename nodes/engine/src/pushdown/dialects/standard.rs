//! Standard SQL, for ADBC drivers and Flight SQL servers. A connector sets `order_is_binary` only for the columns of a
//! system that it knows, so any other system gets nothing but columns, `count(*)` and `LIMIT`.
//!
//! All these systems share one dialect, so a further system needs no protocol level. The connector rewrites the few
//! forms that a system writes in its own way.

use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use greylag_protocol::schema::{FOREIGN_UUID, VARYING_TEXT};

use super::{
    Grammar,
    capabilities::{Capabilities, LikeForm, SumForm},
    values,
};
use crate::pushdown::{
    capability::{Agreement, Kind, Traits},
    ir::Select,
};

pub(super) struct Standard;

impl Capabilities for Standard {
    fn compares_type(&self, data_type: &DataType) -> bool {
        match data_type {
            DataType::Timestamp(unit, _) => *unit == TimeUnit::Microsecond,
            DataType::Float32 | DataType::Decimal256(..) | DataType::Binary => false,
            _ => true,
        }
    }

    /// Of the texts that are not compared alike, only those of the type [`VARYING_TEXT`] agree on NULL.
    fn finds_equal_texts(&self, traits: Traits) -> bool {
        traits.kind == Kind::Text && traits.null_agrees
    }

    fn agrees_on_null(&self, type_name: &str, agreement: Agreement) -> bool {
        agreement != Agreement::Unknown || type_name == VARYING_TEXT
    }

    fn is_foreign_type(&self, type_name: &str) -> bool {
        type_name == FOREIGN_UUID
    }

    fn reads_every_label(&self) -> bool {
        true
    }

    fn choose_like(&self, agreement: Agreement) -> Option<LikeForm> {
        (agreement == Agreement::Native).then_some(LikeForm::AsItIs)
    }

    fn choose_sum(&self, _: &DataType, kind: Kind, result: &DataType) -> Option<SumForm> {
        let is_exact = result.is_decimal() || result.is_integer();
        (matches!(kind, Kind::Signed | Kind::Decimal) && is_exact).then_some(SumForm::AsItIs)
    }

    fn has_infinite_dates(&self) -> bool {
        true
    }
}

impl Grammar for Standard {
    fn write_select(&self, select: &Select) -> Option<String> {
        super::select::write(self, select)
    }

    fn literal(&self, value: &ScalarValue) -> Option<String> {
        if let Some(text) = values::text(value) {
            return (!text.contains('\0')).then(|| values::quoted(text, '\''));
        }
        match value {
            ScalarValue::Boolean(Some(value)) => Some(if *value { "TRUE" } else { "FALSE" }.into()),
            ScalarValue::Date32(_) => values::date(value).map(|day| format!("DATE '{day}'")),
            ScalarValue::TimestampMicrosecond(..) => Some(match values::timestamp(value)? {
                (time, None) => format!("TIMESTAMP '{time}'"),
                (time, Some(_)) => format!("TIMESTAMP WITH TIME ZONE '{time}+00:00'"),
            }),
            // A bare number with many digits may be read as a double.
            ScalarValue::Decimal128(_, precision, scale) => {
                Some(format!("CAST('{}' AS DECIMAL({precision},{scale}))", values::decimal(value)?))
            }
            _ => values::integer(value)
                .or_else(|| values::double(value).map(|double| format!("CAST('{double:e}' AS DOUBLE PRECISION)"))),
        }
    }

    fn cast(&self, _: &str, _: &DataType) -> Option<String> {
        None
    }

    fn like_text(&self, text: &str) -> Option<String> {
        Some(text.to_owned())
    }
}
