//! Functions about the client's connection. They are made for each statement, whose plan is then not run again.

use std::{
    hash::{Hash, Hasher},
    sync::Arc,
};

use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, Int32Array, StringArray},
    datatypes::{DataType, Int32Type},
};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility},
};
use greylag_protocol::{connection::WeakConnection, principal::Principal, statement::Session};

use super::call::unsupported;
use crate::error::external;

/// Names, arguments and results.
pub(crate) static FUNCTIONS: [(&str, &[DataType], DataType); 3] = [
    ("pg_backend_pid", &[], DataType::Int32),
    ("pg_cancel_backend", &[DataType::Int32], DataType::Boolean),
    ("set_config", &[DataType::Utf8, DataType::Utf8, DataType::Boolean], DataType::Utf8),
];

pub(crate) fn is_known(name: &str) -> bool {
    FUNCTIONS.iter().any(|(known, ..)| *known == name)
}

pub(crate) fn find_function(name: &str, session: Option<&Session>) -> Option<Arc<ScalarUDF>> {
    let (name, takes, gives) = FUNCTIONS.iter().find(|(known, ..)| *known == name)?;
    let caller = session.map(|session| (session.options.connection.clone(), session.principal.clone()));
    let signature = Signature::user_defined(Volatility::Volatile);
    Some(Arc::new(ScalarUDF::new_from_impl(Function { name, takes, gives, signature, caller })))
}

#[derive(Debug)]
struct Function {
    name: &'static str,
    takes: &'static [DataType],
    gives: &'static DataType,
    signature: Signature,
    caller: Option<(WeakConnection, Principal)>,
}

impl PartialEq for Function {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        if types.len() != self.takes.len() {
            return plan_err!("function `{}` takes {} arguments", self.name, self.takes.len());
        }
        Ok(self.takes.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.gives.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = call.number_rows;
        let args: Vec<ArrayRef> = call.args.iter().map(|arg| arg.to_array(rows)).collect::<Result<_>>()?;
        let caller = self.caller.as_ref().and_then(|(connection, principal)| Some((connection.upgrade()?, principal)));
        Ok(ColumnarValue::Array(match (args.as_slice(), caller) {
            ([], caller) => {
                Arc::new(Int32Array::from_value(caller.map_or(0, |(connection, _)| connection.get_process_id()), rows))
            }
            ([ids], Some((connection, principal))) => {
                let ids = ids.as_primitive::<Int32Type>().iter();
                Arc::new(ids.map(|id| Some(connection.cancel_statement(principal, id?))).collect::<BooleanArray>())
            }
            ([names, values, are_local], Some((connection, _))) => {
                let settings =
                    names.as_string::<i32>().iter().zip(values.as_string::<i32>()).zip(are_local.as_boolean());
                let changed = settings.map(|((name, value), is_local)| {
                    connection.change_setting(name.unwrap_or_default(), value, is_local == Some(true)).map(Some)
                });
                Arc::new(changed.collect::<Result<StringArray, _>>().map_err(external)?)
            }
            _ => return unsupported(format_args!("`{}` outside a connection of the PostgreSQL protocol", self.name)),
        }))
    }
}
