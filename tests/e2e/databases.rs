//! TPC-H with tables in PostgreSQL and MariaDB: the results of all 22 queries are correct, and the SQL sent to each
//! source is compared with a snapshot (`tests/sql/tpch/pushed.txt`; `GREYLAG_TEST_UPDATE=1` rewrites it).

mod health;
mod mysql_dates;
mod postgres_accounts;
mod proxy;
mod restricted_edge;
mod stopping;

use std::{
    fmt::Write as _,
    io::Write as _,
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use anyhow::Context;
use arrow::{array::AsArray, datatypes::Int64Type};
use futures::StreamExt;
use greylag_node::{
    cli::Connection,
    demo::{Databases, texts},
    tpch::{Reference, difference, queries},
};
use greylag_tests::{SCALE, Stage, stdout_of};

use crate::large_tables;

mod values;

/// Databases that contain nothing else.
fn databases() -> anyhow::Result<Databases> {
    let own = |name| anyhow::Ok(Some(format!("{}_e2e", url(name)?)));
    Ok(Databases { postgres: own("GREYLAG_TEST_POSTGRES_URL")?, mysql: own("GREYLAG_TEST_MYSQL_URL")? })
}

fn url(name: &str) -> anyhow::Result<String> {
    std::env::var(name).with_context(|| format!("{name} is not set: `tests/databases start DIR`"))
}

#[tokio::test(flavor = "multi_thread")]
async fn tpch_over_five_kinds_of_source() -> anyhow::Result<()> {
    let databases = databases()?;
    let stage = Stage::set(&databases).await?;
    let reference = Reference::new(SCALE)?;
    let mut pushed = String::new();
    let mut wrong = Vec::new();
    for query in queries() {
        // Each query uses another coordinator.
        let connection = stage.mesh.connection(query.number as usize % 3).await?;
        match connection.query(query.sql).await {
            Ok(got) => {
                let found = difference(&reference.answer(query.sql).await?, &got)?;
                if !found.is_none() {
                    wrong.push(format!("q{:02}: {found:?}", query.number));
                }
            }
            Err(error) => wrong.push(format!("q{:02}: {error}", query.number)),
        }
        let sql = format!("EXPLAIN VERBOSE {}", query.sql);
        let rows = connection.query(&sql).await?;
        writeln!(pushed, "-- q{:02}", query.number)?;
        let mut sent: Vec<String> = Vec::new();
        for (kind, text) in texts(&rows, 0)?.into_iter().zip(texts(&rows, 1)?) {
            if let Some(source) = kind.strip_prefix("subquery ") {
                // The node that serves the sub-query differs between runs.
                let statement: Vec<&str> = text.lines().filter(|l| !l.starts_with("node:")).collect();
                sent.push(format!("{source}: {}", statement.join("\n")));
            }
        }
        sent.sort();
        writeln!(pushed, "{}\n", sent.join("\n"))?;
    }
    assert!(wrong.is_empty(), "{} of 22 differ:\n{}", wrong.len(), wrong.join("\n"));

    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("sql/tpch/pushed.txt");
    if std::env::var_os("GREYLAG_TEST_UPDATE").is_some() {
        std::fs::write(&file, &pushed)?;
    }
    let expected = std::fs::read_to_string(&file)?;
    assert_eq!(expected, pushed, "the SQL sent to the sources has changed: see {}", file.display());
    Ok(())
}

/// The database closes a connection in the middle of a long result. The sub-query resumes after its last key, without
/// reading earlier rows again, and `system.subqueries` shows R2. If PostgreSQL has begun a checkpoint in between, it
/// cannot prove that the table is unchanged. R3 then gives the correct rows, and the test reads another result.
#[tokio::test(flavor = "multi_thread")]
async fn an_answer_in_the_order_of_a_key_goes_on_after_a_lost_connection() -> anyhow::Result<()> {
    const ANSWERS_MAX: usize = 5;
    const RULES: &str = "SELECT rule FROM system.subqueries WHERE sql LIKE '%keyed%' ORDER BY rule";
    let url = url("GREYLAG_TEST_POSTGRES_URL")?;
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let setup = format!(
        "DROP TABLE IF EXISTS keyed; CREATE TABLE keyed (id int8 PRIMARY KEY, pad text); \
         INSERT INTO keyed SELECT id, repeat(md5(id::text), 8) FROM generate_series(1, {KEYED_ROWS}) id; ANALYZE keyed"
    );
    client.batch_execute(&setup).await?;
    let stage = Stage::set(&Databases { postgres: Some(url), mysql: None }).await?;
    let connection = stage.mesh.connection(0).await?;
    let explained = texts(&connection.query(&format!("EXPLAIN {KEYED}")).await?, 4)?;
    assert!(explained.iter().any(|rule| rule == "R0, R2, R3, R4, R5"), "{explained:?}");

    let mut known = 0;
    for _ in 0..ANSWERS_MAX {
        read_through_kills(&connection, &client).await?;
        let rules = texts(&connection.query(RULES).await?, 0)?;
        assert!(rules.iter().all(|rule| ["R2", "R3", "first"].contains(&rule.as_str())), "{rules:?}");
        let gone_on = rules.iter().filter(|rule| *rule == "R2").count();
        if gone_on == known + 2 {
            client.batch_execute("DROP TABLE keyed").await?;
            return Ok(());
        }
        known = gone_on;
    }
    anyhow::bail!("none of {ANSWERS_MAX} results resumed after its last key twice")
}

const KEYED_ROWS: i64 = 600_000;
const KEYED: &str = "SELECT id, pad FROM keyed ORDER BY id";

/// Reads the table while its connection is closed twice. Each row must arrive once, in order.
async fn read_through_kills(connection: &Connection, client: &tokio_postgres::Client) -> anyhow::Result<()> {
    let (mut next, mut killed) = (1, 0);
    let (_, mut batches) = connection.stream(KEYED).await?;
    while let Some(batch) = batches.next().await {
        let batch = batch?;
        let ids = batch.column(0).as_primitive::<Int64Type>().values();
        assert!(ids.iter().copied().eq(next..next + ids.len() as i64), "out of order after {next}");
        next += ids.len() as i64;
        // Twice, because a resumed sub-query must be able to resume again.
        if next > KEYED_ROWS / 5 * (killed + 1) && killed < 2 {
            killed += kill_reader(client).await?;
        }
    }
    assert_eq!((next, killed), (KEYED_ROWS + 1, 2));
    Ok(())
}

/// Closes the connection that reads the table.
async fn kill_reader(client: &tokio_postgres::Client) -> anyhow::Result<i64> {
    let sql = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
        WHERE query LIKE '/* greylag %' AND query LIKE '%keyed%' AND state = 'active'";
    Ok(client.query_one(sql, &[]).await?.get(0))
}

/// The snapshot is lost with its edge, so the whole statement runs again, and has to reproduce what the client has.
#[tokio::test(flavor = "multi_thread")]
async fn an_extract_in_parts_outlives_the_edge_that_holds_its_snapshot() -> anyhow::Result<()> {
    let (url, dir) = (url("GREYLAG_TEST_POSTGRES_URL")?, tempfile::tempdir()?);
    let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    let rows =
        format!("SELECT id::int8, lpad(id::text, 200) AS pad FROM generate_series(0, {}) id", large_tables::ROWS - 1);
    client.batch_execute(&format!("DROP TABLE IF EXISTS large; CREATE TABLE large AS {rows}; ANALYZE large")).await?;
    let databases = Databases { postgres: Some(url), mysql: None };
    let (mut mesh, third) =
        large_tables::mesh(dir.path(), &databases, "postgres", &[("url", "env:DEMO_POSTGRES_URL")]).await?;
    large_tables::extract_through_a_kill(&mut mesh, third).await?;
    Ok(client.batch_execute("DROP TABLE large").await?)
}

/// Two tables of accounts, the same in both databases.
const BANK: &str = "DROP TABLE IF EXISTS bank_a; DROP TABLE IF EXISTS bank_b; \
    CREATE TABLE bank_a (id BIGINT PRIMARY KEY, money BIGINT NOT NULL, code BIGINT NOT NULL, \
        CONSTRAINT code_a UNIQUE (code)); \
    CREATE TABLE bank_b (id BIGINT PRIMARY KEY, money BIGINT NOT NULL); \
    INSERT INTO bank_a VALUES (1, 500, 1), (2, 500, 2); INSERT INTO bank_b VALUES (1, 500), (2, 500);";
const TOTAL: &str = "2000";
const TOTALS: usize = 60;

fn build_mariadb_command(url: &str) -> anyhow::Result<Command> {
    let parts = url.strip_prefix("mysql://").and_then(|rest| rest.split_once('@'));
    let ((user, password), (server, database)) = parts
        .and_then(|(account, place)| Some((account.split_once(':')?, place.split_once('/')?)))
        .context("the URL of MariaDB does not have the form that `tests/databases` prints")?;
    let (host, port) = server.split_once(':').context("no port")?;
    let options = [format!("-h{host}"), format!("-P{port}"), format!("-u{user}"), format!("-p{password}")];
    let mut client = Command::new("mariadb");
    client.arg("--no-defaults").args(options).arg(database);
    Ok(client)
}

/// A MariaDB client that runs the statements of its standard input in order.
fn mariadb(url: &str) -> anyhow::Result<Child> {
    Ok(build_mariadb_command(url)?.stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?)
}

/// Runs a query in MariaDB, and returns its rows.
fn ask_mariadb(url: &str, sql: &str) -> anyhow::Result<String> {
    Ok(stdout_of(&build_mariadb_command(url)?.args(["--skip-column-names", "-e", sql]).output()?))
}

/// Runs statements in MariaDB.
fn run_mariadb(url: &str, sql: &str) -> anyhow::Result<()> {
    let mut client = mariadb(url)?;
    client.stdin.take().context("no input")?.write_all(sql.as_bytes())?;
    anyhow::ensure!(client.wait()?.success(), "MariaDB rejected: {sql}");
    Ok(())
}

/// Creates the accounts in both databases, and a mesh that serves them.
async fn banks() -> anyhow::Result<(Databases, tokio_postgres::Client, Stage)> {
    let databases = databases()?;
    let (postgres, mysql) =
        (databases.postgres.clone().unwrap_or_default(), databases.mysql.clone().unwrap_or_default());
    let (client, connection) = tokio_postgres::connect(&postgres, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    client.batch_execute(BANK).await?;
    run_mariadb(&mysql, BANK)?;
    let stage = Stage::set(&databases).await?;
    Ok((databases, client, stage))
}

/// Drops the accounts.
async fn close_banks(databases: &Databases, client: &tokio_postgres::Client) -> anyhow::Result<()> {
    let drop = "DROP TABLE bank_a; DROP TABLE bank_b;";
    client.batch_execute(drop).await?;
    run_mariadb(databases.mysql.as_deref().unwrap_or_default(), drop)
}

/// A statement reads all rows of a database from one snapshot, and leaves no transaction open.
#[tokio::test(flavor = "multi_thread")]
async fn while_money_moves_between_two_tables_no_total_differs() -> anyhow::Result<()> {
    let (databases, client, stage) = banks().await?;
    let stop = Arc::new(AtomicBool::new(false));
    let (stopped, url) = (stop.clone(), databases.mysql.clone().unwrap_or_default());
    let transfer = |sum: i64| {
        format!("BEGIN; UPDATE bank_a SET money = money - {sum}; UPDATE bank_b SET money = money + {sum}; COMMIT;")
    };
    let moving = std::thread::spawn(move || -> anyhow::Result<()> {
        let mut maria = mariadb(&url)?;
        let mut input = maria.stdin.take().context("no input")?;
        while !stopped.load(Ordering::Relaxed) {
            writeln!(input, "{}{}", transfer(7), transfer(-7))?;
        }
        drop(input);
        anyhow::ensure!(maria.wait()?.success(), "the transfers failed");
        Ok(())
    });
    let stopped = stop.clone();
    let moving_too = tokio::spawn(async move {
        while !stopped.load(Ordering::Relaxed) {
            client.batch_execute(&transfer(7)).await?;
            client.batch_execute(&transfer(-7)).await?;
        }
        anyhow::Ok(client)
    });
    for source in ["pg", "my"] {
        let sql = format!(
            "SELECT (SELECT sum(money) FROM {source}.bank_a) + (SELECT sum(money) FROM {source}.bank_b) AS total"
        );
        let explained = stage.mesh.connection(0).await?.query(&format!("EXPLAIN {sql}")).await?;
        let reported = texts(&explained, 1)?;
        assert!(reported.iter().any(|line| line == "its 2 sub-queries read one snapshot"), "{reported:?}");
        for round in 0..TOTALS {
            let connection = stage.mesh.connection(round % 3).await?;
            assert_eq!(texts(&connection.query(&sql).await?, 0)?, [TOTAL], "{source}, round {round}");
        }
    }
    stop.store(true, Ordering::Relaxed);
    moving.join().map_err(|_| anyhow::anyhow!("the thread with the transfers panicked"))??;
    let client = moving_too.await??;
    let open =
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'greylag' AND state LIKE '%transaction%'";
    let mut looks = 0;
    while client.query_one(open, &[]).await?.get::<_, i64>(0) > 0 {
        looks += 1;
        assert!(looks < 200, "a transaction is still open");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    close_banks(&databases, &client).await
}

/// The definitions that a plan is based on are compared with the current ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_changed_definition_is_noticed_by_the_next_statement() -> anyhow::Result<()> {
    let (databases, client, stage) = banks().await?;
    let connection = stage.mesh.connection(0).await?;
    let mysql = databases.mysql.clone().unwrap_or_default();
    let (nulls, joined) = (
        "count(*) FROM {}.bank_a WHERE money IS NULL",
        "count(*) FROM {0}.bank_b b JOIN {0}.bank_a a ON a.code = b.id",
    );
    let ask = async |text: &str, source: &str| -> anyhow::Result<String> {
        let sql = format!("SELECT {}", text.replace("{0}", source).replace("{}", source));
        Ok(texts(&connection.query(&sql).await?, 0)?.join(" "))
    };
    for source in ["pg", "my"] {
        assert_eq!((ask(nulls, source).await?, ask(joined, source).await?), ("0".to_owned(), "2".to_owned()));
    }
    let same = "INSERT INTO bank_a VALUES (3, NULL, 1); INSERT INTO bank_a VALUES (4, NULL, 1);";
    let postgres = "ALTER TABLE bank_a ALTER money DROP NOT NULL; ALTER TABLE bank_a DROP CONSTRAINT code_a;";
    client.batch_execute(&format!("{postgres} {same}")).await?;
    run_mariadb(&mysql, &format!("ALTER TABLE bank_a MODIFY money BIGINT NULL, DROP INDEX code_a; {same}"))?;
    for source in ["pg", "my"] {
        assert_eq!(
            (ask(nulls, source).await?, ask(joined, source).await?),
            ("2".to_owned(), "4".to_owned()),
            "{source}"
        );
    }
    // The same column name with another type: the statement must be planned with the new type.
    client.batch_execute("ALTER TABLE bank_a DROP code; ALTER TABLE bank_a ADD code text DEFAULT 'x'").await?;
    run_mariadb(&mysql, "ALTER TABLE bank_a DROP code; ALTER TABLE bank_a ADD code VARCHAR(9) DEFAULT 'x';")?;
    for source in ["pg", "my"] {
        // `'x'` is not a number, the former type of `code`.
        let (all, with_x) = ("count(*) FROM {}.bank_a", "count(*) FROM {}.bank_a WHERE code = 'x'");
        assert_eq!(ask(with_x, source).await?, ask(all, source).await?, "{source}");
        assert_eq!(ask("min(code) FROM {}.bank_a", source).await?, "x", "{source}");
    }
    close_banks(&databases, &client).await
}
