//! The accumulators of `array_agg` and `string_agg` with `ORDER BY`, on which `mode` and `percentile_disc` are built too.
//!
//! DataFusion's accumulator makes an object of each value and of each sort key, which takes 450 bytes for an integer.
//! These keep rows as columns, and sort them once, when the groups are complete.

use std::{fmt::Write, sync::Arc};

use arrow::{
    array::{
        Array, ArrayRef, AsArray, BooleanArray, LargeStringBuilder, ListArray, StructArray, UInt32Array,
        new_empty_array,
    },
    buffer::{NullBuffer, OffsetBuffer},
    compute::{SortColumn, SortOptions, concat, lexsort_to_indices, take},
    datatypes::{DataType, Field, FieldRef, Fields},
};
use datafusion::{
    common::{Result, resources_err},
    logical_expr::{Accumulator, EmitTo, GroupsAccumulator},
};
use greylag_protocol::text::text_at;

use super::one_group::OneGroup;

/// Finishing the groups copies their rows, so these are charged this many times.
const COPIES: usize = 2;
/// Most rows that an accumulator keeps: the offsets of a list have 32 bits.
const ROWS_MAX: usize = i32::MAX as usize;

/// What a group's sorted values become.
#[derive(Debug, Clone)]
pub(super) enum Output {
    List,
    Text { delimiter: String },
}

/// Returns the fields of a kept row: the value, and then its sort keys.
pub(super) fn name_columns(types: impl Iterator<Item = DataType>) -> Fields {
    types.enumerate().map(|(at, data_type)| Field::new(at.to_string(), data_type, true)).collect()
}

/// Returns the element of a partial result, which is the list of a group's rows in any order.
pub(super) fn make_state_item(columns: Fields) -> FieldRef {
    Arc::new(Field::new_list_field(DataType::Struct(columns), true))
}

#[derive(Debug)]
pub(super) struct OrderedLists {
    output: Output,
    columns: Fields,
    order: Vec<SortOptions>,
    skips_nulls: bool,
    /// The rows so far, as structs.
    chunks: Vec<ArrayRef>,
    chunk_bytes: usize,
    /// The group of each row.
    groups: Vec<u32>,
    group_count: usize,
}

impl OrderedLists {
    pub(super) fn new(output: Output, columns: Fields, order: Vec<SortOptions>, skips_nulls: bool) -> Self {
        let skips_nulls = skips_nulls || matches!(output, Output::Text { .. });
        let chunks = Vec::new();
        Self { output, columns, order, skips_nulls, chunks, chunk_bytes: 0, groups: Vec::new(), group_count: 0 }
    }

    pub(super) fn make_single(self) -> Box<dyn Accumulator> {
        Box::new(OneGroup(Self { group_count: 1, ..self }))
    }

    /// Makes rows of a call's arguments. The sort keys are the last of these; a delimiter may stand before them.
    fn make_rows(&self, arguments: &[ArrayRef]) -> Result<StructArray> {
        let keys = &arguments[arguments.len() - self.order.len()..];
        let columns = arguments[..1].iter().chain(keys).cloned().collect();
        Ok(StructArray::try_new(self.columns.clone(), columns, None)?)
    }

    /// Returns a function that says whether a row of the arguments counts.
    fn choose_rows<'a>(&self, values: &ArrayRef, filter: Option<&'a BooleanArray>) -> impl Fn(usize) -> bool + use<'a> {
        let nulls = if self.skips_nulls { values.logical_nulls() } else { None };
        move |row| {
            let passes = filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            passes && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row))
        }
    }

    /// Keeps a copy of some rows, which are given by their position and their group.
    fn keep(&mut self, rows: &dyn Array, chosen: impl Iterator<Item = (usize, usize)>) -> Result<()> {
        let mut positions: Vec<u32> = Vec::new();
        for (position, group) in chosen {
            positions.push(position as u32);
            self.groups.push(group as u32);
        }
        if self.groups.len() > ROWS_MAX {
            return resources_err!("an ordered aggregate keeps at most {ROWS_MAX} rows");
        }
        if positions.is_empty() {
            return Ok(());
        }
        let copied = take(rows, &UInt32Array::from(positions), None)?;
        let columns = copied.as_struct().columns().iter().map(release_pages).collect();
        let chunk = StructArray::try_new(self.columns.clone(), columns, None)?;
        self.chunk_bytes += chunk.get_array_memory_size();
        self.chunks.push(Arc::new(chunk));
        Ok(())
    }

    /// Removes the first groups. The rows of the others are among those returned, but their groups are too high to count.
    fn remove_groups(&mut self, emit_to: EmitTo) -> Result<Removed> {
        let count = match emit_to {
            EmitTo::All => self.group_count,
            EmitTo::First(count) => count,
        };
        let rows = match std::mem::take(&mut self.chunks).as_slice() {
            [] => new_empty_array(&DataType::Struct(self.columns.clone())),
            chunks => concat(&chunks.iter().map(AsRef::as_ref).collect::<Vec<_>>())?,
        };
        let groups = std::mem::take(&mut self.groups);
        self.chunk_bytes = 0;
        self.group_count -= count;
        let later =
            groups.iter().enumerate().filter_map(|(row, group)| Some((row, (*group as usize).checked_sub(count)?)));
        self.keep(&rows, later)?;
        Ok(Removed { rows, groups, count })
    }
}

