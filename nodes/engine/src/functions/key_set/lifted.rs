//! Keeps the literals of join keys from DataFusion's SQL planner. A literal may have a megabyte, which the planner would
//! read character by character, and then copy and print many times, for each part of a table.
//!
//! INVARIANT: users' text stays text. If a name or a literal of theirs only looks like a call, its number is missing
//! from the plan, and the caller plans the original text.

use std::{collections::BTreeSet, fmt::Write};

use datafusion::{
    common::{
        Result, ScalarValue,
        tree_node::{Transformed, TreeNode},
    },
    logical_expr::{Expr, LogicalPlan},
};

use super::{FUNCTION, call_with_keys, is_ours};

/// The text of a sub-query with a number in place of each literal of join keys.
#[derive(Debug)]
pub struct LiftedKeys<'a> {
    sql: String,
    /// The literals by their numbers, without quotes.
    literals: Vec<&'a str>,
}

impl<'a> LiftedKeys<'a> {
    /// Returns `None` if the sub-query has no join keys.
    pub fn lift(original: &'a str) -> Option<Self> {
        let mut lifted = Self { sql: String::new(), literals: Vec::new() };
        let mut rest = original;
        while let Some((before, literal, after)) = split_at_keys(rest) {
            write!(lifted.sql, "{before}, {}", lifted.literals.len()).ok()?;
            lifted.literals.push(literal);
            rest = after;
        }
        if lifted.literals.is_empty() {
            return None;
        }
        lifted.sql.push_str(rest);
        Some(lifted)
    }

    pub fn get_sql(&self) -> &str {
        &self.sql
    }

    /// Puts the keys into the plan of [`Self::get_sql`]. Returns `None` unless each number is an argument of a call.
    pub fn restore(&self, plan: LogicalPlan) -> Option<LogicalPlan> {
        let mut restored = BTreeSet::new();
        let plan = plan.transform_up_with_subqueries(|node| {
            node.map_expressions(|expr| expr.transform_up(|part| self.restore_call(part, &mut restored)))
        });
        let is_complete = restored.len() == self.literals.len();
        is_complete.then_some(plan.ok()?.data)
    }

    fn restore_call(&self, expr: Expr, restored: &mut BTreeSet<usize>) -> Result<Transformed<Expr>> {
        if let Expr::ScalarFunction(call) = &expr
            && is_ours(&call.func)
            && let [column, Expr::Literal(ScalarValue::Int64(Some(number)), _)] = &call.args[..]
            && let Ok(number) = usize::try_from(*number)
            && let Some(literal) = self.literals.get(number)
        {
            restored.insert(number);
            return call_with_keys(column, literal).map(Transformed::yes);
        }
        Ok(Transformed::no(expr))
    }
}

/// Returns the text up to the column of the first call, its literal, and the text from its closing parenthesis on.
fn split_at_keys(sql: &str) -> Option<(&str, &str, &str)> {
    let call = sql.find(FUNCTION)?;
    let comma = call + sql[call..].find(", '")?;
    let (literal, after) = sql[comma + ", '".len()..].split_once('\'')?;
    after.starts_with(')').then_some((&sql[..comma], literal, after))
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use datafusion::prelude::SessionContext;

    use super::*;
    use crate::functions::key_set::{function, key_condition};

    /// Returns how many of the numbers 1 to 9 meet a condition, or `None` if its keys cannot be lifted.
    async fn count_lifted(condition: &str) -> Option<usize> {
        let session = SessionContext::new();
        session.register_udf(function());
        let sql = format!("SELECT n FROM (VALUES (1), (2), (3), (4), (5), (6), (7), (8), (9)) t(n) WHERE {condition}");
        let lifted = LiftedKeys::lift(&sql)?;
        let plan = lifted.restore(session.state().create_logical_plan(lifted.get_sql()).await.ok()?)?;
        Some(session.execute_logical_plan(plan).await.unwrap().count().await.unwrap())
    }

    #[tokio::test]
    async fn each_call_gets_its_own_keys() {
        let small = key_condition("n", &[1, 2, 3, 4]).unwrap();
        let even = key_condition("n", &[2, 4, 6, 1 << 40]).unwrap();
        assert_eq!(count_lifted(&small).await, Some(4));
        assert_eq!(count_lifted(&format!("{small} AND {even}")).await, Some(2));
        assert_eq!(count_lifted(&format!("{even} AND NOT {small} AND 'a' IN ('b', 'a')")).await, Some(1));
        assert_eq!(count_lifted("n > 1").await, None);
    }

    #[tokio::test]
    async fn text_that_looks_like_a_call_is_left_to_the_planner() {
        let call = key_condition("n", &[1, 2]).unwrap();
        let in_list = call.replace("(n,", "',");
        let as_text = call.replace('\'', "''");
        for condition in [
            format!("'0' IN ('{in_list}"),
            format!("'0' IN ('{in_list} AND {call}"),
            format!("'{as_text}' <> '' AND {call}"),
            format!("{call} /* {call} */"),
        ] {
            assert_eq!(count_lifted(&condition).await, None, "{condition}");
        }
    }
}
