//! Rate-limits authentication for addresses whose credentials keep failing, so that guessing keys or sending bad
//! signatures costs this node little. Nobody is locked out: a credential that was valid recently is not delayed, and
//! other callers from that address queue for at most a few seconds.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

use greylag_protocol::{ErrorCode, MeshError, Result, state::Network};
use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};

use super::Presented;

/// Failures within [`MEMORY`] after which an address is delayed.
const FAILURES_FREE: u32 = 20;
/// An address without failures for this long starts at zero again.
const MEMORY: Duration = Duration::from_secs(60);
/// Pause between two checks for a delayed address.
const PAUSE: Duration = Duration::from_millis(10);
/// Maximum number of callers waiting per address.
const WAITING_MAX: usize = 512;
/// Maximum number of remembered addresses with failures. Beyond it, the one whose last failure is oldest is forgotten.
const ADDRESSES_MAX: usize = 4096;
/// Maximum number of remembered valid credentials. Beyond it, the oldest is forgotten.
const GOOD_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Attempts {
    state: Mutex<State>,
    hasher: RandomState,
}

#[derive(Default)]
struct State {
    failing: BTreeMap<Network, Failing>,
    /// Hashes of credentials that were valid at their last check.
    good: BTreeSet<u64>,
    good_since: VecDeque<u64>,
}

struct Failing {
    failures: u32,
    last: Instant,
    turn: Arc<Turn>,
}

/// Admits one caller at a time, with a pause between two.
struct Turn {
    first: Semaphore,
    waiting: Semaphore,
    next: Mutex<Instant>,
}

/// A check in progress.
pub(super) struct Attempt<'a> {
    attempts: &'a Attempts,
    credential: u64,
    network: Network,
}

impl Attempts {
    /// Waits until the caller may be checked. GL5009 if too many callers of its address are waiting.
    pub async fn begin(&self, presented: &Presented<'_>) -> Result<Attempt<'_>> {
        let credential = self.hasher.hash_one((presented.authorization, presented.certificate));
        let network = Network::of_client(presented.from);
        let turn = self.state.lock().turn(credential, network, Instant::now());
        if let Some(turn) = turn {
            turn.wait().await?;
        }
        Ok(Attempt { attempts: self, credential, network })
    }
}

impl Attempt<'_> {
    pub fn end<T>(self, checked: &Result<T>) {
        let mut state = self.attempts.state.lock();
        match checked.as_ref().map_err(|error| error.code) {
            Ok(_) => state.succeeded(self.credential),
            Err(
                ErrorCode::Unauthenticated
                | ErrorCode::TokenExpired
                | ErrorCode::AddressRefused
                | ErrorCode::SignInFailed,
            ) => {
                state.failed(self.credential, self.network, Instant::now());
            }
            // The failure does not concern the credential.
            Err(_) => {}
        }
    }
}

impl State {
    /// The queue in which this credential must wait, if any.
    fn turn(&mut self, credential: u64, network: Network, now: Instant) -> Option<Arc<Turn>> {
        let failing = self.failing.get(&network)?;
        if now.duration_since(failing.last) >= MEMORY {
            self.failing.remove(&network);
            return None;
        }
        let slowed = failing.failures >= FAILURES_FREE && !self.good.contains(&credential);
        slowed.then(|| failing.turn.clone())
    }

    fn succeeded(&mut self, credential: u64) {
        if !self.good.insert(credential) {
            return;
        }
        self.good_since.push_back(credential);
        if self.good_since.len() > GOOD_MAX
            && let Some(first) = self.good_since.pop_front()
        {
            self.good.remove(&first);
        }
    }

    fn failed(&mut self, credential: u64, network: Network, now: Instant) {
        if self.good.remove(&credential) {
            self.good_since.retain(|good| *good != credential);
        }
        if self.failing.len() >= ADDRESSES_MAX && !self.failing.contains_key(&network) {
            let longest_ago = self.failing.iter().min_by_key(|(_, failing)| failing.last).map(|(network, _)| *network);
            longest_ago.map(|network| self.failing.remove(&network));
        }
        let turn = || Arc::new(Turn::new(now));
        let failing = self.failing.entry(network).or_insert_with(|| Failing { failures: 0, last: now, turn: turn() });
        failing.failures = failing.failures.saturating_add(1);
        failing.last = now;
    }
}

