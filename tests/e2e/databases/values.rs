//! Values keep their meaning: statements over logical types, wide decimals and infinite dates return what their source
//! returns. The statements are in `values/`, one a line, with an optional note after ` -- `:
//!
//! | note | meaning |
//! |---|---|
//! | `sends TEXT` | a sub-query contains the text |
//! | `gives ROWS` | the rows, as `a,b; c,d`, where PostgreSQL is not the judge |
//! | `fails TEXT` | the error contains the text |

use std::path::Path;

use anyhow::{Context, ensure};
use greylag_node::demo::{Databases, DemoMesh};
use greylag_tests::{binary, greylag, stdout_of};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage, types::Timestamp};

use super::{run_mariadb, url};

/// Columns of the table `v`, each with a literal that is not written as the source prints it, where there is one.
const COLUMNS: [(&str, &str); 10] = [
    ("p", "'medium'"),
    ("c", "'aB'"),
    ("u", "'{C4CA4238A0B923820DCC509A6F75849B}'"),
    ("ip", "'10.1.0.1/32'"),
    ("j", "'{\"b\":1.0,\"aa\":[]}'"),
    ("i", "interval '24 hours'"),
    ("ir", "'(8,10]'"),
    ("nr", "'[1.0,10.00)'"),
    ("dr", "'[2024-1-9,2024-01-10]'"),
    ("tr", "'[2024-01-01 01:00+01,)'"),
];

const POLICIES: &str = r#"kind: Tag
name: secret
on: [{ tables: db.*.e, columns: u }]
---
kind: Policy
name: explains
text: permit (principal, action in [Action::"describe", Action::"explain"], resource is Table);
---
kind: Policy
name: rows
text: |
  @tables("db.*.e")
  permit (principal == User::"eve", action == Action::"select", resource is Row)
  when { resource has p && (resource.p == "low" || resource.p == "high") };
---
kind: Policy
name: spelling
text: |
  @tables("db.*.e")
  permit (principal == User::"bob", action == Action::"select", resource is Row)
  when { resource has c && resource.c == "ann@example.org" };
---
kind: Policy
name: masks
text: |
  @mask("full")
  forbid (principal == User::"eve", action == Action::"select", resource is Column in Tag::"secret");
---
kind: Policy
name: numbers
text: |
  @tables("db.*.n")
  permit (principal == User::"bob", action == Action::"select", resource is Row);
---
kind: Policy
name: amounts
text: |
  @mask("null")
  forbid (principal == User::"bob", action == Action::"select", resource is Column)
  when { resource.type == "Decimal128(38, 10)" };
"#;

fn read_file(name: &str) -> anyhow::Result<String> {
    Ok(std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/databases/values").join(name))?)
}

async fn connect(url: &str) -> anyhow::Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// A node with the source `db`.
struct Node {
    mesh: DemoMesh,
    dir: TempDir,
}

impl Node {
    async fn start(kind: &str, url: String, options: &str) -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let databases = Databases { postgres: Some(url.clone()), mysql: Some(url) };
        let (mesh, _) = DemoMesh::start_of(dir.path(), 1, &databases, &binary()).await?;
        let mut node = Self { mesh, dir };
        let url = format!("env:DEMO_{}_URL", kind.to_uppercase());
        node.run(&["sql", "-c", &format!("CREATE SOURCE db USING {kind} WITH (url = '{url}'{options})")])?;
        node.mesh.wait_rows("SELECT id FROM e").await?;
        Ok(node)
    }

    /// With a new database of this name, and a connection to that.
    async fn start_postgres(name: &str, options: &str) -> anyhow::Result<(Self, Client)> {
        let admin = connect(&url("GREYLAG_TEST_POSTGRES_ADMIN_URL")?).await?;
        admin.batch_execute(&format!("DROP DATABASE IF EXISTS greylag_test_{name} WITH (FORCE)")).await?;
        admin.batch_execute(&format!("CREATE DATABASE greylag_test_{name} OWNER greylag")).await?;
        let url = format!("{}_{name}", url("GREYLAG_TEST_POSTGRES_URL")?);
        let source = connect(&url).await?;
        source.batch_execute(&read_file("postgres_tables.sql")?).await?;
        Ok((Self::start("postgres", url, options).await?, source))
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let target = ["--server", &self.mesh.gateway(0)?, "--token", &self.mesh.token()?];
        Ok(stdout_of(&greylag(&[arguments, &target].concat())))
    }

    /// As this user, or else as the administrator.
    async fn sign_in(&self, user: Option<&str>) -> anyhow::Result<Client> {
        let password = match user {
            Some(user) => {
                let created = self.run(&["key", "create", user, "--scope", "query", "--scope", "describe"])?;
                created.split_whitespace().find(|word| word.starts_with("glk_")).context("no key")?.to_owned()
            }
            None => self.mesh.token()?,
        };
        let port = self.mesh.processes[0].config.postgres.listen.context("no gateway")?.port();
        connect(&format!("host=127.0.0.1 port={port} user=greylag password={password}")).await
    }
}

