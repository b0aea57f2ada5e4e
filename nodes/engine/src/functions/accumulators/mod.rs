//! The accumulators of `sum_avg`: exact sums and averages in 64, 128 or 256 bits, which fail on overflow.
//!
//! `addend` adds up whole batches, `single` keeps one sum, and `groups` one for each group. This file turns sums into
//! results.

mod addend;
mod groups;
mod single;

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, PrimitiveArray},
    datatypes::{ArrowPrimitiveType, DataType, Decimal128Type, Decimal256Type, Int32Type, Int64Type, i256},
    error::ArrowError,
};
use datafusion::{
    common::{Result, ScalarValue},
    error::DataFusionError,
    logical_expr::{Accumulator, GroupsAccumulator},
};

use self::{
    addend::{Addend, Number, Sum},
    groups::GroupTotals,
    single::{DistinctTotal, RowTotal},
};
use super::quotients::shorten_quotient;

/// Calls a generic function with the Arrow type of a rule's values.
macro_rules! for_values {
    ($rule:expr, $function:ident($($argument:expr),*)) => {
        match $rule.values {
            DataType::Int32 => $function::<Int32Type>($($argument),*),
            DataType::Int64 => $function::<Int64Type>($($argument),*),
            DataType::Decimal128(..) => $function::<Decimal128Type>($($argument),*),
            _ => $function::<Decimal256Type>($($argument),*),
        }
    };
}

fn out_of_range() -> DataFusionError {
    ArrowError::ArithmeticOverflow("a sum is out of range".into()).into()
}

/// Says how one call computes its result from a sum and a count.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    is_average: bool,
    values: DataType,
    result: DataType,
    /// The power of ten that takes an average from the scale of the values to its own.
    factor: i128,
}

impl Rule {
    /// Returns `None` for values whose sums are not exact.
    pub(super) fn new(is_average: bool, values: &DataType, result: &DataType) -> Option<Self> {
        let added_places = find_scale(result)? - find_scale(values)?;
        let factor = 10_i128.checked_pow(added_places.unsigned_abs().into())?;
        Some(Self { is_average, values: values.clone(), result: result.clone(), factor })
    }

    pub(super) fn create_accumulator(self, is_distinct: bool) -> Box<dyn Accumulator> {
        fn create<T: Addend>(rule: Rule, is_distinct: bool) -> Box<dyn Accumulator> {
            if is_distinct { Box::new(DistinctTotal::<T>::new(rule)) } else { Box::new(RowTotal::<T>::new(rule)) }
        }
        for_values!(self, create(self, is_distinct))
    }

    pub(super) fn create_groups_accumulator(self) -> Box<dyn GroupsAccumulator> {
        fn create<T: Addend>(rule: Rule) -> Box<dyn GroupsAccumulator> {
            Box::new(GroupTotals::<T>::new(rule))
        }
        for_values!(self, create(self))
    }

    /// Returns the type of a sum in a partial result. It is NULL if there were no values.
    pub(super) fn get_sum_type(&self) -> DataType {
        fn get<T: Addend>() -> DataType {
            T::Sum::DATA_TYPE
        }
        for_values!(self, get())
    }

    /// Divides sums that other aggregates have computed, and that are decimals.
    pub(super) fn average_sums(&self, sums: &ArrayRef, counts: &[u64]) -> Result<ArrayRef> {
        match sums.as_primitive_opt::<Decimal128Type>() {
            Some(narrow) => self.finish_all(narrow.clone(), counts),
            None => self.finish_all(sums.as_primitive::<Decimal256Type>().clone(), counts),
        }
    }

    /// Turns the sums of groups into their results. Only an average needs `counts`.
    fn finish_all<S: Sum>(&self, sums: PrimitiveArray<S>, counts: &[u64]) -> Result<ArrayRef> {
        if !self.is_average {
            let are_valid = sums.values().iter().fold(true, |are_valid, sum| are_valid & S::is_valid(*sum));
            return if are_valid {
                Ok(Arc::new(sums.with_data_type(self.result.clone())))
            } else {
                Err(out_of_range())
            };
        }
        let (_, sums, nulls) = sums.into_parts();
        let mut averages = Vec::with_capacity(sums.len());
        for (sum, count) in sums.iter().zip(counts) {
            averages.push(S::average(*sum, (*count).max(1), self).ok_or_else(out_of_range)?);
        }
        Ok(Arc::new(PrimitiveArray::<S::Average>::new(averages.into(), nulls).with_data_type(self.result.clone())))
    }

    fn finish_one<S: Sum>(&self, sum: Number<S>, count: u64) -> Result<ScalarValue> {
        if count == 0 {
            return ScalarValue::try_new_null(&self.result);
        }
        if self.is_average {
            let average = S::average(sum, count, self).ok_or_else(out_of_range)?;
            return ScalarValue::new_primitive::<S::Average>(Some(average), &self.result);
        }
        if S::is_valid(sum) { ScalarValue::new_primitive::<S>(Some(sum), &self.result) } else { Err(out_of_range()) }
    }

    /// Divides within 128 bits where those are enough, which is several times as fast.
    #[inline]
    fn divide_narrow(&self, sum: i128, count: u64) -> Option<i128> {
        let Some(product) = sum.unsigned_abs().checked_mul(self.factor.unsigned_abs()) else {
            return self.divide_wide(i256::from_i128(sum), count)?.to_i128();
        };
        let count = u128::from(count);
        let whole = product / count;
        let rounded = whole + u128::from(2 * (product - whole * count) >= count);
        Some(i128::try_from(rounded).ok()? * sum.signum())
    }

    /// Returns an average, rounded half away from zero.
    fn divide_wide(&self, sum: i256, count: u64) -> Option<i256> {
        let product = sum.checked_mul(i256::from_i128(self.factor))?;
        let half = i256::from_i128(i128::from(count / 2)) * product.signum();
        product.checked_add(half)?.checked_div(i256::from_i128(count.into()))
    }

    /// Gives the average of a plain `numeric` about as many places as it has in PostgreSQL.
    fn shorten(&self, average: i256, sum: i256) -> Option<i256> {
        Some(shorten_quotient((average, find_scale(&self.result)?), &[(sum, find_scale(&self.values)?)]))
    }
}

/// Returns the scale of a type whose sums are exact.
pub(super) fn find_scale(data_type: &DataType) -> Option<i8> {
    match data_type {
        DataType::Int32 | DataType::Int64 => Some(0),
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(*scale),
        _ => None,
    }
}

#[cfg(test)]
mod accumulators_test;
