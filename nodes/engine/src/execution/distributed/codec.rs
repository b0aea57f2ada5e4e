//! Encodes the operators of a task, one at a time, inputs first. So a plan's depth meets no limit of a decoder, and each
//! operator passes the list of those that a worker runs.
//!
//! The library's own codec is used only for its own operators: it sends functions by name, and a worker would silently
//! take DataFusion's in place of ours.
//!
//! INVARIANT: no operator that opens a file or a source is encoded or decoded. Rows come from sub-queries, from other
//! tasks, from the coordinator's common tables, or from the statement's text.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use arrow::{
    array::RecordBatch,
    datatypes::{FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{
        Result, ScalarValue, internal_datafusion_err, internal_err, not_impl_err,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    datasource::{memory::MemorySourceConfig, source::DataSourceExec},
    execution::TaskContext,
    logical_expr::{AggregateUDF, ColumnarValue, HigherOrderUDF, ScalarUDF, WindowUDF},
    physical_expr::{PhysicalExpr, expressions::Literal, scalar_subquery::ScalarSubqueryExpr},
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions, empty::EmptyExec,
        sorts::sort::SortExec,
    },
};
use datafusion_distributed::DistributedCodec;
use datafusion_proto::{
    physical_plan::{
        PhysicalExtensionCodec, PhysicalPlanDecodeContext, PhysicalPlanNodeExt, PhysicalProtoConverterExtension,
        to_proto::serialize_physical_expr_with_converter,
    },
    protobuf::{
        PhysicalExprNode, PhysicalExtensionExprNode, PhysicalExtensionNode, PhysicalPlanNode,
        physical_expr_node::ExprType, physical_plan_node::PhysicalPlanType,
    },
};
use prost::Message;
use serde::{Deserialize, Serialize};

use super::fields::{declare_field, find_declared_field};
use crate::{
    analyzer::{governed::GuardExec, recipes},
    execution::{
        common_tables::{CommonScanExec, CommonUse},
        edge_scan::EdgeScanExec,
    },
    limits::memory::Account,
    optimizer::workarounds::properties::{Forget, find_window_calls},
    portable::{Portable, read_message},
    pushdown::scan::EdgeScan,
};

/// DataFusion's operators that a worker runs.
const COMPUTING: [&str; 21] = [
    "AggregateExec",
    "BoundedWindowAggExec",
    "CoalescePartitionsExec",
    "CooperativeExec",
    "CrossJoinExec",
    "EmptyExec",
    "FilterExec",
    "GlobalLimitExec",
    "HashJoinExec",
    "InterleaveExec",
    "LocalLimitExec",
    "NestedLoopJoinExec",
    "PlaceholderRowExec",
    "ProjectionExec",
    "RepartitionExec",
    "SortExec",
    "SortMergeJoinExec",
    "SortPreservingMergeExec",
    "UnionExec",
    "UnnestExec",
    "WindowAggExec",
];
/// The library's union, each of whose inputs runs in some of the tasks.
pub(crate) const ISOLATING: &str = "ChildrenIsolatorUnionExec";
/// The library's operators.
const EXCHANGING: [&str; 5] =
    ["BroadcastExec", ISOLATING, "NetworkBroadcastExec", "NetworkCoalesceExec", "NetworkShuffleExec"];

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Operator {
    inputs: usize,
    kind: Kind,
}

