//! Corrects the statistical aggregates whose results in DataFusion differ from PostgreSQL's, by means of other aggregates.

use arrow::datatypes::DataType;
use datafusion::{
    common::Result,
    logical_expr::{Expr, cast, expr::AggregateFunction, lit, when},
};

use super::state::Binder;
use crate::functions::call::unsupported;

/// DataFusion's aggregates whose names begin like this accept DISTINCT, but count every row.
const IGNORING_DISTINCT: [&str; 3] = ["corr", "covar", "regr_"];

impl Binder<'_> {
    /// Any other aggregate stays as it is.
    pub(super) fn correct_statistic(&self, call: AggregateFunction) -> Result<Expr> {
        let name = call.func.name();
        let is_distinct = call.params.distinct;
        if is_distinct && IGNORING_DISTINCT.iter().any(|prefix| name.starts_with(prefix)) {
            return unsupported(format_args!("`{name}` with DISTINCT"));
        }
        let compute = |other: &str| -> Result<Expr> {
            let func = self.make_aggregate(other, Vec::new())?.func;
            Ok(Expr::AggregateFunction(AggregateFunction { func, params: call.params.clone() }))
        };
        let zero = || lit(0.0_f64);
        match (name, &call.params.args[..]) {
            // DataFusion's running mean becomes NaN after an infinity.
            ("regr_avgx", [other, value]) | ("regr_avgy", [value, other]) => {
                let paired = when(other.clone().is_not_null(), cast(value.clone(), DataType::Float64)).end()?;
                let mut mean = self.make_aggregate("avg", vec![paired])?;
                mean.params.filter.clone_from(&call.params.filter);
                Ok(Expr::AggregateFunction(mean))
            }
            // A horizontal line fits perfectly, but DataFusion returns NULL for it.
            ("regr_r2", [_, _]) => {
                let is_horizontal = compute("regr_syy")?.eq(zero()).and(compute("regr_sxx")?.not_eq(zero()));
                when(is_horizontal, lit(1.0_f64)).otherwise(compute(name)?)
            }
            _ => Ok(Expr::AggregateFunction(call)),
        }
    }
}
