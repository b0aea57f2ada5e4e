//! Reads the parameters whose types a client has declared, but whose notations only the engine knows: `1E-7` as a number,
//! or `1 day 2:00:00` as an interval. A gateway passes them on as texts, with [`DECLARED_MARK`].

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, RecordBatch, StringArray},
    compute::cast_with_options,
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::{Result, exec_err, format::DEFAULT_CAST_OPTIONS},
    sql::sqlparser::ast::{self, ArrayElemTypeDef, Ident},
};
use greylag_protocol::{
    MeshError,
    decimal::UNCONSTRAINED,
    postgres::{UNKNOWN_OID, find_arrow_type},
    statement::DECLARED_MARK,
    text::{
        json::{is_jsonb, is_marked},
        text_at,
        zone::Zone,
    },
};

use crate::{
    catalog::logical_type::Rules,
    error::external,
    functions::{
        nesting::{find_element_type, map_elements},
        read_decimal, readable,
        time_casts::{is_moment, read_elements},
        type_names::write_type,
    },
};

/// Gives each such value its declared type. Returns GL1007 for a text that is no value of it.
pub(crate) fn read_declared_types(values: &RecordBatch, zone: Zone) -> Result<RecordBatch> {
    let mut fields = values.schema_ref().fields().to_vec();
    if values.num_rows() != 1 || fields.iter().all(|field| matches!(find_declared_oid(field), None | Some(UNKNOWN_OID)))
    {
        return Ok(values.clone());
    }
    let mut columns = values.columns().to_vec();
    for (field, column) in fields.iter_mut().zip(&mut columns) {
        if let Some(typed) = read_parameter(field, column, zone)? {
            *field = Arc::new(Field::new(field.name(), typed.data_type().clone(), true));
            *column = typed;
        }
    }
    let schema = Schema::new_with_metadata(fields, values.schema_ref().metadata().clone());
    Ok(RecordBatch::try_new(Arc::new(schema), columns)?)
}

/// Returns `None` for a parameter that stays as it is.
fn read_parameter(field: &Field, value: &ArrayRef, zone: Zone) -> Result<Option<ArrayRef>> {
    let Some(oid) = find_declared_oid(field) else { return Ok(None) };
    // `EXECUTE` passes an array in quotes as one text, which its place in the statement reads.
    if find_arrow_type(oid).is_list() != field.data_type().is_list() {
        return Ok(None);
    }
    let declared = find_element_type(&find_arrow_type(oid)).clone();
    if !declared.is_primitive() || *find_element_type(field.data_type()) != DataType::Utf8 {
        return Ok(None);
    }
    match read_value(value, &declared, zone) {
        Ok(typed) => Ok(Some(typed)),
        // `today` and the decimals `NaN` and `1E-50` have no value here, but a cast in the statement may read them.
        Err(_) if is_moment(&declared) || declared.is_decimal() => Ok(None),
        Err(_) => {
            let message = format!("the value for `{}` is no `{}`", field.name(), write_type(oid.into(), -1));
            Err(external(MeshError::invalid_parameters(message)))
        }
    }
}

/// Finds the type of a parameter whose values or elements are texts with rules of their own, such as `json` or `inet`.
pub(crate) fn find_text_type(parameter: &Field) -> Option<ast::DataType> {
    if is_marked(parameter) {
        return Some(if is_jsonb(parameter) { ast::DataType::JSONB } else { ast::DataType::JSON });
    }
    read_text_type(&write_type(find_declared_oid(parameter)?.into(), -1))
}

fn read_text_type(name: &str) -> Option<ast::DataType> {
    if let Some(element) = name.strip_suffix("[]") {
        return Some(ast::DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(read_text_type(element)?), None)));
    }
    match Rules::find_builtin(name) {
        None | Some(Rules::Interval) => (name == "json").then_some(ast::DataType::JSON),
        Some(_) => Some(ast::DataType::Custom(vec![Ident::new(name)].into(), Vec::new())),
    }
}

pub(super) fn find_declared_oid(parameter: &Field) -> Option<u32> {
    parameter.metadata().get(DECLARED_MARK)?.parse().ok()
}

/// `declared` is the type of the value, or of its elements.
fn read_value(value: &ArrayRef, declared: &DataType, zone: Zone) -> Result<ArrayRef> {
    if is_moment(declared) {
        return map_elements(value, |texts| read_elements(texts, declared, zone));
    }
    if !declared.is_decimal() {
        return map_elements(value, |texts| read_texts(texts, declared));
    }
    match text_at(value, 0).and_then(read_decimal) {
        Some(exact) => exact.to_array(),
        None => map_elements(value, |texts| read_texts(texts, &UNCONSTRAINED)),
    }
}

fn read_texts(texts: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    let prepare = |text: &str| readable(text, to).unwrap_or_else(|| text.trim().to_owned());
    let prepared: StringArray = texts.as_string::<i32>().iter().map(|text| text.map(prepare)).collect();
    if let DataType::Decimal256(_, scale) = to
        && prepared.iter().flatten().any(|number| count_places(number) > usize::from(scale.unsigned_abs()))
    {
        return exec_err!("a number would be rounded");
    }
    Ok(cast_with_options(&prepared, to, &DEFAULT_CAST_OPTIONS)?)
}

fn count_places(number: &str) -> usize {
    number.split_once('.').map_or(0, |(_, fraction)| fraction.trim_end_matches('0').len())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use greylag_protocol::{
        ErrorCode,
        postgres::{DATE, INT4, INTERVAL, NUMERIC},
    };

    use super::*;
    use crate::error::mesh_error;

    #[test]
    fn a_text_takes_its_declared_type_or_is_refused() {
        let read = |text: &str, oid: u32| {
            let field =
                Field::new("$1", DataType::Utf8, true).with_metadata([(DECLARED_MARK.into(), oid.to_string())].into());
            let value: ArrayRef = Arc::new(StringArray::from(vec![text]));
            read_parameter(&field, &value, Zone::UTC).map_err(|error| mesh_error(error).code)
        };
        assert_eq!(read(" 7", INT4.oid).unwrap().unwrap().data_type(), &DataType::Int32);
        assert!(read("1E-50", NUMERIC.oid).unwrap().is_none());
        assert!(read("today", DATE.oid).unwrap().is_none());
        assert_eq!(read("7x", INT4.oid).unwrap_err(), ErrorCode::Parameters);
        assert_eq!(read("soon", INTERVAL.oid).unwrap_err(), ErrorCode::Parameters);
    }
}
