//! PostgreSQL's functions and operators of arrays, where DataFusion lacks them or treats NULL and empty arrays otherwise.

use std::{fmt::Write, ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, DynComparator, Int32Array, Int64Array, Scalar as Constant, StringArray},
    compute::{SortOptions, cast, interleave, kernels::cmp::not_distinct},
    datatypes::{DataType, UInt32Type},
};
use datafusion::common::{Result, plan_err};

use super::{
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Boolean, Element, Elements, Integer},
        Scalar, failed, form, out_of_range, repeating, scalar, unsupported,
    },
    elements,
    growth::Growth::{self, Arguments as Times, Constants, Exact},
    nesting::{map_element_type, map_elements},
    written,
};
use crate::{floats::make_comparator, limits::stop::check};

const BOOLEAN: Gives = Gives::Always(DataType::Boolean);
const COUNT: Gives = Gives::Always(DataType::Int32);
const COUNTS: Gives = Gives::Computed(|_| Ok(DataType::new_list(DataType::Int32, true)));
const SAME: Gives = Gives::Computed(|types| types.first().cloned().map_or_else(out_of_range, Ok));
const AS_TEXTS: Gives = Gives::Computed(|types| types.first().map(make_text_type).map_or_else(out_of_range, Ok));
/// Bytes that an element takes while its list is built, without its value.
const PLACE_BYTES: u64 = 32;

pub(super) static FUNCTIONS: [Scalar; 10] = [
    scalar!(Times(24), "array_remove_all" => form(&[Elements, Element], SAME, remove_elements)),
    scalar!(Growth::REPLACED, "array_replace_all" => form(&[Elements, Element, Element], SAME, replace_elements)),
    scalar!(Constants, "array_position", "list_position", "array_indexof", "list_indexof" =>
        form(&[Elements, Element], COUNT, find_position), form(&[Elements, Element, Integer], COUNT, find_position)),
    scalar!(Times(16), "array_positions", "list_positions" => form(&[Elements, Element], COUNTS, list_positions)),
    scalar!(Constants, "array_ndims", "list_ndims" => form(&[Elements], COUNT, |args| {
        args.counts(|row| Some(measure_dimensions(args, row).count()).filter(|count| *count > 0).map(Ok))
    })),
    scalar!(Times(1), "array_dims" => form(&[Elements], Gives::Always(DataType::Utf8), |args| {
        args.write_texts(|row, out| {
            for length in measure_dimensions(args, row) {
                let _infallible = write!(out, "[1:{length}]");
            }
            (!out.is_empty()).then_some(Ok(()))
        })
    })),
    scalar!(Constants, "array_lower" => form(&[Elements, Integer], COUNT, |args| args.counts(|row| find_length(args, row).map(|_| Ok(1))))),
    scalar!(Constants, "array_upper" => form(&[Elements, Integer], COUNT, |args| args.counts(|row| find_length(args, row).map(Ok)))),
    scalar!(Times(24), "trim_array" => form(&[Elements, Integer], SAME, |args| {
        pick_elements(args, &[0], |row| {
            let (places, count) = (find_places(args, 0, row)?, args.integer(1, row)?);
            let kept = usize::try_from(count).ok().and_then(|count| places.len().checked_sub(count));
            let picked = kept.map(|kept| places.take(kept).map(|at| (0, at)));
            Some(picked.map_or_else(|| failed("`trim_array` removes between 0 and all elements"), Ok))
        })
    })),
    scalar!(Growth::FILLED, "array_fill" =>
        form(&[Any, Elements], Gives::Computed(list_first_type), fill_lists)),
];

pub(super) static INTERNAL: [Scalar; 8] = [
    // A cast to `text[]` of the elements that Arrow writes otherwise than PostgreSQL.
    scalar!(Times(64), "write_elements" => form(&[Any], AS_TEXTS, |args| map_elements(args.column(0)?, write_texts))),
    // A cast to `varchar(n)[]`.
    scalar!(Times(2), "cut_elements" => form(&[Any, Integer], SAME, |args| {
        let length = args.integer(1, 0).and_then(|length| usize::try_from(length).ok());
        map_elements(args.column(0)?, |texts| cut_texts(texts, length.unwrap_or(usize::MAX)))
    })),
    scalar!(Growth::Fixed, "raise_subscript" => form(&[Integer, Integer], Gives::Always(DataType::Int64), |args| {
        args.integers(|row| Some(Ok(args.integer(0, row)?.max(args.integer(1, row)?))))
    })),
    // `ARRAY(..)` of no rows is empty, where `array_agg` is NULL.
    scalar!(Times(24), "array_or_empty" => form(&[Elements], SAME, |args| {
        pick_elements(args, &[0], |row| Some(Ok(find_places(args, 0, row).unwrap_or_default().map(|at| (0, at)))))
    })),
    scalar!(Times(4), "array_includes" => form(&[Elements, Elements], BOOLEAN, |args| test_elements(args, true))),
    scalar!(Times(4), "array_overlaps" => form(&[Elements, Elements], BOOLEAN, |args| test_elements(args, false))),
    scalar!(Times(16), "array_subscripts" =>
        form(&[Elements, Integer], COUNTS, list_subscripts), form(&[Elements, Integer, Boolean], COUNTS, list_subscripts)),
    // The numbers of `WITH ORDINALITY`.
    scalar!(Exact(|row| (0..row.args.len()).map(|arg| row.elements(arg)).sum::<u64>().saturating_mul(PLACE_BYTES)), "array_ordinals" =>
        repeating(&[Any], Gives::Computed(|_| Ok(DataType::new_list(DataType::Int64, true))), list_ordinals)),
];

