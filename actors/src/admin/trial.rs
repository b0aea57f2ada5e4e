//! Tries changes of policies, tags, attributes and settings on the statements in the history. Nothing is stored or run.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc, time::Duration};

use futures::TryStreamExt;
use greylag_cluster::{environment::Cores, state::apply};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    admin::{AccessSummary, Trial, TrialChange, TrialRequest},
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

/// Different statements that are kept for a trial, and the time after which no more of them are tried.
const REQUESTS_MAX: usize = 50_000;
const TIME_MAX: Duration = Duration::from_secs(20);
/// Changes in a reply.
const CHANGES_MAX: usize = 200;
/// Resources in a request.
const RESOURCES_MAX: usize = 100;

/// Fails as storing the changes would.
pub(super) async fn try_changes(coordinator: &Arc<Coordinator>, request: TrialRequest) -> Result<Trial> {
    let (ctx, state) = (&coordinator.ctx, coordinator.ctx.mesh.state());
    let first = ctx.environment.clock.unix_ms().saturating_sub(u64::from(request.hours) * 3_600_000);
    let changed = change_state(coordinator, (*state).clone(), request).await?;
    let before = PolicyValidator::of(coordinator, state.governance.clone()).into_decider().await?;
    let after = PolicyValidator::of(coordinator, changed.governance).into_decider().await?;
    let mut scan =
        scan_records::<RequestRecord>(ctx.clone(), Selection { span: Span { first, ..Span::ALL }, query: None });
    computed(&ctx.computing, Cores::One, "a trial of policies", (), async move {
        // Each hour's record counts: a policy may depend on the time.
        let (mut alike, mut kept, mut complete) = (BTreeMap::<u64, Vec<RequestRecord>>::new(), 0, true);
        while let Some(requests) = scan.try_next().await? {
            complete &= kept + requests.len() <= REQUESTS_MAX;
            for request in requests.into_iter().take(REQUESTS_MAX - kept) {
                alike.entry(request.hash_request()).or_default().push(request);
                kept += 1;
            }
        }
        let (until, mut trial) =
            (Instant::now() + TIME_MAX, Trial { tried: 0, changed: 0, complete, changes: Vec::new() });
        for mut requests in alike.into_values().take_while(|_| Instant::now() < until) {
            requests.sort_by_key(|request| Reverse(request.at_unix_ms));
            trial.changes.extend(requests.into_iter().find_map(|request| compare_decisions(&before, &after, request)));
            trial.tried += 1;
            tokio::task::yield_now().await;
        }
        (trial.changed, trial.complete) = (trial.changes.len() as u64, complete && Instant::now() < until);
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
        return Err(MeshError::new(ErrorCode::InvalidResource, message));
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

/// `None` if the principal would get the same, by whatever policies.
fn compare_decisions(before: &Decider, after: &Decider, request: RequestRecord) -> Option<TrialChange> {
    let RequestRecord { at_unix_ms, query, principal, action, tables, origin, claims, statement, .. } = request;
    let asked = Asked { principal, action, tables, origin, at_unix_ms, claims };
    let (before, after) = (before.summarize(&asked), after.summarize(&asked));
    let get_effect = |access: &AccessSummary| {
        (access.denial.is_some(), [&access.row_filters, &access.masks, &access.hidden].map(Clone::clone))
    };
    let differs = get_effect(&before) != get_effect(&after);
    differs.then_some(TrialChange { query, at_unix_ms, principal: asked.principal.id, statement, before, after })
}
