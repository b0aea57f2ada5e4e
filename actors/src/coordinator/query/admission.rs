//! Admission: a permit to run, at once or when it is this statement's turn. `system.queries` shows the position of
//! those that wait.

use std::sync::Arc;

use greylag_protocol::{ErrorCode, MeshError, Result, principal::Principal, state::GovernanceSettings};

use super::state::Query;
use crate::limits::admission_queue::{AdmissionRequest, Entry, Permit};

/// Priority by the principal's own, turns by its organisation's weight, and a share for each principal within it.
pub fn request(principal: &Principal, settings: &GovernanceSettings) -> AdmissionRequest {
    let tenant = principal.organisation().unwrap_or_default().to_owned();
    let weight = settings.weights.get(&tenant).copied().unwrap_or(1);
    // An agent and a person of one organisation may have the same id.
    let name = format!("{}:{}", principal.kind.as_str(), principal.id);
    AdmissionRequest {
        priority: principal.priority(),
        tenant,
        weight,
        principal: Some(name),
        is_admin: principal.is_admin(),
    }
}

/// As [`enter`], after the wait for its quotas' rates, during which it holds no permit. GL5012 if that is too long.
pub async fn enter_in_turn(query: &Query) -> Result<Arc<Permit>> {
    if query.moved.is_none() {
        query.coordinator.rates.await_turn(&query.session.principal).await?;
    }
    enter(query).await
}

/// GL5001 if the queue is full, or this principal's part of it.
pub async fn enter(query: &Query) -> Result<Arc<Permit>> {
    let queue = &query.coordinator.statements;
    let request = request(&query.session.principal, &query.ctx().mesh.state().governance.settings.value);
    let permit = match queue.enter_as(request) {
        Entry::Admitted(permit) => Some(permit),
        // The client's coordinator has admitted a moved statement, and can run it at once.
        Entry::Queued(_) if query.moved.is_some() => {
            return Err(MeshError::new(ErrorCode::QueueFull, "the coordinator has no room for a statement of another"));
        }
        Entry::Queued(queued) => {
            query.history.waits(queued.position());
            queued.wait().await
        }
        Entry::Refused => {
            let (running, waiting) = queue.load();
            let message = format!(
                "{running} statements run and {waiting} wait already; the rest of the queue is kept for other principals"
            );
            return Err(MeshError::new(ErrorCode::QueueFull, message));
        }
    };
    let permit = permit.ok_or_else(|| MeshError::new(ErrorCode::ShuttingDown, "the coordinator is shutting down"))?;
    let permit = Arc::new(permit);
    query.admitted(permit.clone());
    Ok(permit)
}