#[derive(Debug, Serialize, Deserialize)]
enum Kind {
    Computing(#[serde(with = "crate::portable")] Vec<u8>),
    Exchanging(#[serde(with = "crate::portable")] Vec<u8>),
    Scan {
        scan: Arc<EdgeScan>,
        #[serde(with = "crate::portable")]
        schema: SchemaRef,
    },
    CommonScan {
        used: CommonUse,
        #[serde(with = "crate::portable")]
        schema: SchemaRef,
    },
    Guard {
        is_sealed: bool,
    },
    Forget,
}

fn is_computing(node: &dyn ExecutionPlan) -> bool {
    match node.downcast_ref::<DataSourceExec>() {
        Some(values) => values.data_source().is::<MemorySourceConfig>(),
        None => COMPUTING.contains(&node.name().trim_end_matches("(TopK)")),
    }
}

/// DataFusion does not encode a window function's FILTER or IGNORE NULLS, nor that it reads its rows in reverse. These
/// fields are private, and show only in the function's `Debug` text.
fn loses_window_clause(node: &dyn ExecutionPlan) -> bool {
    const LOST_FIELDS: [&str; 3] = ["filter: Some(", "ignore_nulls: true", "is_reversed: true"];
    find_window_calls(node).unwrap_or_default().iter().any(|call| {
        let fields = format!("{call:?}");
        LOST_FIELDS.iter().any(|lost| fields.contains(lost))
    })
}

/// For a task, the library puts empty inputs in place of those of a union that other tasks read. They must still claim
/// the union's order: a join above keeps the order of its rows only if it is told that they have one.
pub(super) fn order_empty_inputs(task: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    task.transform_up(|node| {
        let Some(order) = node.output_ordering().filter(|_| node.name() == ISOLATING) else {
            return Ok(Transformed::no(node));
        };
        let sort = |input: &Arc<dyn ExecutionPlan>| match input.is::<EmptyExec>() {
            true => Arc::new(SortExec::new(order.clone(), Arc::clone(input)).with_preserve_partitioning(true)) as _,
            false => Arc::clone(input),
        };
        let (inputs, options) = (
            node.children().into_iter().map(sort).collect(),
            ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute),
        );
        Arc::clone(&node).replace_children(inputs, options).map(Transformed::yes)
    })
    .data()
}

pub(super) fn encode_plan(plan: &Arc<dyn ExecutionPlan>) -> Result<Vec<Operator>> {
    let (mut operators, mut open) = (Vec::new(), vec![plan]);
    while let Some(node) = open.pop() {
        operators.push(encode_operator(node)?);
        open.extend(node.children());
    }
    operators.reverse();
    Ok(operators)
}

/// Fails if a worker cannot run it, whatever its inputs are.
pub(super) fn encode_operator(node: &Arc<dyn ExecutionPlan>) -> Result<Operator> {
    encode_with(node, &Functions::default())
}

/// Returns whether an operator applies a mask, and so would carry the mesh's salt. Only encoding is sure to meet every
/// function that is sent.
pub(super) fn applies_mask(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    let functions = Functions::default();
    encode_with(node, &functions)?;
    Ok(functions.has_met_mask.into_inner())
}

fn encode_with(node: &Arc<dyn ExecutionPlan>, functions: &Functions) -> Result<Operator> {
    let inputs: Vec<_> = node.children().into_iter().cloned().collect();
    let converter = Converter { inputs: &inputs, functions };
    let kind = if let Some(leaf) = node.downcast_ref::<EdgeScanExec>() {
        Kind::Scan { scan: Arc::clone(leaf.scan()), schema: leaf.schema() }
    } else if let Some(leaf) = node.downcast_ref::<CommonScanExec>() {
        Kind::CommonScan { used: leaf.get_use().clone(), schema: leaf.schema() }
    } else if let Some(guard) = node.downcast_ref::<GuardExec>() {
        Kind::Guard { is_sealed: guard.is_sealed }
    } else if node.is::<Forget>() {
        Kind::Forget
    } else if EXCHANGING.contains(&node.name()) {
        let mut bytes = Vec::new();
        DistributedCodec.try_encode(Arc::clone(node), &mut bytes, &converter)?;
        Kind::Exchanging(bytes)
    } else if loses_window_clause(node.as_ref()) {
        return not_impl_err!("a window with FILTER, IGNORE NULLS or a reversed order runs only on the coordinator");
    } else if is_computing(node.as_ref()) {
        let proto =
            PhysicalPlanNode::try_from_physical_plan_with_converter(Arc::clone(node), converter.functions, &converter)?;
        Kind::Computing(proto.encode_to_vec())
    } else {
        return not_impl_err!("{} runs only on the coordinator", node.name());
    };
    Ok(Operator { inputs: inputs.len(), kind })
}

/// Functions charge `account`.
pub(super) fn decode_plan(
    operators: &[Operator],
    context: &TaskContext,
    account: &Account,
) -> Result<Arc<dyn ExecutionPlan>> {
    let functions = Functions { account: Some(account.clone()), ..Functions::default() };
    let mut decoded = Vec::new();
    let malformed = || internal_datafusion_err!("the operators of a task are no tree");
    for Operator { inputs, kind } in operators {
        let inputs = decoded.split_off(decoded.len().checked_sub(*inputs).ok_or_else(malformed)?);
        decoded.push(decode_operator(kind, &Converter { inputs: &inputs, functions: &functions }, context)?);
    }
    decoded.pop().filter(|_| decoded.is_empty()).ok_or_else(malformed)
}

fn decode_operator(kind: &Kind, converter: &Converter<'_>, context: &TaskContext) -> Result<Arc<dyn ExecutionPlan>> {
    let (node, is_known): (_, fn(&dyn ExecutionPlan) -> bool) = match (kind, converter.inputs) {
        (Kind::Scan { scan, schema }, []) => {
            return Ok(Arc::new(EdgeScanExec::new(Arc::clone(scan), Arc::clone(schema))));
        }
        (Kind::CommonScan { used, schema }, []) => {
            return Ok(Arc::new(CommonScanExec::from_use(used.clone(), Arc::clone(schema))));
        }
        (Kind::Guard { is_sealed }, [input]) => return Ok(GuardExec::over(Arc::clone(input), *is_sealed)),
        (Kind::Forget, [input]) => return Ok(Forget::over(Arc::clone(input))),
        (Kind::Exchanging(bytes), inputs) => {
            (DistributedCodec.try_decode(bytes, inputs, context, converter)?, |node| EXCHANGING.contains(&node.name()))
        }
        (Kind::Computing(bytes), _) => {
            let context = PhysicalPlanDecodeContext::new(context, converter.functions);
            (converter.default_proto_to_execution_plan(&read_message(bytes)?, &context)?, is_computing)
        }
        _ => return internal_err!("an operator of a task has other inputs than it takes"),
    };
    if is_known(node.as_ref()) { Ok(node) } else { not_impl_err!("a worker does not run {}", node.name()) }
}

/// Writes the inputs of one operator as their positions, and all functions as recipes.
struct Converter<'a> {
    inputs: &'a [Arc<dyn ExecutionPlan>],
    functions: &'a Functions,
}

