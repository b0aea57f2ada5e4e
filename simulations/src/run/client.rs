//! Runs one statement as a client would: at one node, and at the next if that one is lost or can run none. A resumable
//! result continues after the rows that have arrived.

use std::{rc::Rc, sync::Arc, time::Duration};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::TryStreamExt;
use greylag_actors::Node;
use greylag_client::serves_nobody;
use greylag_protocol::{
    MeshError, QueryId, Result,
    partial::{find_position, list_missing},
    principal::Principal,
    resume::content,
    statement::{Session, SessionOptions},
};
use parking_lot::Mutex;

use super::context::{Run, Served, limit_time};
use crate::{model::GATEWAY, outcome::coverage, topology::Statement, world::machine::Machine};

const TIMEOUT: Duration = Duration::from_secs(20);
/// A statement that has not ended after this long hangs.
const HANG_MS: u64 = 30_000;
const GATEWAYS_MAX: usize = 3;

#[derive(Debug, Clone, Default)]
pub struct Habits {
    pub options: SessionOptions,
    /// The client goes away after this long.
    pub patience_ms: Option<u64>,
}

pub enum End {
    Complete,
    Failed(MeshError),
    Abandoned,
    Hung,
}

pub struct Reply {
    pub batches: Vec<RecordBatch>,
    pub end: End,
    pub nodes: Vec<String>,
    pub served: Vec<Served>,
    /// The label of a partial result.
    pub missing: Vec<String>,
}

/// Outlives a node that crashes.
type Inbox = Arc<Mutex<Option<Received>>>;

struct Received {
    query: QueryId,
    schema: SchemaRef,
    batches: Vec<RecordBatch>,
}

pub fn open_session(principal: Principal, options: SessionOptions) -> Session {
    Session { principal, client: None, gateway: GATEWAY.into(), options, claims: Default::default() }
}

pub async fn send_statement(run: &Run, statement: &Statement, habits: Habits, gateways: &[Rc<Machine>]) -> Reply {
    let lose = |message| End::Failed(MeshError::peer_unreachable(message));
    let mut reply = Reply {
        batches: Vec::new(),
        end: lose("no node accepts connections"),
        nodes: Vec::new(),
        served: Vec::new(),
        missing: Vec::new(),
    };
    let mut session = open_session(
        statement.principal.clone(),
        SessionOptions { timeout: Some(TIMEOUT), partial_results: statement.partial_results, ..habits.options },
    );
    for machine in gateways.iter().filter(|machine| machine.is_running()).take(GATEWAYS_MAX) {
        let (inbox, life) = (Inbox::default(), machine.life.get());
        let reading = machine.call(|node| read_rows(node, session.clone(), statement.sql.clone(), inbox.clone()));
        reply.end = match limit_time(habits.patience_ms.unwrap_or(HANG_MS), reading).await {
            Some(Some(read)) => read.map_or_else(End::Failed, |()| End::Complete),
            Some(None) => lose("the connection was lost"),
            None if habits.patience_ms.is_some() => End::Abandoned,
            None => End::Hung,
        };
        if matches!(reply.end, End::Complete) && !reply.batches.is_empty() {
            run.cover(coverage::RESULT_RESUMED, 1);
        }
        reply.nodes.push(machine.spec.name.clone());
        if let Some(Received { query, schema, batches }) = inbox.lock().take() {
            if reply.batches.is_empty() {
                reply.missing = list_missing(&schema).into_iter().map(str::to_owned).collect();
            }
            reply.served.extend((!batches.is_empty()).then_some(Served { query, machine: machine.index, life }));
            for batch in batches {
                session.options.resume = find_position(&schema, session.options.resume);
                session.options.resume.extend(batch.num_rows(), content(&batch));
                reply.batches.push(batch);
            }
        }
        let may_continue = reply.batches.is_empty() || session.options.resumable;
        if !may_continue || !matches!(&reply.end, End::Failed(error) if serves_nobody(error.code)) {
            break;
        }
    }
    reply
}

async fn read_rows(node: Arc<Node>, session: Session, sql: String, inbox: Inbox) -> Result<()> {
    let mut running = node.statements().execute(&session, &sql, None).await?;
    *inbox.lock() = Some(Received { query: running.query, schema: running.schema, batches: Vec::new() });
    while let Some(batch) = running.batches.try_next().await? {
        if let Some(received) = &mut *inbox.lock() {
            received.batches.push(batch);
        }
    }
    Ok(())
}
