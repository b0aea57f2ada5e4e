//! Small queries of one client must stay fast while other statements compute until their deadline.

use std::time::{Duration, Instant};

use greylag_node::{
    cli::Connection,
    demo::{Databases, DemoMesh},
};
use greylag_protocol::{
    ErrorCode, SourceName,
    principal::{Principal, PrincipalKind},
    state::{Resource, SourceSpec},
    statement::{AdminCall, AdminReply, SessionOptions},
};
use greylag_tests::binary;

const HOSTILE: [&str; 4] = [
    "SELECT count(*) FROM generate_series(1,100000) a(x), generate_series(1,100000) b(y), generate_series(1,100000) c(z)",
    "SELECT count(*) FROM generate_series(1,3000000) a(x) JOIN generate_series(1,3000000) b(y) ON a.x + b.y < 0",
    "SELECT count(*) FROM generate_series(1,3000000) a(x) JOIN generate_series(1,3000000) b(y) \
     ON a.x / 10000000 = b.y / 10000000 AND a.x + b.y < 0",
    // Runs on the edge completely.
    "SELECT count(*) FROM big a JOIN big b ON a.id + b.id < 0 JOIN big c ON a.id + c.id < 0",
];
/// Deadline of the hostile statements.
const TIME: Duration = Duration::from_secs(15);
/// Limit for the 99th percentile of the small queries on a busy machine. Without fair scheduling, none returned before
/// the hostile statements ended.
const P99_MAX: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn small_questions_are_answered_while_others_compute() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("lake");
    std::fs::create_dir_all(&data)?;
    let ids = |count: usize| (0..count).map(|id| format!("{id}\n")).collect::<String>();
    std::fs::write(data.join("small.csv"), format!("id\n{}", ids(100)))?;
    std::fs::write(data.join("big.csv"), format!("id\n{}", ids(1_000_000)))?;
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases::default(), &binary()).await?;
    let options = [("path".to_owned(), data.to_string_lossy().into_owned())].into();
    let spec = SourceSpec {
        name: SourceName::new("lake")?,
        kind: "files".into(),
        options,
        labels: Default::default(),
        replicas: 1,
    };
    let steady = mesh.connection(0).await?;
    steady.admin(&AdminCall::put(Resource::Source(spec))).await?;
    mesh.wait_rows("SELECT 1 FROM system.tables WHERE name = 'small' AND error IS NULL").await?;

    let began = Instant::now();
    let mut hostile = Vec::new();
    for sql in HOSTILE {
        let options = SessionOptions { timeout: Some(TIME), ..SessionOptions::default() };
        let connection = Connection::with_options(&mesh.gateway(0)?, &mesh.token()?, options).await?;
        hostile.push(tokio::spawn(async move { connection.query(sql).await }));
    }
    mesh.wait_rows("SELECT 1 FROM system.bounds WHERE name = 'query.lanes_max' AND used > 4").await?;
    let mut times = Vec::new();
    while began.elapsed() < TIME - Duration::from_secs(1) {
        let requested = Instant::now();
        let rows = steady.query("SELECT id FROM small WHERE id = 7").await?;
        times.push(requested.elapsed());
        assert_eq!(rows.iter().map(|batch| batch.num_rows()).sum::<usize>(), 1);
    }
    times.sort();
    let at = |part: usize| times[(times.len() - 1) * part / 100];
    println!("{} small questions: p50 {:?}, p99 {:?}", times.len(), at(50), at(99));
    assert!(at(99) < P99_MAX, "{times:?}");
    for (statement, sql) in hostile.into_iter().zip(HOSTILE) {
        let error = statement.await?.expect_err(sql);
        assert_eq!(error.code, ErrorCode::Deadline, "{error}\n{sql}");
    }
    mesh.wait_rows("SELECT 1 FROM system.bounds WHERE name = 'query.lanes_max' AND used <= 2").await?;
    Ok(())
}

/// Short statements whose work doubles with each level unless something prevents it.
fn nest_statements() -> [String; 4] {
    let nest =
        |open: &str, inner: &str, close: &str, depth| format!("{}{inner}{}", open.repeat(depth), close.repeat(depth));
    [
        nest("WITH a AS (", "SELECT 1 x", ") SELECT * FROM a", 40),
        nest("SELECT * FROM (((((", "!", ")))))", 12),
        format!("SELECT {}", nest("abs(CASE WHEN random() > 0 THEN ", "1", " END)", 40)),
        format!("SELECT {}", nest("(", "true", " = ALL(ARRAY[true]))", 30)),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn another_principal_is_answered_beside_deeply_nested_statements() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut mesh, _) = DemoMesh::start_of(dir.path(), 1, &Databases::default(), &binary()).await?;
    let admin = mesh.connection(0).await?;
    let principal =
        Principal { id: "ada".into(), kind: PrincipalKind::Person, roles: vec![], attributes: Default::default() };
    let AdminReply::Token { token } = admin.admin(&AdminCall::IssueBearer { principal, ttl_secs: 600 }).await? else {
        anyhow::bail!("no token was issued");
    };
    let options = |seconds| SessionOptions { timeout: Some(Duration::from_secs(seconds)), ..SessionOptions::default() };
    let other = Connection::with_options(&mesh.gateway(0)?, &token, options(60)).await?;
    for sql in nest_statements() {
        let mut nested = Vec::new();
        for sql in std::iter::repeat_n(sql, 4) {
            let connection = Connection::with_options(&mesh.gateway(0)?, &mesh.token()?, options(1)).await?;
            nested.push(tokio::spawn(async move { connection.query(&sql).await }));
        }
        for statement in nested {
            other.query("SELECT 1").await?;
            if let Err(error) = statement.await? {
                assert!(matches!(error.code, ErrorCode::Deadline | ErrorCode::Unsupported), "{error}");
            }
        }
    }
    mesh.wait_rows("SELECT 1 FROM system.bounds WHERE name = 'query.ending_lanes_max' AND used = 0").await?;
    Ok(())
}
