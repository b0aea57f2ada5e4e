//! Variances and standard deviations. DataFusion's running mean loses the digits in which large values differ, so the
//! variance of 100000003, 100000004, 100000006 and 100000007 is not 2.5 there. It also rounds integers and decimals to
//! doubles first. A value that is not finite makes the result NaN, as in PostgreSQL.

mod spread;

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{
    common::{Result, ScalarValue, plan_err},
    functions_aggregate::{array_agg::DistinctArrayAggAccumulator, stddev, variance},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::format_state_name,
    },
};

use self::spread::Spread;
use super::{
    accumulators::find_scale,
    moments::{Groups, Moments, list_state_fields},
    texts::name_type,
};

type Variances = Groups<Spread, 2, 7>;

pub(super) fn list_functions() -> [Arc<AggregateUDF>; 4] {
    let theirs =
        [variance::var_samp_udaf(), variance::var_pop_udaf(), stddev::stddev_udaf(), stddev::stddev_pop_udaf()];
    let signature = Signature::user_defined(Volatility::Immutable);
    theirs.map(|inner| Arc::new(AggregateUDF::new_from_impl(Variance { inner, signature: signature.clone() })))
}

/// DataFusion's function provides the names.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Variance {
    inner: Arc<AggregateUDF>,
    signature: Signature,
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

    fn start_groups(&self, values: &DataType) -> Variances {
        let places = i32::from(find_scale(values).unwrap_or(0));
        let result_places = if self.name().starts_with("stddev") { places } else { 2 * places };
        Groups::new(self.choose_result()).divide_results(10_f64.powi(result_places))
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
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let [values] = types else {
            return plan_err!("`{}` takes one argument, but {} were given", self.name(), types.len());
        };
        Ok(vec![match values {
            DataType::Int64 | DataType::Decimal128(..) | DataType::Decimal256(..) => values.clone(),
            DataType::UInt64 => DataType::Decimal128(20, 0),
            DataType::Decimal32(precision, scale) | DataType::Decimal64(precision, scale) => {
                DataType::Decimal128(*precision, *scale)
            }
            DataType::Dictionary(_, values) => return self.coerce_types(std::slice::from_ref(values)),
            other if other.is_numeric() || other.is_null() => DataType::Float64,
            other => return plan_err!("`{}` does not take {}: cast it to a number", self.name(), name_type(other)),
        }])
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Float64)
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        if args.is_distinct {
            let item = Field::new_list_field(args.input_fields[0].data_type().clone(), true);
            return Ok(vec![Arc::new(Field::new_list(format_state_name(args.name, "distinct"), item, true))]);
        }
        Ok(list_state_fields(args.name, &Spread::NAMES))
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let values = args.expr_fields[0].data_type();
        let variance = self.start_groups(values);
        if !args.is_distinct {
            return Ok(variance.into_single());
        }
        let values = DistinctArrayAggAccumulator::try_new(values, None, true)?;
        Ok(Box::new(DistinctVariance { values, variance }))
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        !args.is_distinct
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.start_groups(args.expr_fields[0].data_type())))
    }
}

/// Computes a call with DISTINCT from the list of its values.
#[derive(Debug)]
struct DistinctVariance {
    values: DistinctArrayAggAccumulator,
    variance: Variances,
}

impl Accumulator for DistinctVariance {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let list = self.values.evaluate()?.to_array()?;
        let values = list.as_list::<i32>().value(0);
        self.variance.compute_once(&[values]).map(ScalarValue::Float64)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn size(&self) -> usize {
        self.values.size()
    }
}