fn list_first_type(types: &[DataType]) -> Result<DataType> {
    match types {
        [element, DataType::List(lengths)] if lengths.data_type().is_integer() => {
            Ok(DataType::new_list(element.clone(), true))
        }
        _ => plan_err!("`array_fill` takes a value and an array of lengths"),
    }
}

/// All elements of a column of lists like the first argument, or else the column itself.
fn find_values(args: &Arguments, arg: usize) -> Result<&ArrayRef> {
    let (column, first) = (args.column(arg)?, args.column(0)?);
    Ok(column
        .as_list_opt::<i32>()
        .filter(|_| column.data_type() == first.data_type())
        .map_or(column, |lists| lists.values()))
}

/// Where the elements of one list stand among [`find_values`].
#[inline]
fn find_places(args: &Arguments, arg: usize, row: usize) -> Option<Range<usize>> {
    args.list_places(arg, row).map(|(_, places)| places)
}

fn compare_values(args: &Arguments) -> Result<DynComparator> {
    Ok(make_comparator(find_values(args, 0)?, find_values(args, 1)?, SortOptions::default())?)
}

/// Whether an element of the first argument is the second argument of a row. NULL is NULL.
fn compare_with_value(args: &Arguments) -> Result<impl Fn(usize, usize) -> bool> {
    let elements = find_values(args, 0)?;
    let value = find_values(args, 1)?;
    let is_exact = value.data_type().is_integer() || value.data_type().is_string() || value.data_type().is_temporal();
    let is_comparable = is_exact && args.is_constant(1) && value.data_type() == elements.data_type();
    let found = if is_comparable { Some(not_distinct(elements, &Constant::new(value))?) } else { None };
    let compare = compare_values(args)?;
    Ok(move |at, row| match &found {
        Some(found) => found.value(at),
        None => compare(at, args.index(1, row)).is_eq(),
    })
}

fn list_positions(args: &Arguments) -> Result<ArrayRef> {
    let equals = compare_with_value(args)?;
    let write = |row, positions: &mut Vec<i32>| {
        let numbered = find_places(args, 0, row)?.zip(1..);
        positions.extend(numbered.filter(|(at, _)| equals(*at, row)).map(|(_, number)| number));
        Some(Ok(()))
    };
    args.write_lists(write, |positions| Ok(Arc::new(Int32Array::from(positions))))
}

/// Lists of values from these arguments, each given as a position in `sources` and a place among its values.
fn pick_elements<I: IntoIterator<Item = (usize, usize)>>(
    args: &Arguments,
    sources: &[usize],
    pick: impl Fn(usize) -> Option<Result<I>>,
) -> Result<ArrayRef> {
    let sources = sources.iter().map(|arg| Ok(find_values(args, *arg)?.as_ref())).collect::<Result<Vec<_>>>()?;
    let write = |row, places: &mut Vec<(usize, usize)>| Some(pick(row)?.map(|picked| places.extend(picked)));
    args.write_lists(write, |places| Ok(interleave(&sources, &places)?))
}

fn list_counts(args: &Arguments, list: impl Fn(usize) -> Option<Result<Vec<i32>>>) -> Result<ArrayRef> {
    args.lists(list, |counts| Ok(Arc::new(Int32Array::from(counts))))
}

/// Cuts texts to so many characters.
fn cut_texts(values: &ArrayRef, length: usize) -> Result<ArrayRef> {
    let texts = cast(values, &DataType::Utf8)?;
    let cut = texts.as_string::<i32>().iter().map(|text| Some(text?.chars().take(length).collect::<String>()));
    Ok(cast(&cut.collect::<StringArray>(), values.data_type())?)
}

fn make_text_type(array: &DataType) -> DataType {
    map_element_type(array, |_| DataType::Utf8)
}

