//! Binds the frame of a window. Its offsets are computed here, because a plan holds them as constants.

use std::mem;

use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalUnit, TimeUnit};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{Expr, SortExpr, WindowFrame, WindowFrameBound, WindowFrameUnits, cast, lit},
    sql::sqlparser::{
        ast::{self, Spanned},
        tokenizer::Span,
    },
};

use super::{
    literals::adopt_type,
    mistakes::{Condition, reject},
    scope::{Clause, Namespace},
    state::Binder,
};
use crate::functions::{call::unsupported, name_type, zones::LOCAL};

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

impl Binder<'_> {
    /// For RANGE with an offset, this also converts the sort key to a type to which the offset can be added exactly.
    pub(super) fn bind_frame(
        &mut self,
        frame: &ast::WindowFrame,
        order_by: &mut [SortExpr],
        span: Span,
    ) -> Result<WindowFrame> {
        let ast::WindowFrame { units, start_bound, end_bound } = frame;
        let end_bound = end_bound.as_ref().unwrap_or(&ast::WindowFrameBound::CurrentRow);
        let units = WindowFrameUnits::from(*units);
        if rank_bound(start_bound) > rank_bound(end_bound)
            || *start_bound == ast::WindowFrameBound::Following(None)
            || *end_bound == ast::WindowFrameBound::Preceding(None)
        {
            return reject(Condition::WindowingError, span, "the frame of this window ends before it begins");
        }
        if units == WindowFrameUnits::Groups && order_by.is_empty() {
            return reject(Condition::WindowingError, span, "GROUPS needs an ORDER BY in its window");
        }
        let key_type = order_by.first().map_or(Ok(DataType::Null), |key| self.derive_type(&key.expr))?;
        let mut bind_offset = |offset: &Option<Box<ast::Expr>>| match (offset, units, &mut *order_by) {
            (None, ..) => Ok(ScalarValue::UInt64(None)),
            (Some(offset), WindowFrameUnits::Range, [key]) => self.bind_distance(offset, &mut key.expr, &key_type),
            (Some(offset), WindowFrameUnits::Range, _) => {
                reject(Condition::WindowingError, offset.span(), "RANGE with an offset needs one key in ORDER BY")
            }
            (Some(offset), ..) => self
                .compute_offset(offset, &DataType::Int64, |rows| cast(rows, DataType::Int64))?
                .cast_to(&DataType::UInt64),
        };
        let [start, end] = [start_bound, end_bound].map(|bound| match bound {
            ast::WindowFrameBound::Preceding(offset) => bind_offset(offset).map(WindowFrameBound::Preceding),
            ast::WindowFrameBound::CurrentRow => Ok(WindowFrameBound::CurrentRow),
            ast::WindowFrameBound::Following(offset) => bind_offset(offset).map(WindowFrameBound::Following),
        });
        Ok(WindowFrame::new_bounds(units, start?, end?))
    }

    /// DataFusion has no frames over bytes or times of day, so they become texts and integers in the same order.
    pub(super) fn convert_frame_key(&self, key: &mut Expr) -> Result<()> {
        match self.derive_type(key)? {
            DataType::Time32(_) | DataType::Time64(_) => {
                *key = cast(cast(mem::take(key), DataType::Time64(TimeUnit::Nanosecond)), DataType::Int64);
            }
            bytes if bytes.is_binary() => {
                *key = self.call_function("bytes_as_letters", vec![cast(mem::take(key), DataType::Binary)])?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Binds an offset of RANGE. `key_type` is the type that the key has in the statement.
    fn bind_distance(&mut self, written: &ast::Expr, key: &mut Expr, key_type: &DataType) -> Result<ScalarValue> {
        let model = if key_type.is_temporal() { &INTERVAL } else { key_type };
        let distance = self.compute_offset(written, model, |distance| adopt_type(distance, model))?;
        let is_unconverted = self.derive_type(key)? == *key_type;
        // DataFusion reads the offset from a text, as a value of the key's type.
        let text = match (key_type, &distance) {
            (DataType::Time32(_) | DataType::Time64(_), ScalarValue::IntervalMonthDayNano(Some(span))) => {
                if is_unconverted {
                    let day = lit(ScalarValue::Date32(Some(0)));
                    *key = self.call_function("date_at_time", vec![day, mem::take(key)])?;
                }
                // A time of day ignores months and days.
                write_interval(IntervalMonthDayNano::new(0, 0, span.nanoseconds))
            }
            (_, ScalarValue::IntervalMonthDayNano(Some(span))) if key_type.is_temporal() => {
                match key_type {
                    _ if span.nanoseconds == 0 || !is_unconverted => {}
                    DataType::Date32 | DataType::Date64 => *key = cast(mem::take(key), LOCAL),
                    DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, zone) => {
                        *key = cast(mem::take(key), DataType::Timestamp(TimeUnit::Microsecond, zone.clone()));
                    }
                    _ => {}
                }
                write_interval(*span)
            }
            _ if key_type.is_numeric() && distance.data_type().is_numeric() => {
                if key_type.is_floating() {
                    // Adding 0.0 turns -0.0 into 0.0, which Arrow would sort after it.
                    *key = cast(mem::take(key), DataType::Float64) + lit(0.0_f64);
                } else if !key_type.is_integer() || !distance.data_type().is_integer() {
                    // The sum has the digits of both.
                    *key = mem::take(key) + lit(ScalarValue::new_zero(&distance.data_type())?);
                }
                let exact = if key_type.is_floating() { distance.cast_to(&DataType::Float64)? } else { distance };
                exact.cast_to(&DataType::Utf8)?.to_string()
            }
            _ => {
                let [key, offset] = [key_type, &distance.data_type()].map(name_type);
                return unsupported(format_args!("RANGE with an offset of the type {offset} for a key of {key}"));
            }
        };
        if text == "NaN" {
            return reject(Condition::WindowingError, written.span(), "the offset of a frame is NaN");
        }
        Ok(ScalarValue::Utf8(Some(text)))
    }

    fn compute_offset(
        &mut self,
        written: &ast::Expr,
        expected: &DataType,
        convert: impl FnOnce(Expr) -> Expr,
    ) -> Result<ScalarValue> {
        let offset = self.enter_scope(Namespace::default(), Clause::Limit, |binder| binder.bind_expr(written))?;
        let offset = self.insert_values(offset, expected)?;
        let Expr::Literal(offset, _) = self.context.compute_constant(convert(offset))? else {
            return unsupported("a frame whose offset is not a constant");
        };
        if offset.is_null() || ScalarValue::new_zero(&offset.data_type()).is_ok_and(|zero| offset < zero) {
            return reject(Condition::WindowingError, written.span(), "the offset of a frame is negative or NULL");
        }
        Ok(offset)
    }
}

fn rank_bound(bound: &ast::WindowFrameBound) -> i8 {
    match bound {
        ast::WindowFrameBound::Preceding(_) => -1,
        ast::WindowFrameBound::CurrentRow => 0,
        ast::WindowFrameBound::Following(_) => 1,
    }
}

fn write_interval(span: IntervalMonthDayNano) -> String {
    format!("{} months {} days {} nanoseconds", span.months, span.days, span.nanoseconds)
}
