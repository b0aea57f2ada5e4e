//! Cost: compares what a plan will probably read from its sources with the budget of its principal. An estimate over
//! the budget refuses the statement before it has cost anything; `metering` catches estimates that were too low.

use greylag_protocol::{ErrorCode, MeshError, Result, principal::Principal, state::Budget};

use super::{prepared::Prepared, state::Query};
use crate::{
    disclosure::VisibleMetrics,
    ports::planner::{Estimate, SubqueryPlan},
};

/// All sub-queries of a plan together. What nothing is known about counts as nothing, and says so.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CostEstimate {
    pub rows: u64,
    pub bytes: u64,
    /// Sources that are read, each once, in order of name.
    pub sources: Vec<String>,
    /// Sub-queries of which nothing is known.
    pub unknown: usize,
    /// The sub-query that reads most, for the hint how to narrow.
    dearest: Option<(String, u64)>,
}

/// What the sub-queries will read.
pub fn estimate(subqueries: &[SubqueryPlan]) -> CostEstimate {
    let mut sum = CostEstimate::default();
    for subquery in subqueries {
        sum.sources.push(subquery.source.to_string());
        let Some(Estimate { rows, bytes }) = subquery.estimate else {
            sum.unknown += 1;
            continue;
        };
        sum.rows = sum.rows.saturating_add(rows);
        sum.bytes = sum.bytes.saturating_add(bytes);
        if sum.dearest.as_ref().is_none_or(|(_, most)| bytes > *most) {
            sum.dearest = Some((subquery.source.to_string(), bytes));
        }
    }
    sum.sources.sort();
    sum.sources.dedup();
    sum
}

/// The first budget that is for this principal.
pub fn budget_of<'a>(budgets: &'a [Budget], principal: &Principal) -> Option<&'a Budget> {
    budgets.iter().find(|budget| {
        let is = |desired: &Option<String>, has: Option<&str>| desired.as_deref().is_none_or(|w| has == Some(w));
        is(&budget.organisation, principal.organisation())
            && is(&budget.agent, principal.agent_id())
            && budget.role.as_ref().is_none_or(|role| principal.roles.contains(role))
    })
}

/// A budget in words.
pub fn described(budget: &Budget) -> String {
    let limits = [(budget.rows_max, "rows"), (budget.bytes_max, "bytes")];
    let limits: Vec<String> = limits.iter().filter_map(|(max, what)| Some(format!("{} {what}", (*max)?))).collect();
    if limits.is_empty() { "no limit on what is read".to_owned() } else { format!("at most {}", limits.join(" and ")) }
}

/// GL2010 if the plan would read more than its principal may. An estimate is about whole tables: a principal who may
/// not see all of them would learn from a refusal how much is in them, and is limited by what is read alone.
pub async fn check(query: &Query, prepared: &Prepared) -> Result<CostEstimate> {
    let state = query.ctx().mesh.state();
    let estimate = match query.findings.lock().visible_metrics {
        VisibleMetrics::All => estimate(&prepared.plan.subqueries()),
        _ => CostEstimate::default(),
    };
    let budget = budget_of(&state.governance.settings.value.budgets, &query.session.principal);
    within(&estimate, budget)?;
    query.runs.meter.limit(budget.and_then(|b| b.rows_max), budget.and_then(|b| b.bytes_max));
    Ok(estimate)
}

/// GL2010 with estimate, limit and how to narrow.
fn within(estimate: &CostEstimate, budget: Option<&Budget>) -> Result<()> {
    let Some(budget) = budget else { return Ok(()) };
    let limits = [("rows", estimate.rows, budget.rows_max), ("bytes", estimate.bytes, budget.bytes_max)];
    let over = limits.into_iter().find(|(_, estimate, max)| max.is_some_and(|max| *estimate > max));
    let Some((what, expected, Some(max))) = over else { return Ok(()) };
    let narrow = match &estimate.dearest {
        Some((source, _)) => format!(
            "most of it from `{source}`: name fewer columns, add conditions that `{source}` can evaluate, or a LIMIT"
        ),
        None => "narrow it".to_owned(),
    };
    let message = format!("it would read about {expected} {what}, and the budget is {max}; {narrow}");
    Err(MeshError::new(ErrorCode::BudgetExceeded, message))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::{collections::BTreeMap, sync::Arc};

    use arrow::datatypes::Schema;
    use greylag_protocol::{SourceName, principal::PrincipalKind};

    use super::*;

    fn subquery(source: &str, estimate: Option<(u64, u64)>) -> SubqueryPlan {
        SubqueryPlan {
            ordinal: 0,
            source: SourceName::new(source).unwrap(),
            sql: String::new(),
            schema: Arc::new(Schema::empty()),
            blocks_consumer: false,
            keyset: None,
            undivided: crate::ports::planner::Undivided::Hidden,
            estimate: estimate.map(|(rows, bytes)| Estimate { rows, bytes }),
            in_snapshot: None,
            definitions: Vec::new(),
            part: None,
            shown: None,
        }
    }

    fn principal(roles: &[&str], organisation: &str) -> Principal {
        Principal {
            id: "ada".into(),
            kind: PrincipalKind::Person,
            roles: roles.iter().map(|r| (*r).to_owned()).collect(),
            attributes: BTreeMap::from([("organisation".to_owned(), organisation.to_owned())]),
        }
    }

    #[test]
    fn an_estimate_over_the_budget_is_refused_with_what_to_do() {
        let estimate =
            estimate(&[subquery("pg", Some((10, 100))), subquery("lake", Some((5, 900))), subquery("pg", None)]);
        assert_eq!((estimate.rows, estimate.bytes, estimate.unknown), (15, 1000, 1));
        assert_eq!(estimate.sources, ["lake", "pg"]);
        let budget = |rows_max, bytes_max| Budget { rows_max, bytes_max, ..Budget::default() };
        for fits in [budget(None, None), budget(Some(15), Some(1000)), budget(Some(15), None)] {
            assert!(within(&estimate, Some(&fits)).is_ok());
        }
        assert!(within(&estimate, None).is_ok());
        assert_eq!(described(&budget(Some(14), None)), "at most 14 rows");
        assert_eq!(described(&budget(Some(14), Some(9))), "at most 14 rows and 9 bytes");
        let error = within(&estimate, Some(&budget(Some(14), None))).unwrap_err();
        assert_eq!(error.code, ErrorCode::BudgetExceeded);
        for word in ["15 rows", "14", "`lake`"] {
            assert!(error.message.contains(word), "{error}");
        }
        let error = within(&estimate, Some(&budget(None, Some(999)))).unwrap_err();
        assert!(error.message.contains("1000 bytes"), "{error}");
    }

    #[test]
    fn the_first_budget_that_fits_holds() {
        let of = |role: Option<&str>, organisation: Option<&str>, rows| Budget {
            role: role.map(str::to_owned),
            organisation: organisation.map(str::to_owned),
            rows_max: Some(rows),
            ..Budget::default()
        };
        let budgets =
            [of(Some("analyst"), Some("clinic"), 1), of(Some("analyst"), None, 2), of(None, Some("clinic"), 3)];
        let rows = |roles: &[&str], organisation| {
            budget_of(&budgets, &principal(roles, organisation)).and_then(|b| b.rows_max)
        };
        assert_eq!(rows(&["analyst"], "clinic"), Some(1));
        assert_eq!(rows(&["analyst"], "lab"), Some(2));
        assert_eq!(rows(&["doctor"], "clinic"), Some(3));
        assert_eq!(rows(&["doctor"], "lab"), None);
    }
}
