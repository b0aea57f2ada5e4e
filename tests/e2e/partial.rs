//! `docs/partial-results.md` on three nodes and a restricted edge that is killed, read by a clerk with a row filter
//! through each gateway.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use futures::TryStreamExt;
use greylag_client::Client;
use greylag_config::NodeConfig;
use greylag_node::demo::{Databases, DemoMesh, NodeProcess, first_integer, free_port};
use greylag_protocol::statement::{Distribution, SessionOptions};
use greylag_tests::{binary, greylag, stderr_of_failure, stdout_of};
use serde_json::{Value, json};

use crate::membership::{at, joiner, token_with};

const MANUAL: &str = include_str!("../../docs/partial-results.md");
const ALLOW: &str = "SET greylag.partial_results = on;";
const TOTAL: &str = "SELECT sum(amount)::int8 AS total FROM all_sales";
const NOTICE: &str = "partial result: `rome` could not be reached";
const POLICY: &str = r#"@id("clerks") @tables("*.*.sales")
    permit (principal in Role::"clerk", action == Action::"select", resource is Row)
    when { resource has shop && resource.shop == 1 };"#;

fn read_example(language: &str, index: usize) -> &'static str {
    MANUAL.split("```").filter_map(|block| block.strip_prefix(language)).nth(index).unwrap().trim()
}

/// Files are missed when they are pinned, and SQLite when it is read.
fn write_sources(dir: &Path) -> anyhow::Result<()> {
    for (site, amount) in [("oslo", 1), ("rome", 10)] {
        fs::create_dir(dir.join(site))?;
        fs::write(dir.join(site).join("sales.csv"), format!("shop,amount\n1,{amount}\n2,{}\n", 2 * amount))?;
    }
    let script = "import sqlite3; sqlite3.connect('lima').executescript('\
        CREATE TABLE sales (shop INTEGER, amount INTEGER); INSERT INTO sales VALUES (1, 100), (2, 200)')";
    stdout_of(&Command::new("python3").args(["-c", script]).current_dir(dir).output()?);
    let sources = [("oslo", "files", "node1"), ("rome", "files", "far"), ("lima", "sqlite", "node2")];
    let sources = sources.map(|(name, kind, node)| {
        let path = dir.join(name);
        format!(
            "kind: Source\nname: {name}\nconnector: {kind}\noptions: {{path: {path:?}}}\nlabels: {{node: {node}}}\n"
        )
    });
    fs::write(dir.join("sources.yaml"), sources.join("---\n"))?;
    Ok(fs::write(dir.join("clerks.cedar"), POLICY)?)
}

struct Sites {
    mesh: DemoMesh,
    edge: NodeProcess,
    /// The clerk's.
    key: String,
}

impl Sites {
    async fn start(dir: &Path) -> anyhow::Result<Self> {
        write_sources(dir)?;
        let serve_mcp =
            |config: &mut NodeConfig| config.mcp.listen = Some(([127, 0, 0, 1], free_port().unwrap()).into());
        let (mut mesh, _) = DemoMesh::start_configured(dir, 3, &Databases::default(), &binary(), serve_mcp).await?;
        let mut far = joiner(&mesh, dir, "far", &token_with(&mesh, &["--role", "edge:rome"]))?;
        (far.flight.listen, far.outbound_only) = (None, true);
        let mut edge = NodeProcess::prepare(far, &binary())?;
        edge.start()?;
        at(&mesh, &["apply", "-f", &dir.join("sources.yaml").to_string_lossy()]);
        for index in 0..3 {
            mesh.wait_rows_at(index, "SELECT 1 FROM oslo.sales a, rome.sales b, lima.sales c").await?;
        }
        at(&mesh, &["apply", "-f", &dir.join("clerks.cedar").to_string_lossy()]);
        at(&mesh, &["sql", "-c", read_example("sql", 0)]);
        let key = at(&mesh, &["key", "create", "user:clem", "--role", "clerk", "--scope", "query"]).trim().to_owned();
        Ok(Self { mesh, edge, key })
    }

    fn run_psql(&self, (user, password): (&str, &str), flags: &str, sql: &str) -> Output {
        let port = self.mesh.processes[0].config.postgres.listen.unwrap().port();
        let url = format!("host=127.0.0.1 port={port} dbname=greylag user={user} password={password}");
        Command::new("psql").args([flags, "-d", &url, "-c", sql]).output().expect("psql is not installed")
    }

