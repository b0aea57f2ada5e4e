//! The administrator's bearer token for the local machine, in the data directory of nodes that hold the mesh's keys.
//!
//! The log lists it like any other token, so `system.tokens` shows it and it can be revoked; the node creates another
//! one at its next start, or when the file is deleted. It is replaced when half of its lifetime has passed, and reused
//! until then: otherwise a node that restarts often would fill the list.
//!
//! INVARIANT: a node accepts its own token before the log lists it, because its administrator needs access especially
//! when there is no leader. No other node does, and none accepts it once it is revoked.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use greylag_cluster::{Mesh, environment::Disk};
use greylag_gateways::bearer;
use greylag_protocol::{
    MeshError, Result,
    duration::DAY,
    level::Level,
    principal::{ADMIN_ROLE, Principal, PrincipalKind, attribute},
    state::{BearerToken, Command, CredentialStatus, GovernCommand, Outcome},
};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// File in the data directory, mode 0600.
pub const ADMIN_TOKEN_FILE: &str = "admin.token";
const TTL: Duration = DAY.saturating_mul(30);
/// Longest wait at start-up until the log lists the token. After that, it is listed as soon as there is a leader.
const LISTED_WAIT: Duration = Duration::from_secs(2);
const LISTED_PAUSE: Duration = Duration::from_secs(1);
/// Pause between two checks of the file and the wall clock, and after a check that has failed.
const CHECK_PAUSE: Duration = Duration::from_secs(1);
const FAILED_PAUSE: Duration = Duration::from_secs(10);

/// This node's own token, for checking tokens. Clones share it.
#[derive(Clone, Default)]
pub struct OwnToken(Arc<Mutex<Option<Made>>>);

impl OwnToken {
    /// Whether a credential, `bearer:<id>`, is this token.
    pub fn is(&self, credential: &str) -> bool {
        self.0.lock().as_ref().is_some_and(|made| credential.strip_prefix("bearer:") == Some(made.id.as_str()))
    }

    fn get(&self) -> Option<Made> {
        self.0.lock().clone()
    }
}

#[derive(Clone)]
struct Made {
    token: String,
    id: String,
    expires_unix_secs: u64,
}

impl Made {
    /// Whether half of its lifetime has passed, or it was made while the clock was days ahead.
    fn is_due(&self, now_unix_ms: u64) -> bool {
        let left = Duration::from_secs(self.expires_unix_secs.saturating_sub(now_unix_ms / 1000));
        !(TTL / 2..=TTL + TTL / 10).contains(&left)
    }
}

/// Writes the token and returns it; `None` on a node without the mesh's keys.
pub async fn write(mesh: &Mesh, own: &OwnToken, closing: &CancellationToken) -> Result<Option<String>> {
    let Some(authority) = mesh.authority() else { return Ok(None) };
    let now_unix_ms = mesh.environment().clock.unix_ms();
    let (found, current) = (read_file(mesh).await?, own.get().map(|made| made.token));
    // The one in memory comes first, so that a disk that refuses the file does not cost a token at each attempt.
    let made = match current.as_ref().or(found.as_ref()).and_then(|token| kept(mesh, token, now_unix_ms)) {
        Some(made) => made,
        None => {
            let (id, now_unix_secs) = (Uuid::new_v4().simple().to_string(), now_unix_ms / 1000);
            let token = bearer::Issuer::new(&authority.bearer_key, mesh.id())?;
            let token = token.issue_as(&id, &admin(), TTL, now_unix_secs)?;
            Made { token, id, expires_unix_secs: now_unix_secs + TTL.as_secs() }
        }
    };
    if current.as_ref() != Some(&made.token) {
        *own.0.lock() = Some(made.clone());
        let mut entry = BearerToken::new(&made.id, &admin(), &mesh.node().to_string(), now_unix_ms, 0);
        entry.expires_unix_ms = made.expires_unix_secs * 1000;
        entry.is_complete = mesh.state().level >= Level::GOVERNANCE;
        let mut listing = Box::pin(list(mesh.clone(), entry));
        if timeout(LISTED_WAIT, &mut listing).await.is_err() {
            tokio::spawn(closing.clone().run_until_cancelled_owned(listing));
        }
    }
    if found.as_ref() != Some(&made.token) {
        let token = made.token.clone();
        use_disk(mesh, move |disk| disk.write(ADMIN_TOKEN_FILE, token.as_bytes(), true)).await?;
    }
    Ok(Some(made.token))
}

/// Writes the token whenever that becomes necessary: the node has received the mesh's keys as a new voter, the token
/// is due, or its file was deleted or changed. Runs until dropped.
pub async fn write_later(mesh: Mesh, own: OwnToken, closing: CancellationToken) {
    loop {
        mesh.authority_given().await;
        let (found, now_unix_ms) = (read_file(&mesh).await.ok().flatten(), mesh.environment().clock.unix_ms());
        let is_current = own.get().is_some_and(|made| !made.is_due(now_unix_ms) && found == Some(made.token));
        if !is_current && let Err(error) = write(&mesh, &own, &closing).await {
            tracing::warn!(%error, "the admin token could not be written");
            sleep(FAILED_PAUSE).await;
        }
        sleep(CHECK_PAUSE).await;
    }
}

async fn read_file(mesh: &Mesh) -> Result<Option<String>> {
    Ok(use_disk(mesh, |disk| disk.read(ADMIN_TOKEN_FILE)).await?.and_then(|bytes| String::from_utf8(bytes).ok()))
}

async fn use_disk<T: Send + 'static>(
    mesh: &Mesh,
    work: impl FnOnce(&dyn Disk) -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = mesh.environment().use_disk(move |disk| Ok(work(disk))).await?;
    done.map_err(|error| MeshError::invalid_config(format!("`{ADMIN_TOKEN_FILE}` cannot be used: {error}")))
}

pub(crate) fn admin() -> Principal {
    Principal {
        id: "admin".into(),
        kind: PrincipalKind::Person,
        roles: vec![ADMIN_ROLE.to_owned()],
        attributes: BTreeMap::new(),
    }
}

/// An earlier token, if it is valid for long enough.
fn kept(mesh: &Mesh, token: &str, now_unix_ms: u64) -> Option<Made> {
    let state = mesh.state();
    let facts = state.mesh.as_ref().map(|facts| (facts.id, facts.bearer_public_key.clone()));
    let (principal, expires_unix_secs) = bearer::Verifier::new(move || facts.clone()).verify_until(token).ok()?;
    let credential = principal.attribute(attribute::CREDENTIAL)?;
    let is_good = state.governance.status(credential, now_unix_ms) != CredentialStatus::Over;
    let id = credential.strip_prefix("bearer:").filter(|_| is_good)?.to_owned();
    Some(Made { token: token.to_owned(), id, expires_unix_secs }).filter(|made| !made.is_due(now_unix_ms))
}

/// Returns when the log lists the token, or has rejected it.
async fn list(mesh: Mesh, entry: BearerToken) {
    while !mesh.state().governance.bearers.contains_key(&entry.id) {
        let token = Box::new(entry.clone());
        match mesh.propose(Command::Govern(GovernCommand::PutBearer { token })).await {
            Ok(Outcome::Refused(error)) => {
                return tracing::warn!(%error, "the admin token is only valid on this node: the mesh does not list it");
            }
            Ok(_) => return,
            Err(error) => tracing::info!(%error, "the admin token is only valid on this node until there is a leader"),
        }
        sleep(LISTED_PAUSE).await;
    }
}
