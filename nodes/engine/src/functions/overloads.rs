//! Forms that PostgreSQL has of DataFusion's functions, or in which it returns another type. Statements get a function
//! that stands for both until the types of its arguments are known.
//!
//! Only statements get our forms, and these are not sent to an edge.
//!
//! INVARIANT: edges keep DataFusion's functions under these names, because the coordinators of all releases write them.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{DFSchema, DataFusionError, Result, ScalarValue, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
        expr::ScalarFunction, type_coercion::functions::fields_with_udf,
    },
};

use super::{bytes, call::Scalar, fields, numeric, regex, template::is_strftime, texts, timestamps};

/// Whether a call is meant for our form, given that it accepts its types. Also gets the arguments that are literals.
type Applies = fn(&[DataType], &[Option<&ScalarValue>]) -> bool;

static OVERLOADS: [(&Scalar, Applies); 29] = [
    (&fields::DATE_PART, |_, _| true),
    (&timestamps::DATE_TRUNC, |_, _| true),
    (&timestamps::DATE_BIN, |_, _| true),
    (&timestamps::MAKE_DATE, |_, _| true),
    (&timestamps::MAKE_TIME, |_, _| true),
    (&timestamps::TO_DATE, has_template),
    (&timestamps::TO_TIMESTAMP, |types, literals| {
        types[0].is_numeric() || types.len() > 1 && has_template(types, literals)
    }),
    (&numeric::SQRT, is_numeric),
    (&numeric::EXP, is_numeric),
    (&numeric::LN, is_numeric),
    (&numeric::LOG10, is_numeric),
    (&numeric::LOG, |types, literals| {
        is_numeric(types, literals) || types.len() == 2 && types.iter().all(DataType::is_integer)
    }),
    (&numeric::POWER, is_numeric),
    (&numeric::FACTORIAL, |_, _| true),
    (&bytes::TO_HEX, |types, _| matches!(types[0], DataType::Int8 | DataType::Int16 | DataType::Int32)),
    (&bytes::OCTET_LENGTH, has_bytes),
    (&bytes::BIT_LENGTH, has_bytes),
    (&bytes::SUBSTR, has_bytes),
    (&bytes::OVERLAY, has_bytes),
    (&bytes::REVERSE, has_bytes),
    (&bytes::BTRIM, has_bytes),
    (&bytes::ENCODE, |_, literals| has_format(literals, "escape")),
    (&bytes::DECODE, |_, literals| has_format(literals, "escape")),
    (&bytes::DECODE_BASE64, |types, literals| types[0].is_string() && has_format(literals, "base64")),
    (&bytes::LTRIM, has_bytes),
    (&bytes::RTRIM, has_bytes),
    (&regex::SUBSTRING, |types, _| types[1].is_string()),
    (&texts::CONCAT, has_other_notation),
    (&texts::CONCAT_WS, has_other_notation),
];

/// Functions in which a text literal is read as the list, date, time or interval beside it.
pub(crate) const ADOPTING: [&str; 2] = ["array_concat", "coalesce"];

/// Whether DataFusion refuses a text beside a value of this type.
pub(crate) fn adopts_literals(data_type: &DataType) -> bool {
    matches!(data_type, DataType::List(_)) || data_type.is_temporal()
}

/// Whether the template is one of PostgreSQL's, and not of `strptime`.
fn has_template(_: &[DataType], literals: &[Option<&ScalarValue>]) -> bool {
    !literals[1].and_then(|template| template.try_as_str().flatten()).is_some_and(is_strftime)
}

fn is_numeric(types: &[DataType], _: &[Option<&ScalarValue>]) -> bool {
    types.iter().any(DataType::is_decimal) && types.iter().all(|number| number.is_decimal() || number.is_integer())
}

fn has_format(literals: &[Option<&ScalarValue>], wanted: &str) -> bool {
    literals[1].and_then(|format| format.try_as_str().flatten()).is_some_and(|name| name.eq_ignore_ascii_case(wanted))
}

fn has_bytes(types: &[DataType], _: &[Option<&ScalarValue>]) -> bool {
    types[0].is_binary()
}

