//! What administrators do with the memories of others: they erase them, and migrate the owners of those that were stored
//! below protocol level 10, when an owner had no issuer.
//!
//! The rows do not say which credential has written them. Memories that are in doubt therefore stay with the mesh's own
//! principals, whose credentials only administrators issue, until an administrator names their issuer.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use greylag_protocol::{
    MeshError, Result, SourceName,
    level::Level,
    memories::{Erasure, Reassignment},
    messages::write::{WriteReply, WriteRequest, WriteStep},
    principal::attribute,
    state::{BearerToken, Command, Condition, Governance, Resource, Trigger},
    statement::Session,
};

use super::done;
use crate::{
    NodeCtx,
    audit::AuditSubject,
    coordinator::edges::write_table,
    management::{check_admin, recorded::recorded},
};

/// Time limit of one call. Each file is committed separately, so another call continues the work.
const TIME_MAX: Duration = Duration::from_secs(600);

/// Deletes the memories of a principal, and returns their number.
pub(super) async fn erase_memories(ctx: &Arc<NodeCtx>, session: &Session, erasure: Erasure) -> Result<u64> {
    ctx.mesh.catch_up().await?;
    let allowed = check_admin(&session.principal);
    let subject = AuditSubject::new("drop memories", &erasure.id);
    let own = ctx.clone();
    recorded(ctx, session, subject, async move {
        // A refusal is raised only here, so that the audit log records it.
        allowed?;
        let Some(table) = own.mesh.state().find_memory_table() else { return Ok(0) };
        let request =
            WriteRequest { writer: own.mesh.id(), table: table.table, step: WriteStep::EraseMemories(erasure) };
        match write_table(&own, &SourceName::new(table.source)?, request, stream::empty().boxed(), TIME_MAX).await? {
            WriteReply::Changed { deleted } => Ok(deleted),
            _ => Err(MeshError::internal("an edge has not said how many memories it deleted")),
        }
    })
    .await
}

/// Returns the number of memories that have moved. Triggers that watch them move with them.
pub(super) async fn reassign_memories(
    ctx: &NodeCtx,
    session: &Session,
    issuer: String,
    ids: Vec<String>,
) -> Result<u64> {
    let state = ctx.mesh.state();
    state.require_level(Level::GOVERNANCE, "giving memories to an issuer")?;
    if issuer.is_empty() {
        return Err(MeshError::invalid_resource("`issuer` is empty"));
    }
    let Some(table) = state.find_memory_table() else { return Ok(0) };
    let mut reassignment = Reassignment::default();
    reassignment.issuer = issuer;
    reassignment.only = ids.into_iter().collect();
    if reassignment.only.is_empty() {
        reassignment.except = list_own_ids(&state.governance);
    }
    let step = WriteStep::Reassign(reassignment.clone());
    let request = WriteRequest { writer: ctx.mesh.id(), table: table.table, step };
    let reply = write_table(ctx, &SourceName::new(table.source)?, request, stream::empty().boxed(), TIME_MAX).await?;
    let WriteReply::Reassigned { memories } = reply else {
        return Err(MeshError::internal("an edge has not said how many memories it moved"));
    };
    for stored in state.triggers.values() {
        if let Some(trigger) = reassign_trigger(stored.value.clone(), &reassignment) {
            let command = Command::PutResource {
                resource: Resource::Trigger(Box::new(trigger)),
                expect_version: Some(stored.version),
                by: session.principal.id.clone(),
                now_unix_ms: ctx.environment.clock.unix_ms(),
            };
            done(ctx.mesh.propose(command).await?)?;
        }
    }
    Ok(memories)
}

/// Lists the ids of the principals for which the mesh has issued a credential, whether or not that is still valid.
fn list_own_ids(governance: &Governance) -> BTreeSet<String> {
    let tokens = governance.bearers.values().filter(|token| token.created_by != BearerToken::SIGN_IN);
    let holders = governance.keys.values().map(|key| &key.principal).chain(tokens.map(|token| &token.principal));
    holders.filter(|holder| holder.issuer().is_none()).map(|holder| holder.id.clone()).collect()
}

fn reassign_trigger(mut trigger: Trigger, reassignment: &Reassignment) -> Option<Trigger> {
    let owner = trigger.principal.as_mut()?;
    let watches_memories = matches!(trigger.condition, Condition::Similar { .. });
    if !watches_memories || owner.issuer().is_some() || !reassignment.covers(&owner.id) {
        return None;
    }
    owner.attributes.insert(attribute::ISSUER.to_owned(), reassignment.issuer.clone());
    Some(trigger)
}
