//! A client that inserts into two tables of its own, if the topology has a writable source. A single statement is repeated
//! at other nodes with the same id, as a Flight SQL client does. A transaction stays at one node.

use std::{cell::RefCell, sync::Arc};

use futures::TryStreamExt;
use greylag_actors::Node;
use greylag_protocol::{
    ErrorCode, MeshError, Result,
    name::TableName,
    state::{ControlState, MAIN_SCHEMA},
    statement::{Session, SessionOptions},
    workspace::Workspace,
};
use rand::Rng;
use uuid::Uuid;

use super::{
    client::open_session,
    context::{Abort, Run, limit_time, pause},
};
use crate::{
    invariants::{
        Check,
        written_once::{check_acknowledged, check_settled, check_tables},
    },
    outcome::{Finding, coverage},
    schedule::derive_generator,
    topology::make_administrator,
    world::source::SimSource,
};

const TABLES: [&str; 2] = ["simulation_first", "simulation_second"];
const THINK_MS_MAX: u64 = 2_000;
/// The client goes on to another node after this long, while the first one may still commit.
const PATIENCE_MS: u64 = 10_000;
const GATEWAYS_MAX: usize = 3;

pub struct Inserter<'a> {
    run: &'a Run,
    store: Arc<SimSource>,
    acknowledged: RefCell<Vec<i64>>,
}

impl<'a> Inserter<'a> {
    pub async fn create_tables(run: &'a Run) -> Option<Self> {
        let state = run.get_state();
        let store = run.world.sources.values().find(|source| state.is_writable(source.spec.name.as_str()))?.clone();
        let inserter = Self { run, store, acknowledged: RefCell::default() };
        let statements = TABLES.map(|table| format!("CREATE TABLE {} (n bigint)", inserter.quote_table(table)));
        match inserter.send_transaction(statements.into()).await {
            Ok(()) => return Some(inserter),
            // A mesh that is upgraded during the run begins below the level of writes.
            Err(error) if error.code == ErrorCode::LevelTooLow => {}
            Err(error) => {
                let text = format!("writes are not checked, because one fails even without faults: {error}");
                run.outcome.borrow_mut().findings.push(Finding { text, ..Finding::default() });
            }
        }
        None
    }

    pub async fn keep_inserting(&self) -> Result<(), Abort> {
        let mut random = derive_generator(self.run.job.seed, "inserter");
        let mut number = 0;
        while self.run.has_load.get() {
            let statements = TABLES.map(|table| format!("INSERT INTO {} VALUES ({number})", self.quote_table(table)));
            let outcome = match statements {
                [first, _] if number % 2 == 0 => self.send_statement(first, Uuid::from_u128(random.random())).await,
                both => self.send_transaction(both.into()).await,
            };
            if outcome.is_ok() {
                self.acknowledged.borrow_mut().push(number);
                self.run.cover(coverage::WRITE_COMMITTED, 1);
            }
            self.check_each_node(|_, visible, _| check_tables(visible))?;
            number += 1;
            pause(random.random_range(1..THINK_MS_MAX)).await;
        }
        Ok(())
    }

    pub async fn check_healed(&self, limit_ms: u64) -> Check {
        let check = |state: &ControlState, visible: [&[i64]; 2], latest: [&[i64]; 2]| {
            check_tables(visible)?;
            check_acknowledged(&self.acknowledged.borrow(), visible[0])?;
            check_settled(state.written.pending.len(), visible, latest)
        };
        self.run.await_check(limit_ms, || self.check_each_node(check)).await
    }

    /// Passes on each node's state, the values that it shows of both tables, and those that the tables have.
    fn check_each_node(&self, check: impl Fn(&ControlState, [&[i64]; 2], [&[i64]; 2]) -> Check) -> Check {
        let written = self.store.written.lock();
        for machine in self.run.machines.iter().filter(|machine| machine.spec.serves_clients()) {
            let Some(state) = machine.inspect(|node| node.ctx().mesh.state()) else { continue };
            let folders = TABLES.map(|table| {
                let relation = state.written.relations.get(&self.name_table(table).to_string());
                relation.and_then(|relation| relation.find_folder()).unwrap_or_default()
            });
            let find_run = |folder: &str| state.written.folders.get(folder).map_or(0, |known| known.run);
            let visible = folders.map(|folder| written.list_values(folder, find_run(folder)));
            check(&state, visible, folders.map(|folder| written.list_values(folder, u64::MAX)))?;
        }
        Ok(())
    }

    async fn send_statement(&self, sql: String, id: Uuid) -> Result<()> {
        let mut outcome = Err(report_lost());
        for _ in 0..GATEWAYS_MAX {
            outcome = self
                .call_node(SessionOptions { write_id: Some(id), ..SessionOptions::default() }, vec![sql.clone()])
                .await;
            if outcome.is_ok() {
                break;
            }
        }
        outcome
    }

    async fn send_transaction(&self, statements: Vec<String>) -> Result<()> {
        self.call_node(
            SessionOptions { workspace: Workspace::open(Arc::default()), ..SessionOptions::default() },
            statements,
        )
        .await
    }

    async fn call_node(&self, options: SessionOptions, statements: Vec<String>) -> Result<()> {
        let session = open_session(make_administrator(), options);
        let machine =
            self.run.shuffle_gateways().into_iter().find(|machine| machine.is_running()).ok_or_else(report_lost)?;
        let writing = machine.call(|node| write_and_commit(node, session, statements));
        limit_time(PATIENCE_MS, writing).await.flatten().unwrap_or_else(|| Err(report_lost()))
    }

    fn name_table(&self, table: &str) -> TableName {
        TableName { source: self.store.spec.name.to_string(), schema: MAIN_SCHEMA.to_owned(), table: table.to_owned() }
    }

    fn quote_table(&self, table: &str) -> String {
        format!("\"{}\".{table}", self.store.spec.name)
    }
}

async fn write_and_commit(node: Arc<Node>, session: Session, statements: Vec<String>) -> Result<()> {
    for sql in statements {
        node.statements().execute(&session, &sql, None).await?.batches.try_collect::<Vec<_>>().await?;
    }
    if session.options.workspace.is_open() { node.statements().commit_writes(&session).await } else { Ok(()) }
}

fn report_lost() -> MeshError {
    MeshError::peer_unreachable("the connection was lost")
}
