//! Checks that a scalar sub-query returned one row: like PostgreSQL, it fails for outer rows that need the value and
//! for no others.

use std::sync::{Arc, LazyLock};

use arrow::{
    array::AsArray,
    datatypes::{DataType, Int64Type},
};
use datafusion::{
    common::{Result, exec_err, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, expr::ScalarFunction,
        lit,
    },
};

/// `value`, or an error if `rows` is more than one.
pub(super) fn single(value: Expr, rows: Expr) -> Expr {
    Expr::ScalarFunction(ScalarFunction { func: Arc::clone(&SINGLE), args: vec![value, rows] })
}

/// `value`, declared as nullable.
pub(super) fn maybe_null(value: Expr) -> Expr {
    Expr::ScalarFunction(ScalarFunction { func: Arc::clone(&MAYBE_NULL), args: vec![value, lit(1_i64)] })
}

pub(crate) fn is_ours(function: &ScalarUDF) -> bool {
    function.inner().is::<Single>()
}

static SINGLE: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Arc::new(ScalarUDF::new_from_impl(Single { signature: Signature::any(2, Volatility::Immutable) }))
});

/// Volatile, so that the planner does not replace it with a constant.
static MAYBE_NULL: LazyLock<Arc<ScalarUDF>> =
    LazyLock::new(|| Arc::new(ScalarUDF::new_from_impl(Single { signature: Signature::any(2, Volatility::Volatile) })));

#[derive(Debug, PartialEq, Eq, Hash)]
struct Single {
    signature: Signature,
}

impl ScalarUDFImpl for Single {
    fn name(&self) -> &str {
        "single_row"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        match args {
            [value, _] => Ok(value.clone()),
            _ => internal_err!("`single_row` has two arguments"),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Ok([value, rows]) = <[ColumnarValue; 2]>::try_from(args.args) else {
            return internal_err!("`single_row` has two arguments");
        };
        let rows = rows.into_array(args.number_rows)?;
        if rows.as_primitive::<Int64Type>().iter().flatten().any(|rows| rows > 1) {
            return exec_err!("a scalar sub-query returned more than one row");
        }
        Ok(value)
    }
}

pub(crate) fn list_functions() -> Vec<Arc<ScalarUDF>> {
    [&SINGLE, &MAYBE_NULL].map(|function| Arc::clone(function)).into()
}
