//! Brings an array of numbers or dates, and the values that it is compared or joined with, to one kind of type without
//! rounding any. The analyzer decides about digits. It also makes texts of elements.

use std::mem;

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    functions_nested::expr_fn::make_array,
    logical_expr::{Expr, cast},
};

use super::{
    literals::{adopt_type, find_element, find_innermost, find_text},
    sets::promote_type,
    state::Binder,
};
use crate::analyzer::semantics::{texts::is_written_alike, time_zone::is_instant};

/// Returns how many of a function's first arguments are an array, its elements, or arrays like it.
pub(super) fn count_element_arguments(function: &str) -> usize {
    match function {
        "array_append" | "array_has" | "array_position" | "array_positions" | "array_prepend" | "array_remove_all" => 2,
        "array_replace_all" => 3,
        "array_concat" | "coalesce" => usize::MAX,
        _ => 0,
    }
}

pub(super) fn is_quoted_array(value: &Expr) -> bool {
    find_text(value).is_some_and(|text| text.trim_start().starts_with('{'))
}

impl Binder<'_> {
    /// Converts the values if one of them is an array of numbers, dates or timestamps.
    pub(super) fn unite_elements(&self, values: &mut [Expr]) {
        let types: Vec<DataType> = values.iter().map(|it| self.derive_type(it).unwrap_or(DataType::Null)).collect();
        let Some(array) = types.iter().find(|own| own.is_list() && can_promote(find_innermost(own))) else { return };
        let elements = types.iter().map(find_innermost).filter(|element| can_promote(element));
        let widest =
            elements.max_by_key(|it| (is_instant(it), it.is_floating(), it.is_decimal(), it.primitive_width()));
        for (value, own) in values.iter_mut().zip(&types) {
            if find_text(value).is_some() {
                let model = if is_quoted_array(value) { array } else { find_innermost(array) };
                *value = adopt_type(mem::take(value), model);
            } else if can_promote(find_innermost(own))
                && let Some(promoted) = widest.and_then(|widest| promote_type(find_innermost(own), widest))
            {
                *value = cast(mem::take(value), replace_innermost(own, promoted));
            }
        }
    }

    /// Turns the elements of an array into texts, if Arrow would write them otherwise than PostgreSQL.
    pub(super) fn write_elements(&self, array: Expr) -> Result<Expr> {
        match self.derive_type(&array)? {
            own @ DataType::List(_) if !is_written_alike(find_innermost(&own)) => {
                self.call_function("write_elements", vec![array])
            }
            _ => Ok(array),
        }
    }

    /// Casts each element of `ARRAY[..]` to a text, a decimal or a time, before the elements take a common type.
    pub(super) fn cast_written_elements(&self, array: &mut Expr, to: &DataType) {
        let Expr::ScalarFunction(call) = array else { return };
        if call.name() != "make_array" || !(to.is_string() || to.is_decimal() || to.is_temporal()) {
            return;
        }
        for element in &mut call.args {
            match self.derive_type(element) {
                Ok(own) if own.is_list() => self.cast_written_elements(element, to),
                _ if find_text(element).is_some() && to.is_string() => {}
                _ => *element = cast(mem::take(element), to.clone()),
            }
        }
    }

    /// Makes an array of a decimal that is added to an array of decimals, and returns whether it did. DataFusion gives
    /// an array more digits where needed, but not a single argument.
    pub(super) fn enclose_decimal(&self, values: &mut [Expr]) -> bool {
        let find = |wanted: fn(&DataType) -> bool| {
            values.iter().position(|it| self.derive_type(it).is_ok_and(|own| wanted(&own)))
        };
        let array = find(|own| find_element(own).is_some_and(DataType::is_decimal));
        let (2, Some(_), Some(at)) = (values.len(), array, find(DataType::is_decimal)) else { return false };
        values[at] = make_array(vec![mem::take(&mut values[at])]);
        true
    }
}

fn can_promote(element: &DataType) -> bool {
    element.is_numeric() || matches!(element, DataType::Date32 | DataType::Timestamp(..))
}

fn replace_innermost(data_type: &DataType, innermost: DataType) -> DataType {
    match find_element(data_type) {
        Some(element) => DataType::new_list(replace_innermost(element, innermost), true),
        None => innermost,
    }
}
