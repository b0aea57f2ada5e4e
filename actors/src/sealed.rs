//! Opens sealed credentials for this node's edges, and passes their keys on to nodes that can serve the same sources.
//!
//! INVARIANT: passing a key on does not decrypt its credential. Only opening the source does.

use std::time::Duration;

use greylag_cluster::{Mesh, state::list_awaiting};
use greylag_protocol::{
    MeshError, Result,
    state::{Command, ControlState, Member, SourceSpec},
};
use tokio::time::sleep;

use crate::{context::NodeCtx, ports::edge::Secrets};

/// Pause after keys were proposed, in which this node learns whether they were stored.
const PAUSE: Duration = Duration::from_millis(500);

/// The node's own secrets, and the sealed credentials of one source.
pub(crate) struct SourceSecrets<'a> {
    pub ctx: &'a NodeCtx,
    pub spec: &'a SourceSpec,
}

impl Secrets for SourceSecrets<'_> {
    fn resolve(&self, reference: &str) -> Result<String> {
        self.ctx.secrets.resolve(reference)
    }

    fn unseal(&self, option: &str) -> Result<String> {
        let state = self.ctx.mesh.state();
        let advice = advise_sealing(self.spec, option);
        let Some(secret) = state.find_sealed(&self.spec.name, option) else {
            return Err(MeshError::invalid_resource(format!("no value has been sealed; {advice}")));
        };
        let Some(key) = self.ctx.mesh.find_data_key(secret) else {
            // The error is transient, so that a sub-query goes to another edge meanwhile.
            let message =
                format!("no node has passed the sealed value to this one yet; start one that has it, or {advice}");
            return Err(MeshError::source_unreachable(message));
        };
        let opened = key.open_secret(self.spec, option, secret);
        opened.map_err(|error| error.reword(|cause| format!("{cause}; change them back, or {advice}")))
    }
}

pub(crate) fn advise_sealing(spec: &SourceSpec, option: &str) -> String {
    format!("run `greylag seal {} {option}`", spec.name)
}

/// Runs until the node stops.
pub(crate) async fn share_keys(mesh: Mesh) -> Result<()> {
    let mut states = mesh.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let commands = wrap_awaited_keys(&mesh, &state);
        if commands.is_empty() {
            if states.wait_for(|later| later.epoch != state.epoch).await.is_err() {
                // The mesh is closing, and this task is stopped with the node.
                return std::future::pending().await;
            }
            continue;
        }
        for command in commands {
            if let Err(error) = mesh.propose(command).await {
                tracing::debug!(%error, "the key of a sealed credential could not be passed on");
            }
        }
        sleep(PAUSE).await;
    }
}

fn wrap_awaited_keys(mesh: &Mesh, state: &ControlState) -> Vec<Command> {
    let node = mesh.node();
    let is_restricted = state.member(node).is_none_or(Member::is_restricted);
    let mut commands = Vec::new();
    for (source, secrets) in &state.sealed {
        for (option, secret) in secrets.iter().filter(|(_, secret)| secret.wrapped_keys.contains_key(&node)) {
            let awaiting = if is_restricted { secret.awaited_by.clone() } else { list_awaiting(state, source, secret) };
            if awaiting.is_empty() {
                continue;
            }
            let wrapped_keys = mesh.find_data_key(secret).map(|key| key.wrap_for_all(&awaiting)).unwrap_or_default();
            if !wrapped_keys.is_empty() {
                commands.push(Command::ShareSecret {
                    node,
                    source: source.clone(),
                    option: option.clone(),
                    id: secret.id,
                    wrapped_keys,
                });
            }
        }
    }
    commands
}
