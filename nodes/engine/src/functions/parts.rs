//! DataFusion's `date_part`, which returns integers for whole parts, with the parts that it lacks and with the fraction of
//! a second. Statements get the functions of `fields`, which use this one where they can; edges get it by its name.

use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::{Result, ScalarValue},
    functions::datetime::date_part,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        preimage::PreimageResult, simplify::SimplifyContext,
    },
};

use super::{
    calendar::SECOND_NANOS,
    fields::DATE_PART,
    units::{Unit, unit},
};

#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct DatePart(Arc<ScalarUDF>);

impl DatePart {
    pub(crate) fn function() -> ScalarUDF {
        ScalarUDF::new_from_impl(Self(date_part()))
    }
}

impl ScalarUDFImpl for DatePart {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn aliases(&self) -> &[String] {
        self.0.aliases()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        match args.scalar_arguments.first().copied().flatten().is_some_and(is_added) {
            true => Ok(Arc::new(Field::new(self.name(), DataType::Float64, true))),
            false => self.0.return_field_from_args(args),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if !matches!(args.args.first(), Some(ColumnarValue::Scalar(name)) if is_added(name)) {
            return self.0.invoke_with_args(args);
        }
        let (function, mut args) = (DATE_PART.function(), args);
        let types: Vec<DataType> = args.args.iter().map(ColumnarValue::data_type).collect();
        for ((arg, field), to) in args.args.iter_mut().zip(&mut args.arg_fields).zip(function.coerce_types(&types)?) {
            *arg = arg.cast_to(&to, None)?;
            *field = Arc::new(Field::new(field.name(), to, true));
        }
        function.invoke_with_args(args)
    }

    fn preimage(&self, args: &[Expr], value: &Expr, info: &SimplifyContext) -> Result<PreimageResult> {
        self.0.preimage(args, value, info)
    }
}

fn is_added(name: &ScalarValue) -> bool {
    let name = name.try_as_str().flatten().unwrap_or_default();
    let is_long = |(unit, _)| matches!(unit, Unit::Nanos(SECOND_NANOS | 1_000_000) | Unit::Months(120..));
    name.eq_ignore_ascii_case("julian") || unit(name).is_some_and(is_long)
}