impl PhysicalProtoConverterExtension for Converter<'_> {
    fn execution_plan_to_proto(
        &self,
        plan: &Arc<dyn ExecutionPlan>,
        _: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalPlanNode> {
        let Some(position) = self.inputs.iter().position(|input| Arc::ptr_eq(input, plan)) else {
            return internal_err!("{} is no input of its operator", plan.name());
        };
        let mark = PhysicalExtensionNode { node: (position as u32).to_le_bytes().to_vec(), inputs: Vec::new() };
        Ok(PhysicalPlanNode { physical_plan_type: Some(PhysicalPlanType::Extension(mark)) })
    }

    fn proto_to_execution_plan(
        &self,
        proto: &PhysicalPlanNode,
        _: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let position = match &proto.physical_plan_type {
            Some(PhysicalPlanType::Extension(mark)) => mark.node.as_slice().try_into().ok().map(u32::from_le_bytes),
            _ => None,
        };
        let input = position.and_then(|position| self.inputs.get(position as usize));
        input.cloned().ok_or_else(|| internal_datafusion_err!("an operator of a task contains another"))
    }

    /// A scalar sub-query is sent as its value: the coordinator computes it before it starts what uses it. Until then,
    /// only trials encode it.
    fn physical_expr_to_proto(
        &self,
        expr: &Arc<dyn PhysicalExpr>,
        _: &dyn PhysicalExtensionCodec,
    ) -> Result<PhysicalExprNode> {
        if !expr.is::<ScalarSubqueryExpr>() {
            let plain = serialize_physical_expr_with_converter(expr, self.functions, self)?;
            let Some(field) = find_declared_field(expr)? else { return Ok(plain) };
            let declared = PhysicalExtensionExprNode { expr: field.write_bytes()?, inputs: vec![plain] };
            return Ok(PhysicalExprNode { expr_id: None, expr_type: Some(ExprType::Extension(declared)) });
        }
        let nothing = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let value = match expr.evaluate(&nothing) {
            Ok(ColumnarValue::Scalar(value)) => value,
            _ => ScalarValue::try_from(expr.data_type(nothing.schema_ref())?)?,
        };
        serialize_physical_expr_with_converter(&(Arc::new(Literal::new(value)) as _), self.functions, self)
    }

    fn proto_to_physical_expr(
        &self,
        proto: &PhysicalExprNode,
        schema: &Schema,
        context: &PhysicalPlanDecodeContext<'_>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        let context = PhysicalPlanDecodeContext::new(context.task_ctx(), self.functions);
        if let Some(ExprType::Extension(declared)) = &proto.expr_type
            && let [plain] = &declared.inputs[..]
        {
            let plain = self.default_proto_to_physical_expr(plain, schema, &context)?;
            return declare_field(&plain, FieldRef::read_bytes(&declared.expr)?);
        }
        self.default_proto_to_physical_expr(proto, schema, &context)
    }
}

