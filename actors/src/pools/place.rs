//! A statement's place in its pool: first in the queue, and then among those that run.

use std::time::Duration;

use greylag_protocol::{ErrorCode, MeshError, Result};
use tokio::{sync::watch, time::timeout};

use super::{
    NodePools,
    core::{Claim, Verdict},
    usage::CpuWatch,
};
use crate::limits::{bounds::Taken, shares::may_take};

/// A statement waits so long for the keeper's first answer before it gives up its thread.
const ANSWER_MAX: Duration = Duration::from_millis(100);

/// Dropping a place frees it.
pub struct Place {
    pools: NodePools,
    pool: String,
    /// A place has a ticket if the keeper counts it.
    ticket: Option<Ticket>,
    standing: Standing,
    cpu: Option<CpuWatch>,
}

struct Ticket {
    number: u64,
    verdicts: watch::Receiver<Option<Verdict>>,
}

enum Standing {
    Asking,
    Queued { _room: Taken },
    Running,
}

impl NodePools {
    /// Asks for a place, which may be one in the queue. GL5013 if the queue is full.
    ///
    /// No keeper is asked without a `counted_pool`, nor if a cursor of the same `connection` has a place there: its
    /// client would wait for itself.
    pub async fn take_place(&self, claim: Claim, counted_pool: Option<&str>, connection: Option<i32>) -> Result<Place> {
        let pool = claim.pool.clone();
        let has_place = |pool: &str| connection.is_some_and(|connection| self.claims.holds_place(connection, pool));
        let must_ask = counted_pool.is_some_and(|counted| !has_place(counted));
        let opened = must_ask.then(|| self.claims.open(claim, connection));
        let ticket = opened.map(|(number, verdicts)| Ticket { number, verdicts });
        let mut place = Place { pools: self.clone(), pool, ticket, standing: Standing::Asking, cpu: None };
        let verdict = timeout(ANSWER_MAX, place.await_verdict(|_| true)).await;
        place.follow(verdict.unwrap_or(Verdict::Queued))?;
        Ok(place)
    }
}

impl Place {
    pub fn get_pool(&self) -> &str {
        &self.pool
    }

    pub fn is_admitted(&self) -> bool {
        matches!(self.standing, Standing::Running)
    }

    /// Waits until the statement may run. GL5013 if a keeper that had not answered yet finds the queue full.
    pub async fn await_admission(&mut self) -> Result<()> {
        let verdict = self.await_verdict(|verdict| *verdict != Verdict::Queued).await;
        self.follow(verdict)
    }

    /// Charges the pool for what `clock` counts, until the place is freed.
    pub fn watch_cpu(&mut self, clock: impl Fn() -> Duration + Send + 'static) {
        self.cpu = Some(self.pools.watch_cpu(&self.pool, clock));
    }

    async fn await_verdict(&mut self, is_awaited: impl Fn(&Verdict) -> bool) -> Verdict {
        let Some(ticket) = &mut self.ticket else { return Verdict::Admitted };
        let awaited = ticket.verdicts.wait_for(|verdict| verdict.as_ref().is_some_and(&is_awaited)).await;
        // The sender lives as long as this place.
        awaited.ok().and_then(|verdict| verdict.clone()).unwrap_or(Verdict::Queued)
    }

    fn follow(&mut self, verdict: Verdict) -> Result<()> {
        let standing = match verdict {
            Verdict::Admitted => Ok(Standing::Running),
            Verdict::Queued => self.take_room(),
            Verdict::Rejected { pool, queue_max } => {
                Err(format!("the pool `{pool}` lets {queue_max} statements wait, and has no room for another"))
            }
        };
        let standing = standing.map_err(|message| {
            self.pools.usage.change(&self.pool, |counts| counts.rejected += 1);
            MeshError::new(ErrorCode::PoolFull, message)
        })?;
        self.set_standing(standing);
        Ok(())
    }

    /// One pool cannot take all the room that a coordinator has for statements that wait.
    fn take_room(&self) -> Result<Standing, String> {
        let waiting = &self.pools.waiting;
        let own = self.pools.usage.change(&self.pool, |counts| counts.queued);
        if !may_take(own, waiting.max().saturating_sub(waiting.used())) {
            waiting.refuse();
            let pool = &self.pool;
            return Err(format!("the pool `{pool}` has its share of this node's `limits.queue_statements_max`"));
        }
        Ok(Standing::Queued { _room: waiting.taken() })
    }

    fn set_standing(&mut self, standing: Standing) {
        let before = std::mem::replace(&mut self.standing, standing);
        self.pools.usage.change(&self.pool, |counts| {
            match before {
                Standing::Asking => {}
                Standing::Queued { .. } => counts.queued -= 1,
                Standing::Running => counts.running -= 1,
            }
            match self.standing {
                Standing::Asking => {}
                Standing::Queued { .. } => counts.queued += 1,
                Standing::Running => {
                    counts.running += 1;
                    counts.admitted += 1;
                }
            }
        });
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.cpu = None;
        self.set_standing(Standing::Asking);
        if let Some(ticket) = &self.ticket {
            // The keeper has to know what this statement has used before it admits the next one.
            self.pools.report_cpu();
            self.pools.claims.close(ticket.number);
        }
    }
}
