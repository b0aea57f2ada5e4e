//! What the steps of a statement have found so far. The pipeline owns it, and lends each step the parts that it needs,
//! so nothing here is locked. It moves with the statement when that changes its threads.

use std::sync::Arc;

use greylag_cluster::environment::Cores;
use greylag_protocol::{MeshError, dialect::Translation};

use super::{
    partial::Omissions,
    pins::Pins,
    pool::PoolChoice,
    prepared::{Authorized, Prepared},
    restart::Restarts,
    state::Query,
};
use crate::{audit::UnderWay, ports::planner::ParsedStatement, result_cache::Miss};

pub(super) struct Progress {
    /// The cores that the steps run on.
    pub cores: Cores,
    /// Where the statement goes on, if it has been interrupted for more cores.
    pub postponed: Option<Postponed>,
    /// The statement's entry among the running ones of the audit log.
    pub under_way: Option<Arc<UnderWay>>,
    /// The plan that a description has left. Its versions are not pinned yet.
    pub described: Option<Prepared>,
    /// Set once a statement of another dialect has been translated.
    pub translation: Option<Arc<Translation>>,
    /// Set once the text has been parsed.
    pub statement: Option<Arc<dyn ParsedStatement>>,
    pub pins: Pins,
    pub pool: PoolChoice,
    pub omissions: Omissions,
    /// Set if the result is to be kept in the result cache.
    pub miss: Option<Miss>,
    pub restarts: Restarts,
}

/// A step that needs more cores than the statement had.
pub(super) enum Postponed {
    Planning(Authorized),
    Execution(Prepared),
}

impl Progress {
    pub(super) fn new(query: &Query, cores: Cores, described: Option<Prepared>) -> Self {
        Self {
            cores,
            postponed: None,
            under_way: None,
            statement: described.as_ref().map(|described| described.references.statement.clone()),
            described,
            translation: None,
            pins: Pins::default(),
            pool: PoolChoice::begin(query),
            omissions: Omissions::default(),
            miss: None,
            restarts: Restarts::after(query.resumes_after()),
        }
    }

    /// Makes an error point into the text that the client has `written`, which has no translation and no view's query.
    pub(super) fn relocate(&self, error: MeshError, written: &str) -> MeshError {
        match &self.statement {
            Some(statement) => error.relocate(statement.text(), written),
            None => error,
        }
    }
}
