//! Measures what governance costs a small query. Three meshes of one node run the same key look-ups in turn. One has
//! the initial policies and no audit, and its administrator queries it. The other two have a row filter, a mask and a
//! quota that apply to the user who queries them; one has the default audit, the other a strict audit, which waits for
//! the disk. The report shows the clients' latencies, and the time of all steps except planning and execution according
//! to the statements themselves.

use std::{
    path::Path,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::Context;
use arrow::{array::AsArray, datatypes::UInt64Type};
use clap::Args;
use greylag_client::Connection;
use greylag_config::AuditMode;
use greylag_protocol::{
    principal::{Principal, PrincipalKind, attribute},
    state::{Period, QuotaKey, Resource},
    statement::{AdminCall, AdminReply, SessionOptions},
};
use serde::Serialize;

use super::smoke::{Percentiles, generate, percentiles};
use crate::demo::{DemoMesh, NodeProcess, configurations};

#[derive(Debug, Args)]
pub struct GovernanceArgs {
    /// Look-ups measured on each node, after the same number of unmeasured ones
    #[arg(long, default_value_t = 1_000)]
    lookups: usize,
}

/// Microseconds.
#[derive(Debug, Serialize)]
struct Results {
    lookups: usize,
    plain: Side,
    governed: Side,
    strict: Side,
    /// Median latency of the governed look-up minus that of the plain one.
    governed_difference_p50: i128,
    strict_difference_p50: i128,
}

#[derive(Debug, Serialize)]
struct Side {
    latency: Percentiles,
    /// All steps except planning and execution, as measured by the statements.
    steps: Percentiles,
    /// The decision alone.
    decision: Percentiles,
}

/// Ended statements that a node remembers: their times must be read before that many more have ended.
const REMEMBERED: usize = 90;
const SCALE: f64 = 0.01;
const STEPS: &str = "admission_us + tables_us + decision_us + cost_us + quota_us + row_filters_us + dialect_us + \
                     snapshot_us + repair_us + masks_us + metering_us + audit_us";
const POLICIES: [(&str, &str); 2] = [
    (
        "analysts-see-accounts",
        r#"@tables("shop.main.account") permit (principal in Role::"analyst", action == Action::"select", resource is Row) when { resource has c_custkey && resource.c_custkey < 1000000 };"#,
    ),
    (
        "names-are-masked",
        r#"@tables("shop.main.account") @mask("partial:4*2") forbid (principal in Role::"analyst", action == Action::"select", resource == Column::"shop.main.account.c_name");"#,
    ),
];

pub async fn run(args: GovernanceArgs) -> anyhow::Result<ExitCode> {
    let dir = tempfile::tempdir()?;
    eprintln!("generating TPC-H at scale {SCALE}");
    let placed = generate(dir.path(), SCALE)?;
    eprintln!("starting three separate nodes");
    let audits = [AuditMode::Off, AuditMode::Relaxed, AuditMode::Strict];
    let (mut meshes, mut clients, mut watchers) = (Vec::new(), Vec::new(), Vec::new());
    for audit in audits {
        let mut mesh = node(&dir.path().join(audit.as_str()), audit).await?;
        mesh.apply(&placed).await?;
        watchers.push(mesh.connection(0).await?);
        clients.push(if audit == AuditMode::Off { mesh.connection(0).await? } else { analyst(&mesh).await? });
        meshes.push(mesh);
    }
    let mut sides = audits.map(|_| Measured::default());
    for round in 0..args.lookups * 2 {
        if round % 100 == 0 {
            eprintln!("look-up {round} of {}", args.lookups * 2);
        }
        let sql = format!("SELECT c_name, c_acctbal FROM account WHERE c_custkey = {}", round % 1_000 + 1);
        // Each node is first equally often.
        for turn in 0..sides.len() {
            let at = (round + turn) % sides.len();
            let started = Instant::now();
            let got = clients[at].query(&sql).await?;
            let took = started.elapsed();
            anyhow::ensure!(got.iter().map(|b| b.num_rows()).sum::<usize>() == 1, "a look-up found no row");
            if round >= args.lookups {
                sides[at].latency.push(took);
            }
        }
        if round >= args.lookups && round % REMEMBERED == 0 {
            for (side, watcher) in sides.iter_mut().zip(&watchers) {
                side.read_steps(watcher).await?;
            }
        }
    }
    let [plain, governed, strict] = sides.map(Measured::side);
    let results = Results {
        lookups: args.lookups,
        governed_difference_p50: governed.1 as i128 - plain.1 as i128,
        strict_difference_p50: strict.1 as i128 - plain.1 as i128,
        plain: plain.0,
        governed: governed.0,
        strict: strict.0,
    };
    println!("{}", serde_json::to_string(&results)?);
    Ok(ExitCode::SUCCESS)
}

#[derive(Default)]
struct Measured {
    latency: Vec<Duration>,
    steps: Vec<Duration>,
    decision: Vec<Duration>,
}

impl Measured {
    /// Times of the remembered statements.
    async fn read_steps(&mut self, connection: &Connection) -> anyhow::Result<()> {
        let sql = format!(
            "SELECT {STEPS} AS steps, decision_us FROM system.queries \
             WHERE state = 'done' AND rows = 1 AND sql LIKE 'SELECT c_name%' LIMIT {REMEMBERED}"
        );
        for batch in connection.query(&sql).await? {
            for (column, times) in [&mut self.steps, &mut self.decision].into_iter().enumerate() {
                let values =
                    batch.column(column).as_primitive_opt::<UInt64Type>().context("times are whole numbers")?;
                times.extend(values.values().iter().map(|us| Duration::from_micros(*us)));
            }
        }
        Ok(())
    }

    /// Also returns the median latency in microseconds.
    fn side(mut self) -> (Side, u128) {
        self.latency.sort();
        let median = self.latency.get(self.latency.len() / 2).map_or(0, Duration::as_micros);
        let Self { latency, steps, decision } = self;
        let side = Side { latency: percentiles(latency), steps: percentiles(steps), decision: percentiles(decision) };
        (side, median)
    }
}

async fn node(dir: &Path, audit: AuditMode) -> anyhow::Result<DemoMesh> {
    let mut processes = Vec::new();
    for mut config in configurations(dir, 1, "gl1.-.bench.00000000000000000000000000000000")? {
        config.audit.mode = audit;
        processes.push(NodeProcess::prepare(config, &std::env::current_exe()?)?);
    }
    for process in &mut processes {
        process.start()?;
    }
    let mut mesh = DemoMesh { processes };
    mesh.wait_up(1).await?;
    Ok(mesh)
}

/// Connects as a user to whom the policies and a quota apply.
async fn analyst(mesh: &DemoMesh) -> anyhow::Result<Connection> {
    let admin = mesh.connection(0).await?;
    for (id, text) in POLICIES {
        admin.admin(&AdminCall::put(Resource::Policy { id: id.into(), text: text.into() })).await?;
    }
    let key = QuotaKey { organisation: "bench".into(), agent: None, period: Period::Month };
    let resource = Resource::Quota { key, limit: u64::MAX / 4 };
    admin.admin(&AdminCall::put(resource)).await?;
    connect_analyst(&admin, &mesh.gateway(0)?).await
}

pub(super) async fn connect_analyst(admin: &Connection, gateway: &str) -> anyhow::Result<Connection> {
    let principal = Principal {
        id: "ines".into(),
        kind: PrincipalKind::Person,
        roles: vec!["analyst".into()],
        attributes: [(attribute::ORGANISATION.to_owned(), "bench".to_owned())].into(),
    };
    let AdminReply::Token { token } = admin.admin(&AdminCall::IssueBearer { principal, ttl_secs: 3_600 }).await? else {
        anyhow::bail!("the server returned no token");
    };
    Ok(Connection::with_options(gateway, &token, SessionOptions::default()).await?)
}
