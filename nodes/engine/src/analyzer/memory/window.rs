//! Window functions that return a text or a list for each row, such as the largest text so far or all values up to the
//! row. Each row gets a copy, and none is released before the last row of a partition has its own. Here every copy is
//! charged.

use std::{ops::Range, sync::Arc};

use arrow::{
    array::ArrayRef,
    compute::SortOptions,
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    common::{Result, ScalarValue},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, LimitEffect, PartitionEvaluator, ReversedUDAF,
        ReversedUDWF, Signature, WindowFunctionDefinition, WindowUDF, WindowUDFImpl,
        expr::WindowFunctionParams,
        function::{AccumulatorArgs, ExpressionArgs, PartitionEvaluatorArgs, StateFieldsArgs, WindowUDFFieldArgs},
        utils::AggregateOrderSensitivity,
        window_state::WindowAggState,
    },
    physical_expr::PhysicalExpr,
};

use crate::{
    functions::growth::size::scalar_bytes,
    limits::memory::account::{Account, Charge},
};

/// Smaller values are not charged: they do no harm, and there can be very many.
const VALUE_BYTES_MIN: u64 = 4 << 10;
/// A value is kept for its row, and copied once more into the column.
const COPIES: u64 = 2;

/// Wraps the function so that it charges the values that it returns.
pub(super) fn charged(function: WindowFunctionDefinition, account: &Account) -> WindowFunctionDefinition {
    match function {
        WindowFunctionDefinition::AggregateUDF(inner) => {
            WindowFunctionDefinition::AggregateUDF(ChargedAggregate::over(inner, account))
        }
        WindowFunctionDefinition::WindowUDF(inner) => {
            WindowFunctionDefinition::WindowUDF(ChargedWindow::over(inner, account))
        }
    }
}

/// The reservations for one partition's values, held until all of them have been returned.
#[derive(Debug)]
struct Given {
    function: String,
    account: Account,
    charges: Vec<Charge>,
}

impl Given {
    fn new(function: &str, account: &Account) -> Self {
        Self { function: function.to_owned(), account: account.clone(), charges: Vec::new() }
    }

    /// Returns GL5004 if there is no memory for another value.
    fn add(&mut self, value: ScalarValue) -> Result<ScalarValue> {
        let bytes = scalar_bytes(&value);
        if bytes >= VALUE_BYTES_MIN {
            self.charges.push(self.account.charge_all(&self.function, bytes.saturating_mul(COPIES), 1)?);
        }
        Ok(value)
    }
}

#[derive(Debug)]
pub(crate) struct ChargedAggregate {
    inner: Arc<AggregateUDF>,
    account: Account,
}

impl ChargedAggregate {
    /// The wrapped function, if this is a wrapper.
    pub(crate) fn plain(function: &AggregateUDF) -> Option<&AggregateUDF> {
        function.inner().downcast_ref::<Self>().map(|charged| charged.inner.as_ref())
    }

    pub(crate) fn over(inner: Arc<AggregateUDF>, account: &Account) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::new_from_impl(Self { inner, account: account.clone() }))
    }

    fn accumulator(&self, inner: Box<dyn Accumulator>) -> Box<dyn Accumulator> {
        Box::new(ChargedAccumulator { inner, given: Given::new(self.inner.name(), &self.account) })
    }
}

impl PartialEq for ChargedAggregate {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for ChargedAggregate {}

impl std::hash::Hash for ChargedAggregate {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

/// Implements only what windows need of an aggregate. Planning is over: nothing is simplified any more.
impl AggregateUDFImpl for ChargedAggregate {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn window_function_schema_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_schema_name(params)
    }

    fn window_function_display_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_display_name(params)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(arg_types)
    }

    fn return_field(&self, arg_fields: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(arg_fields)
    }