    fn ask_as_clerk(&self, sql: &str) -> Output {
        self.run_psql(("clem", &self.key), "-XAtq", sql)
    }

    /// Returns the head and the body of the response.
    fn run_curl(&self, node: usize, path: &str, arguments: &[&str]) -> (String, String) {
        let config = &self.mesh.processes[node].config;
        let address = if path == "/mcp" { config.mcp.listen } else { config.http.listen };
        let mut curl = Command::new("curl");
        curl.args(["-si", "--noproxy", "*", "--oauth2-bearer", &self.key, "-H", "greylag-partial-results: true"]);
        let reply =
            stdout_of(&curl.args(arguments).arg(format!("http://{}{path}", address.unwrap())).output().unwrap());
        reply.split_once("\r\n\r\n").map(|(head, body)| (head.to_owned(), body.to_owned())).unwrap()
    }

    async fn connect_clerk(&self, distribution: Distribution) -> anyhow::Result<Client> {
        let mut client = Client::connect(&self.mesh.gateway(0)?, &self.key).await?;
        client.set_options(&SessionOptions { partial_results: true, distribution, ..SessionOptions::default() })?;
        Ok(client)
    }

    async fn check_total(&self, distribution: Distribution, total: i64, missing: &[&str]) -> anyhow::Result<()> {
        let client = self.connect_clerk(distribution).await?;
        // The third run has a cached plan.
        let described = client.fetch(&client.flight_info(TOTAL).await?).await?;
        for answer in [described, client.query(TOTAL).await?, client.query(TOTAL).await?] {
            assert_eq!(answer.list_missing_sources(), missing);
            assert_eq!(first_integer(&answer.batches.try_collect::<Vec<_>>().await?), Some(total));
        }
        Ok(())
    }

    /// In the end, no coordinator runs that has read the tables of the lost site itself.
    async fn check_rolling_restart(&mut self) -> anyhow::Result<()> {
        for index in [1, 2, 0] {
            self.mesh.processes[index].kill()?;
            self.mesh.processes[index].start()?;
            self.mesh.wait_rows_at(index, "SELECT 1 FROM oslo.sales a, lima.sales b").await?;
            self.mesh.wait_rows_at(index, "SELECT 1 FROM system.tables WHERE source = 'rome'").await?;
        }
        self.check_total(Distribution::Auto, 101, &["rome"]).await
    }

    fn check_postgres(&self) -> anyhow::Result<()> {
        let shown = join_output(&self.run_psql(("admin", &self.mesh.token()?), "-Xq", read_example("sql", 1)));
        assert!(shown.trim().lines().map(str::trim_end).eq(read_example("text", 0).lines()), "{shown}");
        for sql in [
            format!("COPY ({TOTAL}) TO STDOUT"),
            format!("PREPARE p AS {TOTAL} WHERE amount > $1; EXECUTE p(0)"),
            format!("BEGIN ISOLATION LEVEL REPEATABLE READ; DECLARE c CURSOR FOR {TOTAL}; FETCH ALL c"),
        ] {
            let shown = join_output(&self.ask_as_clerk(&format!("{ALLOW} {sql}")));
            assert!(shown.contains(NOTICE) && shown.ends_with("\n101\n"), "{sql}: {shown}");
        }
        Ok(())
    }

    /// Each waits for the edge, so they run side by side.
    fn check_errors(&self) {
        let cases = [
            (TOTAL.to_owned(), "`rome`"),
            (format!("{ALLOW} SELECT * FROM rome.sales"), "`rome`"),
            (format!("{ALLOW} SELECT 10 EXCEPT SELECT amount FROM all_sales"), "no partial result"),
            (format!("{ALLOW} SELECT 1 / (shop - 1) FROM all_sales"), "GL1008"),
        ];
        let check = |(sql, expected): (String, &str)| {
            let error = stderr_of_failure(&self.ask_as_clerk(&sql));
            assert!(error.contains(expected) && !error.contains(NOTICE), "{sql}: {error}");
        };
        std::thread::scope(|scope| drop(cases.map(|case| scope.spawn(move || check(case)))));
        let key = at(&self.mesh, &["key", "create", "user:eve", "--scope", "query"]);
        at(&self.mesh, &["drop", "policy", "everyone-lists-tables"]);
        let error = stderr_of_failure(&self.run_psql(("eve", key.trim()), "-Xq", &format!("{ALLOW} {TOTAL}")));
        assert!(error.contains("GL1002") && !error.contains("rome"), "{error}");
    }

