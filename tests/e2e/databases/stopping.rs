//! An edge gets SIGTERM while a statement runs in its database, and the way there has become slow.

use std::{fs, time::Duration};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::{ask_mariadb, health::serve_source, proxy::Proxy, restricted_edge::run_psql, run_mariadb, url};
use crate::operations::wait_until;

/// Far longer than an edge takes to stop if it waits for nothing.
const SLOW: Duration = Duration::from_millis(300);
const NEVER: Duration = Duration::from_secs(3600);
const SLEEPING: &str = "FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '%endless%'";
const CREATE_SLEEPER: &str = "CREATE OR REPLACE VIEW endless AS SELECT 1 AS n FROM pg_sleep(600)";

/// Reads the view `endless`, and stops the edge once the database computes it. Returns the edge's log.
async fn stop_edge(kind: &str, url: &str, delay: Duration, is_running: impl FnMut() -> bool) -> anyhow::Result<String> {
    let (dir, proxy) = (tempfile::tempdir()?, Proxy::start(url).await?);
    let file = dir.path().join("url");
    fs::write(&file, url.replace(&proxy.server, &format!("127.0.0.1:{}", proxy.port)))?;
    let (mesh, mut edge) = serve_source(dir.path(), kind, &format!("url: 'file:{}'", file.display())).await?;
    let connection = mesh.connection(0).await?;
    let reading = tokio::spawn(async move { connection.query("SELECT n FROM endless").await });
    wait_until(is_running);
    proxy.delay_new_connections(delay);
    kill(Pid::from_raw(edge.pid().unwrap().cast_signed()), Signal::SIGTERM)?;
    // The statement would take all of the grace period, which a second signal ends.
    wait_until(|| fs::read_to_string(edge.log_file()).is_ok_and(|log| log.contains("waiting for running statements")));
    kill(Pid::from_raw(edge.pid().unwrap().cast_signed()), Signal::SIGTERM)?;
    wait_until(|| edge.ended().is_some());
    reading.abort();
    Ok(fs::read_to_string(edge.log_file())?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_edge_waits_until_the_pooler_has_forwarded_its_cancel() -> anyhow::Result<()> {
    let (direct, pooler) = (url("GREYLAG_TEST_POSTGRES_URL")?, url("GREYLAG_TEST_PGBOUNCER_URL")?);
    run_psql(&direct, CREATE_SLEEPER);
    let is_running = || !run_psql(&direct, &format!("SELECT 1 {SLEEPING}")).is_empty();
    stop_edge("postgres", &pooler, SLOW, is_running).await?;
    assert!(!is_running());
    run_psql(&pooler, "DROP VIEW endless");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_edge_kills_what_mysql_would_go_on_computing() -> anyhow::Result<()> {
    let mysql = url("GREYLAG_TEST_MYSQL_URL")?;
    let view = "CREATE OR REPLACE VIEW endless AS SELECT GET_LOCK('endless', 0) + BENCHMARK(1e12, RAND()) AS n;";
    run_mariadb(&mysql, view)?;
    let is_running = || ask_mariadb(&mysql, "SELECT IS_FREE_LOCK('endless')").unwrap() == "0\n";
    stop_edge("mysql", &mysql, SLOW, is_running).await?;
    wait_until(|| !is_running());
    run_mariadb(&mysql, "DROP VIEW endless;")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_does_not_answer_does_not_keep_an_edge_from_stopping() -> anyhow::Result<()> {
    let direct = url("GREYLAG_TEST_POSTGRES_URL")?;
    run_psql(&direct, CREATE_SLEEPER);
    let is_running = || !run_psql(&direct, &format!("SELECT 1 {SLEEPING}")).is_empty();
    let log = stop_edge("postgres", &direct, NEVER, is_running).await?;
    assert!(log.contains("a source has not stopped a statement within 5 s"), "{log}");
    run_psql(&direct, &format!("SELECT pg_terminate_backend(pid) {SLEEPING}; DROP VIEW endless"));
    Ok(())
}