/// Whether Arrow writes an argument otherwise than PostgreSQL.
fn has_other_notation(types: &[DataType], _: &[Option<&ScalarValue>]) -> bool {
    let is_alike =
        |of: &DataType| of.is_string() || of.is_integer() || matches!(of, DataType::Null | DataType::Decimal128(..));
    !types.iter().all(is_alike)
}

/// The function that a statement gets in place of DataFusion's.
pub(crate) fn add_overloads(theirs: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    if !OVERLOADS.iter().any(|(ours, _)| ours.name() == theirs.name()) && !ADOPTING.contains(&theirs.name()) {
        return theirs;
    }
    let signature = Signature::variadic_any(theirs.signature().volatility);
    Arc::new(ScalarUDF::new_from_impl(Overloaded { theirs, signature }))
}

pub(super) fn list_overloads() -> impl Iterator<Item = Arc<ScalarUDF>> {
    OVERLOADS.iter().map(|(ours, _)| Arc::new(ours.function()))
}

pub(crate) fn is_overloaded(function: &ScalarUDF) -> bool {
    function.inner().is::<Overloaded>()
}

/// DataFusion's function behind such a function, or else the function itself.
pub(crate) fn find_original(function: &ScalarUDF) -> &ScalarUDF {
    function.inner().downcast_ref::<Overloaded>().map_or(function, |overloaded| &overloaded.theirs)
}

/// Replaces such a function with the one that its arguments choose.
pub(crate) fn resolve_overload(call: &mut ScalarFunction, schema: &DFSchema) -> Result<()> {
    if let Some(overloaded) = call.func.inner().downcast_ref::<Overloaded>() {
        let types = call.args.iter().map(|arg| arg.get_type(schema)).collect::<Result<Vec<_>>>()?;
        call.func = overloaded.choose(&types, &call.args.iter().map(Expr::as_literal).collect::<Vec<_>>());
    }
    Ok(())
}

#[derive(Debug)]
struct Overloaded {
    theirs: Arc<ScalarUDF>,
    signature: Signature,
}

impl Overloaded {
    fn choose(&self, types: &[DataType], literals: &[Option<&ScalarValue>]) -> Arc<ScalarUDF> {
        let mut named = OVERLOADS.iter().filter(|(ours, _)| ours.name() == self.theirs.name());
        let chosen = named.find(|(ours, applies)| ours.accepts(types) && applies(types, literals));
        chosen.map_or_else(|| Arc::clone(&self.theirs), |(ours, _)| Arc::new(ours.function()))
    }
}

impl PartialEq for Overloaded {
    fn eq(&self, other: &Self) -> bool {
        self.theirs == other.theirs
    }
}

impl Eq for Overloaded {}

impl Hash for Overloaded {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.theirs.hash(state);
    }
}

impl ScalarUDFImpl for Overloaded {
    fn name(&self) -> &str {
        self.theirs.name()
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type of `{}` depends on its literals", self.name())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let types: Vec<DataType> = args.arg_fields.iter().map(|field| field.data_type().clone()).collect();
        let chosen = self.choose(&types, args.scalar_arguments);
        let model = args.arg_fields.iter().find(|field| adopts_literals(field.data_type()));
        let adopted =
            args.arg_fields.iter().zip(args.scalar_arguments).map(|(field, literal)| match (model, literal) {
                (Some(model), Some(ScalarValue::Utf8(_))) if ADOPTING.contains(&self.name()) => Arc::clone(model),
                _ => Arc::clone(field),
            });
        let arg_fields =
            fields_with_udf(&adopted.collect::<Vec<_>>(), chosen.as_ref()).map_err(|error| match error {
                DataFusionError::Execution(message) | DataFusionError::Internal(message) => {
                    DataFusionError::Plan(message)
                }
                error => error,
            })?;
        chosen.return_field_from_args(ReturnFieldArgs {
            arg_fields: &arg_fields,
            scalar_arguments: args.scalar_arguments,
        })
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("`{}` was not resolved", self.name())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::execution::SessionStateDefaults;

    use super::*;

    #[test]
    fn every_overloaded_function_exists() {
        let theirs = SessionStateDefaults::default_scalar_functions();
        for (ours, _) in &OVERLOADS {
            assert!(theirs.iter().any(|function| function.name() == ours.name()), "{}", ours.name());
        }
    }
}
