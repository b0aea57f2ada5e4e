//! Replaces `min` and `max` of floating-point numbers in groups. In DataFusion's, a NaN erases all values before it, and
//! the minimum of infinity is the largest finite number.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{ArrowNativeTypeOp, ArrowPrimitiveType},
    datatypes::{DataType, Float16Type, Float32Type, Float64Type},
};
use datafusion::{
    common::Result,
    functions_aggregate::min_max::{max_udaf, min_udaf},
    logical_expr::{
        Accumulator, Aggregate, AggregateUDF, AggregateUDFImpl, Expr, GroupsAccumulator, Signature,
        function::AccumulatorArgs, utils::AggregateOrderSensitivity,
    },
};
use datafusion_functions_aggregate_common::aggregate::groups_accumulator::prim_op::PrimitiveGroupsAccumulator;

static FUNCTIONS: LazyLock<[Arc<AggregateUDF>; 2]> =
    LazyLock::new(|| [min_udaf(), max_udaf()].map(|inner| Arc::new(AggregateUDF::new_from_impl(Extreme { inner }))));

pub(crate) fn list_functions() -> Vec<Arc<AggregateUDF>> {
    FUNCTIONS.to_vec()
}

pub(crate) fn replace_functions(aggregate: &mut Aggregate) {
    if aggregate.group_expr.is_empty() {
        return;
    }
    // The results of the calls are the node's last columns.
    for (call, field) in aggregate.aggr_expr.iter_mut().rev().zip(aggregate.schema.fields().iter().rev()) {
        if field.data_type().is_floating() {
            replace_function(call);
        }
    }
}

fn replace_function(expr: &mut Expr) {
    match expr {
        Expr::Alias(alias) => replace_function(&mut alias.expr),
        Expr::AggregateFunction(call) => {
            if let Some(ours) = FUNCTIONS.iter().find(|ours| ours.name() == call.func.name()) {
                call.func = Arc::clone(ours);
            }
        }
        _ => {}
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    inner: Arc<AggregateUDF>,
}

impl Extreme {
    fn start_groups<T: ArrowPrimitiveType + Send>(&self) -> Box<dyn GroupsAccumulator> {
        match self.name() {
            "min" => keep_best::<T>(T::Native::MAX_TOTAL_ORDER, ArrowNativeTypeOp::is_lt),
            _ => keep_best::<T>(T::Native::MIN_TOTAL_ORDER, ArrowNativeTypeOp::is_gt),
        }
    }
}

fn keep_best<T: ArrowPrimitiveType + Send>(
    worst: T::Native,
    is_better: impl Fn(T::Native, T::Native) -> bool + Send + Sync + 'static,
) -> Box<dyn GroupsAccumulator> {
    let update = move |best: &mut T::Native, value| {
        if is_better(value, *best) {
            *best = value;
        }
    };
    Box::new(PrimitiveGroupsAccumulator::<T, _>::new(&T::DATA_TYPE, update).with_starting_value(worst))
}

impl AggregateUDFImpl for Extreme {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match args.return_type() {
            DataType::Float16 => self.start_groups::<Float16Type>(),
            DataType::Float32 => self.start_groups::<Float32Type>(),
            _ => self.start_groups::<Float64Type>(),
        })
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}
