//! `corr`, `regr_sxx`, `regr_syy` and `regr_sxy`. DataFusion's `corr` loses the digits in which large values differ, and
//! returns NULL for a NaN. Its other three have one accumulator for each group, which is slow for many groups.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::Result,
    functions_aggregate::{correlation::corr_udaf, regr},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature,
        function::{AccumulatorArgs, StateFieldsArgs},
    },
};

use super::moments::{Groups, Moments, list_state_fields};

pub(super) fn list_functions() -> [Arc<AggregateUDF>; 4] {
    let theirs = [corr_udaf(), regr::regr_sxx_udaf(), regr::regr_syy_udaf(), regr::regr_sxy_udaf()];
    theirs.map(|inner| Arc::new(AggregateUDF::new_from_impl(PairSum { inner })))
}

/// DataFusion's function provides the name and the types. The binder refuses DISTINCT.
#[derive(Debug, PartialEq, Eq, Hash)]
struct PairSum {
    inner: Arc<AggregateUDF>,
}

impl PairSum {
    fn choose_result(&self) -> fn(&Sums) -> Option<f64> {
        match self.name() {
            "regr_sxx" => |sums| (sums.count > 0.0).then_some(sums.squares_of_x),
            "regr_syy" => |sums| (sums.count > 0.0).then_some(sums.squares_of_y),
            "regr_sxy" => |sums| (sums.count > 0.0).then_some(sums.products),
            _ => Sums::correlate,
        }
    }
}

impl AggregateUDFImpl for PairSum {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(list_state_fields(args.name, &Sums::NAMES))
    }

    fn accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Groups::new(self.choose_result()).into_single())
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(Groups::new(self.choose_result())))
    }
}

/// The sums are of the distances from the means.
#[derive(Debug, Clone, Copy, Default)]
struct Sums {
    count: f64,
    mean_x: f64,
    mean_y: f64,
    squares_of_x: f64,
    squares_of_y: f64,
    products: f64,
}

impl Sums {
    fn correlate(&self) -> Option<f64> {
        let both_vary = self.squares_of_x != 0.0 && self.squares_of_y != 0.0;
        both_vary.then(|| self.products / (self.squares_of_x * self.squares_of_y).sqrt())
    }
}

impl Moments<2, 6> for Sums {
    const NAMES: [&str; 6] = ["count", "mean_x", "mean_y", "squares_of_x", "squares_of_y", "products"];

    /// A value that is not finite makes its sums NaN, as in PostgreSQL, since zero times such a value is NaN.
    #[inline]
    fn of_row([y, x]: [f64; 2]) -> Self {
        let squares_of_x = (x * 0.0).abs();
        let squares_of_y = (y * 0.0).abs();
        Self { count: 1.0, mean_x: x, mean_y: y, squares_of_x, squares_of_y, products: squares_of_x + squares_of_y }
    }

    /// Values are reduced by the first pair, so that equal ones have no distance from their mean at all.
    fn of_rows(rows: impl Iterator<Item = [f64; 2]> + Clone) -> Self {
        let Some([origin_y, origin_x]) = rows.clone().next() else { return Self::default() };
        let mut sums = Self::default();
        for [y, x] in rows.clone() {
            sums.count += 1.0;
            sums.mean_x += x - origin_x;
            sums.mean_y += y - origin_y;
        }
        sums.mean_x /= sums.count;
        sums.mean_y /= sums.count;
        for [y, x] in rows {
            let distance_x = x - origin_x - sums.mean_x;
            let distance_y = y - origin_y - sums.mean_y;
            sums.squares_of_x += distance_x * distance_x;
            sums.squares_of_y += distance_y * distance_y;
            sums.products += distance_x * distance_y;
        }
        sums.mean_x += origin_x;
        sums.mean_y += origin_y;
        sums
    }

    #[inline]
    fn add(&mut self, other: Self) {
        if self.count == 0.0 {
            *self = other;
        } else if other.count > 0.0 {
            let share = other.count / (self.count + other.count);
            let weight = share * self.count;
            let distance_x = other.mean_x - self.mean_x;
            let distance_y = other.mean_y - self.mean_y;
            self.squares_of_x += other.squares_of_x + distance_x * distance_x * weight;
            self.squares_of_y += other.squares_of_y + distance_y * distance_y * weight;
            self.products += other.products + distance_x * distance_y * weight;
            self.mean_x += distance_x * share;
            self.mean_y += distance_y * share;
            self.count += other.count;
        }
    }

    fn read_fields([count, mean_x, mean_y, squares_of_x, squares_of_y, products]: [f64; 6]) -> Self {
        Self { count, mean_x, mean_y, squares_of_x, squares_of_y, products }
    }

    fn write_fields(&self) -> [f64; 6] {
        [self.count, self.mean_x, self.mean_y, self.squares_of_x, self.squares_of_y, self.products]
    }
}
