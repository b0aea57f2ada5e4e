//! Answers `min` and `max` of a whole table from the footers of its Parquet files. Scans trust the same statistics when
//! they skip row groups.

use arrow::datatypes::{DataType, Field};
use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNode},
    },
    logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, TableScan, lit},
};

/// The least and the greatest value of a column. Both occur in it.
#[derive(Debug, Clone)]
pub(crate) struct Extremes {
    pub least: ScalarValue,
    pub greatest: ScalarValue,
}

impl Extremes {
    /// Writers shorten the bounds of texts, and leave NaN out of those of floating-point numbers.
    pub(crate) fn are_kept_for(field: &Field) -> bool {
        let of = field.data_type();
        of.is_integer() || matches!(of, DataType::Date32 | DataType::Decimal128(..) | DataType::Timestamp(..))
    }

    pub(crate) fn unite(self, other: Self) -> Self {
        Self {
            least: if other.least < self.least { other.least } else { self.least },
            greatest: if other.greatest > self.greatest { other.greatest } else { self.greatest },
        }
    }
}

/// Replaces each scan of which only extremes are wanted with two rows that have them. `find` gets the name of a column.
pub(crate) fn use_extremes(
    plan: LogicalPlan,
    find: impl Fn(&TableScan, &str) -> Option<Extremes>,
) -> Result<LogicalPlan> {
    plan.transform_up_with_subqueries(|node| {
        let LogicalPlan::Aggregate(aggregate) = &node else { return Ok(Transformed::no(node)) };
        let Some(scan) = find_whole_scan(aggregate) else { return Ok(Transformed::no(node)) };
        let columns = scan.projected_schema.columns();
        let known: Option<Vec<Extremes>> = columns.iter().map(|column| find(scan, &column.name)).collect();
        let Some(known) = known else { return Ok(Transformed::no(node)) };
        let rows = known.into_iter().map(|extremes| (lit(extremes.least), lit(extremes.greatest)));
        let rows: [Vec<Expr>; 2] = rows.unzip().into();
        let values = LogicalPlanBuilder::values(rows.into())?;
        let named = values.schema().columns().into_iter().zip(columns);
        let named = named.map(|(value, column)| Expr::Column(value).alias_qualified(column.relation, column.name));
        let input = values.project(named)?.build()?;
        node.map_children(|_| Ok(Transformed::yes(input.clone())))
    })
    .data()
}

/// Returns the scan below an aggregate that computes nothing but extremes of all its rows.
fn find_whole_scan(aggregate: &Aggregate) -> Option<&TableScan> {
    let LogicalPlan::TableScan(scan) = aggregate.input.as_ref() else { return None };
    let is_whole = scan.filters.is_empty() && scan.fetch.is_none() && aggregate.group_expr.is_empty();
    (is_whole && !aggregate.aggr_expr.is_empty() && aggregate.aggr_expr.iter().all(is_extreme)).then_some(scan)
}

fn is_extreme(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_extreme(&alias.expr),
        Expr::AggregateFunction(call) => {
            matches!(call.func.name(), "max" | "min")
                && call.params.filter.is_none()
                && matches!(call.params.args[..], [Expr::Column(_)])
        }
        _ => false,
    }
}
