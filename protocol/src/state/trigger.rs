//! Triggers, and the outbox of each: what has fired and was not delivered yet.
//!
//! INVARIANT: a firing enters the log in the same command as the mark that keeps it from being found again, and leaves
//! it only after its receiver has accepted it. It contains no rows and no memory's text.

use serde::{Deserialize, Serialize};

use super::ControlState;
use crate::principal::Principal;

/// Firings in one outbox. While it is full, the condition is not checked.
pub const PENDING_MAX: usize = 50;
const SUBJECT_PREFIX: &str = "trigger ";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    pub name: String,
    pub condition: Condition,
    /// Whose rights and memories the condition has. `None`: the scheduler's.
    pub principal: Option<Principal>,
    pub every_ms: u64,
    pub url: String,
    /// A reference to the key that signs.
    pub secret: String,
    pub tls_ca: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// A query returns rows, and others than the last time.
    Rows { sql: String },
    /// A new memory has at least this score, in thousandths.
    Similar { text: String, threshold: u32 },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    /// A keyed digest of the last rows, or the `created` of the last memory that was looked at.
    pub mark: u64,
    /// When the last complete check began; 0 if another is due at once.
    pub checked_unix_ms: u64,
    /// The oldest first.
    pub pending: Vec<Firing>,
    pub delivered: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Firing {
    /// The same in each attempt, so that receivers can tell repetitions.
    pub id: String,
    pub at_unix_ms: u64,
    /// JSON.
    pub body: String,
}

/// The key of its schedule and outbox. Those of tables have dots, which a trigger's name has not.
pub fn name_trigger_subject(name: &str) -> String {
    format!("{SUBJECT_PREFIX}{name}")
}

impl ControlState {
    pub fn find_trigger(&self, subject: &str) -> Option<(&Trigger, &Outbox)> {
        Some((&self.triggers.get(subject.strip_prefix(SUBJECT_PREFIX)?)?.value, self.outboxes.get(subject)?))
    }
}
