//! Translates a scan's conditions for Iceberg, which skips partitions, files and row groups by them.
//!
//! INVARIANT: the translation holds for every row that meets the condition. What is left out, DataFusion checks alone.

use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{Column, ScalarValue},
    logical_expr::{BinaryExpr, Expr, Operator},
};
use greylag_engine::SearchedKeys;
use iceberg::{
    expr::{Predicate, Reference},
    spec::{Datum, Schema as IcebergSchema, TableMetadata},
};

/// Selects the `columns` of `schema` that conditions may name. The crate would skip every file whose bounds have a
/// former type, so widened columns are left out; if former schemas have expired, all that may have been widened.
pub(super) fn select_filterable(metadata: &TableMetadata, schema: &IcebergSchema, columns: &Schema) -> Schema {
    let has_history = (0..=schema.schema_id()).all(|id| metadata.schema_by_id(id).is_some());
    let kept = schema.as_struct().fields().iter().zip(columns.fields()).filter(|(field, column)| {
        let mut former = metadata.schemas_iter().filter_map(|other| other.field_by_id(field.id));
        let may_be_wider = matches!(column.data_type(), DataType::Int64 | DataType::Timestamp(_, None));
        former.all(|former| former.field_type == field.field_type) && (has_history || !may_be_wider)
    });
    Schema::new(kept.map(|(_, column)| column.clone()).collect::<Vec<_>>())
}

/// `schema` is that of [`select_filterable`].
pub(super) fn translate_conditions(conditions: &[Expr], schema: &Schema) -> Option<Predicate> {
    conditions.iter().filter_map(|condition| translate(condition, schema)).reduce(Predicate::and)
}

fn translate(condition: &Expr, schema: &Schema) -> Option<Predicate> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            [left, right].into_iter().filter_map(|part| translate(part, schema)).reduce(Predicate::and)
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            Some(translate(left, schema)?.or(translate(right, schema)?))
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let column = refer(left.try_as_col()?, schema)?.0;
            let value = make_datum(right.as_literal()?)?;
            Some(match op {
                Operator::Eq => column.equal_to(value),
                Operator::Lt => column.less_than(value),
                Operator::LtEq => column.less_than_or_equal_to(value),
                Operator::Gt => column.greater_than(value),
                Operator::GtEq => column.greater_than_or_equal_to(value),
                _ => return None,
            })
        }
        Expr::InList(list) if !list.negated => {
            let values = list.list.iter().map(|value| make_datum(value.as_literal()?)).collect::<Option<Vec<_>>>()?;
            Some(refer(list.expr.try_as_col()?, schema)?.0.is_in(values))
        }
        Expr::IsNull(value) => Some(refer(value.try_as_col()?, schema)?.0.is_null()),
        other => {
            let (column, keys) = SearchedKeys::of_condition(other)?;
            let (column, data_type) = refer(column, schema)?;
            let keys = keys.within(&(i64::MIN..=i64::MAX))?;
            let bound = |key: &i64| match data_type {
                DataType::Int64 => Some(Datum::long(*key)),
                DataType::Int32 => i32::try_from(*key).ok().map(Datum::int),
                DataType::Date32 => i32::try_from(*key).ok().map(Datum::date),
                _ => None,
            };
            Some(
                column
                    .clone()
                    .greater_than_or_equal_to(bound(keys.first()?)?)
                    .and(column.less_than_or_equal_to(bound(keys.last()?)?)),
            )
        }
    }
}

/// A dot would name a field of a struct.
fn refer<'a>(column: &Column, schema: &'a Schema) -> Option<(Reference, &'a DataType)> {
    let data_type = schema.field_with_name(&column.name).ok()?.data_type();
    let is_plain =
        !data_type.is_nested() && !matches!(data_type, DataType::FixedSizeBinary(_)) && !column.name.contains('.');
    is_plain.then(|| (Reference::new(&column.name), data_type))
}

/// Not for doubles, whose bounds leave out `NaN`.
fn make_datum(value: &ScalarValue) -> Option<Datum> {
    Some(match value {
        ScalarValue::Int32(value) => Datum::int((*value)?),
        ScalarValue::Int64(value) => Datum::long((*value)?),
        ScalarValue::Date32(days) => Datum::date((*days)?),
        ScalarValue::TimestampMicrosecond(value, None) => Datum::timestamp_micros((*value)?),
        ScalarValue::TimestampMicrosecond(value, Some(_)) => Datum::timestamptz_micros((*value)?),
        text => Datum::string(text.try_as_str()??),
    })
}
