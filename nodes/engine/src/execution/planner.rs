//! Translates the logical nodes of sub-queries and guards to operators.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::{
    catalog::Session,
    common::Result,
    execution::context::QueryPlanner,
    logical_expr::{LogicalPlan, UserDefinedLogicalNode, physical_planning_context::PhysicalPlanningContext},
    physical_plan::ExecutionPlan,
    physical_planner::{DefaultPhysicalPlanner, ExtensionPlanner, PhysicalPlanner},
};
use greylag_macros::outline_futures;

use super::{common_tables::CommonScanExec, edge_scan::EdgeScanExec};
use crate::{
    analyzer::governed::GuardPlanner, optimizer::common_tables::nodes::CommonScan, pushdown::scan::EdgeScanNode,
};

/// The operator of a plan that is nothing but one sub-query.
pub(crate) fn leaf(plan: &LogicalPlan) -> Option<Arc<dyn ExecutionPlan>> {
    let LogicalPlan::Extension(extension) = plan else { return None };
    extension.node.as_any().downcast_ref::<EdgeScanNode>().map(make_operator)
}

/// DataFusion's physical planner, extended with our leaf.
#[derive(Debug)]
pub(crate) struct EdgePlanner;

#[async_trait]
#[outline_futures]
impl QueryPlanner for EdgePlanner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Arc<dyn ExecutionPlan>> {
        let planner =
            DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(EdgeScanPlanner), Arc::new(GuardPlanner)]);
        planner.create_physical_plan(plan, session).await
    }
}

struct EdgeScanPlanner;

#[async_trait]
#[outline_futures]
impl ExtensionPlanner for EdgeScanPlanner {
    async fn plan_extension(
        &self,
        _: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _: &[&LogicalPlan],
        _: &[Arc<dyn ExecutionPlan>],
        session: &dyn Session,
        _: &PhysicalPlanningContext,
    ) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        if let Some(scan) = node.as_any().downcast_ref::<CommonScan>() {
            return Ok(Some(Arc::new(CommonScanExec::new(scan, session.config().target_partitions()))));
        }
        Ok(node.as_any().downcast_ref::<EdgeScanNode>().map(make_operator))
    }
}

fn make_operator(node: &EdgeScanNode) -> Arc<dyn ExecutionPlan> {
    Arc::new(EdgeScanExec::new(Arc::clone(&node.scan), Arc::clone(node.schema.inner())))
}