    fn is_nullable(&self) -> bool {
        self.inner.is_nullable()
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.accumulator(self.inner.accumulator(args)?))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(self.accumulator(self.inner.create_sliding_accumulator(args)?))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn with_beneficial_ordering(self: Arc<Self>, beneficial: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let inner = AggregateUDF::clone(&self.inner).with_beneficial_ordering(beneficial)?;
        let charged = |inner| Arc::new(Self { inner: Arc::new(inner), account: self.account.clone() });
        Ok(inner.map(|inner| charged(inner) as Arc<dyn AggregateUDFImpl>))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.inner.reverse_udf() {
            ReversedUDAF::Reversed(inner) => ReversedUDAF::Reversed(Self::over(inner, &self.account)),
            other => other,
        }
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(arg_types)
    }

    fn is_descending(&self) -> Option<bool> {
        self.inner.is_descending()
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}

#[derive(Debug)]
struct ChargedAccumulator {
    inner: Box<dyn Accumulator>,
    given: Given,
}

impl Accumulator for ChargedAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = self.inner.evaluate()?;
        self.given.add(value)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}

#[derive(Debug)]
pub(crate) struct ChargedWindow {
    inner: Arc<WindowUDF>,
    account: Account,
}

impl ChargedWindow {
    /// The wrapped function, if this is a wrapper.
    pub(crate) fn plain(function: &WindowUDF) -> Option<&WindowUDF> {
        function.inner().downcast_ref::<Self>().map(|charged| charged.inner.as_ref())
    }

    pub(crate) fn over(inner: Arc<WindowUDF>, account: &Account) -> Arc<WindowUDF> {
        Arc::new(WindowUDF::new_from_impl(Self { inner, account: account.clone() }))
    }
}

impl PartialEq for ChargedWindow {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for ChargedWindow {}

impl std::hash::Hash for ChargedWindow {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

#[warn(clippy::missing_trait_methods)] // A default implementation would change the behaviour of the wrapped function.
impl WindowUDFImpl for ChargedWindow {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn expressions(&self, args: ExpressionArgs) -> Vec<Arc<dyn PhysicalExpr>> {
        self.inner.expressions(args)
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let inner = self.inner.partition_evaluator_factory(args)?;
        Ok(Box::new(ChargedEvaluator { inner, given: Given::new(self.inner.name(), &self.account) }))
    }

    fn simplify(&self) -> Option<datafusion::logical_expr::function::WindowFunctionSimplification> {
        self.inner.simplify()
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        self.inner.field(args)
    }

    fn sort_options(&self) -> Option<SortOptions> {
        self.inner.sort_options()
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(arg_types)
    }

    fn reverse_expr(&self) -> ReversedUDWF {
        match self.inner.reverse_expr() {
            ReversedUDWF::Reversed(inner) => ReversedUDWF::Reversed(Self::over(inner, &self.account)),
            other => other,
        }
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }

    fn limit_effect(&self, args: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        self.inner.inner().limit_effect(args)
    }
}

#[derive(Debug)]
struct ChargedEvaluator {
    inner: Box<dyn PartitionEvaluator>,
    given: Given,
}

#[warn(clippy::missing_trait_methods)] // As above.
impl PartitionEvaluator for ChargedEvaluator {
    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        self.inner.memoize(state)
    }

    fn get_range(&self, idx: usize, rows: usize) -> Result<Range<usize>> {
        self.inner.get_range(idx, rows)
    }

    fn is_causal(&self) -> bool {
        self.inner.is_causal()
    }

    /// Returns a new column, no larger than those that it is computed from.
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.inner.evaluate_all(values, rows)
    }

    fn evaluate(&mut self, values: &[ArrayRef], range: &Range<usize>) -> Result<ScalarValue> {
        let value = self.inner.evaluate(values, range)?;
        self.given.add(value)
    }

    fn evaluate_all_with_rank(&self, rows: usize, ranks: &[Range<usize>]) -> Result<ArrayRef> {
        self.inner.evaluate_all_with_rank(rows, ranks)
    }

    fn supports_bounded_execution(&self) -> bool {
        self.inner.supports_bounded_execution()
    }

    fn uses_window_frame(&self) -> bool {
        self.inner.uses_window_frame()
    }

    fn include_rank(&self) -> bool {
        self.inner.include_rank()
    }
}
