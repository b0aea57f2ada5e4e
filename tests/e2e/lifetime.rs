//! What a mesh survives, with real processes and the command line: a CA rotation under load, the loss of every disk
//! after a snapshot was saved, and voters that leave. Also the limits of a join token's roles, and the versions of
//! registers.

use std::{
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use greylag_config::NodeConfig;
use greylag_node::{
    admin_token::ADMIN_TOKEN_FILE,
    demo::{Databases, DemoMesh, NodeProcess, first_integer, free_port, texts},
};
use greylag_protocol::{
    state::Resource,
    statement::{AdminCall, AdminReply},
};
use greylag_tests::{Stage, binary, greylag, stderr_of_failure, stdout_of};
use tokio::{net::TcpStream, task::JoinSet};

use crate::membership::{at, joiner, mesh, refused, token_with};

const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(50);
/// A statement that reads from every source.
const SQL: &str = "SELECT count(*) FROM lineitem JOIN orders ON l_orderkey = o_orderkey JOIN nation ON n_nationkey = 1";
const RUNS_MIN: u64 = 5;

/// Returns the address of a node's gateway once it listens. A node is `up`, takes roles and may vote before that.
async fn await_gateway(node: &mut NodeProcess) -> anyhow::Result<String> {
    let (address, began) = (node.config.flight.listen.context("no gateway")?, Instant::now());
    while TcpStream::connect(address).await.is_err() {
        if let Some(why) = node.ended() {
            anyhow::bail!(why);
        }
        anyhow::ensure!(began.elapsed() < PATIENCE, "the gateway of `{}` does not open", node.config.name);
        tokio::time::sleep(LOOK).await;
    }
    Ok(address.to_string())
}

/// Repeats a statement at one gateway until `stop` is set, but at least [`RUNS_MIN`] times, every other time on a new
/// connection. Returns the number of runs.
async fn keep_querying(gateway: String, bearer: String, expected: i64, stop: Arc<AtomicBool>) -> anyhow::Result<u64> {
    let options = greylag_protocol::statement::SessionOptions::default();
    let connect = || greylag_node::cli::Connection::with_options(&gateway, &bearer, options.clone());
    let (mut connection, mut runs) = (connect().await?, 0);
    while runs < RUNS_MIN || !stop.load(Ordering::Relaxed) {
        if runs % 2 == 0 {
            connection = connect().await.with_context(|| format!("{gateway}, after {runs} runs"))?;
        }
        let rows = connection.query(SQL).await.with_context(|| format!("{gateway}, after {runs} runs"))?;
        anyhow::ensure!(first_integer(&rows) == Some(expected), "{gateway}: wrong result after {runs} runs");
        runs += 1;
    }
    Ok(runs)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authority_takes_over_twice_and_no_statement_at_any_gateway_fails() -> anyhow::Result<()> {
    let mut stage = Stage::set(&Databases::default()).await?;
    let old_token = token_with(&stage.mesh, &["--uses", "5"]);
    let expected = first_integer(&stage.mesh.connection(0).await?.query(SQL).await?).context("no count")?;
    let (bearer, stop, mut clients) = (stage.mesh.token()?, Arc::new(AtomicBool::new(false)), JoinSet::new());
    for index in 0..3 {
        clients.spawn(keep_querying(stage.mesh.gateway(index)?, bearer.clone(), expected, stop.clone()));
    }
    let rotate = ["ca", "rotate", "--overlap-secs", "3"];
    assert!(at(&stage.mesh, &rotate).contains("a new CA signs certificates"));
    let gateway = stage.mesh.gateway(0)?;
    let again = || greylag(&[&rotate[..], &["--server", &gateway, "--token", &bearer]].concat());
    assert!(stderr_of_failure(&again()).contains("GL4014"), "a rotation is in progress");
    // The next rotation can begin once every member has a certificate of the new CA and the former one is no longer
    // trusted.
    let began = Instant::now();
    while !again().status.success() {
        anyhow::ensure!(began.elapsed() < PATIENCE, "the first rotation does not end");
        anyhow::ensure!(clients.try_join_next().is_none(), "a statement has failed");
        tokio::time::sleep(LOOK).await;
    }
    println!("rotation_ended_ms={}", began.elapsed().as_millis());
    let fresh = joiner(&stage.mesh, stage.dir.path(), "fresh", &token_with(&stage.mesh, &[]))?;
    let mut fresh = NodeProcess::prepare(fresh, &binary())?;
    fresh.start()?;
    let joined = "SELECT 1 FROM system.roles r JOIN system.nodes n ON n.id = r.node \
                  WHERE n.name = 'fresh' AND n.status = 'up' AND r.role = 'coordinator' AND r.held";
    stage.mesh.wait_rows(joined).await?;
    // The new node serves the same data through its own gateway.
    let gateway = fresh.config.flight.listen.context("no gateway")?.to_string();
    stage.mesh.processes.push(fresh);
    stage.mesh.wait_rows_at(3, SQL).await?;
    let answer = greylag(&["sql", "-c", SQL, "--format", "csv", "--server", &gateway, "--token", &bearer]);
    assert!(stdout_of(&answer).lines().any(|line| line == expected.to_string()));
    // The token pins a certificate authority that was replaced twice, so no node can prove that it belongs to it.
    let late = refused(joiner(&stage.mesh, stage.dir.path(), "late", &old_token)?);
    assert!(late.contains("GL4002") || late.contains("GL4004"), "{late}");

    stop.store(true, Ordering::Relaxed);
    let mut counts = Vec::new();
    while let Some(runs) = clients.join_next().await {
        counts.push(runs??);
    }
    println!("statements at each gateway: {counts:?}");
    anyhow::ensure!(counts.len() == 3, "a client has ended early: {counts:?}");
    Ok(())
}

/// The state that `snapshot restore` must bring back, as shown by SQL and the command line.
async fn reported(mesh: &DemoMesh) -> anyhow::Result<Vec<String>> {
    let connection = mesh.connection(0).await?;
    let sources = "SELECT name || ' ' || kind || ' ' || CAST(version AS VARCHAR) || ' ' || options || ' ' || labels \
                   FROM system.sources ORDER BY name";
    let mut reported = texts(&connection.query(sources).await?, 0)?;
    reported.push(at(mesh, &["register", "get", "motto"]));
    reported.push(at(mesh, &["register", "get", "flights"]));
    let AdminReply::Tokens(tokens) = connection.admin(&AdminCall::ListJoinTokens).await? else {
        anyhow::bail!("unexpected reply")
    };
    reported.extend(tokens.iter().map(|token| format!("{token:?}")));
    reported.push(format!("{:?}", first_integer(&connection.query(SQL).await?)));
    Ok(reported)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mesh_whose_disks_are_all_lost_is_restored_from_a_snapshot() -> anyhow::Result<()> {
    let mut stage = Stage::set(&Databases::default()).await?;
    at(&stage.mesh, &["register", "set", "motto", "geese fly far"]);
    at(&stage.mesh, &["register", "add", "flights", "41"]);
    at(&stage.mesh, &["register", "add", "flights"]);
    let join = token_with(&stage.mesh, &["--uses", "3"]);
    let (before, bearer) = (reported(&stage.mesh).await?, stage.mesh.token()?);
    let (file, name) = (stage.dir.path().join("saved"), stage.dir.path().join("saved").to_string_lossy().into_owned());
    assert!(at(&stage.mesh, &["snapshot", "save", &name]).contains("3 sources, 3 members"));
    let again = greylag(&["snapshot", "save", &name, "--server", &stage.mesh.gateway(0)?, "--token", &bearer]);
    assert!(stderr_of_failure(&again).contains("saved"), "an existing file is not overwritten");
    {
        use std::os::unix::fs::PermissionsExt;
        assert_eq!(std::fs::metadata(&file)?.permissions().mode() & 0o777, 0o600);
    }
    check_encrypted_backup(&stage.mesh, stage.dir.path())?;
    for process in &mut stage.mesh.processes {
        process.kill()?;
        std::fs::remove_dir_all(&process.config.data_dir)?;
    }

    let data_dir = stage.dir.path().join("reborn");
    let restore = |dir: &Path| greylag(&["snapshot", "restore", &name, "--data-dir", &dir.to_string_lossy()]);
    assert!(stdout_of(&restore(&data_dir)).contains("with 3 sources is restored"));
    assert!(!restore(&data_dir).status.success(), "the data directory is no longer empty");
    let first = NodeConfig {
        name: "reborn".into(),
        mesh: "demo".into(),
        data_dir,
        listen: ([127, 0, 0, 1], free_port()?).into(),
        flight: SocketAddr::from(([127, 0, 0, 1], free_port()?)).into(),
        ..NodeConfig::default()
    };
    let mut mesh = DemoMesh { processes: vec![NodeProcess::prepare(first, &binary())?] };
    mesh.processes[0].start()?;
    mesh.wait_up(1).await?;
    mesh.wait_rows(SQL).await?;
    assert_eq!(reported(&mesh).await?, before);
    // Bearer tokens issued before are invalid, because some may have been revoked since the snapshot. Join tokens stay
    // valid.
    let requested = greylag(&["sql", "-c", "SELECT 1", "--server", &mesh.gateway(0)?, "--token", &bearer]);
    assert!(stderr_of_failure(&requested).contains("GL2001"));
    let mut second = NodeProcess::prepare(joiner(&mesh, stage.dir.path(), "second", &join)?, &binary())?;
    second.start()?;
    let ids = "SELECT CAST(id AS VARCHAR) FROM system.nodes WHERE name = 'second' AND status = 'up'";
    assert_eq!(texts(&mesh.wait_rows(ids).await?, 0)?, ["n5"], "node ids are never reused");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_does_nothing_but_what_its_token_allows() -> anyhow::Result<()> {
    let mut stage = Stage::set(&Databases::default()).await?;
    let token = token_with(&stage.mesh, &["--role", "edge:shop"]);
    let mut limited = NodeProcess::prepare(joiner(&stage.mesh, stage.dir.path(), "limited", &token)?, &binary())?;
    limited.start()?;
    let gateway = await_gateway(&mut limited).await?;
    let up = "SELECT CAST(id AS VARCHAR) FROM system.nodes WHERE name = 'limited' AND status = 'up'";
    let id = texts(&stage.mesh.wait_rows(up).await?, 0)?.remove(0);
    // Every source requests as many edges as there are nodes, and two of the other three nodes are drained.
    let connection = stage.mesh.connection(0).await?;
    for placed in &mut stage.placed {
        placed.spec.replicas = 4;
        connection.admin(&AdminCall::put(Resource::Source(placed.spec.clone()))).await?;
    }
    let held = format!("SELECT role FROM system.roles WHERE node = '{id}' AND held ORDER BY role");
    assert_eq!(texts(&stage.mesh.wait_rows(&held).await?, 0)?, ["edge/shop"]);
    let others = "SELECT CAST(id AS VARCHAR) FROM system.nodes WHERE name IN ('node2', 'node3') ORDER BY name";
    for other in texts(&connection.query(others).await?, 0)? {
        assert_eq!(at(&stage.mesh, &["node", "drain", &other]).trim(), format!("drained {other}"));
    }
    assert_eq!(texts(&connection.query(&held).await?, 0)?, ["edge/shop"]);
    let votes = format!("SELECT 1 FROM system.nodes WHERE id = '{id}' AND NOT voter");
    assert_eq!(connection.query(&votes).await?.iter().map(|batch| batch.num_rows()).sum::<usize>(), 1);
    assert!(first_integer(&connection.query("SELECT count(*) FROM orders").await?) > Some(0));
    // Its gateway rejects every client, and other nodes do not send clients to it.
    assert_eq!(
        texts(
            &connection.query(&format!("SELECT coalesce(gateway, '') FROM system.nodes WHERE id = '{id}'")).await?,
            0
        )?,
        [""]
    );
    let bearer = stage.mesh.token()?;
    let options = greylag_protocol::statement::SessionOptions::default();
    let connection = greylag_node::cli::Connection::with_options(&gateway, &bearer, options).await;
    let connection = connection.with_context(|| limited.ended().unwrap_or_else(|| "it runs".into()))?;
    assert_eq!(connection.query("SELECT 1").await.unwrap_err().code, greylag_protocol::ErrorCode::ShuttingDown);
    assert!(!limited.config.data_dir.join(ADMIN_TOKEN_FILE).exists(), "it does not have the CA key");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn who_votes_later_writes_its_admin_token_then() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut mesh = mesh(dir.path()).await?;
    let mut fourth = NodeProcess::prepare(joiner(&mesh, dir.path(), "fourth", &token_with(&mesh, &[]))?, &binary())?;
    fourth.start()?;
    let gateway = await_gateway(&mut fourth).await?;
    mesh.wait_rows("SELECT 1 FROM system.nodes WHERE name = 'fourth' AND status = 'up' AND NOT voter").await?;
    let file = fourth.config.data_dir.join(ADMIN_TOKEN_FILE);
    assert!(!file.exists());
    // A voter is removed, and the node that does not vote yet replaces it.
    let leaving = "SELECT CAST(id AS VARCHAR) FROM system.nodes WHERE name = 'node3'";
    let id = texts(&mesh.wait_rows(leaving).await?, 0)?.remove(0);
    at(&mesh, &["node", "remove", &id]);
    mesh.processes.truncate(2);
    mesh.wait_rows("SELECT 1 FROM system.nodes WHERE name = 'fourth' AND voter").await?;
    let began = Instant::now();
    while !file.exists() {
        anyhow::ensure!(began.elapsed() < PATIENCE, "the new voter did not write an admin token");
        tokio::time::sleep(LOOK).await;
    }
    // The token is valid for administrative calls at the node's own gateway.
    let target = ["--server", gateway.as_str(), "--data-dir", &fourth.config.data_dir.to_string_lossy()];
    assert_eq!(stdout_of(&greylag(&[&["register", "add", "seen"][..], &target].concat())), "1\t1\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn registers_are_one_for_all_gateways() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh = mesh(dir.path()).await?;
    let bearer = mesh.token()?;
    let gateways = [0, 1, 2].map(|index| mesh.gateway(index).unwrap());
    let run = |index: usize, what: &[&str]| {
        greylag(&[&["register"], what, &["--server", &gateways[index], "--token", &bearer]].concat())
    };
    let said = |index: usize, what: &[&str]| stdout_of(&run(index, what));
    assert!(!run(0, &["get", "motto"]).status.success(), "the register does not exist yet");
    assert_eq!(said(0, &["cas", "motto", "fly", "--version", "0"]), "fly\t1\n");
    assert!(stderr_of_failure(&run(1, &["cas", "motto", "swim", "--version", "0"])).contains("GL4008"));
    assert_eq!(said(1, &["cas", "motto", "fly far", "--value-is", "fly"]), "fly far\t2\n");
    for index in 0..3 {
        assert_eq!(said(index, &["get", "motto"]), "fly far\t2\n", "a write is visible at every gateway at once");
    }
    // Concurrent additions at all gateways: none is lost, and none is applied twice.
    let counting: Vec<_> = (0..12)
        .map(|n| {
            let (gateway, bearer) = (gateways[n % 3].clone(), bearer.clone());
            std::thread::spawn(move || {
                stdout_of(&greylag(&["register", "add", "flights", "5", "--server", &gateway, "--token", &bearer]))
            })
        })
        .collect();
    counting.into_iter().for_each(|thread| drop(thread.join().unwrap()));
    assert!(said(2, &["get", "flights"]).starts_with("60\t"));
    assert!(said(0, &["add", "flights", "-61"]).starts_with("-1\t"));
    assert_eq!(said(1, &["remove", "motto"]), "removed\n");
    assert!(!run(2, &["get", "motto"]).status.success());
    let reader = at(&mesh, &["token", "bearer", "reader"]).trim().to_owned();
    let denied = greylag(&["register", "set", "motto", "no", "--server", &gateways[0], "--token", &reader]);
    assert!(stderr_of_failure(&denied).contains("GL2003"));
    Ok(())
}

fn check_encrypted_backup(mesh: &DemoMesh, dir: &Path) -> anyhow::Result<()> {
    let [file, key, data_dir] = ["encrypted", "key", "decrypted"].map(|name| dir.join(name).display().to_string());
    let option = format!("--backup-key=file:{key}");
    let restore = ["snapshot", "restore", &file, "--data-dir", &data_dir, &option];
    std::fs::write(&key, "a key of sixteen\n")?;
    at(mesh, &["snapshot", "save", &file, &option]);
    assert!(!String::from_utf8_lossy(&std::fs::read(&file)?).contains("permit"));
    assert!(stderr_of_failure(&greylag(&restore[..5])).contains("is encrypted"));
    assert!(stdout_of(&greylag(&restore)).contains("with 3 sources is restored"));
    std::fs::write(&key, "short")?;
    assert!(stderr_of_failure(&greylag(&restore)).contains("at least 16 bytes"));
    Ok(())
}
