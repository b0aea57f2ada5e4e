//! The dialect of edges that read files with DataFusion: every pushed-down expression has the same meaning there as
//! here, provided that literals keep their types. Hence `arrow_cast` around all but the four types that a plain literal
//! has.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

use super::{Grammar, capabilities::Capabilities, values};
use crate::pushdown::{
    capability::{Kind, Traits},
    ir::Select,
};

/// Functions that an edge's DataFusion computes identically: same code, no state, no locale and no clock.
const FUNCTIONS: [&str; 36] = [
    "abs",
    "ascii",
    "bit_length",
    "btrim",
    "ceil",
    "character_length",
    "coalesce",
    "concat",
    "concat_ws",
    "contains",
    "date_part",
    "date_trunc",
    "ends_with",
    "floor",
    "initcap",
    "left",
    "lower",
    "lpad",
    "ltrim",
    "nullif",
    "octet_length",
    "regexp_count",
    "regexp_extract",
    "regexp_instr",
    "regexp_replace",
    "regexp_substr",
    "replace",
    "reverse",
    "right",
    "rpad",
    "rtrim",
    "split_part",
    "starts_with",
    "strpos",
    "substr",
    "upper",
];

/// Aggregates that an edge computes identically, and whose result does not depend on the order of rows.
const AGGREGATES: [&str; 24] = [
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "corr",
    "count",
    "covar_pop",
    "covar_samp",
    "max",
    "median",
    "min",
    "percentile_cont",
    "regr_intercept",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
    "stddev",
    "stddev_pop",
    "sum",
    "var",
    "var_pop",
];

pub(super) struct DataFusion;

/// Conditions and aggregates are converted by `convert::native`, which asks nothing about single columns.
impl Capabilities for DataFusion {
    fn sorts_alike(&self, traits: Traits) -> bool {
        traits.kind != Kind::Other
    }

    fn groups_alike(&self, traits: Traits) -> bool {
        !matches!(traits.kind, Kind::Other | Kind::Float)
    }

    fn reads_every_label(&self) -> bool {
        true
    }

    fn computes_function(&self, name: &str) -> bool {
        FUNCTIONS.contains(&name)
    }

    fn computes_aggregate(&self, name: &str) -> bool {
        AGGREGATES.contains(&name)
    }
}

impl Grammar for DataFusion {
    fn write_select(&self, select: &Select) -> Option<String> {
        super::select::write(self, select)
    }

    fn literal(&self, value: &ScalarValue) -> Option<String> {
        let data_type = value.data_type();
        if value.is_null() {
            return cast("NULL", &data_type);
        }
        match value {
            ScalarValue::Boolean(Some(value)) => Some(if *value { "TRUE" } else { "FALSE" }.into()),
            ScalarValue::Int64(Some(v)) if *v > i64::MIN => Some(v.to_string()),
            ScalarValue::Utf8(Some(text)) => Some(values::quoted(text, '\'')),
            // The edge would compute with it by the slower rules for wide decimals.
            ScalarValue::Decimal256(..) => None,
            ScalarValue::Date32(_) => values::date(value).map(|day| format!("DATE '{day}'")),
            _ => {
                let text = if let Some(text) = values::text(value) {
                    values::quoted(text, '\'')
                } else if let Some(bytes) = values::bytes(value) {
                    format!("X'{}'", hex::encode_upper(bytes))
                } else if let Some((time, zone)) = values::timestamp(value) {
                    if zone.is_some_and(|zone| !values::is_utc(zone)) {
                        return None;
                    }
                    let zone = if zone.is_some() { "Z" } else { "" };
                    format!("'{}{zone}'", time.replace(' ', "T"))
                } else {
                    let digits = values::integer(value).or_else(|| values::decimal(value)).or_else(|| match value {
                        ScalarValue::Float32(Some(v)) if v.is_finite() => Some(format!("{v:?}")),
                        _ => values::double(value).map(|v| format!("{v:?}")),
                    })?;
                    format!("'{digits}'")
                };
                cast(&text, &data_type)
            }
        }
    }

    fn cast(&self, scalar: &str, to: &DataType) -> Option<String> {
        cast(scalar, to)
    }

    fn try_cast(&self, scalar: &str, to: &DataType) -> Option<String> {
        Some(format!("arrow_try_cast({scalar}, {})", type_text(to)?))
    }

    fn like_text(&self, text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    fn is_datafusion(&self) -> bool {
        true
    }
}

fn cast(scalar: &str, to: &DataType) -> Option<String> {
    Some(format!("arrow_cast({scalar}, {})", type_text(to)?))
}

/// The type in the syntax that `arrow_cast` parses.
fn type_text(data_type: &DataType) -> Option<String> {
    let text = data_type.to_string();
    let back: DataType = text.parse().ok()?;
    (back == *data_type && !data_type.is_nested()).then(|| values::quoted(&text, '\''))
}
