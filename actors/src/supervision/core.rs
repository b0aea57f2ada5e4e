//! The decisions of a supervisor: for its children and one event, which children to start, stop or wait for. Pure: time
//! and randomness are arguments.
//!
//! INVARIANT: with rest-for-one, a child is started only while all children added before it run (or have ended for
//! good), and is stopped only once all children added after it are down.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use super::spec::{Budget, Restart, Strategy};
use crate::supervision::tree::ActorState;

/// Numbered in the order in which children were added.
pub(super) type ChildId = u64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Event {
    Added {
        child: ChildId,
        restart: Restart,
    },
    Started {
        child: ChildId,
    },
    StartFailed {
        child: ChildId,
        reason: String,
    },
    /// A running child has ended. `failure` is `None` if it was stopped or stopped by itself.
    Ended {
        child: ChildId,
        failure: Option<String>,
    },
    /// The back-off of this turn has ended.
    Waited {
        child: ChildId,
        turn: u64,
    },
    /// The time limit for stopping in this turn has passed.
    Overdue {
        child: ChildId,
        turn: u64,
    },
    Remove {
        child: ChildId,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Effect {
    Start(ChildId),
    /// Stop the child, and send `Overdue` with this turn if it has not ended in time.
    Stop(ChildId, u64),
    Kill(ChildId),
    /// Send `Waited` with this turn after this time.
    Wait(ChildId, u64, Duration),
    Show(ChildId, ActorState),
    /// The child will be restarted.
    Again(ChildId),
    Failed(ChildId, String),
    /// The child has ended and is removed.
    Forget(ChildId),
    /// The restart budget is exceeded: the supervisor fails.
    Melt(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Waits for its turn to start.
    Waiting,
    Starting,
    Running,
    /// Still running; will be stopped when the children after it are down.
    Condemned,
    Stopping,
    BackingOff,
    /// Ended for good, unless removed and added again.
    Ended,
}

#[derive(Debug)]
struct Child {
    restart: Restart,
    phase: Phase,
    /// Whether to remove the child once it is down.
    unwanted: bool,
    /// Consecutive failures.
    streak: u32,
    running_since: Duration,
    turn: u64,
}

#[derive(Debug)]
pub(super) struct Core {
    strategy: Strategy,
    budget: Budget,
    children: BTreeMap<ChildId, Child>,
    /// Times of the restarts within the window.
    restarts: VecDeque<Duration>,
    molten: bool,
}

impl Core {
    pub(super) fn new(strategy: Strategy, budget: Budget) -> Self {
        Self { strategy, budget, children: BTreeMap::new(), restarts: VecDeque::new(), molten: false }
    }

    /// `now` is measured from any fixed point; `jitter` is any number.
    pub(super) fn step(&mut self, now: Duration, jitter: u64, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.molten {
            return effects;
        }
        self.apply(now, jitter, event, &mut effects);
        if !self.molten {
            self.stop_condemned(&mut effects);
            self.start_waiting(&mut effects);
        }
        effects
    }

    fn apply(&mut self, now: Duration, jitter: u64, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Added { child, restart } => self.add(child, restart),
            Event::Started { child } => self.started(now, child, effects),
            Event::StartFailed { child, reason } => self.start_failed(now, jitter, child, reason, effects),
            Event::Ended { child, failure } => match self.phase(child) {
                Some(Phase::Running) => self.lapse(now, jitter, child, failure, effects),
                Some(Phase::Condemned | Phase::Stopping) => self.down(child, effects),
                _ => {}
            },
            Event::Waited { child, turn } => {
                if let Some(c) = self.children.get_mut(&child)
                    && c.phase == Phase::BackingOff
                    && c.turn == turn
                {
                    c.phase = Phase::Waiting;
                }
            }
            Event::Overdue { child, turn } => {
                if self.children.get(&child).is_some_and(|c| c.phase == Phase::Stopping && c.turn == turn) {
                    effects.push(Effect::Kill(child));
                }
            }
            Event::Remove { child } => self.remove(child, effects),
        }
    }

    fn phase(&self, child: ChildId) -> Option<Phase> {
        self.children.get(&child).map(|c| c.phase)
    }

    fn add(&mut self, child: ChildId, restart: Restart) {
        let fresh = Child {
            restart,
            phase: Phase::Waiting,
            unwanted: false,
            streak: 0,
            running_since: Duration::ZERO,
            turn: 0,
        };
        self.children.insert(child, fresh);
    }

    fn started(&mut self, now: Duration, child: ChildId, effects: &mut Vec<Effect>) {
        let Some(c) = self.children.get_mut(&child) else { return };
        match c.phase {
            Phase::Starting => {
                c.phase = Phase::Running;
                c.running_since = now;
                effects.push(Effect::Show(child, ActorState::Running));
            }
            // The start completed while it was being cancelled.
            Phase::Stopping => effects.push(Effect::Stop(child, c.turn)),
            _ => {}
        }
    }

    fn start_failed(&mut self, now: Duration, jitter: u64, child: ChildId, reason: String, effects: &mut Vec<Effect>) {
        let Some(c) = self.children.get(&child) else { return };
        match c.phase {
            Phase::Starting => self.lapse(now, jitter, child, Some(reason), effects),
            Phase::Condemned | Phase::Stopping => self.down(child, effects),
            _ => {}
        }
    }

    /// Handles the unexpected end of a child, or one after which it is not restarted.
    fn lapse(
        &mut self,
        now: Duration,
        jitter: u64,
        child: ChildId,
        failure: Option<String>,
        effects: &mut Vec<Effect>,
    ) {
        let Some(c) = self.children.get_mut(&child) else { return };
        let restart = match c.restart {
            Restart::Permanent => true,
            Restart::Transient => failure.is_some(),
            Restart::Temporary => false,
        };
        if let Some(reason) = &failure {
            effects.push(Effect::Failed(child, reason.clone()));
        }
        if !restart {
            if c.restart == Restart::Temporary {
                self.forget(child, effects);
            } else {
                c.phase = Phase::Ended;
                effects.push(Effect::Show(child, ActorState::Stopped));
            }
            return;
        }
        // A child that ran for at least the longest back-off starts with a clean record.
        if c.phase == Phase::Running && now.saturating_sub(c.running_since) >= self.budget.backoff.max {
            c.streak = 0;
        }
        c.streak = c.streak.saturating_add(1);
        let wait = self.budget.backoff.jittered(c.streak, jitter);
        if self.spend(now) {
            self.molten = true;
            let cause = failure.unwrap_or_else(|| "it stopped".to_owned());
            let window_ms = self.budget.window.as_millis();
            let count = self.restarts.len();
            effects.push(Effect::Melt(format!("{count} failures within {window_ms} ms, the last: {cause}")));
            return;
        }
        self.back_off(child, wait, effects);
        if self.strategy == Strategy::RestForOne {
            self.condemn_after(child, effects);
        }
    }

    /// Counts a restart. Returns true if the budget is exceeded.
    fn spend(&mut self, now: Duration) -> bool {
        let Some(max) = self.budget.restarts_max else { return false };
        self.restarts.push_back(now);
        while self.restarts.front().is_some_and(|at| now.saturating_sub(*at) > self.budget.window) {
            self.restarts.pop_front();
        }
        self.restarts.len() > max as usize
    }

    fn back_off(&mut self, child: ChildId, wait: Duration, effects: &mut Vec<Effect>) {
        let Some(c) = self.children.get_mut(&child) else { return };
        c.turn += 1;
        // First the state: `running` with one more restart would mean that the child is back.
        effects.push(Effect::Show(child, ActorState::BackingOff));
        effects.push(Effect::Again(child));
        if wait.is_zero() {
            c.phase = Phase::Waiting;
        } else {
            c.phase = Phase::BackingOff;
            effects.push(Effect::Wait(child, c.turn, wait));
        }
    }

    /// Marks all children added after the failed one for a restart.
    fn condemn_after(&mut self, child: ChildId, effects: &mut Vec<Effect>) {
        let mut gone = Vec::new();
        for (id, c) in self.children.range_mut(child + 1..) {
            match c.phase {
                Phase::Running | Phase::Starting => {
                    c.phase = Phase::Condemned;
                    c.unwanted |= c.restart == Restart::Temporary;
                }
                Phase::BackingOff => {
                    c.turn += 1;
                    c.phase = Phase::Waiting;
                }
                Phase::Waiting if c.restart == Restart::Temporary => gone.push(*id),
                _ => {}
            }
        }
        for id in gone {
            self.forget(id, effects);
        }
    }

    /// A child that was told to stop has ended.
    fn down(&mut self, child: ChildId, effects: &mut Vec<Effect>) {
        let Some(c) = self.children.get_mut(&child) else { return };
        if c.unwanted {
            self.forget(child, effects);
        } else {
            c.turn += 1;
            c.phase = Phase::Waiting;
            effects.push(Effect::Show(child, ActorState::Stopped));
            effects.push(Effect::Again(child));
        }
    }

    fn remove(&mut self, child: ChildId, effects: &mut Vec<Effect>) {
        let Some(c) = self.children.get_mut(&child) else { return };
        c.unwanted = true;
        match c.phase {
            Phase::Waiting | Phase::BackingOff | Phase::Ended => self.forget(child, effects),
            Phase::Starting | Phase::Running | Phase::Condemned => Self::stop(child, c, effects),
            Phase::Stopping => {}
        }
    }

    fn stop(child: ChildId, c: &mut Child, effects: &mut Vec<Effect>) {
        c.phase = Phase::Stopping;
        c.turn += 1;
        effects.push(Effect::Stop(child, c.turn));
    }

    fn forget(&mut self, child: ChildId, effects: &mut Vec<Effect>) {
        self.children.remove(&child);
        effects.push(Effect::Forget(child));
    }

    /// Stops one child at a time, the last added first.
    fn stop_condemned(&mut self, effects: &mut Vec<Effect>) {
        let last = self.children.iter_mut().rev().find(|(_, c)| matches!(c.phase, Phase::Condemned | Phase::Stopping));
        if let Some((id, c)) = last
            && c.phase == Phase::Condemned
        {
            Self::stop(*id, c, effects);
        }
    }

    fn start_waiting(&mut self, effects: &mut Vec<Effect>) {
        let ordered = self.strategy == Strategy::RestForOne;
        let stopping = |c: &Child| matches!(c.phase, Phase::Condemned | Phase::Stopping);
        if ordered && self.children.values().any(stopping) {
            return;
        }
        for (id, c) in &mut self.children {
            if c.phase == Phase::Waiting {
                c.phase = Phase::Starting;
                effects.push(Effect::Show(*id, ActorState::Starting));
                effects.push(Effect::Start(*id));
            }
            if ordered && !matches!(c.phase, Phase::Running | Phase::Ended) {
                return;
            }
        }
    }
}
