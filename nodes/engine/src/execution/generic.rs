//! Generic plans, as PostgreSQL calls them: optimised with placeholders, once for all statements that differ only in
//! the values that they compare columns with. The push-down comes after the values, since what a source can do may
//! depend on them.
//!
//! `WHERE k = 5`, `WHERE k = 6` and `WHERE k = $1` share a plan. This holds for numbers and strings that a `WHERE`
//! compares with a column of such a type.
//!
//! INVARIANT: a statement returns the same rows with its generic plan as with one of its own. Where it is not certain
//! that a value may be exchanged, the statement gets a plan of its own.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use async_trait::async_trait;
use datafusion::{
    common::{
        Result as DataFusionResult,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan},
    scalar::ScalarValue,
};
use greylag_macros::outline_futures;
use greylag_ports::planner::{Cores, ExecutablePlan, GenericPlan, PlanRequest};
use greylag_protocol::{Result, step::StepTimes};

use super::{
    plan::{Executable, QueryPlan},
    plan_size::plan_bytes,
    session::Sessions,
};
use crate::{
    analyzer::{logical_types::fold_constant, parameters::Parameters},
    error::mesh_error,
    limits::Roomy,
    optimizer::optimized::Optimized,
    sql::statement::parsed,
    trees::rewriter,
};

/// Largest plan that is bound and pushed down on shared threads. A short text can have a large plan, even if that ends
/// as one sub-query.
const SHARED_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Generic {
    sessions: Arc<Sessions>,
    optimized: Optimized,
    /// Placeholders of the statements themselves, then one for each literal of their shape.
    parameters: Parameters,
    own: usize,
    /// Those of the first statement's plan, or more.
    cores: Cores,
}

impl Generic {
    pub(crate) fn new(
        sessions: Arc<Sessions>,
        optimized: Optimized,
        parameters: Parameters,
        own: usize,
        cores: Cores,
    ) -> Self {
        let is_small = plan_bytes(&optimized.plan).is_ok_and(|bytes| bytes <= SHARED_BYTES_MAX);
        let cores = if is_small { cores } else { cores.max(Cores::One) };
        Self { sessions, optimized, parameters, own, cores }
    }

    /// `None` if a value does not fit the type of its column.
    pub(crate) async fn bind(&self, request: &PlanRequest) -> Result<Option<QueryPlan>> {
        let Some(values) = self.values(request)? else { return Ok(None) };
        let plan = with_values(&self.optimized.plan, &values).map_err(mesh_error)?;
        let optimized = Optimized {
            plan,
            reads: self.optimized.reads.clone(),
            reusable: self.optimized.reusable,
            stored_views: Vec::new(),
        };
        let state = self.sessions.statement(request);
        let parameters = self.parameters.schema();
        let own = Schema::new(parameters.fields().iter().take(self.own).cloned().collect::<Vec<_>>());
        QueryPlan::of(&self.sessions, state, optimized, request, Arc::new(own), StepTimes::default()).await.map(Some)
    }

    fn values(&self, request: &PlanRequest) -> Result<Option<Vec<ScalarValue>>> {
        let given = request.parameters.iter().flat_map(|values| values.columns());
        let given = given.map(|column| ScalarValue::try_from_array(column, 0));
        let given: Vec<ScalarValue> = given.collect::<DataFusionResult<_>>().map_err(mesh_error)?;
        if given.len() != self.own {
            return Ok(None);
        }
        let literals: Vec<ScalarValue> = parsed(request)?.shape.values().collect();
        let types = self.parameters.types();
        if types.len() != given.len() + literals.len() {
            return Ok(None);
        }
        let values = given.into_iter().chain(literals).zip(types);
        Ok(values.map(|(value, data_type)| exchangeable(value, data_type.as_ref()?)).collect())
    }
}

/// The value as its column has it, if both are numbers or both are texts. Others mean what their literals say, such as
/// `'1996-1-2'` beside a date.
fn exchangeable(value: ScalarValue, column: &DataType) -> Option<ScalarValue> {
    let from = value.data_type();
    let alike = from == *column || from.is_integer() && column.is_numeric() || from.is_string() && column.is_string();
    if !alike || value.is_null() {
        return None;
    }
    let taken = value.cast_to(column).ok()?;
    (taken.cast_to(&from).ok()? == value).then_some(taken)
}

/// Puts values in place of placeholders.
fn with_values(plan: &LogicalPlan, values: &[ScalarValue]) -> DataFusionResult<LogicalPlan> {
    let value = |expr: Expr| {
        let Expr::Placeholder(placeholder) = &expr else { return fold_constant(expr) };
        let number = placeholder.id.trim_start_matches('$').parse::<usize>().ok();
        let value = number.and_then(|number| values.get(number.checked_sub(1)?)).cloned();
        Ok(value.map_or(Transformed::no(expr), |value| Transformed::yes(Expr::Literal(value, None))))
    };
    let plan = plan
        .clone()
        .transform_up_with_subqueries(|node| node.map_expressions(rewriter(&mut |expr| expr.transform_up(value))))?;
    Ok(plan.data)
}

#[async_trait]
#[outline_futures]
impl GenericPlan for Generic {
    async fn plan(&self, request: &PlanRequest) -> Option<Arc<dyn ExecutablePlan>> {
        let plan = Roomy::new(self.bind(request)).await;
        let plan = plan.inspect_err(|error| tracing::debug!(%error, "a generic plan cannot be used")).ok()??;
        Some(Arc::new(Executable(Arc::new(plan))))
    }

    fn cores(&self) -> Cores {
        self.cores
    }
}
