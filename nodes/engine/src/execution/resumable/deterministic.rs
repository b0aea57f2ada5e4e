//! Whether a plan returns the same rows, to the last bit, in whatever order its input arrives. Only nodes and functions
//! that are known to do so are accepted; the order of the result does not matter here.

use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Result,
        tree_node::{TreeNode, TreeNodeRecursion},
    },
    logical_expr::{Aggregate, Expr, ExprSchemable, LogicalPlan, Volatility},
};

use crate::analyzer::decorrelate;

/// Aggregates whose result does not depend on the order of exact values. Any others may: `first_value`, `array_agg`.
pub(crate) const EXACT_AGGREGATES: [&str; 9] =
    ["avg", "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "max", "min", "sum"];

pub(super) fn is_deterministic(plan: &LogicalPlan) -> Result<bool> {
    let mut deterministic = true;
    plan.apply_with_subqueries(|node| {
        deterministic = deterministic && is_deterministic_node(node)?;
        Ok(if deterministic { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    })?;
    Ok(deterministic)
}

/// Returns whether a node is deterministic if its inputs and sub-queries are.
pub(crate) fn is_deterministic_node(node: &LogicalPlan) -> Result<bool> {
    Ok(is_known(node) && !has_volatile(node)?)
}

fn is_known(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::EmptyRelation(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Join(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::Subquery(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Values(_) => true,
        LogicalPlan::Extension(extension) => matches!(extension.node.name(), "CommonScan" | "EdgeScan" | "Guard"),
        // With a limit, the order decides which of several equal rows remain.
        LogicalPlan::Sort(sort) => sort.fetch.is_none(),
        LogicalPlan::Aggregate(aggregate) => is_exact_aggregate(aggregate),
        _ => false,
    }
}

/// Whether a node uses `random()` or similar.
fn has_volatile(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(|expr| {
        found |= expr.exists(|expr| match expr {
            // Ours are called volatile only so that they are not replaced with constants.
            Expr::ScalarFunction(call) => {
                Ok(call.func.signature().volatility == Volatility::Volatile && !decorrelate::is_ours(&call.func))
            }
            _ => Ok(false),
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

fn is_exact_aggregate(aggregate: &Aggregate) -> bool {
    let keys = aggregate.schema.fields().len().saturating_sub(aggregate.aggr_expr.len());
    // A group has the key that arrived first: 0.0 or -0.0.
    aggregate.schema.fields().iter().take(keys).all(|key| is_exact(key.data_type()))
        && aggregate.aggr_expr.iter().all(|expr| is_exact_function(expr, &aggregate.input))
}

fn is_exact_function(expr: &Expr, input: &LogicalPlan) -> bool {
    match expr {
        Expr::Alias(alias) => is_exact_function(&alias.expr, input),
        Expr::AggregateFunction(call) => {
            let is_exact = |arg: &Expr| arg.get_type(input.schema()).is_ok_and(|data_type| is_exact(&data_type));
            let name = call.func.name();
            name == "count" || (EXACT_AGGREGATES.contains(&name) && call.params.args.iter().all(is_exact))
        }
        _ => false,
    }
}

/// Whether equal values of a type are the same bits, and their sum does not depend on the order of additions.
pub(crate) fn is_exact(data_type: &DataType) -> bool {
    match data_type {
        DataType::Null
        | DataType::Boolean
        | DataType::Date32
        | DataType::Date64
        | DataType::Time32(_)
        | DataType::Time64(_)
        | DataType::Timestamp(..)
        | DataType::Decimal128(..)
        | DataType::Decimal256(..)
        | DataType::Utf8
        | DataType::LargeUtf8
        | DataType::Utf8View
        | DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView => true,
        other => other.is_integer(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::execution::session::reference;

    /// Statements over `t` (an integer `k`, a text `s`, a double `f`), with the reason.
    const STATEMENTS: [(&str, bool, &str); 24] = [
        ("SELECT k, s, f FROM t WHERE f > 1 ORDER BY k", true, "each row depends on itself"),
        ("SELECT k, count(*), min(s), sum(k), avg(k) FROM t GROUP BY k", true, "exact sums, texts are bytes"),
        ("SELECT s, count(f), sum(k) FILTER (WHERE f > 1) FROM t GROUP BY s", true, "no float is added"),
        ("SELECT DISTINCT k, s FROM t", true, "equal keys are the same bits"),
        ("SELECT a.s, count(*) FROM t a LEFT JOIN t b ON a.k = b.k GROUP BY a.s", true, "a join returns a set"),
        ("SELECT k FROM t UNION ALL SELECT k + 1 FROM t", true, "both inputs are complete"),
        ("SELECT k, s, count(*) FROM t GROUP BY ROLLUP (k, s)", true, "the grouping is part of the key"),
        ("SELECT count(*) FROM t WHERE k > (SELECT avg(k) FROM t)", true, "the sub-query is exact"),
        ("SELECT sum(f) FROM t", false, "rounded after each addition"),
        ("SELECT avg(f) FROM t", false, "rounded after each addition"),
        ("SELECT stddev(k) FROM t", false, "computed with floats"),
        ("SELECT min(f) FROM t", false, "0.0 or -0.0"),
        ("SELECT f, count(*) FROM t GROUP BY f", false, "0.0 or -0.0"),
        ("SELECT DISTINCT f FROM t", false, "0.0 or -0.0"),
        ("SELECT array_agg(k) FROM t", false, "the list has the order of the rows"),
        ("SELECT string_agg(s, ',') FROM t", false, "the text has the order of the rows"),
        ("SELECT first_value(k ORDER BY s) FROM t", false, "equal texts"),
        ("SELECT DISTINCT ON (s) s, k FROM t ORDER BY s", false, "the first of several rows"),
        ("SELECT k, row_number() OVER (ORDER BY s) FROM t", false, "equal texts get any number"),
        ("SELECT count(*) FROM (SELECT k FROM t ORDER BY s LIMIT 2) WHERE k > 1", false, "equal texts at the limit"),
        ("SELECT count(*) FROM (SELECT k FROM t LIMIT 2) WHERE k > 1", false, "any two rows"),
        ("SELECT k FROM t WHERE k = (SELECT k FROM t LIMIT 1)", false, "the sub-query returns any row"),
        ("SELECT count(*) FROM t WHERE random() < 0.5", false, "another number for each row"),
        ("SELECT count(*) FROM t WHERE f > (SELECT avg(f) FROM t)", false, "the sub-query is rounded"),
    ];

    #[tokio::test]
    async fn only_what_cannot_depend_on_the_order_of_rows_is_deterministic() {
        let session = reference().unwrap();
        for (sql, expected, reason) in STATEMENTS {
            let rows = "SELECT k, s, CAST(k AS DOUBLE) AS f FROM (VALUES (1, 'a'), (2, 'a'), (3, 'b')) AS v(k, s)";
            let sql = format!("WITH t AS ({rows}) {sql}");
            let plan = session.sql(&sql).await.unwrap().into_optimized_plan().unwrap();
            assert_eq!(is_deterministic(&plan).unwrap(), expected, "{reason}\n{sql}\n{}", plan.display_indent());
        }
    }
}
