//! Answers as a policy actor would in a state that is only proposed, or at another time.
//!
//! INVARIANT: what is decided here is explained or planned, and never run.

use std::sync::Arc;

use greylag_protocol::{
    NodeId, Result,
    claims::Claims,
    messages::control::{DecideRequest, Decision, RequestedTable, Visibility},
    principal::Principal,
    state::{ControlState, Source},
    statement::Session,
};
use parking_lot::Mutex;

use super::core::{Evaluation, PolicyEngines};

#[non_exhaustive]
pub struct Rehearsal {
    pub state: Arc<ControlState>,
    engines: Mutex<PolicyEngines>,
    at_unix_ms: u64,
    is_draft: bool,
}

impl Rehearsal {
    pub fn new(state: Arc<ControlState>, at_unix_ms: u64) -> Self {
        Self { state, engines: Mutex::default(), at_unix_ms, is_draft: false }
    }

    /// Makes a rehearsal for planning the queries of resources that are being declared.
    pub(crate) fn for_draft(state: Arc<ControlState>, at_unix_ms: u64) -> Self {
        Self { is_draft: true, ..Self::new(state, at_unix_ms) }
    }

    /// Whoever manages a source needs no database role to declare a view of it.
    pub(super) fn waives_role(&self, source: &Source, manager: &Principal) -> bool {
        let owner = self.state.find_organisation(source.spec.name.as_str());
        self.is_draft && (manager.is_admin() || owner.is_some_and(|owner| owner.has_member(manager)))
    }

    /// This may compute for long.
    pub(super) fn decide(&self, request: &DecideRequest, node: NodeId) -> Result<Decision> {
        let decision = self.evaluate(&request.requested, &request.origin, &request.claims)?.decide(request);
        Ok(decision.into_decision(request.clone(), self.state.epoch, node))
    }

    /// Whether the session's principal would know of this table. This may compute for long.
    pub fn shows(&self, session: &Session, table: RequestedTable) -> Result<bool> {
        let tables = [table];
        let evaluation = self.evaluate(&tables, &session.gateway, &session.claims)?;
        Ok(evaluation.visibility_of(&session.principal, &tables).iter().all(Visibility::known))
    }

    fn evaluate(&self, tables: &[RequestedTable], origin: &str, claims: &Claims) -> Result<Evaluation> {
        let mut engines = self.engines.lock();
        engines.update(&self.state.governance);
        Ok(Evaluation {
            engine: engines.engine(tables)?,
            request_context: engines.request_context(origin, claims, self.at_unix_ms),
            decisions: engines.decisions().clone(),
        })
    }
}