#[derive(Default)]
struct Functions {
    /// Decoded functions charge it.
    account: Option<Account>,
    /// Whether a mask has been encoded.
    has_met_mask: AtomicBool,
}

impl Functions {
    fn get_account(&self) -> Result<&Account> {
        self.account.as_ref().ok_or_else(|| internal_datafusion_err!("a function is decoded without an account"))
    }
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Functions")
    }
}

impl PhysicalExtensionCodec for Functions {
    fn try_encode(
        &self,
        node: Arc<dyn ExecutionPlan>,
        _: &mut Vec<u8>,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<()> {
        not_impl_err!("{} runs only on the coordinator", node.name())
    }

    fn try_decode(
        &self,
        _: &[u8],
        _: &[Arc<dyn ExecutionPlan>],
        _: &TaskContext,
        _: &dyn PhysicalProtoConverterExtension,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        not_impl_err!("a worker runs no extensions")
    }

    fn try_encode_udf(&self, function: &ScalarUDF, recipe: &mut Vec<u8>) -> Result<()> {
        self.has_met_mask.fetch_or(recipes::is_mask(function), Ordering::Relaxed);
        recipes::write_scalar(function).map(|written| *recipe = written)
    }

    fn try_decode_udf(&self, _: &str, recipe: &[u8]) -> Result<Arc<ScalarUDF>> {
        recipes::read_scalar(recipe, self.get_account()?)
    }

    fn try_encode_udaf(&self, function: &AggregateUDF, recipe: &mut Vec<u8>) -> Result<()> {
        recipes::write_aggregate(function).map(|written| *recipe = written)
    }

    fn try_decode_udaf(&self, _: &str, recipe: &[u8]) -> Result<Arc<AggregateUDF>> {
        recipes::read_aggregate(recipe, self.get_account()?)
    }

    fn try_encode_udwf(&self, function: &WindowUDF, recipe: &mut Vec<u8>) -> Result<()> {
        recipes::write_window(function).map(|written| *recipe = written)
    }

    fn try_decode_udwf(&self, _: &str, recipe: &[u8]) -> Result<Arc<WindowUDF>> {
        recipes::read_window(recipe, self.get_account()?)
    }

    fn try_encode_higher_order_function(&self, function: &HigherOrderUDF, recipe: &mut Vec<u8>) -> Result<()> {
        recipes::write_higher_order(function).map(|written| *recipe = written)
    }

    fn try_decode_higher_order_function(&self, _: &str, recipe: &[u8]) -> Result<Arc<HigherOrderUDF>> {
        recipes::read_higher_order(recipe)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use datafusion::{
        datasource::{
            listing::PartitionedFile,
            physical_plan::{CsvSource, FileScanConfigBuilder},
        },
        execution::object_store::ObjectStoreUrl,
        physical_plan::coalesce_partitions::CoalescePartitionsExec,
    };
    use datafusion_proto::bytes::physical_plan_to_bytes;

    use super::*;

    #[test]
    fn a_scan_of_a_file_is_neither_sent_nor_accepted() {
        let source = Arc::new(CsvSource::new(Arc::new(Schema::empty())));
        let files = FileScanConfigBuilder::new(ObjectStoreUrl::local_filesystem(), source);
        let scan: Arc<dyn ExecutionPlan> =
            DataSourceExec::from_data_source(files.with_file(PartitionedFile::new("rows.csv", 1)).build());
        assert!(encode_plan(&scan).is_err());
        let decode = |operators: &[Operator]| decode_plan(operators, &TaskContext::default(), &Account::planning());
        let above: Arc<dyn ExecutionPlan> = Arc::new(CoalescePartitionsExec::new(Arc::clone(&scan)));
        for (plan, refusal) in [(scan, "does not run DataSourceExec"), (above, "contains another")] {
            let kind = Kind::Computing(physical_plan_to_bytes(plan).unwrap().to_vec());
            let error = decode(&[Operator { inputs: 0, kind }]).unwrap_err().to_string();
            assert!(error.contains(refusal), "{error}");
        }
        let empty: Arc<dyn ExecutionPlan> = Arc::new(EmptyExec::new(Arc::new(Schema::empty())));
        assert!(decode(&encode_plan(&(Arc::new(CoalescePartitionsExec::new(empty)) as _)).unwrap()).is_ok());
    }
}
