//! `sum` and `avg` of integers and decimals. DataFusion lets a sum wrap around at 64 bits or at 38 digits, and gives an
//! average four fractional digits more than its column has. Here a sum of BIGINT is a decimal, as in PostgreSQL, an
//! average has 16 fractional digits, and overflow is an error.
//!
//! All other types use DataFusion's functions of the same names.

use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::{
        DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, Field, FieldRef, Int64Type, IntervalUnit,
    },
};
use datafusion::{
    common::{Result, internal_err},
    functions_aggregate::{average::avg_udaf, sum::sum_udaf},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, ReversedUDAF, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::{AggregateOrderSensitivity, format_state_name},
    },
};

use super::{
    accumulators::{Rule, find_scale},
    arguments::Arguments,
    call::{
        Gives,
        Kind::{Any, Decimal, Integer},
        Scalar, form, scalar,
    },
    growth::Growth,
    interval_average::IntervalAverage,
    moving_sum::MovingSum,
    texts::name_type,
};

/// Digits of a sum of 64-bit integers: those of one integer, plus ten for the number of rows.
const SUM_OF_BIGINT_DIGITS: u8 = 29;
/// Digits that a sum has in addition to those of its values.
const SUM_DIGITS_MORE: u8 = 10;
/// An average that would have fewer fractional digits is computed in 256 bits, which not every client of Arrow reads.
const AVERAGE_PLACES_MIN: i8 = 9;

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// The arguments are a sum, the number of its values, and a NULL of the type of their average.
pub(super) static INTERNAL: [Scalar; 1] = [scalar!(Growth::Fixed, "average_of_sum" =>
    form(&[Decimal, Integer, Any], Gives::Computed(|types| Ok(types[2].clone())), divide_sums))];

fn divide_sums(args: &Arguments) -> Result<ArrayRef> {
    let sums = args.column(0)?;
    let counts = args.column(1)?.as_primitive::<Int64Type>().values();
    let counts: Vec<u64> = (0..sums.len()).map(|row| counts[args.index(1, row)].unsigned_abs()).collect();
    match Rule::new(true, sums.data_type(), args.column(2)?.data_type()) {
        Some(rule) => rule.average_sums(sums, &counts),
        None => internal_err!("an average of decimals is a decimal"),
    }
}

