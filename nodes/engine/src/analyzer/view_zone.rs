//! Fixes the time zone in the query of a materialized view, for a reader whose session has another one. Whatever would
//! take the zone from the session gets it as an argument.
//!
//! ```text
//! opened::date, date_trunc('day', opened)
//! timezone('Asia/Tokyo', opened)::date, date_trunc('day', opened, 'Asia/Tokyo')
//! ```
//!
//! INVARIANT: an expression that may depend on the zone in any other way is refused.

use std::{mem::take, sync::Arc};

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{
        Between, BinaryExpr, Cast, Expr, ExprSchemable, LogicalPlan, Operator, TryCast, cast, expr::ScalarFunction,
        lit, utils::merge_schema,
    },
};
use greylag_protocol::{MeshError, name::TableName, text::zone::Zone};

use super::semantics::time_zone::{is_instant, is_local};
use crate::{
    error::external,
    functions::{
        parse_time::is_relative,
        scalar_function,
        time_casts::read_moment,
        zones::{LOCAL, instant_type},
    },
    trees::{rewrite_keeping_names, rewriter},
};

/// Functions that choose among their arguments, or compare them.
const CHOOSING: [&str; 4] = ["coalesce", "greatest", "least", "nullif"];
/// Functions whose result for instants is the same in every zone.
const ZONELESS: [&str; 4] = ["date_bin", "isfinite", "round_timestamp", "time_between"];
/// Functions that read the calendar or the clock of an instant, besides those whose names begin with `extract`.
const READING_PARTS: [&str; 8] = ["date_part", "year", "quarter", "month", "week", "day", "hour", "minute"];
/// Functions without an instant among their arguments that read the session's zone.
const READING_ZONE: [&str; 5] = ["current_date", "current_time", "localtime", "localtimestamp", "read_moment"];

/// The zone of one view.
pub(crate) struct ViewZone<'a> {
    pub(crate) view: &'a TableName,
    pub(crate) zone: Zone,
}

