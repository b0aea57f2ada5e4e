//! Statements whose stages run on the workers of real processes.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use arrow::array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use greylag_client::Connection;
use greylag_config::NodeConfig;
use greylag_node::{
    demo::{Databases, DemoMesh, PATIENCE, Placed, first_integer, list_explained, texts},
    tpch::{Reference, difference, queries, write_parquet},
};
use greylag_protocol::{
    ErrorCode, SourceName,
    principal::{Principal, PrincipalKind},
    state::{Budget, GovernanceSettings, Resource, SourceSpec},
    statement::{AdminCall, AdminReply, Distribution, SessionOptions, StageOutput},
};
use greylag_tests::{SCALE, binary, place_tpch};

/// Of the table `facts`: enough to be distributed without being asked.
const ROWS: i64 = 1_500_000;
const FILES: i64 = 6;
const GROUPS: &str = "SELECT kind, count(*), sum(id), max(secret) FROM facts GROUP BY kind";
/// Reading `facts` repays only two tasks, but this join repays one on each worker.
const JOINED: &str = "SELECT count(*), max(b.secret) FROM facts a JOIN facts b ON a.id = b.id";
/// Compares 20 billion pairs.
const ENDLESS: &str = "SELECT count(*) FROM facts a JOIN facts b ON a.kind = b.kind AND a.id + b.id < 0";
const BUSY: &str = "SELECT count(*) FROM system.bounds WHERE name = 'limits.worker_statements_max' AND used > 0";

/// Nodes that all have an edge of `lake`, with `facts(id, kind, secret)`.
async fn start_mesh(dir: &Path, nodes: usize, configure: impl Fn(&mut NodeConfig)) -> anyhow::Result<DemoMesh> {
    let lake = dir.join("lake");
    std::fs::create_dir(&lake)?;
    for file in 0..FILES {
        let ids = file * ROWS / FILES..(file + 1) * ROWS / FILES;
        let kind: ArrayRef = Arc::new(Int64Array::from_iter_values(ids.clone().map(|id| id % 100)));
        let secret: ArrayRef = Arc::new(StringArray::from_iter_values(ids.clone().map(|id| format!("secret{id:074}"))));
        let id: ArrayRef = Arc::new(Int64Array::from_iter_values(ids));
        let batch = RecordBatch::try_from_iter([("id", id), ("kind", kind), ("secret", secret)])?;
        write_parquet(&lake, &file.to_string(), &[batch])?;
    }
    let (mut mesh, _) = DemoMesh::start_configured(dir, nodes, &Databases::default(), &binary(), configure).await?;
    let (name, options) = (
        SourceName::new("lake")?,
        [("path".into(), lake.to_string_lossy().into()), ("table".into(), "facts".into())].into(),
    );
    let spec = SourceSpec { name, kind: "files".into(), options, labels: [].into(), replicas: nodes as u32 };
    mesh.apply(&[Placed { spec, tables: vec!["facts"] }]).await?;
    mesh.wait_workers().await?;
    Ok(mesh)
}

/// The nodes that have run tasks of a statement.
async fn list_workers(connection: &Connection, sql: &str) -> anyhow::Result<BTreeSet<String>> {
    let lines = list_explained(connection, &format!("EXPLAIN ANALYZE {sql}"), "worker").await?;
    Ok(lines.into_iter().map(|(_, node)| node).collect())
}

async fn await_count(connection: &Connection, sql: &str, count: i64) -> anyhow::Result<()> {
    let waiting = async {
        while first_integer(&connection.query(sql).await?) != Some(count) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    };
    tokio::time::timeout(PATIENCE, waiting).await.map_err(|_| anyhow::anyhow!("`{sql}` did not return {count}"))?
}

/// Of the statement that begins like this.
async fn count_restarts(connection: &Connection, beginning: &str) -> anyhow::Result<i64> {
    let sql = format!("SELECT max(restarts) FROM system.queries WHERE starts_with(sql, '{beginning}')");
    first_integer(&connection.query(&sql).await?).ok_or_else(|| anyhow::anyhow!("`{sql}` finds no statement"))
}

fn set_memory(config: &mut NodeConfig, bytes: u64) {
    (config.limits.query_memory_bytes_max, config.limits.node_memory_bytes_max) = (bytes, bytes);
}

