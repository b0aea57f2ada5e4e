//! The result cache's benchmark: a dashboard's statement as a miss and as a hit, in turns with `SELECT 1` at the same
//! node.

use std::{net::SocketAddr, path::Path, process::ExitCode, time::Instant};

use arrow::util::display::array_value_to_string;
use clap::Args;
use futures::TryStreamExt;
use greylag_client::Connection;
use greylag_config::{Cache, NodeConfig};
use greylag_protocol::{state::Resource, statement::AdminCall};
use greylag_server::admin_token::ADMIN_TOKEN_FILE;

use super::{gateways::started, governance::connect_analyst};
use crate::demo::{NodeProcess, free_port};

const ROWS: usize = 1_000_000;
const ROW_FILTER: &str = r#"@tables("shop.main.orders")
    permit (principal in Role::"analyst", action == Action::"select", resource is Row)
    when { resource has region && resource.region != "r0" };"#;

#[derive(Debug, Args)]
pub struct CacheArgs {
    /// Repetitions of each statement; the median counts
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
}

pub async fn run(args: CacheArgs) -> anyhow::Result<ExitCode> {
    let folder = tempfile::tempdir()?;
    eprintln!("writing {ROWS} rows");
    write_tables(folder.path())?;
    println!("| tier | table | first run | `SELECT 1` | hit | ratio |\n|---|---|---|---|---|---|");
    for (tier, cache) in [("memory", Cache::default()), ("disk", Cache { disk_bytes_max: 64 << 20, ..Cache::off() })] {
        let [listen, flight] = [free_port()?, free_port()?].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let (name, data_dir) = (tier.to_owned(), folder.path().join(tier));
        let token_file = data_dir.join(ADMIN_TOKEN_FILE);
        let config =
            NodeConfig { name, dev: true, listen, flight: flight.into(), data_dir, cache, ..NodeConfig::default() };
        let mut node = NodeProcess::prepare(config, &std::env::current_exe()?)?;
        node.start()?;
        let (_, admin) = started(&token_file, flight).await?;
        declare_tables(&admin, folder.path(), tier).await?;
        let analyst = connect_analyst(&admin, &flight.to_string()).await?;
        for (what, table, connection) in [
            ("a database with `cache_ttl`", "shop.orders", &admin),
            ("the same behind a row filter", "shop.orders", &analyst),
            ("a CSV file", "export.orders", &admin),
            ("a materialized view", "views.mirrored", &admin),
        ] {
            let sql =
                format!("SELECT region, count(*), sum(total) FROM {table} WHERE total > 10 GROUP BY 1 ORDER BY 1");
            let first = time_statement(connection, &sql).await?;
            let [one, hit] = measure_medians(connection, ["SELECT 1", &sql], args.rounds).await?;
            check_tier(&admin, tier).await?;
            println!("| {tier} | {what} | {first:.0} ms | {one:.3} ms | {hit:.3} ms | {:.2}x |", hit / one);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Each node gets a writable source of its own.
async fn declare_tables(admin: &Connection, folder: &Path, node: &str) -> anyhow::Result<()> {
    let marts = format!("marts-{node}");
    std::fs::create_dir(folder.join(&marts))?;
    let quote = |name: &str| folder.join(name).display().to_string().replace('\'', "''");
    for sql in [
        &format!("CREATE SOURCE shop USING sqlite WITH (path = '{}', cache_ttl = '1h')", quote("orders.db")),
        &format!("CREATE SOURCE export USING files WITH (path = '{}')", quote("orders.csv")),
        &format!("CREATE SOURCE marts USING delta WITH (path = '{}', writable = 'true')", quote(&marts)),
        "DESCRIBE export.orders",
        "CREATE MATERIALIZED VIEW mirrored AS SELECT * FROM shop.orders",
        "REFRESH MATERIALIZED VIEW mirrored",
    ] {
        admin.query(sql).await?;
    }
    admin.admin(&AdminCall::put(Resource::Policy { id: "analysts".into(), text: ROW_FILTER.into() })).await?;
    Ok(())
}

fn write_tables(folder: &Path) -> anyhow::Result<()> {
    let lines: String = (0..ROWS).map(|n| format!("r{},{}\n", n % 12, n % 997)).collect();
    std::fs::write(folder.join("orders.csv"), format!("region,total\n{lines}"))?;
    Ok(rusqlite::Connection::open(folder.join("orders.db"))?.execute_batch(&format!(
        "CREATE TABLE orders (region TEXT, total INTEGER) STRICT;
         WITH RECURSIVE s(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s LIMIT {ROWS})
         INSERT INTO orders SELECT 'r' || (n % 12), n % 997 FROM s"
    ))?)
}

/// Milliseconds until its last row.
async fn time_statement(connection: &Connection, sql: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    connection.stream(sql).await?.1.try_collect::<Vec<_>>().await?;
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

async fn measure_medians(connection: &Connection, statements: [&str; 2], rounds: u32) -> anyhow::Result<[f64; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (sql, times) in statements.iter().zip(&mut times) {
            times.push(time_statement(connection, sql).await?);
        }
    }
    Ok(times.map(|mut times| *times.select_nth_unstable_by(rounds as usize / 2, f64::total_cmp).1))
}

async fn check_tier(connection: &Connection, tier: &str) -> anyhow::Result<()> {
    let sql = "SELECT cache FROM system.queries WHERE cache IS NOT NULL ORDER BY started DESC LIMIT 1";
    let batches: Vec<_> = connection.stream(sql).await?.1.try_collect().await?;
    let found = batches.first().map(|batch| array_value_to_string(batch.column(0), 0)).transpose()?;
    anyhow::ensure!(found.as_deref() == Some(tier), "the last result has not come from {tier}");
    Ok(())
}
