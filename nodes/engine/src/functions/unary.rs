//! One-argument functions that our rules add to plans. Statements cannot call them.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{array::ArrayRef, datatypes::DataType};
use datafusion::{
    common::{Result, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, expr::ScalarFunction,
    },
};

use super::nesting::{map_element_type, map_elements};

/// A function with its name, its result type by argument type, and its implementation for one batch.
#[derive(Debug)]
pub(crate) struct Unary {
    name: &'static str,
    returns: fn(&DataType) -> DataType,
    compute: fn(&ArrayRef) -> Result<ArrayRef>,
    /// Whether `returns` and `compute` apply to the elements of an array.
    maps_elements: bool,
    signature: Signature,
}

impl Unary {
    pub(crate) fn function(
        name: &'static str,
        returns: fn(&DataType) -> DataType,
        compute: fn(&ArrayRef) -> Result<ArrayRef>,
    ) -> Arc<ScalarUDF> {
        let signature = Signature::any(1, Volatility::Immutable);
        Arc::new(ScalarUDF::new_from_impl(Self { name, returns, compute, maps_elements: false, signature }))
    }

    /// Makes a function that also takes arrays, and converts each of their elements.
    pub(crate) fn of_elements(
        name: &'static str,
        returns: fn(&DataType) -> DataType,
        compute: fn(&ArrayRef) -> Result<ArrayRef>,
    ) -> Arc<ScalarUDF> {
        let signature = Signature::any(1, Volatility::Immutable);
        Arc::new(ScalarUDF::new_from_impl(Self { name, returns, compute, maps_elements: true, signature }))
    }
}

/// Calls one of these functions.
pub(crate) fn call(function: &Arc<ScalarUDF>, value: Expr) -> Expr {
    Expr::ScalarFunction(ScalarFunction { func: Arc::clone(function), args: vec![value] })
}

pub(crate) fn is_unary(function: &ScalarUDF) -> bool {
    function.inner().is::<Unary>()
}

impl PartialEq for Unary {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Unary {}

impl Hash for Unary {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Unary {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        match args {
            [value] if self.maps_elements => Ok(map_element_type(value, self.returns)),
            [value] => Ok((self.returns)(value)),
            _ => internal_err!("`{}` has one argument", self.name),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        match arrays.as_slice() {
            [values] if self.maps_elements => map_elements(values, self.compute).map(ColumnarValue::Array),
            [values] => Ok(ColumnarValue::Array((self.compute)(values)?)),
            _ => internal_err!("`{}` has one argument", self.name),
        }
    }
}