async fn connect_analyst(mesh: &DemoMesh, policies: &[&str]) -> anyhow::Result<Connection> {
    let admin = mesh.connection(0).await?;
    for (at, text) in policies.iter().enumerate() {
        admin.admin(&AdminCall::put(Resource::Policy { id: format!("p{at}"), text: (*text).into() })).await?;
    }
    let roles = vec!["analyst".into()];
    let principal = Principal { id: "analyst".into(), kind: PrincipalKind::Service, roles, attributes: [].into() };
    let AdminReply::Token { token } = admin.admin(&AdminCall::IssueBearer { principal, ttl_secs: 600 }).await? else {
        anyhow::bail!("the server returned no token");
    };
    Ok(Connection::open(&mesh.gateway(0)?, &token).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn tpch_returns_the_same_rows_in_stages_also_through_a_restricted_edge() -> anyhow::Result<()> {
    let (dir, databases) = (tempfile::tempdir()?, Databases::default());
    let mut placed = place_tpch(dir.path(), &databases).await?;
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 3, &databases, &binary()).await?;
    let _edge = mesh.start_edge(&mut placed, "shop").await?;
    mesh.apply(&placed).await?;
    mesh.wait_workers().await?;
    let (reference, plain) = (Reference::new(SCALE)?, mesh.connect_distributing(0, Distribution::Always).await?);
    let options = SessionOptions { resumable: true, distribution: Distribution::Always, ..SessionOptions::default() };
    let resumable = Connection::with_options(&mesh.gateway(1)?, &mesh.token()?, options).await?;
    let options = SessionOptions {
        stage_output: StageOutput::Kept,
        distribution: Distribution::Always,
        ..SessionOptions::default()
    };
    let kept = Connection::with_options(&mesh.gateway(2)?, &mesh.token()?, options).await?;
    for query in queries() {
        let expected = reference.answer(query.sql).await?;
        for connection in [&plain, &resumable, &kept] {
            assert!(difference(&expected, &connection.query(query.sql).await?)?.is_none(), "query {}", query.number);
        }
        for connection in [&plain, &kept] {
            let lines = list_explained(connection, &format!("EXPLAIN {}", query.sql), "").await?;
            assert!(lines.iter().all(|(plan, _)| !plan.contains("would differ")), "query {}: {lines:?}", query.number);
        }
    }
    let join = "SELECT count(*) FROM lineitem JOIN orders ON l_orderkey = o_orderkey GROUP BY o_custkey";
    assert_eq!(list_workers(&plain, join).await?.len(), 3);
    assert!(list_workers(&mesh.connection(0).await?, join).await?.is_empty(), "a small statement has stages");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_statement_uses_the_workers_that_are_there() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut mesh = start_mesh(dir.path(), 3, |_| ()).await?;
    let (wide, alone) = (mesh.failover(0).await?, mesh.connect_distributing(0, Distribution::Never).await?);
    assert_eq!(list_workers(&wide, GROUPS).await?.len(), 2);
    assert_eq!(list_workers(&wide, JOINED).await?.len(), 3);
    assert!(list_workers(&alone, GROUPS).await?.is_empty());
    let expected = alone.query(GROUPS).await?;
    assert!(difference(&expected, &wide.query(GROUPS).await?)?.is_none());

    let keyed =
        "EXPLAIN ANALYZE SELECT count(*), max(b.secret) FROM facts a JOIN facts b ON b.id = a.id + 1 WHERE a.id < 10";
    let lines = list_explained(&wide, keyed, "").await?;
    assert!(lines.iter().any(|(plan, _)| plan.replace('\n', " ").contains(" 10 keys")), "{lines:?}");

    // Sums of floats differ between runs, so a resumable result of several batches comes from one node.
    for (groups, restarts) in [(100, 0), (20_000, 1)] {
        let floats =
            format!("SELECT id % {groups}, sum(CAST(kind AS double precision)), max(secret) FROM facts GROUP BY 1");
        assert!(difference(&alone.query(&floats).await?, &wide.query(&floats).await?)?.is_none());
        assert_eq!(count_restarts(&wide, &format!("SELECT id % {groups},")).await?, restarts, "{groups} groups");
    }

    let token = mesh.token()?;
    let target = ["--server", &mesh.gateway(0)?, "--token", &token];
    greylag_tests::stdout_of(&greylag_tests::greylag(&[&["node", "drain", "node3"], &target[..]].concat()));
    assert_eq!(list_workers(&wide, JOINED).await?.len(), 2);
    greylag_tests::stdout_of(&greylag_tests::greylag(&[&["node", "undrain", "node3"], &target[..]].concat()));
    mesh.wait_workers().await?;
    assert_eq!(list_workers(&wide, JOINED).await?.len(), 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn processor_time_is_no_more_than_the_processes_have_used_and_only_long_statements_keep_output()
-> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 3, |_| ()).await?;
    let connection = mesh.connection(0).await?;
    let read_used_ms = || mesh.processes.iter().filter_map(|node| node.read_processor_ticks()).sum::<u64>() as i64 * 10;
    let before = read_used_ms();
    // The nodes' threads outnumber the cores, so they wait for much of the time in which they are polled.
    connection.query("SELECT max(md5(md5(a.secret || b.secret))) FROM facts a JOIN facts b ON a.id = b.id").await?;
    let used_ms = read_used_ms() - before;
    let workers = "SELECT unnest(regexp_split_to_array(workers, '\"node\"')) AS worker FROM system.queries \
        WHERE starts_with(sql, 'SELECT max(md5')";
    let sum = format!("SELECT sum(substring(worker from 'cpu_ms\":([0-9]+)')::bigint) FROM ({workers}) t");
    let counted_ms = first_integer(&connection.query(&sum).await?).unwrap_or_default();
    assert!((used_ms / 4..used_ms + 60).contains(&counted_ms), "{counted_ms} of {used_ms} ms");

    let cores = std::thread::available_parallelism()?.get();
    // Each copy is estimated at over 30 MB, and a long statement has 512 MiB for each core.
    for (copies, limit, is_kept) in [(1, "", false), (cores * 3 * 18, "", true), (cores * 3 * 18, "LIMIT 5", false)] {
        let many = vec!["SELECT id, kind, secret FROM facts"; copies].join(" UNION ALL ");
        let sql = format!("EXPLAIN SELECT a.kind, a.secret FROM ({many}) a JOIN facts b ON a.id = b.id {limit}");
        let stages = list_explained(&connection, &sql, "stage").await?;
        assert!(
            !stages.is_empty() && stages.iter().all(|(plan, _)| plan.contains("output=kept") == is_kept),
            "{copies}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cancellation_and_budgets_reach_every_worker() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh =
        start_mesh(dir.path(), 3, |config| config.limits.worker_statements_max = u32::from(config.name != "node3"))
            .await?;
    let admin = mesh.connection(0).await?;
    assert_eq!(list_workers(&admin, JOINED).await?.len(), 2);
    await_count(&admin, BUSY, 0).await?;
    let endless = admin.stream(ENDLESS).await?;
    await_count(&admin, BUSY, 2).await?;
    // Full workers are left out, and nobody waits for them.
    assert_eq!(admin.query(GROUPS).await?.iter().map(RecordBatch::num_rows).sum::<usize>(), 100);
    drop(endless);
    await_count(&admin, BUSY, 0).await?;
    await_count(&admin, "SELECT count(*) FROM system.bounds WHERE name = 'query.ending_lanes_max' AND used > 0", 0)
        .await?;

    let reads = r#"permit (principal in Role::"analyst", action, resource);"#;
    let analyst = connect_analyst(&mesh, &[reads]).await?;
    analyst.query("SET greylag.distribution = 'always'").await?;
    // The estimate takes the condition for selective, and each worker reads less than the budget.
    let unselective =
        "SELECT count(DISTINCT kind) FROM facts WHERE id % 1000 <> 1 AND id % 1001 <> 1 AND secret LIKE '%0%'";
    for (rows_max, refusal) in [(ROWS, None), (ROWS * 9 / 10, Some(ErrorCode::BudgetExceeded))] {
        let budget = Budget { role: Some("analyst".into()), rows_max: Some(rows_max as u64), ..Budget::default() };
        let settings = GovernanceSettings { budgets: vec![budget], ..GovernanceSettings::default() };
        admin.admin(&AdminCall::put(Resource::Governance(Box::new(settings)))).await?;
        let error = analyst.query(unselective).await.err();
        assert_eq!(error.as_ref().map(|error| error.code), refusal, "{error:?}");
        assert!(error.is_none_or(|error| error.message.contains("it has read")));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_principal_with_a_row_filter_gets_the_workers_and_learns_nothing_of_them() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 3, |_| ()).await?;
    let policies = [
        r#"@tables("lake.main.facts") permit (principal in Role::"analyst", action == Action::"select", resource is Row) when { resource has kind && resource.kind < 90 };"#,
        r#"@tables("lake.main.facts") @mask("partial:2*2") forbid (principal in Role::"analyst", action == Action::"select", resource == Column::"lake.main.facts.secret");"#,
        r#"permit (principal in Role::"analyst", action, resource in Source::"greylag");"#,
        r#"permit (principal in Role::"analyst", action == Action::"explain", resource);"#,
    ];
    let (admin, analyst) = (mesh.connection(0).await?, connect_analyst(&mesh, &policies).await?);
    let rows = analyst.query(GROUPS).await?;
    assert_eq!(texts(&rows, 0)?.len(), 90);
    assert!(texts(&rows, 3)?.iter().all(|secret| secret.starts_with("se*")), "{:?}", texts(&rows, 3));

    let attempts =
        "SELECT count(*), count(DISTINCT edge), max(ordinal), max(sql) FROM system.subqueries WHERE source = 'lake'";
    assert_eq!(texts(&admin.query(attempts).await?, 1)?, ["2"]);
    let shown = analyst.query(attempts).await?;
    assert_eq!([texts(&shown, 0)?, texts(&shown, 2)?], [["1"], ["0"]]);
    assert!(!texts(&shown, 3)?[0].contains("part"));
    let lines = list_explained(&analyst, &format!("EXPLAIN {GROUPS}"), "").await?;
    assert!(lines.iter().all(|(plan, _)| !plan.contains("Stage") && !plan.contains("part ")), "{lines:?}");

    analyst.query("SET greylag.distribution = 'never'").await?;
    assert!(difference(&analyst.query(GROUPS).await?, &rows)?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_that_is_larger_than_a_node_runs_on_four_workers_beside_their_edges() -> anyhow::Result<()> {
    // Each side has 88 bytes in a row.
    const MEMORY: u64 = 2 * 88 * ROWS as u64 * 3 / 4;
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 4, |config| set_memory(config, MEMORY)).await?;
    let connection = mesh.connection(0).await?;
    let rows =
        connection.query("SELECT count(*), sum(a.id - b.id) FROM facts a JOIN facts b ON a.secret = b.secret").await?;
    assert_eq!([texts(&rows, 0)?, texts(&rows, 1)?], [[ROWS.to_string()], ["0".to_owned()]]);
    // The second run sorts. A third would be on one node.
    assert!(count_restarts(&connection, "SELECT count(*), sum(a.id").await? <= 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_fits_on_one_node_but_not_into_a_task_runs_on_one_node() -> anyhow::Result<()> {
    const MEMORY: u64 = 256 << 20;
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 2, |config| set_memory(config, MEMORY)).await?;
    let connection = mesh.connection(0).await?;
    let repeat = |bytes: u64| {
        let sizes =
            format!("SELECT CASE WHEN min(secret) LIKE '%07' THEN {bytes} ELSE 0 END AS n FROM facts GROUP BY kind");
        format!("SELECT max(length(repeat('x', n))) FROM ({sizes}) t")
    };
    // `repeat` is charged twice its result.
    assert_eq!(first_integer(&connection.query(&repeat(MEMORY / 4)).await?), Some(MEMORY as i64 / 4));
    assert_eq!(count_restarts(&connection, "SELECT max(length").await?, 1);
    assert_eq!(connection.query(&repeat(MEMORY)).await.unwrap_err().code, ErrorCode::Memory);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_cannot_spill_is_left_out_and_a_mesh_that_cannot_says_so() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 2, |config| config.limits.query_memory_bytes_max = 64 << 20).await?;
    let break_spill = |node: usize| {
        let spill = mesh.processes[node].config.data_dir.join("spill");
        std::fs::remove_dir_all(&spill).and_then(|()| std::fs::write(&spill, ""))
    };
    let connection = mesh.connection(0).await?;
    let groups = "SELECT count(*) FROM (SELECT secret, max(id) AS m FROM facts GROUP BY secret) WHERE m >= 0";
    break_spill(1)?;
    assert_eq!(first_integer(&connection.query(groups).await?), Some(ROWS));
    assert_eq!(count_restarts(&connection, "SELECT count(*) FROM (SELECT secret").await?, 1);
    break_spill(0)?;
    // The second asks each gateway once.
    for connection in [connection, mesh.failover(0).await?] {
        let error = connection.query(groups).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::DiskFull, "{error}");
        assert!(error.message.contains("`spill`"), "{error}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_common_table_fails_no_statement_that_its_copies_would_answer() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mesh = start_mesh(dir.path(), 2, |_| {}).await?;
    let connection = mesh.connect_distributing(0, Distribution::Always).await?;
    // No use needs the quotient of kind 3.
    let table = "WITH t AS (SELECT kind, 100 / (kind - 3) AS r FROM facts GROUP BY kind) SELECT 0 UNION ALL";
    let sql = format!("{table} SELECT count(*) FROM t UNION ALL SELECT max(r) FROM t WHERE kind > 50");
    let mut values = texts(&connection.query(&sql).await?, 0)?;
    values.sort();
    assert_eq!(values, ["0", "100", "2"]);
    let error = connection.query(&sql.replace("kind > 50", "kind < 50")).await.unwrap_err();
    assert!(error.message.contains("division by zero"), "{error}");
    Ok(())
}
