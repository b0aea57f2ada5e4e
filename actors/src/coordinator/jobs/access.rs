//! The policy decision under which a stored result was produced. Each time the result is read, access is decided again
//! for the same tables, with the current policies and for the current reader.
//!
//! INVARIANT: no row of a stored result is given to a principal for whom the same statement would now be denied, or
//! would return other rows or other values.

use std::sync::Arc;

use futures::{StreamExt, stream};
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    filter::RowFilter,
    obligation::{ColumnMask, Mask, TableObligation},
    owner::Owner,
    principal::{Principal, attribute},
    statement::{BatchStream, Session},
};
use parking_lot::Mutex;

use crate::{
    NodeCtx,
    coordinator::credential_holds,
    policy::port::{AuthorizationRequest, Decided, decide},
    ports::planner::Grant,
};

/// The latest decision about one statement, shared by all clones.
#[derive(Clone, Default)]
pub struct AccessSlot(Arc<Mutex<Option<Arc<ResultAccess>>>>);

impl AccessSlot {
    /// Replaces the decision. When policies change, a statement is authorized again, and its further rows depend on the
    /// new decision.
    pub fn set(&self, request: AuthorizationRequest, grant: &Grant) {
        let access = ResultAccess { request, grant: grant.clone() };
        *self.0.lock() = Some(Arc::new(access));
    }

    /// `None` until the statement has been authorized; until then it has no rows.
    pub fn get(&self) -> Option<Arc<ResultAccess>> {
        self.0.lock().clone()
    }
}

pub struct ResultAccess {
    request: AuthorizationRequest,
    grant: Grant,
}

impl ResultAccess {
    /// Whether this principal may read the rows now. GL2004 if no policy actor is available.
    pub async fn holds(&self, ctx: &Arc<NodeCtx>, principal: &Principal, origin: &str) -> Result<bool> {
        let has_memories = || self.request.tables.iter().any(|of| ctx.mesh.state().is_memory_table(&of.table));
        if !credential_holds(ctx, &self.request.principal) || (!self.is_of(principal) && has_memories()) {
            return Ok(false);
        }
        let request =
            AuthorizationRequest { principal: principal.clone(), origin: origin.to_owned(), ..self.request.clone() };
        let Decided::Permitted(grant) = decide(ctx, &request).await? else { return Ok(false) };
        if grant.table_roles() != self.grant.table_roles() {
            return Ok(false);
        }
        // A filter may contain the time of its decision. A difference in that time alone does not change the decision.
        let same_question = ctx.mesh.state().governance.decided_since <= self.grant.epoch()
            && self.request.shared.is_empty()
            && same_asker(&self.request.principal, principal)
            && self.request.origin == origin;
        let mut obligations = self.grant.list_all_obligations().into_iter().zip(grant.list_all_obligations());
        Ok(same_question || !self.is_of(principal) || obligations.all(|(before, now)| same_effect(before, now)))
    }

    /// Whether the principal owns the result. Otherwise it is an administrator.
    pub(super) fn is_of(&self, principal: &Principal) -> bool {
        Owner::from(&self.request.principal).is(principal)
    }
}

/// Whether both principals are the same for policies. They may differ in their credential.
fn same_asker(before: &Principal, now: &Principal) -> bool {
    let lasting = |principal: &Principal| {
        let mut principal = principal.clone();
        principal.attributes.remove(attribute::CREDENTIAL);
        principal
    };
    lasting(before) == lasting(now)
}

/// Whether both decisions give the same rows, columns and values, whichever policies made them.
fn same_effect(before: &[TableObligation], now: &[TableObligation]) -> bool {
    fn rules(mask: &ColumnMask) -> impl Iterator<Item = (&Mask, Option<&RowFilter>)> {
        mask.rules.iter().map(|rule| (&rule.mask, rule.when.as_ref()))
    }
    let same_masks = |a: &TableObligation, b: &TableObligation| {
        a.masks.len() == b.masks.len()
            && a.masks.iter().zip(&b.masks).all(|(a, b)| a.column == b.column && rules(a).eq(rules(b)))
    };
    let hidden = |o: &TableObligation| o.hidden.iter().map(|hidden| hidden.column.clone()).collect::<Vec<_>>();
    let asks = |o: &&TableObligation| o.filter.is_some() || !o.masks.is_empty() || !o.hidden.is_empty();
    let (before, now): (Vec<_>, Vec<_>) = (before.iter().filter(asks).collect(), now.iter().filter(asks).collect());
    before.len() == now.len()
        && before
            .iter()
            .zip(&now)
            .all(|(a, b)| a.table == b.table && a.filter == b.filter && same_masks(a, b) && hidden(a) == hidden(b))
}

/// Streams the stored rows. The stream ends with an error if the reader's credential is revoked or policies change what
/// it may see.
pub fn watched(ctx: &Arc<NodeCtx>, session: &Session, access: Arc<ResultAccess>, batches: BatchStream) -> BatchStream {
    let (ctx, principal, origin) = (ctx.clone(), session.principal.clone(), session.gateway.clone());
    let since = ctx.mesh.state().governance.decided_since;
    stream::unfold(Some((batches, since)), move |reading| {
        let (ctx, principal, origin, access) = (ctx.clone(), principal.clone(), origin.clone(), access.clone());
        async move {
            let (mut batches, since) = reading?;
            let batch = batches.next().await?;
            let now = ctx.mesh.state().governance.decided_since;
            let refusal = if !credential_holds(&ctx, &principal) {
                Some(MeshError::unauthenticated("the credential has been revoked"))
            } else if now == since {
                None
            } else {
                match access.holds(&ctx, &principal, &origin).await {
                    Ok(true) => None,
                    Ok(false) => Some(MeshError::new(
                        ErrorCode::StaleDecision,
                        "policies changed while the result was being read",
                    )),
                    Err(error) => Some(error),
                }
            };
            match refusal {
                Some(error) => Some((Err(error), None)),
                None => Some((batch, Some((batches, now)))),
            }
        }
    })
    .boxed()
}
