//! Chooses among the hosts of a source: tries each address in turn, until a server of the requested kind accepts.
//!
//! An address that stayed silent is tried last for a while. Otherwise every new connection would wait for it again, and
//! a caller with less time than `connect_timeout` would never reach the next one.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use greylag_protocol::{ErrorCode, MeshError, Result};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use tokio::time::{Instant, timeout};

use super::{
    authentication::Binding,
    host::Host,
    route::{Route, resolve_host},
    session::Session,
    setup::set_up,
    target::{ServerKind, Target},
};

/// An address that has not answered for so long counts as silent.
const SILENT_AFTER: Duration = Duration::from_millis(900);
/// How long it is then tried last.
const SILENT_FOR: Duration = Duration::from_secs(60);

/// Index of a host, and one of its addresses.
type Candidate = (usize, Option<SocketAddr>);

#[derive(Default)]
pub(super) struct Failover {
    silent_since: Mutex<BTreeMap<Candidate, Instant>>,
}

impl Failover {
    pub(super) async fn connect(&self, target: &Target) -> Result<Session> {
        let mut failures = BTreeMap::new();
        let candidates = self.list_candidates(target, &mut failures).await;
        // A silent standby must not keep `prefer-standby` from the primary.
        let (silent, others): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|one| self.is_silent(one));
        for group in [others, silent] {
            for kind in target.server_kinds {
                for candidate in &group {
                    match self.try_candidate(target, *candidate, *kind).await {
                        Ok(session) => return Ok(session),
                        Err(error) => _ = failures.insert(*candidate, error),
                    }
                }
            }
        }
        Err(combine_failures(&failures, target.hosts.len()))
    }

    async fn list_candidates(&self, target: &Target, failures: &mut BTreeMap<Candidate, MeshError>) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for (index, host) in target.hosts.iter().enumerate() {
            match limit_wait(target, resolve_host(host)).await {
                Ok(addresses) => candidates.extend(addresses.into_iter().map(|address| (index, address))),
                Err(error) => _ = failures.insert((index, None), error),
            }
        }
        if target.shuffles_hosts {
            candidates.shuffle(&mut rand::rng());
        }
        let mut silent = self.silent_since.lock();
        silent.retain(|_, since| since.elapsed() < SILENT_FOR);
        candidates.sort_by_key(|candidate| silent.get(candidate).copied());
        candidates
    }

    fn is_silent(&self, candidate: &Candidate) -> bool {
        self.silent_since.lock().contains_key(candidate)
    }

    async fn try_candidate(&self, target: &Target, candidate: Candidate, kind: ServerKind) -> Result<Session> {
        let mut opening =
            std::pin::pin!(limit_wait(target, open_session(target, &target.hosts[candidate.0], candidate.1)));
        let mut session = match timeout(SILENT_AFTER, &mut opening).await {
            Ok(opened) => opened?,
            Err(_) => {
                self.silent_since.lock().insert(candidate, Instant::now());
                opening.await?
            }
        };
        self.silent_since.lock().remove(&candidate);
        // Not limited: behind a pooler, this waits for a free server connection like any statement.
        set_up(&mut session, target, kind).await?;
        Ok(session)
    }
}

/// Tries the next TLS mode, if there is one, when the server refuses.
async fn open_session(target: &Target, host: &Host, address: Option<SocketAddr>) -> Result<Session> {
    let mut refusals = Vec::new();
    for tls in target.encryption.list_modes(host, target.account.binding == Binding::Require) {
        match Session::open(target, Route { host: host.clone(), address, tls }).await {
            Err(error) if error.code == ErrorCode::SourceRefused => refusals.push(error.message),
            outcome => return outcome,
        }
    }
    refusals.dedup();
    Err(MeshError::source_refused(refusals.join("; then: ")))
}

async fn limit_wait<T>(target: &Target, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(target.connect_timeout, work).await.unwrap_or_else(|_| {
        let message = format!("no answer within {} s (`connect_timeout`)", target.connect_timeout.as_secs());
        Err(MeshError::source_unreachable(message))
    })
}

/// A server's answer decides the code. Hosts are numbered, because the URL is a secret.
fn combine_failures(failures: &BTreeMap<Candidate, MeshError>, hosts: usize) -> MeshError {
    let Some(first) = failures.values().min_by_key(|error| error.code == ErrorCode::SourceUnreachable) else {
        return MeshError::source_unreachable("the host has no address");
    };
    if hosts == 1 {
        return first.clone();
    }
    let each = failures.iter().map(|((index, _), error)| format!("host {}: {}", index + 1, error.message));
    MeshError::new(first.code, each.collect::<Vec<_>>().join("; "))
}
