//! The planning rules: DataFusion's with ours around them. Each one checks before every node whether the statement has
//! been cancelled.

use std::sync::Arc;

use datafusion::{
    common::{Result, config::ConfigOptions, tree_node::Transformed},
    execution::SessionStateBuilder,
    logical_expr::LogicalPlan,
    optimizer::{Analyzer, AnalyzerRule, ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule},
    physical_optimizer::{PhysicalOptimizerContext, PhysicalOptimizerRule, optimizer::PhysicalOptimizer},
    physical_plan::ExecutionPlan,
};

use super::workarounds::{self, dependencies::ForgetInSubqueries, optimize_operators};
use crate::{
    analyzer::{self, limits::plan::check as check_plan, operators::Planner},
    error::external,
    limits::{self, stop::check},
};

/// Analyzer rules that add functions or copy operands. The plan is measured again after them.
const GROWING: [&str; 2] = ["exact_numbers", "checked_arithmetic"];

/// Installs rules that stop when their statement does.
pub(crate) fn with_stoppable_rules(mut builder: SessionStateBuilder) -> SessionStateBuilder {
    // The first planner that handles an expression wins, and DataFusion's are added later.
    builder.expr_planners().get_or_insert_default().insert(0, Arc::new(Planner));
    let analyzers = analyzer::list_rules(Analyzer::new().rules).into_iter().map(|rule| Arc::new(Stoppable(rule)) as _);
    let optimizers = Optimizer::new().rules.into_iter().map(|rule| Arc::new(Stoppable(rule)) as _);
    let physical = PhysicalOptimizer::new().rules.into_iter().map(|rule| Arc::new(Stoppable(rule)) as _);
    builder
        .with_relation_planners(vec![Arc::new(ForgetInSubqueries)])
        .with_analyzer_rules(analyzers.collect())
        .with_optimizer_rules(optimizers.collect())
        .with_physical_optimizer_rules(physical.collect())
}

#[derive(Debug)]
struct Stoppable<T: ?Sized>(Arc<T>);

impl AnalyzerRule for Stoppable<dyn AnalyzerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn analyze(&self, plan: LogicalPlan, config: &ConfigOptions) -> Result<LogicalPlan> {
        check()?;
        let plan = self.0.analyze(plan, config)?;
        if GROWING.contains(&self.name()) {
            limits::with_room(|| check_plan(&plan)).map_err(external)?;
        }
        Ok(plan)
    }
}

impl OptimizerRule for Stoppable<dyn OptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        check()?;
        workarounds::optimize(&*self.0, plan, config)
    }
}

impl PhysicalOptimizerRule for Stoppable<dyn PhysicalOptimizerRule + Send + Sync> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        check()?;
        optimize_operators(&*self.0, plan, |plan| self.0.optimize(plan, config))
    }

    fn optimize_with_context(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        context: &dyn PhysicalOptimizerContext,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        check()?;
        optimize_operators(&*self.0, plan, |plan| self.0.optimize_with_context(plan, context))
    }
}