/// Copies the texts of a view, which would otherwise hold on to all pages of its batch.
fn release_pages(column: &ArrayRef) -> ArrayRef {
    match column.data_type() {
        DataType::Utf8View => Arc::new(column.as_string_view().gc()),
        DataType::BinaryView => Arc::new(column.as_binary_view().gc()),
        _ => Arc::clone(column),
    }
}

/// Groups that an accumulator has given up.
struct Removed {
    rows: ArrayRef,
    groups: Vec<u32>,
    count: usize,
}

impl Removed {
    /// Arranges positions by group, and keeps their order within each. The offsets say where each group begins.
    fn arrange(&self, positions: impl Iterator<Item = u32>) -> (OffsetBuffer<i32>, Vec<u32>) {
        let mut lengths = vec![0_usize; self.count];
        for group in &self.groups {
            if let Some(length) = lengths.get_mut(*group as usize) {
                *length += 1;
            }
        }
        let offsets = OffsetBuffer::<i32>::from_lengths(lengths);
        let mut next = offsets[..self.count].to_vec();
        let mut arranged = vec![0; offsets[self.count] as usize];
        for position in positions {
            if let Some(next) = next.get_mut(self.groups[position as usize] as usize) {
                arranged[*next as usize] = position;
                *next += 1;
            }
        }
        (offsets, arranged)
    }
}

fn join_texts(texts: &ArrayRef, offsets: &[i32], arranged: &[u32], delimiter: &str) -> ArrayRef {
    let mut joined = LargeStringBuilder::new();
    for ends in offsets.windows(2) {
        let Some((last, earlier)) = arranged[ends[0] as usize..ends[1] as usize].split_last() else {
            joined.append_null();
            continue;
        };
        let read = |row: &u32| text_at(texts, *row as usize).unwrap_or_default();
        for piece in earlier.iter().flat_map(|row| [read(row), delimiter]) {
            let _infallible = joined.write_str(piece);
        }
        joined.append_value(read(last));
    }
    Arc::new(joined.finish())
}

impl GroupsAccumulator for OrderedLists {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.group_count = group_count;
        let counts = self.choose_rows(&values[0], filter);
        let rows = self.make_rows(values)?;
        self.keep(&rows, groups.iter().copied().enumerate().filter(|(row, _)| counts(*row)))
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.group_count = group_count;
        let lists = states[0].as_list::<i32>();
        let spans = lists.value_offsets().windows(2).zip(groups);
        let rows = spans.flat_map(|(ends, group)| (ends[0] as usize..ends[1] as usize).map(|row| (row, *group)));
        self.keep(lists.values(), rows)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let removed = self.remove_groups(emit_to)?;
        let columns = removed.rows.as_struct().columns();
        let keys = columns[1..].iter().zip(&self.order);
        let keys: Vec<SortColumn> =
            keys.map(|(key, options)| SortColumn { values: Arc::clone(key), options: Some(*options) }).collect();
        let (offsets, arranged) = removed.arrange(lexsort_to_indices(&keys, None)?.values().iter().copied());
        if let Output::Text { delimiter } = &self.output {
            return Ok(join_texts(&columns[0], &offsets, &arranged, delimiter));
        }
        let item = Arc::new(Field::new_list_field(columns[0].data_type().clone(), true));
        let nulls: NullBuffer = offsets.lengths().map(|length| length > 0).collect();
        let values = take(&columns[0], &UInt32Array::from(arranged), None)?;
        Ok(Arc::new(ListArray::try_new(item, offsets, values, Some(nulls))?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let removed = self.remove_groups(emit_to)?;
        let (offsets, arranged) = removed.arrange(0..removed.groups.len() as u32);
        let rows = take(&removed.rows, &UInt32Array::from(arranged), None)?;
        Ok(vec![Arc::new(ListArray::try_new(make_state_item(self.columns.clone()), offsets, rows, None)?)])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut alone = Self::new(self.output.clone(), self.columns.clone(), self.order.clone(), self.skips_nulls);
        let groups: Vec<usize> = (0..values[0].len()).collect();
        alone.update_batch(values, &groups, filter, groups.len())?;
        alone.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        (self.chunk_bytes + size_of_val(self.groups.as_slice())) * COPIES
    }
}
