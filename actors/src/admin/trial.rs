//! Tries changes of policies, tags, attributes and settings on the statements in the history. Nothing is stored or run.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use futures::TryStreamExt;
use greylag_cluster::{environment::Cores, state::apply};
use greylag_protocol::{
    MeshError, Result,
    admin::{Trial, TrialChange, TrialRequest},
    messages::history::{Selection, Span},
    state::{Command, ControlState, Outcome, Resource},
};
use tokio::time::Instant;

use super::resources::validate;
use crate::{
    coordinator::Coordinator,
    history::RequestRecord,
    management::policy_validator::{Asked, Decider, PolicyValidator},
    recorder::scan_records,
    task::computed,
};

/// Most records of the history that are kept for a trial.
const REQUESTS_MAX: usize = 50_000;
/// Time after which no more statements are tried.
const TIME_MAX: Duration = Duration::from_secs(20);
/// Most changes in a reply.
const CHANGES_MAX: usize = 200;
/// Most resources in a request.
const RESOURCES_MAX: usize = 100;

/// Lists the statements whose decision the changes would alter. Fails with the same error as storing the changes would.
pub(super) async fn try_changes(coordinator: &Arc<Coordinator>, request: TrialRequest) -> Result<Trial> {
    let ctx = &coordinator.ctx;
    let state = ctx.mesh.state();
    let first = ctx.environment.clock.unix_ms().saturating_sub(u64::from(request.hours) * 3_600_000);
    let changed = change_state(coordinator, (*state).clone(), request).await?;
    let before = PolicyValidator::of(coordinator, state.governance.clone()).into_decider().await?;
    let after = PolicyValidator::of(coordinator, changed.governance).into_decider().await?;
    let mut scan =
        scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span { first, ..Span::ALL }, query: None });
    computed(&ctx.computing, Cores::One, "a trial of policies", (), async move {
        // Equal requests are grouped, but the record of each hour is kept, because a policy may depend on the time.
        let mut alike = BTreeMap::<u64, Vec<RequestRecord>>::new();
        let mut kept = 0;
        let mut complete = true;
        while let Some(requests) = scan.try_next().await? {
            complete &= kept + requests.len() <= REQUESTS_MAX;
            for request in requests.into_iter().take(REQUESTS_MAX - kept) {
                alike.entry(request.hash_request()).or_default().push(request);
                kept += 1;
            }
        }
        let until = Instant::now() + TIME_MAX;
        let mut trial = Trial { tried: 0, changed: 0, complete, changes: Vec::new() };
        for mut requests in alike.into_values() {
            if Instant::now() >= until {
                break;
            }
            requests.sort_by_key(|request| Reverse(request.at_unix_ms));
            trial.changes.extend(requests.into_iter().find_map(|request| compare_decisions(&before, &after, request)));
            trial.tried += 1;
            tokio::task::yield_now().await;
        }
        trial.changed = trial.changes.len() as u64;
        trial.complete = complete && Instant::now() < until;
        trial.changes.sort_by_key(|change| Reverse(change.at_unix_ms));
        trial.changes.truncate(CHANGES_MAX);
        Ok(trial)
    })
    .await
}

async fn change_state(
    coordinator: &Arc<Coordinator>,
    mut state: ControlState,
    request: TrialRequest,
) -> Result<ControlState> {
    let TrialRequest { mut put, delete, .. } = request;
    if put.len() + delete.len() > RESOURCES_MAX {
        let message = format!("at most {RESOURCES_MAX} resources can be tried at a time");
        return Err(MeshError::invalid_resource(message));
    }
    let change = |state: &mut ControlState, command| match apply(state, &command) {
        Outcome::Refused(error) => Err(error),
        _ => Ok(()),
    };
    for id in delete {
        change(&mut state, Command::DeleteResource { id, by: String::new(), now_unix_ms: 0 })?;
    }
    put.sort_by_key(Resource::turn);
    for resource in put {
        validate(&coordinator.ctx, Ok(coordinator.clone()), &state, &resource).await?;
        change(&mut state, Command::put(resource))?;
    }
    Ok(state)
}

/// Returns `None` if the principal would have the same access after the change, even if other policies grant it.
fn compare_decisions(before: &Decider, after: &Decider, request: RequestRecord) -> Option<TrialChange> {
    let RequestRecord { at_unix_ms, query, principal, action, tables, origin, claims, statement, .. } = request;
    let asked = Asked { principal, action, tables, origin, at_unix_ms, claims };
    let before = before.summarize(&asked);
    let after = after.summarize(&asked);
    let differs = before.denial.is_some() != after.denial.is_some()
        || before.row_filters != after.row_filters
        || before.masks != after.masks
        || before.hidden != after.hidden;
    differs.then_some(TrialChange { query, at_unix_ms, principal: asked.principal.id, statement, before, after })
}
