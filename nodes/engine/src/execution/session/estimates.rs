//! Estimates the rows and bytes of an edge's operators, by which DataFusion chooses the side of a join that is kept in
//! memory. Its own estimates let most conditions keep a fifth of the rows, and give a scan with any text the bytes of the
//! whole table. So it would keep a table of millions of rows to look up a few.

use std::sync::{Arc, LazyLock};

use datafusion::{
    common::{ColumnStatistics, Result, Statistics, stats::Precision},
    logical_expr::{Expr, binary_expr, cast, lit},
    physical_expr::{
        PhysicalExpr,
        expressions::{
            BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
        },
    },
    physical_plan::{
        ExecutionPlan,
        filter::FilterExec,
        joins::HashJoinExec,
        operator_statistics::{ExtendedStatistics, StatisticsProvider, StatisticsRegistry, StatisticsResult},
        statistics::StatisticsArgs,
    },
};

use crate::{
    numbers::{count_range, find_range},
    pushdown::{estimate_kept_part, estimate_row_bytes, name_column},
};

pub(super) static REGISTRY: LazyLock<StatisticsRegistry> =
    LazyLock::new(|| StatisticsRegistry::with_providers(vec![Arc::new(Estimates)]));

#[derive(Debug)]
struct Estimates;

impl StatisticsProvider for Estimates {
    fn compute_statistics(&self, plan: &dyn ExecutionPlan, inputs: &[ExtendedStatistics]) -> Result<StatisticsResult> {
        let inputs: Vec<Arc<Statistics>> = inputs.iter().map(|input| Arc::clone(input.base_arc())).collect();
        let mut statistics = match (plan.downcast_ref::<FilterExec>(), inputs.as_slice()) {
            (Some(filter), [input]) if knows_columns(input) => estimate_filter(filter, input),
            _ => Arc::unwrap_or_clone(plan.statistics_from_inputs(&inputs, &StatisticsArgs::new())?),
        };
        if inputs.is_empty() {
            statistics.column_statistics.iter_mut().for_each(count_integers);
        }
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            correct_join(join, &inputs, &mut statistics);
        }
        let row_bytes = estimate_row_bytes(plan.schema().fields());
        statistics.total_byte_size = statistics.num_rows.map(|rows| rows.saturating_mul(row_bytes)).to_inexact();
        Ok(StatisticsResult::Computed(statistics.into()))
    }
}

/// A column has no more different integers than lie between its least and its greatest. Groups are estimated by these.
fn count_integers(column: &mut ColumnStatistics) {
    if let Some(range) = find_range(column) {
        column.distinct_count = Precision::Inexact(count_range(range) as usize);
    }
}

/// Most joins are by a key, and return no more rows than their larger side has. An outer join adds NULLs.
fn correct_join(join: &HashJoinExec, inputs: &[Arc<Statistics>], joined: &mut Statistics) {
    if let [left, right] = inputs {
        joined.num_rows = joined.num_rows.min(&left.num_rows.max(&right.num_rows)).to_inexact();
    }
    if join.join_type().is_outer() {
        joined.column_statistics.iter_mut().for_each(|column| column.null_count = Precision::Absent);
    }
}

/// Returns whether the statistics have bounds for any column. Those of a lake table have none.
fn knows_columns(input: &Statistics) -> bool {
    input.column_statistics.iter().any(|column| column.min_value.get_value().is_some())
}

/// A filter keeps the part of the rows that a coordinator would expect.
fn estimate_filter(filter: &FilterExec, input: &Statistics) -> Statistics {
    let kept = estimate_kept_part(&read_expression(filter.predicate()), &filter.input().schema(), input);
    let scale = |count: Precision<usize>| count.map(|count| (count as f64 * kept).ceil() as usize).to_inexact();
    let columns = input.column_statistics.iter().map(|column| {
        let null_count = scale(column.null_count);
        ColumnStatistics { null_count, ..column.clone().to_inexact() }
    });
    let estimated = Statistics {
        num_rows: scale(input.num_rows).max(&Precision::Inexact(1)),
        total_byte_size: Precision::Absent,
        column_statistics: columns.collect(),
    };
    estimated.project(filter.projection().as_ref())
}

