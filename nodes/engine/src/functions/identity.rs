//! Functions that return their argument, and so hide it from the rules of DataFusion that would look at it.

use std::sync::{Arc, LazyLock};

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{Result, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};

use super::unary::Unary;

/// Tells the optimizer nothing about its argument.
pub(crate) static OPAQUE: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| make_identity("opaque", Volatility::Volatile));
/// Hides a cast from the simplifier.
pub(crate) static EXACT_CAST: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| make_identity("exact_cast", Volatility::Immutable));
/// Hides an `IN` list from the simplifier.
pub(crate) static SEPARATE_LIST: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| make_identity("separate_list", Volatility::Immutable));
/// Keeps an `IN` list from being taken for constant.
pub(crate) static FOR_EACH_ROW: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| make_identity("for_each_row", Volatility::Immutable));
/// Hides a difference of dates from the estimate of a filter's rows, which takes it for a duration and fails.
pub(crate) static DAY_COUNT: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| make_identity("day_count", Volatility::Immutable));
/// Stands between nested casts.
pub(crate) static BARRIER: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Unary::function("identity", Clone::clone, |values| Ok(Arc::clone(values))));

fn make_identity(name: &'static str, volatility: Volatility) -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::new_from_impl(Identity { name, signature: Signature::any(1, volatility) }))
}

pub(crate) fn is_identity(function: &ScalarUDF) -> bool {
    function.inner().is::<Identity>()
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Identity {
    name: &'static str,
    signature: Signature,
}

impl Identity {
    fn take_argument<'a, T>(&self, args: &'a [T]) -> Result<&'a T> {
        match args {
            [value] => Ok(value),
            _ => internal_err!("`{}` has one argument", self.name),
        }
    }
}

impl ScalarUDFImpl for Identity {
    fn name(&self) -> &str {
        self.name
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(self.take_argument(args)?.schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        self.take_argument(args).cloned()
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        self.take_argument(args.arg_fields).cloned()
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.take_argument(&args.args)?.to_array(args.number_rows).map(ColumnarValue::Array)
    }
}
