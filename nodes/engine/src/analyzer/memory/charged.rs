//! Wraps DataFusion's functions so that they charge memory before they allocate it. A function keeps its name,
//! signature, types and simplifications; only its call is replaced.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::{Array, ArrayRef},
    compute::concat,
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    common::{ExprSchema, Result, ScalarValue},
    config::ConfigOptions,
    execution::memory_pool::MemoryReservation,
    logical_expr::{
        ColumnarValue, Documentation, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
        ScalarUDFImpl, Signature, StructFieldMapping,
        interval_arithmetic::Interval,
        preimage::PreimageResult,
        simplify::{ExprSimplifyResult, SimplifyContext},
        sort_properties::{ExprProperties, SortProperties},
    },
};
use parking_lot::Mutex;

use super::charge_expr;
use crate::{
    functions::growth::{Growth, size::scalar_bytes},
    limits::{
        memory::account::{Account, Charge},
        stop::check,
    },
};

/// Functions whose simplification concatenates constants.
const JOINING: [&str; 2] = ["concat", "concat_ws"];

/// Wraps a function and charges what it allocates.
#[derive(Debug)]
pub(crate) struct Charged {
    inner: Arc<ScalarUDF>,
    growth: Growth,
    account: Account,
    /// The reservation for the last constant that the function returned.
    constant: Mutex<Option<MemoryReservation>>,
}

impl PartialEq for Charged {
    fn eq(&self, other: &Self) -> bool {
        self.inner == other.inner
    }
}

impl Eq for Charged {}

impl Hash for Charged {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.inner.hash(state);
    }
}

impl Charged {
    pub(super) fn function(inner: &Arc<ScalarUDF>, growth: Growth, account: &Account) -> Arc<ScalarUDF> {
        account.join();
        let inner = Arc::clone(Self::plain(inner).unwrap_or(inner));
        let charged = Self { inner, growth, account: account.clone(), constant: Mutex::default() };
        Arc::new(ScalarUDF::new_from_impl(charged))
    }

    /// The wrapped function, if this is a wrapper.
    pub(crate) fn plain(function: &ScalarUDF) -> Option<&Arc<ScalarUDF>> {
        function.inner().downcast_ref::<Self>().map(|charged| &charged.inner)
    }

    /// Returns GL5004 if too little memory is left. If the need is only an estimate, the batch is first split in
    /// halves.
    fn call(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        check()?;
        let rows = args.number_rows;
        let needed = self.growth.bytes(&args.args, rows);
        match self.account.charge(self.name(), needed, rows) {
            Ok(charge) => {
                let result = self.inner.invoke_with_args(args)?;
                Ok(self.kept(charge, result))
            }
            Err(error) if rows < 2 || !self.growth.is_estimate() || args.args.iter().all(is_scalar) => Err(error),
            Err(_) => self.halves(args),
        }
    }

    fn kept(&self, charge: Charge, result: ColumnarValue) -> ColumnarValue {
        match result {
            ColumnarValue::Array(array) => ColumnarValue::Array(charge.keep(array)),
            ColumnarValue::Scalar(scalar) => {
                let paid = charge.keep_constant(scalar_bytes(&scalar));
                *self.constant.lock() = paid;
                ColumnarValue::Scalar(scalar)
            }
        }
    }

    fn halves(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let part = |from: usize, rows: usize| -> Result<ArrayRef> {
            let slice = |arg: &ColumnarValue| match arg {
                ColumnarValue::Array(array) => ColumnarValue::Array(array.slice(from, rows)),
                scalar => scalar.clone(),
            };
            let args =
                ScalarFunctionArgs { args: args.args.iter().map(slice).collect(), number_rows: rows, ..args.clone() };
            self.call(args)?.into_array(rows)
        };
        let (first, second) = (part(0, rows / 2)?, part(rows / 2, rows - rows / 2)?);
        let bytes = first.get_buffer_memory_size().saturating_add(second.get_buffer_memory_size());
        let charge = self.account.charge(self.name(), bytes as u64, rows)?;
        Ok(ColumnarValue::Array(charge.keep(concat(&[&first, &second])?)))
    }
}

fn is_scalar(value: &ColumnarValue) -> bool {
    matches!(value, ColumnarValue::Scalar(_))
}

/// Size of the constants among the arguments, for functions that concatenate them.
fn literal_bytes(args: &[Expr]) -> u64 {
    let bytes = |arg: &Expr| match arg {
        Expr::Literal(value, _) => scalar_bytes(value),
        _ => 0,
    };
    args.iter().map(bytes).fold(0, u64::saturating_add)
}

#[warn(clippy::missing_trait_methods)] // A default implementation would change the behaviour of the wrapped function.
impl ScalarUDFImpl for Charged {
    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.call(args)
    }

    /// The functions in the simplified expression are wrapped too.
    fn simplify(&self, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let bytes = if JOINING.contains(&self.name()) { literal_bytes(&args) } else { 0 };
        let Ok(charge) = self.account.charge(self.name(), bytes, 1) else {
            return Ok(ExprSimplifyResult::Original(args));
        };
        Ok(match self.inner.simplify(args, info)? {
            ExprSimplifyResult::Simplified(expr) => {
                drop(charge.keep_constant(bytes));
                ExprSimplifyResult::Simplified(charge_expr(expr, &self.account)?)
            }
            original => original,
        })
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn display_name(&self, args: &[Expr]) -> Result<String> {
        #[expect(deprecated)]
        self.inner.display_name(args)
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        self.inner.schema_name(args)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, arg_types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(arg_types)
    }

    fn with_updated_config(&self, _: &ConfigOptions) -> Option<ScalarUDF> {
        None
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        // The optimizer may derive types for long without returning to a rule.
        check()?;
        self.inner.return_field_from_args(args)
    }

    fn is_nullable(&self, args: &[Expr], schema: &dyn ExprSchema) -> bool {
        #[expect(deprecated)]
        self.inner.is_nullable(args, schema)
    }

    fn is_strict(&self) -> bool {
        self.inner.is_strict()
    }

    fn preimage(&self, args: &[Expr], literal: &Expr, info: &SimplifyContext) -> Result<PreimageResult> {
        self.inner.preimage(args, literal, info)
    }

    fn short_circuits(&self) -> bool {
        self.inner.short_circuits()
    }

    fn conditional_arguments<'a>(&self, args: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.inner.conditional_arguments(args)
    }

    fn evaluate_bounds(&self, inputs: &[&Interval]) -> Result<Interval> {
        self.inner.evaluate_bounds(inputs)
    }

    fn propagate_constraints(&self, interval: &Interval, inputs: &[&Interval]) -> Result<Option<Vec<Interval>>> {
        self.inner.propagate_constraints(interval, inputs)
    }

    fn output_ordering(&self, inputs: &[ExprProperties]) -> Result<SortProperties> {
        self.inner.output_ordering(inputs)
    }

    fn preserves_lex_ordering(&self, inputs: &[ExprProperties]) -> Result<bool> {
        self.inner.preserves_lex_ordering(inputs)
    }

    fn strictly_order_preserving(&self, inputs: &[ExprProperties]) -> Result<bool> {
        self.inner.strictly_order_preserving(inputs)
    }

    fn coerce_types(&self, arg_types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(arg_types)
    }

    fn struct_field_mapping(&self, literals: &[Option<ScalarValue>]) -> Option<StructFieldMapping> {
        self.inner.struct_field_mapping(literals)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }

    fn placement(&self, args: &[ExpressionPlacement]) -> ExpressionPlacement {
        self.inner.placement(args)
    }
}
