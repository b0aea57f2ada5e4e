//! Reports the refreshes of views and the checks of contracts as runs of OpenLineage.

use std::collections::BTreeSet;

use greylag_protocol::{
    MeshError,
    name::TableName,
    state::{ControlState, OpenRun, View},
};
use ring::digest::{SHA256, digest};
use uuid::Builder;

use super::core::{Job, list_upstream};
use crate::{
    NodeCtx,
    lineage::{LineageRun, Output, RunState},
};

pub(super) struct RunLineage {
    run: LineageRun,
    began_unix_ms: u64,
    /// A view that follows a table runs each second. Only its copies and the first of its failures are reported, each
    /// when it has ended.
    is_follower: bool,
    has_failed_before: bool,
}

impl RunLineage {
    /// Returns `None` if the run is not reported.
    pub(super) fn begin(ctx: &NodeCtx, subject: &str, open: OpenRun) -> Option<Self> {
        let state = ctx.mesh.state();
        let (kind, inputs, is_follower) = match Job::find(&state, subject).filter(|_| ctx.lineage.is_reported())? {
            Job::Refresh { view, .. } => ("REFRESH", list_read_tables(&state, view), view.find_follower().is_some()),
            Job::Check { contract } => ("CHECK", [contract.name.clone()].into(), false),
            Job::Trigger { .. } => return None,
        };
        // A node that takes the run over has to give it the same id.
        let digest = digest(&SHA256, format!("{} {subject} {}", ctx.mesh.id(), open.id).as_bytes());
        let id = Builder::from_random_bytes(*digest.as_ref().first_chunk()?).into_uuid();
        let run = LineageRun { id, job: subject.to_owned(), kind, inputs, output: None };
        if !is_follower && open.claims == 1 {
            ctx.lineage.report(&run, RunState::Started, open.began_unix_ms);
        }
        let last = state.schedules.get(subject).and_then(|schedule| schedule.last.as_ref());
        let has_failed_before = last.is_some_and(|last| last.error.is_some());
        Some(Self { run, began_unix_ms: open.began_unix_ms, is_follower, has_failed_before })
    }

    pub(super) fn end(mut self, ctx: &NodeCtx, output: Option<Output>, error: Option<&MeshError>) {
        if self.is_follower {
            if output.is_none() && (error.is_none() || self.has_failed_before) {
                return;
            }
            ctx.lineage.report(&self.run, RunState::Started, self.began_unix_ms);
        }
        self.run.output = output;
        let state = error.map_or(RunState::Completed, RunState::Failed);
        ctx.lineage.report(&self.run, state, ctx.environment.clock.unix_ms());
    }
}

/// Lists the stored tables of the upstream views, and the tables that the view reads beside those of these views.
fn list_read_tables(state: &ControlState, view: &View) -> BTreeSet<String> {
    let upstream: Vec<&View> =
        list_upstream(state, view).iter().filter_map(|upstream| state.find_materialized(upstream.subject)).collect();
    let is_behind =
        |table: &&TableName| upstream.iter().flat_map(|view| &view.query).any(|query| query.tables.contains(table));
    let own = view.query.iter().flat_map(|query| &query.tables).filter(|table| !is_behind(table)).cloned();
    own.chain(upstream.iter().filter_map(|view| view.name_storage())).map(|table| table.to_string()).collect()
}
