//! `date_part` and `extract` with the parts that DataFusion lacks, and with the fraction of a second, which it
//! truncates. All other parts use DataFusion's function, which can be pushed down and turned into ranges.

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array},
    compute::cast,
    datatypes::{DataType, Field, FieldRef, IntervalMonthDayNanoType, IntervalUnit, Time64NanosecondType, TimeUnit},
};
use datafusion::{
    common::{Result, ScalarValue},
    functions::datetime::date_part,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        preimage::PreimageResult, simplify::SimplifyContext,
    },
};

use super::{
    arguments::Arguments,
    calendar::{DAY_NANOS, MINUTE_NANOS, SECOND_NANOS},
    moment_at,
    units::{Unit, unit},
};

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct DatePart(Arc<ScalarUDF>);

impl DatePart {
    pub(crate) fn function() -> ScalarUDF {
        ScalarUDF::new_from_impl(Self(date_part()))
    }
}

/// A part that is computed here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    /// Seconds within the minute, in units of this many nanoseconds.
    Seconds(i64),
    Decade,
    Century,
    Millennium,
    /// The Julian day number with its fraction.
    Julian,
}

impl Part {
    fn of(name: &ScalarValue) -> Option<Self> {
        let name = name.try_as_str().flatten()?;
        if name.eq_ignore_ascii_case("julian") {
            return Some(Self::Julian);
        }
        Some(match unit(name)?.0 {
            Unit::Nanos(unit) if unit == SECOND_NANOS || unit == 1_000_000 => Self::Seconds(unit),
            Unit::Months(120) => Self::Decade,
            Unit::Months(1_200) => Self::Century,
            Unit::Months(12_000) => Self::Millennium,
            _ => return None,
        })
    }

    /// Computes the part from a year, a day since 1970 and the time on that day.
    fn value(self, year: i64, day: i64, nanos: i64) -> f64 {
        let counted = |years: i64| if year > 0 { (year - 1) / years + 1 } else { year / years - 1 };
        match self {
            Self::Seconds(unit) => nanos.rem_euclid(MINUTE_NANOS) as f64 / unit as f64,
            Self::Decade => year.div_euclid(10) as f64,
            Self::Century => counted(100) as f64,
            Self::Millennium => counted(1_000) as f64,
            Self::Julian => (day + 2_440_588) as f64 + nanos as f64 / DAY_NANOS as f64,
        }
    }

    fn compute(self, array: &ArrayRef) -> Result<ArrayRef> {
        let values: Float64Array = match array.data_type() {
            DataType::Interval(_) | DataType::Duration(_) => {
                let intervals = cast(array, &DataType::Interval(IntervalUnit::MonthDayNano))?;
                let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
                let years = |years: i32| i64::from(years / 12);
                let value = |months, nanos: i64| match self {
                    Self::Seconds(unit) => (nanos % MINUTE_NANOS) as f64 / unit as f64,
                    Self::Decade => (years(months) / 10) as f64,
                    Self::Century => (years(months) / 100) as f64,
                    Self::Millennium => (years(months) / 1_000) as f64,
                    Self::Julian => f64::NAN,
                };
                intervals.iter().map(|interval| Some(value(interval?.months, interval?.nanoseconds))).collect()
            }
            DataType::Time32(_) | DataType::Time64(_) => {
                let times = cast(array, &DataType::Time64(TimeUnit::Nanosecond))?;
                let times = times.as_primitive::<Time64NanosecondType>();
                times.iter().map(|nanos| Some(self.value(1970, 0, nanos?))).collect()
            }
            _ => {
                let value = |row| {
                    let moment = array.is_valid(row).then(|| moment_at(array, row))??;
                    Some(self.value(moment.civil().year, moment.day, moment.nanos))
                };
                (0..array.len()).map(value).collect()
            }
        };
        Ok(Arc::new(values))
    }
}

impl ScalarUDFImpl for DatePart {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let part = args.scalar_arguments.first().copied().flatten().and_then(Part::of);
        match part {
            Some(_) => Ok(Arc::new(Field::new(self.name(), DataType::Float64, true))),
            None => self.0.return_field_from_args(args),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let part = match args.args.first() {
            Some(ColumnarValue::Scalar(name)) => Part::of(name),
            _ => None,
        };
        let Some(part) = part else { return self.0.invoke_with_args(args) };
        let constant = args.args.iter().all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let args = Arguments::new(args, constant)?;
        let values = part.compute(args.column(1)?)?;
        Ok(if constant {
            ColumnarValue::Scalar(ScalarValue::try_from_array(&values, 0)?)
        } else {
            ColumnarValue::Array(values)
        })
    }

    fn preimage(&self, args: &[Expr], value: &Expr, info: &SimplifyContext) -> Result<PreimageResult> {
        self.0.preimage(args, value, info)
    }
}
