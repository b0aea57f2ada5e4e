//! Rewrites DataFusion's expressions over a table to expressions over one of its files, by the rules of
//! [`conform`](crate::conform).

use std::sync::Arc;

use arrow::{
    array::ArrayRef,
    datatypes::{DataType, Field, FieldRef, SchemaRef},
};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    error::Result,
    logical_expr::{ColumnarValue, Volatility, create_udf},
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{CastExpr, Column, Literal},
    },
    physical_expr_adapter::{DefaultPhysicalExprAdapterFactory, PhysicalExprAdapter, PhysicalExprAdapterFactory},
};
use greylag_connectors_base::{conversion::convert, names::match_names};
use greylag_protocol::{ErrorCode, MeshError};

use super::{
    defaults::add_defaults,
    julian::JulianColumn,
    mapping::{MappedField, Mapping},
};
use crate::{
    conform::{is_plain_cast, list_names},
    fault::external,
};

#[derive(Debug)]
pub(super) struct ConformingFactory(pub Option<Arc<Mapping>>);

impl PhysicalExprAdapterFactory for ConformingFactory {
    fn create(&self, table: SchemaRef, file: SchemaRef) -> Result<Arc<dyn PhysicalExprAdapter>> {
        let is_same = |(wanted, own): (&FieldRef, &FieldRef)| {
            wanted.name() == own.name() && wanted.data_type() == own.data_type() && JulianColumn::find_in(own).is_none()
        };
        if table.fields().len() == file.fields().len() && table.fields().iter().zip(file.fields()).all(is_same) {
            return DefaultPhysicalExprAdapterFactory.create(table, file);
        }
        let places = match_names(&list_names(table.fields()), &list_names(file.fields()));
        Ok(Arc::new(Conforming { table, file, places, mapping: self.0.clone() }))
    }
}

#[derive(Debug)]
struct Conforming {
    table: SchemaRef,
    file: SchemaRef,
    /// For each column of the table, its position in the file.
    places: Vec<Option<usize>>,
    /// The mapping has the columns of the table, in their order.
    mapping: Option<Arc<Mapping>>,
}

impl PhysicalExprAdapter for Conforming {
    fn rewrite(&self, expr: Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        let rewritten = expr.transform_up(|expr| match expr.downcast_ref::<Column>() {
            Some(column) => self.read_column(column.name()).map(Transformed::yes),
            None => Ok(Transformed::no(expr)),
        });
        rewritten.data()
    }
}

impl Conforming {
    fn read_column(&self, name: &str) -> Result<Arc<dyn PhysicalExpr>> {
        let index = self.table.index_of(name)?;
        let wanted = &self.table.fields()[index];
        let Some(at) = self.places[index] else {
            let default = find_mapped(self.mapping.as_deref(), index).and_then(|column| column.default.as_ref());
            let value = match default {
                Some(value) => value.cast_to(wanted.data_type())?,
                None => ScalarValue::try_new_null(wanted.data_type())?,
            };
            return Ok(Arc::new(Literal::new(value)));
        };
        let own = self.file.field(at);
        let to = wanted.data_type();
        let mut column: Arc<dyn PhysicalExpr> = Arc::new(Column::new(own.name(), at));
        if let Some(julian) = JulianColumn::find_in(own) {
            let result = Arc::new(Field::new(own.name(), own.data_type().clone(), own.is_nullable()));
            column = call_function("gregorian", column, own.data_type(), result, move |values| julian.convert(&values));
        }
        Ok(match own.data_type() {
            from if from == to => column,
            // DataFusion can skip row groups through a cast.
            from if is_plain_cast(from, to) => Arc::new(CastExpr::new(column, to.clone(), None)),
            from => self.call_conversion(column, from, index),
        })
    }

    /// Converts a column of the file to the type of the table's column at `index`.
    fn call_conversion(&self, column: Arc<dyn PhysicalExpr>, from: &DataType, index: usize) -> Arc<dyn PhysicalExpr> {
        let wanted = &self.table.fields()[index];
        let field = wanted.clone();
        let mapping = self.mapping.clone();
        let function = move |mut values: ArrayRef| {
            if let Some(mapped) = find_mapped(mapping.as_deref(), index) {
                values = add_defaults(&values, &mapped.shape)?;
            }
            convert(&values, field.data_type()).map_err(|_| {
                let message =
                    format!("a file has a value in column `{}` that `{}` cannot hold", field.name(), field.data_type());
                external(MeshError::new(ErrorCode::ValueOutOfRange, message))
            })
        };
        call_function("conform", column, from, wanted.clone(), function)
    }
}

/// Returns an expression that applies `function` to an argument of the type `from`.
fn call_function(
    name: &str,
    argument: Arc<dyn PhysicalExpr>,
    from: &DataType,
    result: FieldRef,
    function: impl Fn(ArrayRef) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Arc<dyn PhysicalExpr> {
    let function = move |arguments: &[ColumnarValue]| {
        function(ColumnarValue::values_to_arrays(arguments)?.remove(0)).map(ColumnarValue::Array)
    };
    let to = result.data_type().clone();
    let function = create_udf(name, vec![from.clone()], to, Volatility::Immutable, Arc::new(function));
    Arc::new(ScalarFunctionExpr::new(name, Arc::new(function), vec![argument], result, Arc::default()))
}

fn find_mapped(mapping: Option<&Mapping>, index: usize) -> Option<&MappedField> {
    mapping?.columns.get(index)
}