/// Returns the parts of an expression that estimates depend on. Any other part becomes NULL.
fn read_expression(expr: &Arc<dyn PhysicalExpr>) -> Expr {
    if let Some(column) = expr.downcast_ref::<Column>() {
        Expr::Column(name_column(column.index()))
    } else if let Some(literal) = expr.downcast_ref::<Literal>() {
        lit(literal.value().clone())
    } else if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        binary_expr(read_expression(binary.left()), *binary.op(), read_expression(binary.right()))
    } else if let Some(conversion) = expr.downcast_ref::<CastExpr>() {
        cast(read_expression(conversion.expr()), conversion.cast_type().clone())
    } else if let Some(list) = expr.downcast_ref::<InListExpr>() {
        read_expression(list.expr()).in_list(list.list().iter().map(read_expression).collect(), list.negated())
    } else if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        let matches = read_expression(like.expr()).like(read_expression(like.pattern()));
        if like.negated() { !matches } else { matches }
    } else if let Some(not) = expr.downcast_ref::<NotExpr>() {
        !read_expression(not.arg())
    } else if let Some(test) = expr.downcast_ref::<IsNullExpr>() {
        read_expression(test.arg()).is_null()
    } else if let Some(test) = expr.downcast_ref::<IsNotNullExpr>() {
        read_expression(test.arg()).is_not_null()
    } else {
        Expr::default()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use arrow::datatypes::{DataType, Field, Schema};
    use datafusion::{
        common::{DFSchema, ScalarValue},
        logical_expr::col,
        physical_plan::empty::EmptyExec,
        prelude::ParquetReadOptions,
    };

    use super::*;
    use crate::{
        execution::{
            operators::list_operators,
            session::{
                files::{FilesConfig, SubquerySession, for_files},
                plain,
            },
        },
        limits::memory::NodeMemory,
    };

    /// The table has 10,000 rows, with 1,000 integers `k`, five texts `s` and doubles `x`.
    fn estimate_rows(condition: &Expr) -> usize {
        let fields = [("k", DataType::Int64), ("s", DataType::Utf8), ("x", DataType::Float64)];
        let schema = Schema::new(fields.map(|(name, of)| Field::new(name, of, true)).to_vec());
        let mut known = Statistics::new_unknown(&schema).with_num_rows(Precision::Inexact(10_000));
        known.column_statistics[0].min_value = Precision::Inexact(ScalarValue::from(1_i64));
        known.column_statistics[0].max_value = Precision::Inexact(ScalarValue::from(1_000_i64));
        known.column_statistics[1].distinct_count = Precision::Inexact(5);
        let named = DFSchema::try_from(schema.clone()).unwrap();
        let condition = plain().create_physical_expr(condition.clone(), &named).unwrap();
        let filter = FilterExec::try_new(condition, Arc::new(EmptyExec::new(Arc::new(schema)))).unwrap();
        *estimate_filter(&filter, &known).num_rows.get_value().unwrap()
    }

    #[test]
    fn a_filter_keeps_the_rows_that_its_columns_suggest() {
        for (condition, expected) in [
            (col("k").in_list(vec![lit(1_i64), lit(7_i64)], false), 20),
            (col("k").gt(lit(100_i64)).and(col("k").lt_eq(lit(200_i64))), 1_000),
            (col("s").eq(lit("a")).or(col("s").eq(lit("b"))), 4_000),
            (col("s").not_like(lit("a%")), 9_000),
            (col("x").gt(lit(1.0)).and(col("x").lt(lit(2.0))), 1_089),
            (col("k").gt(lit(5_000_i64)), 1),
        ] {
            assert!(estimate_rows(&condition).abs_diff(expected) <= 1, "{condition}: {}", estimate_rows(&condition));
        }
    }

    #[tokio::test]
    async fn an_edge_keeps_the_side_of_which_few_rows_remain() {
        let folder = tempfile::tempdir().unwrap();
        let config = FilesConfig { target_partitions: 2, batch_rows: 8192, memory_bytes_max: 64 << 20 };
        let session = for_files(&config).unwrap();
        for (name, rows) in [("large", 50_000), ("small", 2_000)] {
            let path = folder.path().join(format!("{name}.parquet")).display().to_string();
            let copy = format!("COPY (SELECT value AS {name}_id FROM generate_series(1, {rows})) TO '{path}'");
            plain().sql(&copy).await.unwrap().collect().await.unwrap();
            session.register_parquet(name, &path, ParquetReadOptions::default()).await.unwrap();
        }
        let run =
            SubquerySession::new(Arc::new(session.state()), NodeMemory::new(64 << 20, 64 << 20).query(), 8192, false);
        for (condition, kept) in
            [("large_id IN (1, 5, 9, 13, 17)", "large_id"), ("large_id NOT IN (1, 5, 9, 13)", "small_id")]
        {
            let sql = format!("SELECT * FROM small JOIN large ON small_id + 1 = large_id WHERE {condition}");
            let plan = session.sql(&sql).await.unwrap().into_optimized_plan().unwrap();
            let plan = run.operators(&plan).await.unwrap();
            let join = list_operators(&plan).find_map(|node| node.downcast_ref::<HashJoinExec>()).unwrap();
            assert_eq!(join.left().schema().field(0).name(), kept, "{condition}");
        }
    }
}
