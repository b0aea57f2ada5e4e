//! Marks the members of a row that are JSON. DataFusion's `named_struct` drops the marks of its arguments, without which
//! such a member would be written as a string.
//!
//! ```text
//! ROW(id, doc)
//! mark_members(named_struct('f1', id, 'f2', doc), '', 'jsonb')
//! ```

use std::sync::{Arc, LazyLock};

use arrow::{
    array::{AsArray, StructArray},
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{
    common::{Result, internal_err},
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
    },
};
use greylag_protocol::text::json::{MARK, is_jsonb, is_marked, mark_jsonb, marked_as};

pub(crate) static MARK_MEMBERS: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Arc::new(ScalarUDF::new_from_impl(MarkMembers { signature: Signature::variadic_any(Volatility::Immutable) }))
});

/// Gives the fields of a struct the marks of `members`. A struct without JSON stays as it is.
pub(crate) fn mark_members(row: Expr, members: &[FieldRef]) -> Expr {
    if !members.iter().any(|member| is_marked(member)) {
        return row;
    }
    let marks = members.iter().map(|member| match member {
        _ if is_jsonb(member) => lit("jsonb"),
        _ if is_marked(member) => lit("json"),
        _ => lit(""),
    });
    MARK_MEMBERS.call(std::iter::once(row).chain(marks).collect())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct MarkMembers {
    signature: Signature,
}

impl ScalarUDFImpl for MarkMembers {
    fn name(&self) -> &str {
        "mark_members"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type of `mark_members` depends on its literals")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let Some(DataType::Struct(members)) = args.arg_fields.first().map(|row| row.data_type()) else {
            return internal_err!("`mark_members` takes a struct");
        };
        let marks = args.scalar_arguments.iter().skip(1).map(|mark| (*mark)?.try_as_str()?);
        let members = members.iter().zip(marks).map(|(member, mark)| match mark {
            Some("jsonb") => mark_jsonb(Field::clone(member)),
            Some("json") => marked_as(Field::clone(member), MARK.1),
            _ => Field::clone(member),
        });
        Ok(Arc::new(Field::new(self.name(), DataType::Struct(members.collect()), true)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (DataType::Struct(members), Some(rows)) = (args.return_type(), args.args.first()) else {
            return internal_err!("`mark_members` takes a struct");
        };
        let (_, columns, nulls) = rows.to_array(args.number_rows)?.as_struct().clone().into_parts();
        Ok(ColumnarValue::Array(Arc::new(StructArray::try_new(members.clone(), columns, nulls)?)))
    }
}