impl Turn {
    fn new(now: Instant) -> Self {
        Self { first: Semaphore::new(1), waiting: Semaphore::new(WAITING_MAX), next: Mutex::new(now) }
    }

    async fn wait(&self) -> Result<()> {
        let full = |_| {
            let message =
                "authentication from your address keeps failing and too many callers are waiting: try again later";
            MeshError::new(ErrorCode::GatewayFull, message)
        };
        let _waiting = self.waiting.try_acquire().map_err(full)?;
        let _first =
            self.first.acquire().await.map_err(|_| MeshError::internal("the queue of an address was closed"))?;
        let next = *self.next.lock();
        sleep_until(next).await;
        *self.next.lock() = Instant::now() + PAUSE;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]

    use greylag_protocol::principal::{Principal, PrincipalKind};

    use super::*;

    fn shown<'a>(authorization: &'a str, from: &str) -> Presented<'a> {
        Presented { authorization: Some(authorization), from: from.parse().unwrap(), certificate: None }
    }

    fn good() -> Result<Principal> {
        Ok(Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec![], attributes: BTreeMap::new() })
    }

    fn bad() -> Result<Principal> {
        Err(MeshError::new(ErrorCode::Unauthenticated, "no"))
    }

    /// Returns how long a check had to wait.
    async fn check(attempts: &Attempts, presented: Presented<'_>, result: Result<Principal>) -> Duration {
        let began = Instant::now();
        let attempt = attempts.begin(&presented).await.unwrap();
        let waited = began.elapsed();
        attempt.end(&result);
        waited
    }

    #[tokio::test(start_paused = true)]
    async fn who_keeps_failing_is_slowed_down_and_locks_nobody_out() {
        let attempts = Attempts::default();
        let (guesser, office) = ("10.0.0.1", "10.0.0.1");
        check(&attempts, shown("known", office), good()).await;
        for guess in 0..FAILURES_FREE {
            assert_eq!(check(&attempts, shown(&guess.to_string(), guesser), bad()).await, Duration::ZERO);
        }
        let began = Instant::now();
        for guess in 0..100 {
            check(&attempts, shown(&format!("more {guess}"), guesser), bad()).await;
        }
        assert!(began.elapsed() >= 99 * PAUSE, "{:?}", began.elapsed());
        // Same address: known credentials do not wait; a new one waits once and is then known.
        assert_eq!(check(&attempts, shown("known", office), good()).await, Duration::ZERO);
        assert!(check(&attempts, shown("new", office), good()).await <= 2 * PAUSE);
        assert_eq!(check(&attempts, shown("new", office), good()).await, Duration::ZERO);
        // Other addresses are not affected.
        assert_eq!(check(&attempts, shown("other", "10.0.0.2"), bad()).await, Duration::ZERO);
        // A credential that is no longer valid is delayed like others.
        check(&attempts, shown("known", office), bad()).await;
        check(&attempts, shown("x", office), bad()).await;
        assert!(check(&attempts, shown("known", office), bad()).await > Duration::ZERO);
        tokio::time::advance(MEMORY).await;
        assert_eq!(check(&attempts, shown("later", guesser), bad()).await, Duration::ZERO);
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut state = State::default();
        let now = Instant::now();
        for n in 0..2 * ADDRESSES_MAX as u32 {
            state.failed(
                1,
                Network::of_client(std::net::Ipv4Addr::from_bits(n).into()),
                now + Duration::from_millis(n.into()),
            );
            state.succeeded(n.into());
        }
        assert_eq!(
            (state.failing.len(), state.good.len(), state.good_since.len()),
            (ADDRESSES_MAX, GOOD_MAX, GOOD_MAX)
        );
    }
}
