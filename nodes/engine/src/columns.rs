//! Finds the columns of wide schemas by their names. DataFusion searches a schema from its start for each column, which
//! takes seconds for the 10,000 columns of a file.

use std::{cell::OnceCell, collections::HashMap, sync::Arc};

use datafusion::{
    common::{Column, DFSchema, DFSchemaRef, Result},
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection},
};

/// The fewest columns for which an index is built.
const INDEXED_MIN: usize = 256;

pub(crate) struct ColumnIndex {
    schema: DFSchemaRef,
    /// The positions of the columns with each name.
    positions: OnceCell<HashMap<String, Vec<usize>>>,
}

impl ColumnIndex {
    pub(crate) fn new(schema: &DFSchemaRef) -> Self {
        Self { schema: Arc::clone(schema), positions: OnceCell::new() }
    }

    /// Finds the position that [`DFSchema::maybe_index_of_column`] finds.
    pub(crate) fn find(&self, column: &Column) -> Option<usize> {
        if self.schema.fields().len() < INDEXED_MIN {
            return self.schema.maybe_index_of_column(column);
        }
        let named = self.positions.get_or_init(|| list_positions(&self.schema)).get(&column.name)?;
        let Some(wanted) = &column.relation else { return named.first().copied() };
        named.iter().copied().find(|at| self.schema.qualified_field(*at).0.is_some_and(|own| wanted.resolved_eq(own)))
    }
}

fn list_positions(schema: &DFSchema) -> HashMap<String, Vec<usize>> {
    let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
    for (at, field) in schema.fields().iter().enumerate() {
        positions.entry(field.name().clone()).or_default().push(at);
    }
    positions
}

/// Makes the node that [`Projection::try_new`] makes.
pub(crate) fn project(input: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    let schema = input.schema();
    if values.len() < INDEXED_MIN || !schema.functional_dependencies().is_empty() {
        return Projection::try_new(values, Arc::new(input)).map(LogicalPlan::Projection);
    }
    let index = ColumnIndex::new(schema);
    let fields = values.iter().map(|value| {
        if let Expr::Column(column @ Column { relation: Some(_), .. }) = value
            && let Some(at) = index.find(column)
        {
            return Ok((column.relation.clone(), Arc::clone(schema.field(at))));
        }
        value.to_field(schema)
    });
    let projected = DFSchema::new_with_metadata(fields.collect::<Result<_>>()?, schema.metadata().clone())?;
    Projection::try_new_with_schema(values, Arc::new(input), Arc::new(projected)).map(LogicalPlan::Projection)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::logical_expr::{col, lit, table_scan};

    use super::*;

    #[test]
    fn wide_schemas_give_the_answers_of_datafusion() {
        let scan = |name, data_type: DataType| {
            let fields = (0..INDEXED_MIN).map(|at| Field::new(format!("c{at}"), data_type.clone(), at % 2 == 0));
            table_scan(Some(name), &Schema::new(fields.collect::<Vec<_>>()), None).unwrap()
        };
        let right = scan("s.b", DataType::Int64).build().unwrap();
        let input = scan("a", DataType::Utf8).cross_join(right).unwrap().build().unwrap();
        let index = ColumnIndex::new(input.schema());
        for column in ["c7", "a.c7", "b.c7", "s.b.c7", "t.b.c7", "z.c7", "a.none"].map(Column::from) {
            assert_eq!(index.find(&column), input.schema().maybe_index_of_column(&column), "{column}");
        }
        let mut values: Vec<Expr> = input.schema().iter().map(Expr::from).collect();
        values.push((col("b.c1") + lit(1)).alias("sum"));
        values.reverse();
        let theirs = Projection::try_new(values.clone(), Arc::new(input.clone())).unwrap();
        assert_eq!(project(input, values).unwrap(), LogicalPlan::Projection(theirs));
    }
}
