//! Adds windows to a plan that is optimised already. Each call gets a node of its own, since a node can spill only if all
//! of its calls can.

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, ScalarValue},
    functions_aggregate::count::count_udaf,
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, SortExpr, WindowFrame, WindowFrameBound, WindowFrameUnits,
        WindowFunctionDefinition, cast, expr::WindowFunction, ident,
    },
};

/// The partitions of a window, and the order within them.
#[derive(Clone, Copy)]
pub(super) struct Over<'a> {
    pub(super) keys: &'a [Expr],
    pub(super) order: &'a [SortExpr],
}

/// A plan that gains columns. Each method returns its column as a `bigint`.
pub(super) struct Windows {
    pub(super) plan: LogicalPlan,
}

impl Windows {
    /// Counts the rows of the partition in which `value` is not NULL.
    pub(super) fn count_all(&mut self, value: Expr, over: Over<'_>) -> Result<Expr> {
        self.add_call(count_udaf().into(), vec![value], over, WindowFrame::new(None))
    }

    /// Counts the rows up to the last one that ties with the current row.
    pub(super) fn count_with_peers(&mut self, value: Expr, over: Over<'_>) -> Result<Expr> {
        let start = WindowFrameBound::Preceding(ScalarValue::UInt64(None));
        let frame = WindowFrame::new_bounds(WindowFrameUnits::Groups, start, WindowFrameBound::CurrentRow);
        self.add_call(count_udaf().into(), vec![value], over, frame)
    }

    /// Adds `row_number` or `rank`.
    pub(super) fn number_rows(&mut self, function: WindowFunctionDefinition, over: Over<'_>) -> Result<Expr> {
        self.add_call(function, Vec::new(), over, WindowFrame::new(Some(true)))
    }

    fn add_call(
        &mut self,
        function: WindowFunctionDefinition,
        arguments: Vec<Expr>,
        over: Over<'_>,
        frame: WindowFrame,
    ) -> Result<Expr> {
        let mut call = WindowFunction::new(function, arguments);
        call.params.partition_by = over.keys.to_vec();
        call.params.order_by = over.order.to_vec();
        call.params.window_frame = frame;
        let name = format!("__window{}", self.plan.schema().fields().len());
        self.plan = LogicalPlanBuilder::from(self.plan.clone()).window([Expr::from(call).alias(&name)])?.build()?;
        Ok(cast(ident(name), DataType::Int64))
    }
}
