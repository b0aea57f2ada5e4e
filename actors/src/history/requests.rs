//! Who has asked for which tables: the readers in `system.relations`, and the statements on which changed policies are
//! tried. A decision depends on principal, action and tables, so one record an hour stands for all that are alike.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use greylag_protocol::{
    QueryId,
    claims::Claims,
    messages::{
        control::{Action, TableName},
        history::HistoryKind,
    },
    principal::{Principal, attribute},
    statement::Session,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Journal, Record, statements::cut_text};
use crate::ports::planner::References;

const PERIOD_MS: u64 = 3_600_000;
/// Different requests in one period; further ones are not recorded.
const REQUESTS_MAX: usize = 5_000;
const STATEMENT_CHARS_MAX: usize = 500;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RequestRecord {
    pub at_unix_ms: u64,
    pub query: QueryId,
    /// Without what names its credential.
    pub principal: Principal,
    pub action: Action,
    pub tables: Vec<TableName>,
    pub origin: String,
    pub claims: Claims,
    /// Without its values.
    pub statement: String,
    pub permitted: bool,
}

impl Record for RequestRecord {
    const KIND: HistoryKind = HistoryKind::Requests;

    fn get_unix_ms(&self) -> u64 {
        self.at_unix_ms
    }
}

impl RequestRecord {
    /// Equal for requests that are alike.
    pub fn hash_request(&self) -> u64 {
        hash_request(&self.principal, self.action, &self.tables, &self.origin).finish()
    }
}

pub struct Requests {
    journal: Arc<Journal>,
    /// The current period, and the hashes of what has been recorded in it.
    noted: Mutex<(u64, BTreeSet<u64>)>,
}

impl Requests {
    pub fn new(journal: Arc<Journal>) -> Self {
        Self { journal, noted: Mutex::default() }
    }

    pub fn note(&self, query: QueryId, session: &Session, references: &References, permitted: bool, at_unix_ms: u64) {
        let (action, tables) = (references.statement.action(), &references.tables);
        if tables.is_empty() || !self.journal.is_on() {
            return;
        }
        let mut hasher = hash_request(&session.principal, action, tables, &session.gateway);
        permitted.hash(&mut hasher);
        if !self.is_new(hasher.finish(), at_unix_ms / PERIOD_MS) {
            return;
        }
        let mut principal = session.principal.clone();
        principal.attributes.retain(|name, _| !names_credential(name));
        self.journal.add(Arc::new(RequestRecord {
            at_unix_ms,
            query,
            principal,
            action,
            tables: tables.clone(),
            origin: session.gateway.to_string(),
            claims: session.claims.clone(),
            statement: cut_text(references.statement.redacted(), STATEMENT_CHARS_MAX).to_owned(),
            permitted,
        }));
    }

    fn is_new(&self, hash: u64, period: u64) -> bool {
        let mut noted = self.noted.lock();
        if noted.0 != period {
            *noted = (period, BTreeSet::new());
        }
        noted.1.len() < REQUESTS_MAX && noted.1.insert(hash)
    }
}

fn names_credential(name: &str) -> bool {
    [attribute::CREDENTIAL, attribute::MADE_WITH].contains(&name)
}

fn hash_request(principal: &Principal, action: Action, tables: &[TableName], origin: &str) -> DefaultHasher {
    let mut hasher = DefaultHasher::new();
    (&principal.id, principal.kind as u8, &principal.roles, action as u8, tables, origin).hash(&mut hasher);
    principal.attributes.iter().filter(|(name, _)| !names_credential(name)).for_each(|pair| pair.hash(&mut hasher));
    hasher
}
