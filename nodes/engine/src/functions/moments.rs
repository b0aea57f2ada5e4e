//! The accumulators of statistical aggregates whose state is a few running moments. All groups share one vector.

use std::{fmt::Debug, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array},
    buffer::NullBuffer,
    datatypes::{DataType, Field, FieldRef, Float64Type},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Accumulator, EmitTo, GroupsAccumulator, utils::format_state_name},
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::nulls::filter_to_nulls;

/// What is known of some rows that have `ARGUMENTS` doubles each. The default stands for no rows.
pub(super) trait Moments<const ARGUMENTS: usize, const FIELDS: usize>:
    Debug + Copy + Default + Send + Sync + 'static
{
    /// The names of the columns of a partial result.
    const NAMES: [&str; FIELDS];

    /// Turns the arguments of a call into the columns of doubles that its rows consist of.
    fn convert_arguments(arguments: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
        Ok(arguments.to_vec())
    }

    fn of_row(values: [f64; ARGUMENTS]) -> Self;

    /// Two passes need one division in all, where adding each row alone would need one for each.
    fn of_rows(rows: impl Iterator<Item = [f64; ARGUMENTS]> + Clone) -> Self;

    fn add(&mut self, other: Self);

    fn read_fields(fields: [f64; FIELDS]) -> Self;

    fn write_fields(&self) -> [f64; FIELDS];
}

pub(super) fn list_state_fields(call: &str, names: &[&str]) -> Vec<FieldRef> {
    names.iter().map(|name| Arc::new(Field::new(format_state_name(call, name), DataType::Float64, true))).collect()
}

#[derive(Debug)]
pub(super) struct Groups<M, const ARGUMENTS: usize, const FIELDS: usize> {
    /// Computes the result of a group.
    finish: fn(&M) -> Option<f64>,
    /// Each result is divided by this.
    divisor: f64,
    moments: Vec<M>,
}

/// The arguments of a batch.
struct Rows<'a, const ARGUMENTS: usize> {
    columns: [&'a [f64]; ARGUMENTS],
    /// A row that has a NULL or fails the filter does not count.
    counted: Option<NullBuffer>,
}

impl<'a, const ARGUMENTS: usize> Rows<'a, ARGUMENTS> {
    fn new(arguments: &'a [ArrayRef], filter: Option<&BooleanArray>) -> Self {
        let mut counted = filter.map(filter_to_nulls);
        for argument in arguments {
            counted = NullBuffer::union(counted.as_ref(), argument.nulls());
        }
        let columns = std::array::from_fn(|at| &arguments[at].as_primitive::<Float64Type>().values()[..]);
        Self { columns, counted }
    }

    fn list(&self) -> impl Iterator<Item = Option<[f64; ARGUMENTS]>> + Clone {
        (0..self.columns[0].len()).map(|row| {
            let counts = self.counted.as_ref().is_none_or(|counted| counted.is_valid(row));
            counts.then(|| self.columns.map(|column| column[row]))
        })
    }
}

impl<M: Moments<ARGUMENTS, FIELDS>, const ARGUMENTS: usize, const FIELDS: usize> Groups<M, ARGUMENTS, FIELDS> {
    pub(super) fn new(finish: fn(&M) -> Option<f64>) -> Self {
        Self { finish, divisor: 1.0, moments: Vec::new() }
    }

    pub(super) fn divide_results(self, divisor: f64) -> Self {
        Self { divisor, ..self }
    }

    /// Returns the accumulator of a call without groups, or over a window.
    pub(super) fn into_single(self) -> Box<dyn Accumulator> {
        Box::new(RunningTotal(Self { moments: vec![M::default()], ..self }))
    }

    /// Returns the result for the rows of one batch alone.
    pub(super) fn compute_once(&self, arguments: &[ArrayRef]) -> Result<Option<f64>> {
        Ok(self.compute_result(&Self::summarise(arguments)?))
    }

    fn summarise(arguments: &[ArrayRef]) -> Result<M> {
        Ok(M::of_rows(Rows::new(&M::convert_arguments(arguments)?, None).list().flatten()))
    }

    fn compute_result(&self, moments: &M) -> Option<f64> {
        (self.finish)(moments).map(|result| result / self.divisor)
    }

    fn read_states(states: &[ArrayRef]) -> impl Iterator<Item = M> {
        let columns: [&Float64Array; FIELDS] = std::array::from_fn(|at| states[at].as_primitive());
        (0..states[0].len()).map(move |row| M::read_fields(columns.map(|column| column.value(row))))
    }

    fn write_states(groups: &[M]) -> Vec<ArrayRef> {
        let write_column = |at: usize| {
            let values = groups.iter().map(|group| group.write_fields()[at]);
            Arc::new(Float64Array::from_iter_values(values)) as ArrayRef
        };
        (0..FIELDS).map(write_column).collect()
    }
}

impl<M: Moments<ARGUMENTS, FIELDS>, const ARGUMENTS: usize, const FIELDS: usize> GroupsAccumulator
    for Groups<M, ARGUMENTS, FIELDS>
{
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.moments.resize(group_count, M::default());
        let values = M::convert_arguments(values)?;
        for (row, group) in Rows::new(&values, filter).list().zip(groups) {
            if let Some(row) = row {
                self.moments[*group].add(M::of_row(row));
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.moments.resize(group_count, M::default());
        Self::read_states(states).zip(groups).for_each(|(state, group)| self.moments[*group].add(state));
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let emitted = emit_to.take_needed(&mut self.moments);
        Ok(Arc::new(emitted.iter().map(|moments| self.compute_result(moments)).collect::<Float64Array>()))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(Self::write_states(&emit_to.take_needed(&mut self.moments)))
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let values = M::convert_arguments(values)?;
        let alone: Vec<M> =
            Rows::new(&values, filter).list().map(|row| row.map(M::of_row).unwrap_or_default()).collect();
        Ok(Self::write_states(&alone))
    }

    fn size(&self) -> usize {
        self.moments.capacity() * size_of::<M>()
    }
}

#[derive(Debug)]
struct RunningTotal<M, const ARGUMENTS: usize, const FIELDS: usize>(Groups<M, ARGUMENTS, FIELDS>);

impl<M: Moments<ARGUMENTS, FIELDS>, const ARGUMENTS: usize, const FIELDS: usize> Accumulator
    for RunningTotal<M, ARGUMENTS, FIELDS>
{
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.moments[0].add(Groups::<M, ARGUMENTS, FIELDS>::summarise(values)?);
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        Groups::<M, ARGUMENTS, FIELDS>::read_states(states).for_each(|state| self.0.moments[0].add(state));
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(self.0.compute_result(&self.0.moments[0])))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(self.0.moments[0].write_fields().map(ScalarValue::from).into())
    }

    fn size(&self) -> usize {
        size_of::<Self>() + self.0.size()
    }
}
