//! Reads the dimensions of an array in quotes. Their number decides the type, so it has to be known before the plan runs:
//!
//! ```text
//! '{{1,2},{3,4}}'::int[]
//! ARRAY['{1,2}'::int[], '{3,4}'::int[]]
//! ```

use std::sync::Arc;

use arrow::datatypes::FieldRef;
use datafusion::{
    functions_nested::expr_fn::make_array,
    logical_expr::{Cast, Expr, lit},
};
use greylag_protocol::text::list::elements;

/// Most dimensions of an array, as in PostgreSQL.
pub(super) const DIMENSIONS_MAX: usize = 6;

/// The array that a text stands for. `vector` is the type of one dimension. A text that is no array is left to the cast,
/// which says what is wrong with it.
pub(super) fn read_array(text: &str, vector: &FieldRef) -> Expr {
    match read_dimensions(text, vector, DIMENSIONS_MAX) {
        Some((array, _)) => array,
        None => cast_vector(text, vector),
    }
}

fn cast_vector(text: &str, vector: &FieldRef) -> Expr {
    Expr::Cast(Cast::new_from_field(Box::new(lit(text)), Arc::clone(vector)))
}

/// The array, and the length of each dimension, the innermost first. `None` unless all its parts have the same lengths.
fn read_dimensions(text: &str, vector: &FieldRef, dimensions_left: usize) -> Option<(Expr, Vec<usize>)> {
    let inside = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    if !inside.trim_start().starts_with('{') {
        return Some((cast_vector(text, vector), vec![elements(text).ok()?.len()]));
    }
    if dimensions_left == 1 {
        return None;
    }
    let parts = split_parts(inside).into_iter().map(|part| read_dimensions(part, vector, dimensions_left - 1));
    let (arrays, shapes): (Vec<Expr>, Vec<Vec<usize>>) = parts.collect::<Option<_>>()?;
    let mut shape = shapes.first()?.clone();
    if shapes.iter().any(|other| *other != shape) {
        return None;
    }
    if shape == [0] {
        return Some((cast_vector("{}", vector), shape));
    }
    shape.push(arrays.len());
    Some((make_array(arrays), shape))
}

/// Splits at the commas that are outside of braces and quotes.
fn split_parts(inside: &str) -> Vec<&str> {
    let mut depth = 0_i64;
    let mut is_quoted = false;
    let mut is_escaped = false;
    let parts = inside.split(|character| {
        match character {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' => return depth == 0,
            _ => {}
        }
        false
    });
    parts.collect()
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field};
    use proptest::prelude::*;

    use super::*;

    fn measure(text: &str) -> Option<Vec<usize>> {
        let vector = Arc::new(Field::new("", DataType::new_list(DataType::Utf8, true), true));
        read_dimensions(text, &vector, DIMENSIONS_MAX).map(|(_, shape)| shape)
    }

    #[test]
    fn uneven_and_deep_arrays_have_no_shape() {
        assert_eq!(measure("{{{{{{1}}}}}}"), Some(vec![1; 6]));
        for wrong in ["{{{{{{{1}}}}}}}", "{{1},{2,3}}", "{{1},2}", "{{1},}", "{{1}", "{{1}{2}}"] {
            assert_eq!(measure(wrong), None, "{wrong}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn signs_in_quotes_change_no_shape(element in r#"[a{},"\\ é]{0,6}"#, rows in 1..4_usize, columns in 1..4_usize) {
            let quoted = format!("\"{}\"", element.replace('\\', "\\\\").replace('"', "\\\""));
            let row = format!("{{{}}}", vec![quoted; columns].join(","));
            prop_assert_eq!(measure(&format!("{{ {} }}", vec![row; rows].join(" , "))), Some(vec![columns, rows]));
        }
    }
}
