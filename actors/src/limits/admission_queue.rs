//! Admission queue: limits how many requests run and how many wait, and rejects the rest. The coordinator uses it for
//! statements, an edge for sub-queries.
//!
//! The most urgent waiting request is admitted first. Among equally urgent ones, tenants (organisations) take turns
//! according to their weights, then the principals of a tenant take turns, and the remaining order is by arrival.
//! A priority whose oldest request has waited for long takes turns with higher ones, so no request waits forever. No
//! principal can take all permits or the whole queue ([`may_take`]). An administrator without a reserved permit is
//! admitted even when all regular permits are taken.
//!
//! INVARIANT: at most `inside_max` permits exist at a time, plus [`RESERVED_MAX`] for administrators; a released permit
//! goes to the next request in this order that may take it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use greylag_protocol::principal::Priority;
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

pub use super::priorities::AGEING;
use super::{
    bounds::{Bound, Taken},
    fair_queue::FairQueue,
    priorities::{Backlog, order_backlogs},
    shares::may_take,
};

/// Additional permits for administrators, one each, so that they can inspect and intervene under full load.
pub const RESERVED_MAX: usize = 2;
/// Administrator requests that may wait although the queue is full.
pub const RESERVED_QUEUE_MAX: usize = 16;

/// A request for a permit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdmissionRequest {
    pub priority: Priority,
    /// Principals of one tenant share its turns.
    pub tenant: String,
    /// Turns of this tenant for each turn of a tenant with weight 1.
    pub weight: u32,
    /// The principal whose share the permit counts against. `None`: no share applies.
    pub principal: Option<String>,
    /// Whether the request may take a reserved permit.
    pub is_admin: bool,
}

impl Default for AdmissionRequest {
    fn default() -> Self {
        Self { priority: Priority::Normal, tenant: String::new(), weight: 1, principal: None, is_admin: false }
    }
}

impl AdmissionRequest {
    fn holder(&self) -> Option<Holder> {
        Some((self.tenant.clone(), self.principal.clone()?))
    }

    fn get_name(&self) -> &str {
        self.principal.as_deref().unwrap_or_default()
    }
}

/// Tenant and principal.
type Holder = (String, String);

/// The immediate result of a request.
#[derive(Debug)]
pub enum Entry {
    Admitted(Permit),
    /// Waits behind other requests for a permit.
    Queued(Queued),
    /// The queue is full, or the principal's share of it is.
    Refused,
}

/// Cheap to clone; all clones share one queue.
#[derive(Debug, Clone)]
pub struct AdmissionQueue {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    inside: Arc<Bound>,
    waiting: Arc<Bound>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// In order of arrival.
    waiters: BTreeMap<u64, Waiter>,
    /// One for each priority, the lowest first.
    classes: [Class; Priority::Critical as usize + 1],
    /// The waiters that may take a reserved permit.
    admins: BTreeSet<u64>,
    arrivals: u64,
    admissions: u64,
    /// Number of permits each principal holds.
    holds: BTreeMap<Holder, u64>,
    /// Administrators that hold a reserved permit.
    reserved: BTreeSet<Holder>,
}

/// The waiters of one priority.
#[derive(Debug, Default)]
struct Class {
    queue: FairQueue,
    /// The number of its last admission.
    served: u64,
}

/// Counts as waiting until dropped.
#[derive(Debug)]
struct Waiter {
    request: AdmissionRequest,
    holder: Option<Holder>,
    since: Instant,
    sender: oneshot::Sender<Permit>,
    _taken: Taken,
}

impl State {
    /// Lists the classes in which somebody waits, the next one first.
    fn order_classes(&self) -> Vec<usize> {
        let now = Instant::now();
        let describe = |(level, class): (usize, &Class)| {
            let oldest = self.waiters.get(&class.queue.find_oldest()?)?;
            Some(Backlog { level, waited: now.saturating_duration_since(oldest.since), served: class.served })
        };
        order_backlogs(self.classes.iter().enumerate().filter_map(describe).collect())
    }