/// The rows as in `gives`, sorted unless the statement does that. Numbers lose their trailing zeros.
async fn read_rows(client: &Client, sql: &str) -> anyhow::Result<String> {
    let spell = |text: Option<&str>| match text.unwrap_or("NULL") {
        number if number.contains('.') && number.chars().all(|c| matches!(c, '0'..='9' | '.' | '-')) => {
            number.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        text => text.to_owned(),
    };
    let mut rows = Vec::new();
    for message in client.simple_query(sql).await? {
        if let SimpleQueryMessage::Row(row) = message {
            rows.push((0..row.len()).map(|at| spell(row.get(at))).collect::<Vec<_>>().join(","));
        }
    }
    let is_ordered =
        sql.rsplit_once("ORDER BY").is_some_and(|(_, keys)| keys.matches('(').count() == keys.matches(')').count());
    if !is_ordered {
        rows.sort();
    }
    Ok(rows.join("; "))
}

async fn check_case(mesh: &Client, source: Option<&Client>, case: &str) -> anyhow::Result<()> {
    let sql = case.split(" -- ").next().unwrap_or_default();
    let note = |kind: &str| case.split(" -- ").find_map(|note| note.strip_prefix(kind).map(str::trim));
    let rows = read_rows(mesh, sql).await;
    if let Some(words) = note("fails") {
        ensure!(rows.as_ref().is_err_and(|error| format!("{error:#}").contains(words)), "{rows:?}");
        return Ok(());
    }
    let expected = match note("gives") {
        Some(rows) => rows.to_owned(),
        None => read_rows(source.context("the case has no rows")?, sql).await.context("the source failed")?,
    };
    let rows = rows?;
    ensure!(rows == expected, "got      {rows:.400}\n  expected {expected:.400}");
    if let Some(text) = note("sends") {
        let explained = read_rows(mesh, &format!("EXPLAIN {sql}")).await?;
        let sent: Vec<&str> = explained.split("; ").filter(|row| row.starts_with("subquery")).collect();
        ensure!(sent.iter().any(|sql| sql.contains(text)), "sent {sent:?}");
    }
    Ok(())
}

async fn check_cases(mesh: &Client, source: Option<&Client>, cases: &str) -> anyhow::Result<()> {
    let mut wrong = Vec::new();
    for case in cases.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("--")) {
        if let Err(error) = check_case(mesh, source, case).await {
            wrong.push(format!("{case}\n  {error:#}"));
        }
    }
    ensure!(wrong.is_empty(), "{} cases are wrong:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_on_every_type_agrees_with_postgresql() -> anyhow::Result<()> {
    let (node, source) = Node::start_postgres("operations", "").await?;
    let operations = read_file("operations.sql")?;
    let cases = COLUMNS.map(|(column, literal)| operations.replace("$c", column).replace("$l", literal));
    check_cases(&node.sign_in(None).await?, Some(&source), &cases.concat()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_postgresql_keep_their_meaning() -> anyhow::Result<()> {
    let (node, source) = Node::start_postgres("values", "").await?;
    let mesh = node.sign_in(None).await?;
    check_cases(&mesh, Some(&source), &read_file("postgres.sql")?).await?;

    let printed =
        node.run(&["sql", "--format", "csv", "-c", "SELECT till, x FROM t JOIN n USING (id) ORDER BY id LIMIT 2"])?;
    assert_eq!(printed, "till,x\ninfinity,0.33333333333333333333\n-infinity,1.5\n");
    for infinite in [Timestamp::<std::time::SystemTime>::PosInfinity, Timestamp::NegInfinity] {
        let row = mesh.query_one("SELECT till FROM t WHERE till = $1", &[&infinite]).await?;
        assert_eq!(row.get::<_, Timestamp<std::time::SystemTime>>(0), infinite);
    }
    // From the third statement on, these share a generic plan.
    for (label, count) in [("low", 3_i64), ("medium", 2), ("high", 1), ("low", 3)] {
        assert_eq!(mesh.query_one("SELECT count(*) FROM e WHERE p >= $1", &[&label]).await?.get::<_, i64>(0), count);
    }
    for change in ["ADD VALUE 'least' BEFORE 'low'", "RENAME VALUE 'high' TO 'top'"] {
        source.batch_execute(&format!("ALTER TYPE prio {change}")).await?;
        source.batch_execute("INSERT INTO e VALUES (4, 'least')").await?;
        check_cases(&mesh, Some(&source), "SELECT id, p FROM e WHERE p >= 'least' ORDER BY p").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_see_text_and_statements_see_types() -> anyhow::Result<()> {
    let (node, _) = Node::start_postgres("policies", "").await?;
    let file = node.dir.path().join("policies.yaml");
    std::fs::write(&file, POLICIES)?;
    node.run(&["apply", "-f", &file.to_string_lossy()])?;
    let cases = "SELECT id FROM e ORDER BY p DESC -- gives 2; 1
        SELECT id FROM e WHERE p >= 'medium' -- gives 2 -- sends >= 'medium'
        SELECT count(DISTINCT c), max(p) FROM e WHERE c = 'ANN@example.org' -- gives 1,high
        SELECT count(*) FROM e WHERE u = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11' -- gives 0
        SELECT id FROM e WHERE (CASE WHEN id = 3 THEN 'hidden' ELSE '::1' END)::inet = '::1' -- gives 1; 2";
    check_cases(&node.sign_in(Some("user:eve")).await?, None, cases).await?;
    let cases =
        "SELECT id FROM e WHERE c = 'ANN@example.org' -- gives 2\nSELECT count(x), count(id) FROM n -- gives 0,4";
    check_cases(&node.sign_in(Some("user:bob")).await?, None, cases).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_option_keeps_decimals_at_38_digits() -> anyhow::Result<()> {
    let (node, _) = Node::start_postgres("narrow", ", wide_decimals = 'false'").await?;
    let cases = "SELECT x, arrow_typeof(x), arrow_typeof(fine) FROM n WHERE id = 2 -- gives 1.5,Decimal128(38, 10),Decimal128(38, 30)
        SELECT x FROM n -- fails cast it to text
        SELECT x::text FROM n WHERE id = 1 -- gives 0.33333333333333333333";
    check_cases(&node.sign_in(None).await?, None, cases).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_literal_may_have_characters_that_the_database_lacks() -> anyhow::Result<()> {
    let admin = connect(&url("GREYLAG_TEST_POSTGRES_ADMIN_URL")?).await?;
    admin.batch_execute("DROP DATABASE IF EXISTS greylag_test_1252 WITH (FORCE)").await?;
    admin.batch_execute("CREATE DATABASE greylag_test_1252 OWNER greylag ENCODING WIN1252 TEMPLATE template0").await?;
    let url = format!("{}_1252", url("GREYLAG_TEST_POSTGRES_URL")?);
    connect(&url).await?.batch_execute("CREATE TABLE e (id, name) AS VALUES (1, 'Zoë'), (2, '€')").await?;
    let node = Node::start("postgres", url, "").await?;
    let cases = "SELECT id FROM e WHERE name IN ('Zoë', '東') -- gives 1
        SELECT id FROM e WHERE name NOT LIKE '%東%' -- gives 1; 2
        SELECT id FROM e WHERE name = '€' -- gives 2 -- sends = '€'";
    check_cases(&node.sign_in(None).await?, None, cases).await
}

#[tokio::test(flavor = "multi_thread")]
async fn values_of_mysql_keep_their_meaning() -> anyhow::Result<()> {
    let url = url("GREYLAG_TEST_MYSQL_URL")?;
    run_mariadb(&url, &read_file("mysql_tables.sql")?)?;
    let node = Node::start("mysql", format!("{url}_values"), "").await?;
    let mesh = node.sign_in(None).await?;
    let other =
        if read_rows(&mesh, "SELECT * FROM server").await?.contains("MariaDB") { "-- MySQL" } else { "-- MariaDB" };
    let cases = read_file("mysql.sql")?;
    check_cases(
        &mesh,
        None,
        &cases.split("\n\n").filter(|part| !part.starts_with(other)).collect::<Vec<_>>().join("\n"),
    )
    .await
}
