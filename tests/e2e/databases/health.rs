//! The status of a source follows its database without any query, and so do its credentials. The source has one
//! connection, at an edge that may serve any source and do nothing else.

use std::{fs, path::Path, time::Instant};

use greylag_node::demo::{Databases, DemoMesh, NodeProcess, first_integer, texts};
use greylag_tests::binary;

use super::{proxy::Proxy, restricted_edge::run_psql, run_mariadb, url};
use crate::membership::{at, joiner, token_with};

/// Starts a node and an edge, and declares the source `db`.
pub async fn serve_source(dir: &Path, kind: &str, options: &str) -> anyhow::Result<(DemoMesh, NodeProcess)> {
    let (mut mesh, _) = DemoMesh::start_of(dir, 1, &Databases::default(), &binary()).await?;
    let mut edge =
        NodeProcess::prepare(joiner(&mesh, dir, "far", &token_with(&mesh, &["--role", "edge"]))?, &binary())?;
    edge.start()?;
    let (file, options) = (dir.join("source.yaml"), format!("{{ connections_max: 1, {options} }}"));
    fs::write(
        &file,
        format!("kind: Source\nname: db\nconnector: {kind}\noptions: {options}\nlabels: {{ node: far }}"),
    )?;
    at(&mesh, &["apply", "-f", &file.to_string_lossy()]);
    wait_status(&mut mesh, "ready", "").await?;
    Ok((mesh, edge))
}

async fn wait_status(mesh: &mut DemoMesh, status: &str, error: &str) -> anyhow::Result<()> {
    let started = Instant::now();
    let sql =
        format!("SELECT 1 FROM system.sources WHERE status = '{status}' AND coalesce(error, '') LIKE '%{error}%'");
    mesh.wait_rows(&sql).await?;
    println!("{status} after {:?}", started.elapsed());
    Ok(())
}

async fn read_probe(mesh: &DemoMesh) -> anyhow::Result<Option<i64>> {
    Ok(first_integer(&mesh.connection(0).await?.query("SELECT n FROM db.probe").await?))
}

/// Loses the database, then rotates the password of the account `rotated`, and then the CA.
async fn lose_and_rotate(kind: &str, variable: &str, set_password: impl Fn(&str)) -> anyhow::Result<()> {
    let (dir, mut proxy) = (tempfile::tempdir()?, Proxy::start(&url(&format!("{variable}_URL"))?).await?);
    let (password, ca, right_ca) =
        (dir.path().join("password"), dir.path().join("ca"), url(&format!("{variable}_CA"))?);
    set_password("first");
    fs::write(&password, "first\n")?;
    fs::copy(&right_ca, &ca)?;
    let options = format!(
        "host: 127.0.0.1, port: {}, database: greylag_test, user: rotated, password: 'file:{}', tls_ca: '{}'",
        proxy.port,
        password.display(),
        ca.display()
    );
    let (mut mesh, _edge) = serve_source(dir.path(), kind, &options).await?;

    proxy.close().await;
    wait_status(&mut mesh, "unreachable", "GL3002").await?;
    proxy.reopen().await?;
    wait_status(&mut mesh, "ready", "").await?;
    mesh.wait_rows("SELECT 1 FROM system.events WHERE event = 'source recovered'").await?;

    set_password("second");
    proxy.reopen().await?;
    wait_status(&mut mesh, "unreachable", "GL3003").await?;
    read_probe(&mesh).await.unwrap_err();
    fs::write(&password, "second\n")?;
    assert_eq!(read_probe(&mesh).await?, Some(1));

    fs::copy(url("GREYLAG_TEST_PGBOUNCER_CA")?, &ca)?;
    proxy.reopen().await?;
    wait_status(&mut mesh, "unreachable", "certificate").await?;
    fs::copy(&right_ca, &ca)?;
    assert_eq!(read_probe(&mesh).await?, Some(1));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_is_lost_recovers_and_gets_new_credentials() -> anyhow::Result<()> {
    let admin = url("GREYLAG_TEST_POSTGRES_ADMIN_URL")?;
    let clean = "DROP VIEW IF EXISTS probe; DROP ROLE IF EXISTS rotated;";
    let create = "CREATE ROLE rotated LOGIN; CREATE VIEW probe AS SELECT 1 n; GRANT SELECT ON probe TO rotated";
    run_psql(&admin, &format!("{clean} {create}"));
    let set = |password: &str| drop(run_psql(&admin, &format!("ALTER ROLE rotated PASSWORD '{password}'")));
    lose_and_rotate("postgres", "GREYLAG_TEST_POSTGRES", set).await?;
    run_psql(&admin, clean);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_is_lost_recovers_and_gets_new_credentials() -> anyhow::Result<()> {
    let admin = url("GREYLAG_TEST_MYSQL_ADMIN_URL")?;
    let clean = "DROP TABLE IF EXISTS probe; DROP USER IF EXISTS rotated;";
    let create = "CREATE USER rotated; CREATE TABLE probe AS SELECT 1 n; GRANT SELECT ON probe TO rotated;";
    run_mariadb(&admin, &format!("{clean} {create}"))?;
    let set = |password: &str| run_mariadb(&admin, &format!("ALTER USER rotated IDENTIFIED BY '{password}';")).unwrap();
    lose_and_rotate("mysql", "GREYLAG_TEST_MYSQL", set).await?;
    run_mariadb(&admin, clean)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_source_stays_ready_and_takes_a_new_url_after_its_statement() -> anyhow::Result<()> {
    let (dir, old, new) =
        (tempfile::tempdir()?, url("GREYLAG_TEST_POSTGRES_URL")?, url("GREYLAG_TEST_POSTGRES_ADMIN_URL")?);
    // Longer than a ping may take.
    let views = "CREATE OR REPLACE VIEW slow_account AS SELECT current_user::text AS name FROM pg_sleep(6); \
        CREATE OR REPLACE VIEW own_account AS SELECT current_user::text AS name";
    run_psql(&old, views);
    let file = dir.path().join("url");
    fs::write(&file, &old)?;
    let (mut mesh, _edge) = serve_source(dir.path(), "postgres", &format!("url: 'file:{}'", file.display())).await?;
    let lost = "SELECT count(*) FROM system.events WHERE event = 'source lost'";
    let lost_at_start = first_integer(&mesh.wait_rows(lost).await?);
    let connection = mesh.connection(0).await?;
    let slow = tokio::spawn(async move { connection.query("SELECT name FROM slow_account").await });
    let sleeping = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query LIKE '%slow_account%'";
    while !slow.is_finished() && run_psql(&old, sleeping).is_empty() {}
    fs::write(&file, new)?;
    assert_eq!(texts(&slow.await??, 0)?, ["greylag"]);
    mesh.wait_rows("SELECT name FROM own_account WHERE name = 'postgres'").await?;
    assert_eq!(first_integer(&mesh.wait_rows(lost).await?), lost_at_start);
    run_psql(&old, "DROP VIEW slow_account, own_account");
    Ok(())
}
