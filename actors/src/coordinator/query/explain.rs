//! What `EXPLAIN` says of the steps that are the coordinator's. Made for `EXPLAIN` alone.

use greylag_protocol::step::Step;

use super::{admission, cache, cost, dialect, prepared::Authorized, progress::Progress, state::Query};
use crate::coordinator::repair_mode;

/// Returns a line for each step, or none if the statement is not an `EXPLAIN`.
pub async fn describe_steps(query: &Query, authorized: &Authorized, progress: &Progress) -> Vec<(Step, String)> {
    let references = &authorized.references;
    if !references.statement.is_explain() {
        return Vec::new();
    }
    let pins = &progress.pins;
    let pool = progress.pool.get_name().map(|name| format!("; pool {name}")).unwrap_or_default();
    let cache = cache::describe(query, authorized, pins).await.map(|text| format!("\nresult cache: {text}"));
    let ctx = query.ctx();
    let principal = &query.session.principal;
    let state = ctx.mesh.state();
    let settings = &state.governance.settings.value;
    let request = admission::request(principal, settings);
    let tenant = if request.tenant.is_empty() { "none" } else { &request.tenant };
    let (running, waiting) = query.coordinator.load();
    let keys = state.governance.quotas.keys_of(principal.organisation().unwrap_or_default(), principal.agent_id());
    let budget = match cost::budget_of(&settings.budgets, principal) {
        Some(budget) => cost::described(budget),
        None => "no budget".to_owned(),
    };
    vec![
        (
            Step::Admission,
            format!(
                "priority {}, organisation {tenant} of weight {}; {running} run, {waiting} wait{pool}",
                request.priority.as_str(),
                request.weight
            ),
        ),
        (Step::Tables, listed(references.tables.iter())),
        (Step::Quota, format!("charged to: {}; {budget}", listed(keys.iter()))),
        (Step::Dialect, dialect::describe(query, progress.translation.as_deref())),
        (Step::Snapshot, listed(pins.describe(references).iter())),
        (Step::Execution, "sub-queries as above, the rest at a coordinator".to_owned() + &cache.unwrap_or_default()),
        (Step::Repair, repair_mode::describe(ctx, &query.session).to_owned()),
        (Step::Metering, "charged before rows leave, by the prices of the settings".to_owned()),
        (Step::Audit, format!("mode {}", ctx.audit.mode().as_str())),
    ]
}

fn listed(all: impl Iterator<Item: ToString>) -> String {
    let all: Vec<String> = all.map(|one| one.to_string()).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}