    /// Whether the principal may take one of `free` permits.
    fn may_enter(&self, holder: Option<&Holder>, free: u64) -> bool {
        // A request without a principal has no share to exceed.
        may_take(holder.and_then(|holder| self.holds.get(holder).copied()).unwrap_or_default(), free)
    }

    /// Whether an administrator may take a reserved permit.
    fn may_help(&self, holder: Option<&Holder>) -> bool {
        holder.is_some_and(|holder| !self.reserved.contains(holder)) && self.reserved.len() < RESERVED_MAX
    }

    /// Whether the request may wait, given `free` places in the queue.
    fn may_wait(&self, request: &AdmissionRequest, free: u64) -> bool {
        let count = |name: &str| self.classes.iter().map(|class| class.queue.count_of(&request.tenant, name)).sum();
        let own: usize = request.principal.as_deref().map_or(0, count);
        may_take(own as u64, free) || request.is_admin && self.admins.len() < RESERVED_QUEUE_MAX
    }

    fn push(&mut self, waiter: Waiter) -> u64 {
        self.arrivals += 1;
        let (arrival, request) = (self.arrivals, &waiter.request);
        self.classes[request.priority as usize].queue.push(&request.tenant, request.get_name(), arrival);
        self.admins.extend(request.is_admin.then_some(arrival));
        self.waiters.insert(arrival, waiter);
        arrival
    }

    fn remove(&mut self, arrival: u64, takes_turn: bool) -> Option<Waiter> {
        let waiter = self.waiters.remove(&arrival)?;
        let (request, class) = (&waiter.request, &mut self.classes[waiter.request.priority as usize]);
        class.queue.remove(&request.tenant, request.get_name(), arrival, takes_turn.then_some(request.weight));
        if takes_turn {
            self.admissions += 1;
            class.served = self.admissions;
        }
        self.admins.remove(&arrival);
        Some(waiter)
    }

    /// Removes and returns the next request that may have a permit, and whether that permit is a reserved one.
    fn admit(&mut self, free: u64) -> Option<(Waiter, bool)> {
        let find_holder = |arrival: u64| self.waiters.get(&arrival).and_then(|waiter| waiter.holder.as_ref());
        let classes = if free == 0 || self.waiters.is_empty() { Vec::new() } else { self.order_classes() };
        let may_enter = |arrival| self.may_enter(find_holder(arrival), free);
        let usual = classes.into_iter().find_map(|class| self.classes[class].queue.find_next(may_enter));
        let (arrival, is_reserved) = match usual {
            Some(arrival) => (arrival, false),
            None => (self.admins.iter().copied().find(|arrival| self.may_help(find_holder(*arrival)))?, true),
        };
        Some((self.remove(arrival, !is_reserved)?, is_reserved))
    }

    fn leave(&mut self, permit: &Permit) {
        let Some(holder) = &permit.holder else { return };
        if permit.is_reserved {
            self.reserved.remove(holder);
        } else if let Some(holds) = self.holds.get_mut(holder) {
            *holds -= 1;
            if *holds == 0 {
                self.holds.remove(holder);
            }
        }
    }
}

impl Shared {
    fn free(&self) -> u64 {
        self.inside.max().saturating_sub(self.inside.used())
    }

    /// Issues a permit. The caller has checked that one is free.
    fn permit(self: &Arc<Self>, state: &mut State, holder: Option<Holder>, is_reserved: bool) -> Permit {
        match &holder {
            Some(holder) if is_reserved => drop(state.reserved.insert(holder.clone())),
            Some(holder) => *state.holds.entry(holder.clone()).or_default() += 1,
            None => {}
        }
        if !is_reserved {
            self.inside.take(1);
        }
        Permit { shared: self.clone(), holder, is_reserved }
    }
}