impl ViewZone<'_> {
    pub(crate) fn apply(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let fixed = plan.transform_up_with_subqueries(|node| {
            if matches!(node, LogicalPlan::Union(_)) {
                self.check_union(&node)?;
            }
            let schema = merge_schema(&node.inputs());
            rewrite_keeping_names(node, &mut |expr| expr.transform_up(rewriter(&mut |expr| self.fix(expr, &schema))))
        });
        Ok(fixed?.data)
    }

    fn fix(&self, mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        match &mut expr {
            Expr::Cast(Cast { expr: value, field }) | Expr::TryCast(TryCast { expr: value, field }) => {
                **value = self.convert(take(&mut **value), field.data_type(), schema)?;
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let types = [find_type(left, schema), find_type(right, schema)];
                match (&types, *op) {
                    ([instant, DataType::Interval(_)], Operator::Plus | Operator::Minus) if is_instant(instant) => {
                        return self.shift(take(&mut **left), *op, take(&mut **right)).map(Transformed::yes);
                    }
                    ([DataType::Interval(_), instant], Operator::Plus) if is_instant(instant) => {
                        return self.shift(take(&mut **right), *op, take(&mut **left)).map(Transformed::yes);
                    }
                    (_, Operator::StringConcat) if types.iter().any(has_instant) => return self.refuse("`||`"),
                    _ => self.unify(vec![&mut **left, &mut **right], schema)?,
                }
            }
            Expr::Between(Between { expr, low, high, .. }) => {
                self.unify(vec![&mut **expr, &mut **low, &mut **high], schema)?
            }
            Expr::InList(within) => self.unify(within.list.iter_mut().chain([&mut *within.expr]).collect(), schema)?,
            Expr::Case(case) => {
                let (tests, mut results): (Vec<&mut Expr>, Vec<&mut Expr>) =
                    case.when_then_expr.iter_mut().map(|(when, then)| (&mut **when, &mut **then)).unzip();
                results.extend(case.else_expr.as_deref_mut());
                self.unify(results, schema)?;
                self.unify(tests.into_iter().chain(case.expr.as_deref_mut()).collect(), schema)?;
            }
            Expr::ScalarFunction(call) => self.fix_call(call, schema)?,
            _ => return Ok(Transformed::no(expr)),
        }
        Ok(Transformed::yes(expr))
    }

    fn fix_call(&self, call: &mut ScalarFunction, schema: &DFSchema) -> Result<()> {
        let function = Arc::clone(&call.func);
        let name = function.name();
        let types: Vec<DataType> = call.args.iter().map(|argument| find_type(argument, schema)).collect();
        let part = call.args.first().and_then(find_text).unwrap_or_default().to_lowercase();
        match (name, &types[..]) {
            ("timezone", [_]) => call.args.insert(0, self.write_zone()),
            ("date_trunc", [_, value]) if is_instant(value) || *value == DataType::Date32 => {
                call.args[1] = self.convert(take(&mut call.args[1]), &instant_type(), schema)?;
                call.args.push(self.write_zone());
            }
            ("timezone", _) | ("date_trunc", [_, _, _]) => {}
            ("to_timestamp", [_, _]) | ("make_timestamptz", [_, _, _, _, _, _]) => return self.refuse(name),
            _ if READING_ZONE.contains(&name) => return self.refuse(name),
            _ if !types.iter().any(has_instant) => {}
            _ if CHOOSING.contains(&name) || ZONELESS.contains(&name) => {
                self.unify(call.args.iter_mut().collect(), schema)?
            }
            // The zone's own fields, such as `timezone_hour`, and its name in a template have no local form.
            _ if (READING_PARTS.contains(&name) || name.starts_with("extract")) && !part.contains("timezone") => {
                if let Some(value) = call.args.last_mut().filter(|_| !part.contains("epoch")) {
                    *value = self.convert(take(value), &LOCAL, schema)?;
                }
            }
            ("to_char", [_, _]) if find_text(&call.args[1]).is_some_and(|template| !names_zone(template)) => {
                call.args[0] = self.convert(take(&mut call.args[0]), &LOCAL, schema)?;
            }
            _ => return self.refuse(name),
        }
        Ok(())
    }

    /// Makes instants of all local times and quoted literals among values of which one is an instant.
    fn unify(&self, values: Vec<&mut Expr>, schema: &DFSchema) -> Result<()> {
        if values.iter().any(|value| is_instant(&find_type(value, schema))) {
            for value in values {
                *value = self.convert(take(value), &instant_type(), schema)?;
            }
        }
        Ok(())
    }

    /// Returns a value whose cast to this type needs no zone.
    fn convert(&self, value: Expr, to: &DataType, schema: &DFSchema) -> Result<Expr> {
        let from = find_type(&value, schema);
        if is_instant(&from) && is_local(to) {
            self.call_timezone(value)
        } else if is_local(&from) && is_instant(to) {
            self.call_timezone(cast(value, LOCAL))
        } else if from.is_string() && has_instant(to) {
            let text = find_text(&value).filter(|text| is_instant(to) && !is_relative(text));
            match text.and_then(|text| read_moment(text, to, self.zone)) {
                Some(instant) => Ok(lit(instant)),
                None => self.refuse("a cast of text to `timestamptz`"),
            }
        } else if has_instant(&from) && !has_instant(to) && !to.is_numeric() {
            self.refuse("a cast of `timestamptz` to text")
        } else {
            Ok(value)
        }
    }

    /// Months and days are added on the zone's calendar, and hours are not.
    fn shift(&self, instant: Expr, op: Operator, span: Expr) -> Result<Expr> {
        let add = |left: Expr, right: Expr| Expr::BinaryExpr(BinaryExpr::new(Box::new(left), op, Box::new(right)));
        let Some(ScalarValue::IntervalMonthDayNano(Some(by))) = span.as_literal() else {
            return self.refuse("a computed interval");
        };
        let mut moved = instant;
        for (months, days) in [(by.months, 0), (0, by.days)].into_iter().filter(|part| *part != (0, 0)) {
            let local = add(self.call_timezone(moved)?, lit(ScalarValue::new_interval_mdn(months, days, 0)));
            moved = self.call_timezone(local)?;
        }
        Ok(add(moved, lit(ScalarValue::new_interval_mdn(0, 0, by.nanoseconds))))
    }

    /// Type coercion would convert the branches of a union with the session's zone.
    fn check_union(&self, union: &LogicalPlan) -> Result<()> {
        let branches = union.inputs();
        for position in 0..union.schema().fields().len() {
            let types = || {
                branches
                    .iter()
                    .filter_map(|branch| branch.schema().fields().get(position))
                    .map(|field| field.data_type())
            };
            if types().any(is_instant) && types().any(|other| is_local(other) || other.is_string()) {
                return self.refuse("a union of `timestamptz` with another type");
            }
        }
        Ok(())
    }

    fn call_timezone(&self, value: Expr) -> Result<Expr> {
        Ok(scalar_function("timezone")?.call(vec![self.write_zone(), value]))
    }

    fn write_zone(&self) -> Expr {
        lit(self.zone.write_setting())
    }

    fn refuse<T>(&self, what: &str) -> Result<T> {
        let (view, zone) = (self.view, self.zone.write_label());
        Err(external(MeshError::unsupported(format!(
            "the query of `{view}` runs in the zone {zone}, in which this session cannot compute {what}; \
             set the session's time zone to the view's"
        ))))
    }
}

/// A value whose type cannot be told yet counts as one that has no time in it.
fn find_type(value: &Expr, schema: &DFSchema) -> DataType {
    value.get_type(schema).unwrap_or(DataType::Null)
}

fn find_text(value: &Expr) -> Option<&str> {
    value.as_literal()?.try_as_str()?
}

fn has_instant(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) | DataType::LargeList(item) => has_instant(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_instant(field.data_type())),
        other => is_instant(other),
    }
}

/// Whether a template of `to_char` may write the zone's name or offset.
fn names_zone(template: &str) -> bool {
    let template = template.to_lowercase();
    ["tz", "of", "%"].iter().any(|pattern| template.contains(pattern))
}
