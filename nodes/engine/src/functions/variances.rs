//! Variances and standard deviations. DataFusion's running mean loses the digits in which large values differ, so the
//! variance of 100000003, 100000004, 100000006 and 100000007 is not 2.5 there. Here each value is first reduced by the
//! first one of its group. A value that is not finite makes the result NaN, as in PostgreSQL.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::Result,
    functions_aggregate::{stddev, variance},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature,
        function::{AccumulatorArgs, StateFieldsArgs},
    },
};

use super::moments::{Groups, Moments, list_state_fields};

pub(super) fn list_functions() -> [Arc<AggregateUDF>; 4] {
    let theirs =
        [variance::var_samp_udaf(), variance::var_pop_udaf(), stddev::stddev_udaf(), stddev::stddev_pop_udaf()];
    theirs.map(|inner| Arc::new(AggregateUDF::new_from_impl(Variance { inner })))
}

/// DataFusion's function provides the names and types, and computes a call with DISTINCT.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Variance {
    inner: Arc<AggregateUDF>,
}

impl Variance {
    fn choose_result(&self) -> fn(&Spread) -> Option<f64> {
        match self.name() {
            "stddev" => |spread| spread.divide_squares(1.0).map(f64::sqrt),
            "stddev_pop" => |spread| spread.divide_squares(0.0).map(f64::sqrt),
            "var_pop" => |spread| spread.divide_squares(0.0),
            _ => |spread| spread.divide_squares(1.0),
        }
    }
}

impl AggregateUDFImpl for Variance {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if args.is_distinct {
            return self.inner.state_fields(args);
        }
        Ok(list_state_fields(args.name, &Spread::NAMES))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct { self.inner.accumulator(args) } else { Ok(Groups::make_single(self.choose_result())) }
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(self.choose_result())))
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Spread {
    count: f64,
    /// The first value.
    origin: f64,
    /// The mean of the values' distances from the origin.
    mean: f64,
    /// The sum of the values' squared distances from their mean.
    squares: f64,
}

impl Spread {
    /// A sample has one degree of freedom less than it has values.
    fn divide_squares(&self, lost_freedom: f64) -> Option<f64> {
        let freedom = self.count - lost_freedom;
        (freedom > 0.0).then(|| self.squares / freedom)
    }
}

impl Moments<1, 4> for Spread {
    const NAMES: [&str; 4] = ["count", "origin", "mean", "squares"];

    #[inline]
    fn of_row([value]: [f64; 1]) -> Self {
        Self { count: 1.0, origin: value, mean: 0.0, squares: if value.is_finite() { 0.0 } else { f64::NAN } }
    }

    fn of_rows(rows: impl Iterator<Item = [f64; 1]> + Clone) -> Self {
        let Some([origin]) = rows.clone().next() else { return Self::default() };
        let distances = rows.map(|[value]| value - origin);
        let count = distances.clone().count() as f64;
        let mean = distances.clone().sum::<f64>() / count;
        let squares = distances.map(|distance| (distance - mean) * (distance - mean)).sum();
        Self { count, origin, mean, squares }
    }

    #[inline]
    fn add(&mut self, other: Self) {
        if self.count == 0.0 {
            *self = other;
        } else if other.count > 0.0 {
            let distance = other.origin - self.origin + other.mean - self.mean;
            let step = distance * other.count / (self.count + other.count);
            self.squares += other.squares + distance * step * self.count;
            self.mean += step;
            self.count += other.count;
        }
    }

    fn read_fields([count, origin, mean, squares]: [f64; 4]) -> Self {
        Self { count, origin, mean, squares }
    }

    fn write_fields(&self) -> [f64; 4] {
        [self.count, self.origin, self.mean, self.squares]
    }
}