impl AdmissionQueue {
    /// `inside` limits the permits, `waiting` the queue.
    pub fn new(inside: Arc<Bound>, waiting: Arc<Bound>) -> Self {
        Self { shared: Arc::new(Shared { inside, waiting, state: Mutex::default() }) }
    }

    /// Requests a permit without priority, tenant or principal.
    pub fn enter(&self) -> Entry {
        self.enter_as(AdmissionRequest::default())
    }

    pub fn enter_as(&self, request: AdmissionRequest) -> Entry {
        let holder = request.holder();
        let mut state = self.shared.state.lock();
        if state.may_enter(holder.as_ref(), self.shared.free()) {
            return Entry::Admitted(self.shared.permit(&mut state, holder, false));
        }
        if request.is_admin && state.may_help(holder.as_ref()) {
            return Entry::Admitted(self.shared.permit(&mut state, holder, true));
        }
        let places = self.shared.waiting.max().saturating_sub(self.shared.waiting.used());
        if !state.may_wait(&request, places) {
            self.shared.waiting.refuse();
            return Entry::Refused;
        }
        let ((sender, receiver), taken) = (oneshot::channel(), self.shared.waiting.taken());
        let arrival = state.push(Waiter { request, holder, since: Instant::now(), sender, _taken: taken });
        Entry::Queued(Queued { receiver, position: Position { shared: self.shared.clone(), arrival } })
    }

    /// Number of permits in use and of waiting requests.
    pub fn load(&self) -> (usize, usize) {
        let state = self.shared.state.lock();
        (self.shared.inside.used() as usize + state.reserved.len(), state.waiters.len())
    }
}

/// Permission to run; dropping it releases it.
#[derive(Debug)]
pub struct Permit {
    shared: Arc<Shared>,
    holder: Option<Holder>,
    is_reserved: bool,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.leave(self);
        if !self.is_reserved {
            self.shared.inside.release(1);
        }
        let mut admitted = Vec::new();
        // One released permit can admit several requests, because it also raises the share each principal may take.
        while let Some((Waiter { holder, sender, .. }, is_reserved)) = state.admit(self.shared.free()) {
            let permit = self.shared.permit(&mut state, holder, is_reserved);
            admitted.push((sender, permit));
        }
        drop(state);
        // If a request was cancelled meanwhile, `send` returns its permit, and dropping that admits the next one.
        admitted.into_iter().for_each(|(sender, permit)| drop(sender.send(permit)));
    }
}

/// A queued request; dropping it leaves the queue.
#[derive(Debug)]
pub struct Queued {
    receiver: oneshot::Receiver<Permit>,
    position: Position,
}

impl Queued {
    /// Returns the permit when it is granted.
    pub async fn wait(mut self) -> Option<Permit> {
        (&mut self.receiver).await.ok()
    }

    pub fn position(&self) -> Position {
        self.position.clone()
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.position.shared.state.lock().remove(self.position.arrival, false);
    }
}

/// A request's position in the queue.
#[derive(Debug, Clone)]
pub struct Position {
    shared: Arc<Shared>,
    arrival: u64,
}

impl Position {
    /// Number of requests currently ahead of this one; `None` if it no longer waits.
    pub fn ahead(&self) -> Option<u32> {
        let state = self.shared.state.lock();
        let priority = state.waiters.get(&self.arrival)?.request.priority as usize;
        let queue = &state.classes[priority].queue;
        let own = queue.list_ranks().find(|(.., arrival)| *arrival == self.arrival)?;
        let before = state.order_classes().into_iter().take_while(|class| *class != priority);
        let more_urgent: usize = before.map(|class| state.classes[class].queue.count()).sum();
        let ahead = more_urgent + queue.list_ranks().filter(|rank| *rank < own).count();
        u32::try_from(ahead).ok()
    }
}

#[cfg(test)]
#[path = "admission_queue_test.rs"]
mod tests;
