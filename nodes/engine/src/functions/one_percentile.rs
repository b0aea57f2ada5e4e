//! The aggregate that `percentile_cont` becomes for one constant fraction in ascending order, which is the usual call. It
//! keeps only the values of each group, and edges can compute it.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, ListArray, PrimitiveArray},
    buffer::OffsetBuffer,
    datatypes::{ArrowPrimitiveType, DataType, Field, FieldRef, Float64Type, IntervalMonthDayNanoType},
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, resources_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, Expr, GroupsAccumulator, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::format_state_name,
    },
    physical_expr::expressions::Literal,
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::accumulate::accumulate;

use super::{
    one_group::OneGroup,
    percentiles::{Continuous, choose_value_type, interpolate},
};

pub(super) static ONE_PERCENTILE: LazyLock<Arc<AggregateUDF>> = LazyLock::new(|| {
    Arc::new(AggregateUDF::new_from_impl(OnePercentile { signature: Signature::user_defined(Volatility::Immutable) }))
});

/// Returns the value of a fraction that is one number, as a statement or the text of a sub-query writes it.
pub(super) fn read_fraction(fraction: &Expr) -> Option<f64> {
    let number = match fraction {
        Expr::Literal(number, _) if number.data_type().is_numeric() => number,
        Expr::ScalarFunction(call) if call.name() == "arrow_cast" => match &call.args[..] {
            [Expr::Literal(text, _), Expr::Literal(to, _)] if to.try_as_str()? == Some("Float64") => text,
            _ => return None,
        },
        _ => return None,
    };
    f64::try_from(number.cast_to(&DataType::Float64).ok()?).ok().filter(|fraction| (0.0..=1.0).contains(fraction))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OnePercentile {
    signature: Signature,
}

impl AggregateUDFImpl for OnePercentile {
    fn name(&self) -> &str {
        "percentile_cont"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(vec![self.return_type(types)?, DataType::Float64])
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        choose_value_type(&types[0])
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let item = Field::new_list_field(args.return_type().clone(), true);
        Ok(vec![Arc::new(Field::new_list(format_state_name(args.name, "values"), item, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(match args.return_type() {
            DataType::Float64 => Box::new(OneGroup(Values::<Float64Type>::new(get_fraction(&args)?, 1))),
            _ => Box::new(OneGroup(Values::<IntervalMonthDayNanoType>::new(get_fraction(&args)?, 1))),
        })
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match args.return_type() {
            DataType::Float64 => Box::new(Values::<Float64Type>::new(get_fraction(&args)?, 0)),
            _ => Box::new(Values::<IntervalMonthDayNanoType>::new(get_fraction(&args)?, 0)),
        })
    }
}

fn get_fraction(args: &AccumulatorArgs) -> Result<f64> {
    match args.exprs[1].downcast_ref::<Literal>().map(Literal::value) {
        Some(ScalarValue::Float64(Some(fraction))) => Ok(*fraction),
        _ => internal_err!("the fraction of `percentile_cont` is no constant"),
    }
}

/// The values of each group, in any order.
#[derive(Debug)]
struct Values<T: ArrowPrimitiveType> {
    fraction: f64,
    groups: Vec<Vec<T::Native>>,
    /// The sum of the capacities of `groups`.
    capacity: usize,
}

impl<T: ArrowPrimitiveType> Values<T> {
    fn new(fraction: f64, group_count: usize) -> Self {
        Self { fraction, groups: vec![Vec::new(); group_count], capacity: 0 }
    }

    #[inline]
    fn add(&mut self, group: usize, values: &[T::Native]) {
        let kept = &mut self.groups[group];
        let before = kept.capacity();
        kept.extend_from_slice(values);
        self.capacity += kept.capacity() - before;
    }

    fn remove_groups(&mut self, emit_to: EmitTo) -> Vec<Vec<T::Native>> {
        let removed = emit_to.take_needed(&mut self.groups);
        self.capacity -= removed.iter().map(Vec::capacity).sum::<usize>();
        removed
    }
}

impl<T: ArrowPrimitiveType<Native: Continuous> + Send> GroupsAccumulator for Values<T> {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        group_count: usize,
    ) -> Result<()> {
        self.groups.resize(group_count, Vec::new());
        accumulate(groups, values[0].as_primitive::<T>(), filter, |group, value| self.add(group, &[value]));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], group_count: usize) -> Result<()> {
        self.groups.resize(group_count, Vec::new());
        let lists = states[0].as_list::<i32>();
        let values = lists.values().as_primitive::<T>().values();
        for (ends, group) in lists.value_offsets().windows(2).zip(groups) {
            self.add(*group, &values[ends[0] as usize..ends[1] as usize]);
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let fraction = [Some(self.fraction)];
        let percentiles = self.remove_groups(emit_to).into_iter().map(|values| match values.is_empty() {
            true => Ok(None),
            false => Ok(interpolate(values, false, fraction.into_iter())?.remove(0)),
        });
        Ok(Arc::new(percentiles.collect::<Result<PrimitiveArray<T>>>()?))
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let removed = self.remove_groups(emit_to);
        if i32::try_from(removed.iter().map(Vec::len).sum::<usize>()).is_err() {
            return resources_err!("`percentile_cont` keeps at most {} values", i32::MAX);
        }
        let offsets = OffsetBuffer::from_lengths(removed.iter().map(Vec::len));
        let values = PrimitiveArray::<T>::new(removed.concat().into(), None);
        let item = Arc::new(Field::new_list_field(T::DATA_TYPE, true));
        Ok(vec![Arc::new(ListArray::try_new(item, offsets, Arc::new(values), None)?)])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let mut alone = Self::new(self.fraction, 0);
        let groups: Vec<usize> = (0..values[0].len()).collect();
        alone.update_batch(values, &groups, filter, groups.len())?;
        alone.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        self.capacity * size_of::<T::Native>() + self.groups.capacity() * size_of::<Vec<T::Native>>()
    }
}
