//! A language model behind an OpenAI-style endpoint: `repair` has it correct a statement, `ask` answer a question,
//! `embed` turn a memory into a vector.
//!
//! INVARIANT: the model learns of the mesh only through the tools, with its caller's session. What it writes is
//! untrusted text, which runs only as a query of that session, marked for the audit log.

mod ask;
mod chat;
mod embed;
mod redact;
mod repair;

use std::{collections::VecDeque, time::Duration};

use greylag_protocol::{ErrorCode, MeshError, Result, owner::Owner, principal::Principal};
use hyper::header::HeaderValue;
use parking_lot::Mutex;

pub(crate) use self::ask::ask;
use crate::outbound::Endpoint;

/// Paths below the endpoint's base URL.
pub const CHAT_PATH: &str = "/chat/completions";
pub const EMBEDDINGS_PATH: &str = "/embeddings";

pub struct ModelSettings {
    pub endpoint: Endpoint,
    pub name: String,
    pub key: Option<String>,
    /// Of one call, with its retries.
    pub timeout: Duration,
    /// Repairs and questions at the same time.
    pub tasks_max: usize,
    /// Calls for one question.
    pub steps_max: usize,
}

pub struct Model {
    settings: ModelSettings,
    authorization: Option<HeaderValue>,
    /// The owner of each running task.
    tasks: Mutex<Vec<Owner>>,
    corrections: Mutex<VecDeque<repair::Remembered>>,
}

/// A running repair or question.
struct Task<'a>(&'a Model, Owner);

impl Model {
    /// GL6001 for a key that cannot be sent.
    pub fn new(mut settings: ModelSettings) -> Result<Self> {
        let header = settings.key.take().map(|key| HeaderValue::try_from(format!("Bearer {}", key.trim()))).transpose();
        let mut authorization =
            header.map_err(|_| MeshError::invalid_config("`model.key` or `embeddings.key` is not plain text"))?;
        authorization.iter_mut().for_each(|header| header.set_sensitive(true));
        Ok(Self { settings, authorization, tasks: Mutex::default(), corrections: Mutex::default() })
    }

    /// GL5001 if all places are taken. No principal has more than half of them.
    fn begin_task(&self, principal: &Principal) -> Result<Task<'_>> {
        let (mut tasks, tasks_max) = (self.tasks.lock(), self.settings.tasks_max);
        let own = tasks.iter().filter(|owner| owner.is(principal)).count();
        if tasks.len() >= tasks_max || own >= tasks_max.div_ceil(2) {
            let message =
                format!("the model has {} tasks already, {own} of them yours (`model.tasks_max`)", tasks.len());
            return Err(MeshError::new(ErrorCode::QueueFull, message));
        }
        tasks.push(Owner::from(principal));
        Ok(Task(self, Owner::from(principal)))
    }
}

impl Drop for Task<'_> {
    fn drop(&mut self) {
        let mut tasks = self.0.tasks.lock();
        if let Some(at) = tasks.iter().position(|owner| *owner == self.1) {
            tasks.swap_remove(at);
        }
    }
}
