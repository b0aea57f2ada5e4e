//! The statements of this node that the keeper has to know of. They outlive any connection to a keeper.

use std::{collections::BTreeMap, time::Duration};

use greylag_protocol::state::is_within_pool;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::{
    core::{Claim, Verdict},
    keeper::{Answer, Notice},
};

#[derive(Default)]
pub struct Claims(Mutex<State>);

#[derive(Default)]
struct State {
    open: BTreeMap<u64, Open>,
    issued: u64,
    /// The way to the current keeper. A keeper that takes nothing from it is soon lost.
    outbox: Option<mpsc::UnboundedSender<Notice>>,
    /// Whether the statements that wait have been sent to the current keeper.
    is_asking: bool,
}

struct Open {
    claim: Claim,
    /// The process id of the client's connection, if its gateway keeps connections.
    connection: Option<i32>,
    /// The verdict is `None` until a keeper has answered.
    verdict: watch::Sender<Option<Verdict>>,
}

impl State {
    fn send(&self, notice: Notice) {
        if let Some(outbox) = &self.outbox {
            // The next connection begins with all that is open.
            let _ = outbox.send(notice);
        }
    }
}

impl Claims {
    /// Returns the ticket of a new claim, and the verdicts on it.
    pub fn open(&self, claim: Claim, connection: Option<i32>) -> (u64, watch::Receiver<Option<Verdict>>) {
        let (verdict, verdicts) = watch::channel(None);
        let mut state = self.0.lock();
        state.issued += 1;
        let ticket = state.issued;
        if state.is_asking {
            state.send(Notice::Enter { ticket, claim: claim.clone() });
        }
        state.open.insert(ticket, Open { claim, connection, verdict });
        (ticket, verdicts)
    }

    /// Returns whether a statement of this connection has a place in a pool, or in one within it.
    pub fn holds_place(&self, connection: i32, pool: &str) -> bool {
        let state = self.0.lock();
        let mut own = state.open.values().filter(|open| open.connection == Some(connection));
        own.any(|open| is_within_pool(&open.claim.pool, pool) && *open.verdict.borrow() == Some(Verdict::Admitted))
    }

    pub fn close(&self, ticket: u64) {
        let mut state = self.0.lock();
        state.open.remove(&ticket);
        state.send(Notice::Leave { ticket });
    }

    pub fn charge(&self, used: BTreeMap<String, Duration>) {
        if !used.is_empty() {
            self.0.lock().send(Notice::Charge(used));
        }
    }

    pub fn is_connected(&self) -> bool {
        self.0.lock().outbox.as_ref().is_some_and(|outbox| !outbox.is_closed())
    }

    /// Returns the notices for a new keeper. They begin with the statements that run.
    pub fn connect(&self) -> mpsc::UnboundedReceiver<Notice> {
        let (outbox, notices) = mpsc::unbounded_channel();
        let mut state = self.0.lock();
        state.outbox = Some(outbox);
        state.is_asking = false;
        for (ticket, open) in &state.open {
            if *open.verdict.borrow() == Some(Verdict::Admitted) {
                state.send(Notice::Resume { ticket: *ticket, pool: open.claim.pool.clone() });
            }
        }
        notices
    }

    /// Sends the statements that wait to the current keeper, and all that come later.
    pub fn begin_asking(&self) {
        let mut state = self.0.lock();
        state.is_asking = true;
        for (ticket, open) in &state.open {
            if matches!(*open.verdict.borrow(), None | Some(Verdict::Queued)) {
                state.send(Notice::Enter { ticket: *ticket, claim: open.claim.clone() });
            }
        }
    }

    pub fn accept(&self, Answer { ticket, verdict }: Answer) {
        if let Some(open) = self.0.lock().open.get(&ticket) {
            open.verdict.send_replace(Some(verdict));
        }
    }
}