fn write_texts(values: &ArrayRef) -> Result<ArrayRef> {
    let texts = (0..values.len()).map(|at| values.is_valid(at).then(|| written(values, at)).transpose());
    Ok(Arc::new(texts.collect::<Result<StringArray>>()?))
}

fn remove_elements(args: &Arguments) -> Result<ArrayRef> {
    let equals = &compare_with_value(args)?;
    pick_elements(args, &[0], |row| {
        Some(Ok(find_places(args, 0, row)?.filter(move |at| !equals(*at, row)).map(|at| (0, at))))
    })
}

fn replace_elements(args: &Arguments) -> Result<ArrayRef> {
    let equals = &compare_with_value(args)?;
    pick_elements(args, &[0, 2], |row| {
        let choose = move |at| if equals(at, row) { (1, args.index(2, row)) } else { (0, at) };
        Some(Ok(find_places(args, 0, row)?.map(choose)))
    })
}

fn find_position(args: &Arguments) -> Result<ArrayRef> {
    let equals = compare_with_value(args)?;
    args.counts(|row| {
        let places = find_places(args, 0, row).filter(|places| !places.is_empty())?;
        let Some(start) = args.optional(2, 1, |arg| args.integer(arg, row)) else {
            return Some(failed("the start of `array_position` is NULL"));
        };
        let mut numbered = places.zip(1..).skip(usize::try_from(start.saturating_sub(1)).unwrap_or(0));
        numbered.find(|(at, _)| equals(*at, row)).map(|(_, number)| Ok(number))
    })
}

/// The length of a list, of its first element, and so on. An empty list has no dimension.
fn measure_dimensions(args: &Arguments, row: usize) -> impl Iterator<Item = usize> {
    let levels = std::iter::successors(args.list_places(0, row), |(elements, places)| {
        let lists = elements.as_list_opt::<i32>()?;
        let ends = lists.value_offsets();
        let first = places.clone().next()?;
        Some((lists.values(), ends[first] as usize..ends[first + 1] as usize))
    });
    levels.map(|(_, places)| places.len()).take_while(|length| *length > 0)
}

fn find_length(args: &Arguments, row: usize) -> Option<usize> {
    measure_dimensions(args, row).nth(usize::try_from(args.integer(1, row)?).ok()?.checked_sub(1)?)
}

fn list_subscripts(args: &Arguments) -> Result<ArrayRef> {
    list_counts(args, |row| {
        let all = 1..=i32::try_from(find_length(args, row)?).ok()?;
        Some(Ok(if args.optional(2, false, |arg| args.boolean(arg, row))? {
            all.rev().collect()
        } else {
            all.collect()
        }))
    })
}

/// As many as the longest list has elements.
fn list_ordinals(args: &Arguments) -> Result<ArrayRef> {
    let list = |row| {
        let lists = (0..args.len()).filter_map(|arg| args.place(arg, row));
        let longest = lists.filter_map(|(lists, place)| elements(lists, place).ok()).map(|list| list.len()).max()?;
        Some(Ok((1..=longest as i64).collect()))
    };
    args.lists(list, |all| Ok(Arc::new(Int64Array::from(all))))
}

fn fill_lists(args: &Arguments) -> Result<ArrayRef> {
    let value = args.column(0)?;
    let pick = |row| {
        let lengths = args.list(1, row).and_then(|lengths| cast(&lengths, &DataType::UInt32).ok());
        Some(match lengths.filter(|lengths| lengths.len() == 1 && lengths.is_valid(0)) {
            Some(lengths) => Ok(vec![(0, args.index(0, row)); lengths.as_primitive::<UInt32Type>().value(0) as usize]),
            None => unsupported("`array_fill` with other than one length of 0 or more"),
        })
    };
    args.lists(pick, |places| Ok(interleave(&[value.as_ref()], &places)?))
}

/// Whether all elements of the second list are in the first, or any. NULL is in no list.
fn test_elements(args: &Arguments, needs_all: bool) -> Result<ArrayRef> {
    let (own, sought, compare) = (find_values(args, 0)?, find_values(args, 1)?, compare_values(args)?);
    if own.data_type().is_list() {
        return unsupported("`@>`, `<@` and `&&` of arrays with several dimensions");
    }
    let order = make_comparator(own, own, SortOptions::default())?;
    args.booleans(|row| {
        let (mut sorted, mut others) = (Vec::from_iter(find_places(args, 0, row)?), find_places(args, 1, row)?);
        sorted.sort_unstable_by(|one, other| order(*one, *other));
        let is_found = |other| sought.is_valid(other) && sorted.binary_search_by(|at| compare(*at, other)).is_ok();
        Some(check().map(|()| if needs_all { others.all(is_found) } else { others.any(is_found) }))
    })
}