/// `sum` and `avg`.
pub(crate) fn functions() -> [Arc<AggregateUDF>; 2] {
    [(sum_udaf(), false), (avg_udaf(), true)].map(|(plain, average)| {
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(AggregateUDF::new_from_impl(Total { plain, average, signature }))
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Total {
    /// DataFusion's function, for other types.
    plain: Arc<AggregateUDF>,
    average: bool,
    signature: Signature,
}

/// Counts the fractional digits of an average that leave room for all integer digits in 128 bits.
fn count_places(precision: u8, scale: i8) -> i8 {
    let before = i16::from(precision) - i16::from(scale);
    let room = i8::try_from(i16::from(DECIMAL128_MAX_PRECISION) - before).unwrap_or(scale);
    QUOTIENT_SCALE.min(room).max(scale)
}

impl Total {
    fn averages_intervals(&self, result: &DataType) -> bool {
        self.average && *result == INTERVAL
    }

    fn rule(&self, argument: &DataType, result: &DataType) -> Option<Rule> {
        Rule::new(self.average, argument, result)
    }
}

impl AggregateUDFImpl for Total {
    fn name(&self) -> &str {
        self.plain.name()
    }

    fn aliases(&self) -> &[String] {
        self.plain.aliases()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, args: &[DataType]) -> Result<Vec<DataType>> {
        let [argument] = args else {
            return datafusion::common::plan_err!(
                "`{}` takes one argument, but {} were given",
                self.name(),
                args.len()
            );
        };
        Ok(vec![match argument {
            DataType::Int8 | DataType::Int16 | DataType::UInt8 | DataType::UInt16 => DataType::Int32,
            DataType::UInt32 => DataType::Int64,
            DataType::UInt64 => DataType::Decimal128(20, 0),
            DataType::Decimal32(precision, scale) | DataType::Decimal64(precision, scale) => {
                DataType::Decimal128(*precision, *scale)
            }
            DataType::Decimal128(precision, scale)
                if self.average && count_places(*precision, *scale) < AVERAGE_PLACES_MIN =>
            {
                DataType::Decimal256(*precision, *scale)
            }
            DataType::Float16 | DataType::Float32 | DataType::Null => DataType::Float64,
            DataType::Int32
            | DataType::Int64
            | DataType::Float64
            | DataType::Decimal128(..)
            | DataType::Decimal256(..)
            | DataType::Duration(_) => argument.clone(),
            DataType::Interval(_) => INTERVAL,
            DataType::Dictionary(_, value) => return self.coerce_types(&[value.as_ref().clone()]),
            other => {
                return datafusion::common::plan_err!(
                    "`{}` does not take {}: cast it to a number",
                    self.name(),
                    name_type(other)
                );
            }
        }])
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        let Some(argument) = args.first() else { return internal_err!("`{}` has one argument", self.name()) };
        Ok(match argument {
            DataType::Int32 | DataType::Int64 if self.average => {
                DataType::Decimal128(DECIMAL128_MAX_PRECISION, QUOTIENT_SCALE)
            }
            DataType::Int32 => DataType::Int64,
            DataType::Int64 => DataType::Decimal128(SUM_OF_BIGINT_DIGITS, 0),
            DataType::Decimal128(precision, scale) if self.average => {
                DataType::Decimal128(DECIMAL128_MAX_PRECISION, count_places(*precision, *scale))
            }
            DataType::Decimal128(precision, scale) => {
                DataType::Decimal128((*precision + SUM_DIGITS_MORE).min(DECIMAL128_MAX_PRECISION), *scale)
            }
            DataType::Decimal256(_, scale) => DataType::Decimal256(
                DECIMAL256_MAX_PRECISION,
                if self.average { QUOTIENT_SCALE.max(*scale) } else { *scale },
            ),
            DataType::Interval(_) => INTERVAL,
            other => self.plain.return_type(std::slice::from_ref(other))?,
        })
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        match self.rule(args.expr_fields[0].data_type(), args.return_field.data_type()) {
            Some(rule) => Ok(rule.create_accumulator(args.is_distinct)),
            None if self.averages_intervals(args.return_type()) => Ok(Box::new(IntervalAverage::default())),
            None => self.plain.accumulator(args),
        }
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        match find_scale(args.expr_fields[0].data_type()) {
            Some(_) if !args.is_distinct => self.accumulator(args),
            None if self.averages_intervals(args.return_type()) => self.accumulator(args),
            None if *args.return_type() == DataType::Float64 && !args.is_distinct => {
                Ok(Box::new(MovingSum::new(self.average)))
            }
            _ => self.plain.create_sliding_accumulator(args),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if self.averages_intervals(args.return_type()) {
            let parts = [("sum", INTERVAL), ("count", DataType::Int64)];
            return Ok(parts
                .map(|(name, of)| Arc::new(Field::new(format_state_name(args.name, name), of, true)))
                .into());
        }
        let values = args.input_fields[0].data_type();
        let Some(rule) = self.rule(values, args.return_type()) else { return self.plain.state_fields(args) };
        if args.is_distinct {
            let name = format_state_name(args.name, "distinct");
            return Ok(vec![Arc::new(Field::new_list(name, Field::new_list_field(values.clone(), true), false))]);
        }
        let mut fields = vec![Arc::new(Field::new(format_state_name(args.name, "sum"), rule.get_sum_type(), true))];
        if self.average {
            fields.push(Arc::new(Field::new(format_state_name(args.name, "count"), DataType::UInt64, true)));
        }
        Ok(fields)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        match find_scale(args.expr_fields[0].data_type()) {
            Some(_) => !args.is_distinct,
            None => !self.averages_intervals(args.return_type()) && self.plain.groups_accumulator_supported(args),
        }
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        match self.rule(args.expr_fields[0].data_type(), args.return_field.data_type()) {
            Some(rule) => Ok(rule.create_groups_accumulator()),
            None => self.plain.create_groups_accumulator(args),
        }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

/// Fractional digits of a quotient, unless an operand has more.
pub(crate) const QUOTIENT_SCALE: i8 = 16;