    fn check_http(&self) -> anyhow::Result<()> {
        for format in ["json", "ndjson", "csv", "spreadsheet", "arrow", "parquet", "frames"] {
            let (head, body) = self.run_curl(1, &format!("/v1/sql?format={format}"), &["-d", TOTAL]);
            assert!(head.contains("greylag-missing-sources: rome"), "{head}{body}");
            match format {
                "json" => assert_eq!(serde_json::from_str::<Value>(&body)?["missing_sources"], json!(["rome"])),
                "arrow" | "frames" => assert!(body.contains("greylag.missing_sources")),
                _ => {}
            }
        }
        let (_, frames) = self.run_curl(1, "/v1/sql?format=frames", &["-d", TOTAL, "-H", "greylag-resumable: true"]);
        let resume = format!("greylag-resume: {}", &frames[frames.find("1:1:").unwrap()..][..36]);
        let (_, rest) = self.run_curl(2, "/v1/sql", &["-d", TOTAL, "-H", &resume]);
        assert!(rest.contains("\"row_count\":0") && rest.contains("rome"), "{rest}");

        let params = json!({ "name": "query", "arguments": { "sql": TOTAL } });
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params }).to_string();
        let [sends, accepts] = ["content-type: application/json", "accept: application/json, text/event-stream"];
        let (_, page) = self.run_curl(0, "/mcp", &["-d", &call, "-H", sends, "-H", accepts]);
        assert!(page.replace('\\', "").contains(r#""missing_sources":["rome"]"#), "{page}");
        Ok(())
    }

    async fn check_command_line(&self, dir: &Path) -> anyhow::Result<()> {
        let server = self.mesh.gateway(0)?;
        let target = ["--server", &server, "--token", &self.key, "--format", "csv"];
        fs::write(dir.join("script"), format!("{ALLOW} {TOTAL};"))?;
        let script =
            Command::new(binary()).arg("sql").args(target).stdin(fs::File::open(dir.join("script"))?).output()?;
        let options = SessionOptions { partial_results: true, ..SessionOptions::default() };
        let connection = greylag_client::Connection::with_options(&server, &self.key, options).await?;
        let job = connection.client().submit(TOTAL).await?.to_string();
        let filtered = "policies filter the rows of `lima.main.sales`, `oslo.main.sales`, `rome.main.sales`";
        for output in [script, greylag(&[&["job", "fetch", &job], &target[..]].concat())] {
            assert_eq!(join_output(&output), format!("greylag: {NOTICE}\ngreylag: {filtered}\ntotal\n101\n"));
        }
        Ok(())
    }
}

fn join_output(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stderr), stdout_of(output))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_union_answers_without_a_lost_site_and_every_client_is_told() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut sites = Sites::start(dir.path()).await?;
    sites.check_total(Distribution::Auto, 111, &[]).await?;

    sites.edge.kill()?;
    sites.check_total(Distribution::Auto, 101, &["rome"]).await?;
    sites.check_postgres()?;
    sites.check_http()?;
    sites.check_command_line(dir.path()).await?;
    sites.check_rolling_restart().await?;
    sites.check_errors();

    fs::remove_file(dir.path().join("lima"))?;
    sites.check_total(Distribution::Always, 1, &["lima", "rome"]).await?;
    for table in ["queries", "query_history", "audit"] {
        sites.mesh.wait_rows(&format!("SELECT 1 FROM system.{table} WHERE missing_sources = 'lima, rome'")).await?;
    }

    sites.edge.start()?;
    sites.mesh.wait_rows("SELECT 1 FROM rome.sales").await?;
    sites.check_total(Distribution::Auto, 11, &["lima"]).await?;
    sites.mesh.processes[0].kill()?;
    let chain = sites.mesh.processes[0].config.data_dir.join("audit");
    stdout_of(&greylag(&["audit", "verify", &chain.to_string_lossy()]));
    Ok(())
}
