//! Binds rows that take their names and types from a table or a composite type: `ROW(1, 'a')::t`, and the rows that
//! `json_populate_record` and its like fill.
//!
//! ```text
//! SELECT (json_populate_record(NULL::t, doc)).*
//! SELECT CAST(doc ->> 'id' AS integer) AS id, doc ->> 'name' AS name
//! ```

use std::sync::Arc;

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::Result,
    logical_expr::{Cast, Expr, cast, lit, when},
    sql::{
        planner::object_name_to_table_reference,
        sqlparser::ast::{self, CastKind, Spanned},
    },
};
use greylag_protocol::text::json::is_marked;

use super::{
    literals::{adopt_type, find_element},
    mistakes::{Condition, reject},
    rows::Row,
    scope::NamedColumn,
    state::Binder,
};
use crate::{
    analyzer::{context::Attribute, logical_types::plan_column_type},
    catalog::logical_type::Rules,
    functions::call::unsupported,
    sql::row_types::{NamedCast, Populating},
};

impl Binder<'_> {
    /// Binds a row of a named type. Returns `None` for any other expression.
    pub(super) fn bind_typed_row(&mut self, written: &ast::Expr) -> Result<Option<Row>> {
        match NamedCast::read_of_row(written) {
            Some(cast) => Ok(Some(Row { members: self.bind_row_cast(&cast)?, marker: None, is_written_out: false })),
            None => Populating::read(written).map(|call| self.bind_populated(&call)).transpose(),
        }
    }

    /// Binds the members of `ROW(..)::t`.
    fn bind_row_cast(&mut self, written: &NamedCast<'_>) -> Result<Vec<NamedColumn>> {
        let members = self.bind_row(written.value)?.members;
        if written.is_to_record() {
            return Ok(members);
        }
        let attributes = self.list_attributes(written)?;
        if members.len() != attributes.len() {
            let message =
                format_args!("`{}` has {} columns, but the row has {}", written.to, attributes.len(), members.len());
            return reject(Condition::CannotCoerce, written.to.span(), message);
        }
        let converted = members.into_iter().zip(&attributes).map(|(member, attribute)| {
            let value = adopt_type(member.value, attribute.field.data_type());
            Ok(NamedColumn {
                name: attribute.field.name().as_str().into(),
                value: self.convert_member(value, attribute)?,
            })
        });
        converted.collect()
    }

    /// Binds the row that a call fills. A member that the document lacks keeps its value in the base row.
    fn bind_populated(&mut self, call: &Populating<'_>) -> Result<Row> {
        let Some(base) = NamedCast::read(call.base).filter(|base| !base.is_to_record()) else {
            return unsupported(format_args!(
                "`{}` of a row that is not cast to a table or a composite type",
                call.name
            ));
        };
        let defaults = if base.is_of_null() { Vec::new() } else { self.bind_row_cast(&base)? };
        let mut defaults = defaults.into_iter();
        let object = self.bind_object(call)?;
        let mut members = Vec::new();
        for attribute in self.list_attributes(&base)? {
            let name = attribute.field.name().as_str();
            let args = vec![self.copy_expr(&object)?, lit(name)];
            let mut value = self.read_member(args.clone(), &attribute)?;
            if let Some(default) = defaults.next() {
                let is_given = self.call_function("json_get", args)?.is_not_null();
                value = when(is_given, value).otherwise(default.value)?;
                // CASE drops the marks of types such as `json`.
                value = self.convert_member(value, &attribute)?;
            }
            members.push(NamedColumn { name: name.into(), value });
        }
        let marker = if base.is_of_null() { Some(when(object.is_not_null(), lit(false)).end()?) } else { None };
        Ok(Row { members, marker, is_written_out: false })
    }

    fn list_attributes(&self, written: &NamedCast<'_>) -> Result<Vec<Attribute>> {
        self.context.find_row_type(&object_name_to_table_reference(written.to.clone(), true)?)
    }

    /// Binds the JSON object of each row.
    fn bind_object(&mut self, call: &Populating<'_>) -> Result<Expr> {
        let json = if call.name.starts_with("jsonb") { ast::DataType::JSONB } else { ast::DataType::JSON };
        let mut object = cast(self.bind_cast(call.document, &json, &CastKind::Cast)?, DataType::Utf8);
        if call.name.ends_with("set") {
            object = self.make_unnest(self.call_function("json_elements", vec![object])?, false, call.document)?;
        }
        self.call_function("json_require_object", vec![object])
    }

    /// `args` are the object and the member's key.
    fn read_member(&self, args: Vec<Expr>, attribute: &Attribute) -> Result<Expr> {
        let value = match attribute.field.data_type() {
            _ if is_marked(&attribute.field) => self.read_document(args)?,
            DataType::List(_) if is_convertible(attribute) => {
                self.call_function("json_vector", vec![self.read_document(args)?])?
            }
            _ => self.call_function("json_get_text", args)?,
        };
        self.convert_member(value, attribute)
    }

    fn read_document(&self, args: Vec<Expr>) -> Result<Expr> {
        self.call_function("nullif", vec![self.call_function("json_get", args)?, lit("null")])
    }

    /// A column whose values cannot be made here fails only if it gets one.
    fn convert_member(&self, value: Expr, attribute: &Attribute) -> Result<Expr> {
        let Attribute { field, type_name, logical_type } = attribute;
        if !is_convertible(attribute) {
            let column = format!("the column `{}` of the type `{type_name}`", field.name());
            return self.call_function("json_refuse_member", vec![cast(value, DataType::Utf8), lit(column)]);
        }
        let target = match logical_type {
            Some(logical_type) => plan_column_type(field, logical_type),
            // The analyzer takes some names of a cast's field for those of types.
            None => Arc::new(Field::clone(field).with_name("")),
        };
        let converted = Expr::Cast(Cast::new_from_field(Box::new(value), target));
        match (field.data_type(), find_precision(type_name)) {
            (DataType::Timestamp(..), Some(digits)) => {
                self.call_function("round_timestamp", vec![lit(digits), converted])
            }
            (DataType::Time64(_), Some(digits)) => self.call_function("round_time", vec![lit(digits), converted]),
            (DataType::Utf8, Some(length)) if type_name.starts_with("character") => {
                let fitted = self.call_function("json_fit_member", vec![converted, lit(length)])?;
                if type_name.starts_with("character(") { self.call_function("rtrim", vec![fitted]) } else { Ok(fitted) }
            }
            _ => Ok(converted),
        }
    }
}

/// Whether a text, or a list of texts, can be cast to the column's type.
fn is_convertible(attribute: &Attribute) -> bool {
    let data_type = attribute.field.data_type();
    let element = find_element(data_type).unwrap_or(data_type);
    let is_opaque = attribute.logical_type.as_ref().is_some_and(|of| matches!(of.rules, Rules::Opaque { .. }));
    let is_json_array = data_type.is_list() && attribute.type_name.starts_with("json");
    !element.is_nested() && !is_opaque && !is_json_array && !has_unchecked_modifier(&attribute.type_name)
}

/// Whether a type limits or rounds its values in a way that a cast here does not, as `interval year` and `varchar(2)[]` do.
fn has_unchecked_modifier(type_name: &str) -> bool {
    let has_limited_elements = type_name.ends_with(']') && type_name.contains('(') && !type_name.starts_with("numeric");
    has_limited_elements || ["bit(", "bit varying", "interval ", "interval("].iter().any(|it| type_name.starts_with(it))
}

/// The number in `timestamp(3) with time zone` or `character(10)`.
fn find_precision(type_name: &str) -> Option<i64> {
    type_name.split(['(', ')']).nth(1)?.parse().ok()
}
