//! `greylag demo --tour hostile`: three nodes serve a steady client while attackers try to crash them, to lock the
//! client out, or to exceed their rights. Each attack prints one line of JSON to standard output: what the attacker
//! achieved, how the steady client was served meanwhile, and the memory of the largest node.
//!
//! INVARIANT: success means that no node died, no attack succeeded, and the steady client saw no error.

mod clients;
mod connections;
pub(super) mod edge;
pub(super) mod statements;
mod steady;

use std::{path::Path, process::ExitCode, time::Duration};

use anyhow::{Context, bail};
use greylag_macros::compile_once;
use greylag_protocol::{
    principal::{Principal, PrincipalKind, attribute},
    state::{Resource, Scope},
    statement::{AdminCall, AdminReply},
};
use serde::Serialize;

use super::{
    mesh::DemoMesh,
    processes::resident_bytes,
    report::Report,
    split::{Databases, generate, split},
};
use crate::tpch::Reference;
use steady::{Lap, Steady};

/// Everybody may read the shop and the lake. Only one agent may read the office.
const POLICIES: [(&str, &str); 2] = [
    (
        "everybody-reads",
        "@tables(\"shop.main.*, lake.main.*\") permit (principal, action == Action::\"select\", resource is Row);",
    ),
    (
        "planner-reads-the-office",
        "@tables(\"office.main.*\") permit (principal, action == Action::\"select\", resource is Row) \
         when { principal has agent_id && principal.agent_id == \"planner\" };",
    ),
];
/// Pause between two measurements of the nodes' memory.
const LOOK: Duration = Duration::from_millis(50);
/// Lifetime of the tour's keys, seconds.
const KEY_TTL_SECS: u64 = 3_600;

/// The result of an attack.
pub(super) struct Got {
    what: String,
    /// Whether the mesh withstood it.
    held: bool,
}

impl Got {
    fn held(what: impl Into<String>) -> Self {
        Self { what: what.into(), held: true }
    }

    fn broken(what: impl Into<String>) -> Self {
        Self { what: what.into(), held: false }
    }
}

/// The report on one attack.
#[derive(Debug, Serialize)]
struct Attack {
    attack: &'static str,
    held: bool,
    got: String,
    #[serde(flatten)]
    steady: Lap,
    /// Highest resident memory of any node.
    memory_mib: u64,
    nodes_died: usize,
}

/// What attackers can use.
pub(super) struct Target {
    /// Flight SQL addresses of the three nodes.
    servers: Vec<String>,
    /// Keys of two principals without special rights.
    eve: String,
    bot: String,
}

struct Tour {
    mesh: DemoMesh,
    target: Target,
    steady: Steady,
    held: bool,
}

/// Runs all attacks, one after the other.
#[compile_once]
pub async fn run(dir: &Path, scale: f64, report: &mut Report) -> anyhow::Result<ExitCode> {
    report.step("generating TPC-H");
    let databases = Databases::default();
    let placed = split(dir, &databases)?;
    generate(dir, &placed, &databases, scale, |source, table| report.detail(&format!("{source}: {table}"))).await?;
    let reference = Reference::new(scale)?;
    report.done();

    report.step("starting three nodes");
    let (mut mesh, formed) = DemoMesh::start(dir, &databases).await?;
    report.detail(&format!("formed in {} ms", formed.as_millis()));
    mesh.apply(&placed).await?;
    let target = declare(&mesh).await?;
    let steady_key = key(&mesh, &principal("steady", PrincipalKind::Person, "clinic")).await?;
    let steady = Steady::start(&mesh.gateway(0)?, &steady_key, &reference).await?;
    report.done();

    let mut tour = Tour { mesh, target, steady, held: true };
    for attack in statements::ATTACKS {
        tour.play(attack.name, report, async |_, target| attack.run(target).await).await?;
    }
    tour.play("four-at-once", report, async |_, target| statements::four_at_once(target).await).await?;
    tour.play("unread-results", report, async |_, target| clients::unread_results(target).await).await?;
    tour.play("claimed-agent", report, async |_, target| clients::claimed_agent(target).await).await?;
    tour.play("hidden-table", report, async |_, target| clients::hidden_table(target).await).await?;
    tour.play("silent-connections", report, async |_, target| connections::silent(target).await).await?;
    tour.play("unfinished-messages", report, async |_, target| connections::unfinished(target).await).await?;
    tour.play("restricted-edge", report, async |mesh, _| edge::exceeds_its_token(mesh, dir).await).await?;
    tour.steady.stop().await;
    Ok(if tour.held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

impl Tour {
    async fn play(
        &mut self,
        name: &'static str,
        report: &mut Report,
        attack: impl AsyncFnOnce(&DemoMesh, &Target) -> anyhow::Result<Got>,
    ) -> anyhow::Result<()> {
        report.step(name);
        let began = self.steady.mark();
        let pids: Vec<u32> = self.mesh.processes.iter().filter_map(|process| process.pid()).collect();
        let mut largest = 0;
        let got = {
            let mut playing = std::pin::pin!(attack(&self.mesh, &self.target));
            loop {
                largest = largest.max(pids.iter().filter_map(|pid| resident_bytes(*pid)).max().unwrap_or_default());
                tokio::select! {
                    got = &mut playing => break got,
                    () = tokio::time::sleep(LOOK) => {}
                }
            }
        };
        let got = got.with_context(|| format!("attack {name} could not be run"))?;
        let nodes_died = self.revive(report).await?;
        let attack = Attack {
            attack: name,
            held: got.held,
            got: got.what,
            steady: self.steady.since(began).await,
            memory_mib: largest >> 20,
            nodes_died,
        };
        self.held &= attack.held && attack.nodes_died == 0 && attack.steady.errors == 0;
        println!("{}", serde_json::to_string(&attack)?);
        report.done();
        Ok(())
    }

    /// Restarts nodes that have died, so that the next attack finds three. Returns their number.
    async fn revive(&mut self, report: &Report) -> anyhow::Result<usize> {
        let mut died = 0;
        for process in &mut self.mesh.processes {
            if let Some(why) = process.ended() {
                report.detail(&why);
                process.kill()?;
                died += 1;
            }
        }
        if died > 0 {
            self.mesh.restart_killed().await?;
        }
        Ok(died)
    }
}

async fn declare(mesh: &DemoMesh) -> anyhow::Result<Target> {
    let connection = mesh.connection(0).await?;
    for (id, text) in POLICIES {
        let call = AdminCall::put(Resource::Policy { id: id.into(), text: text.into() });
        connection.admin(&call).await?;
    }
    Ok(Target {
        servers: (0..mesh.processes.len()).map(|index| mesh.gateway(index)).collect::<anyhow::Result<_>>()?,
        eve: key(mesh, &principal("eve", PrincipalKind::Person, "street")).await?,
        bot: key(mesh, &principal("bot", PrincipalKind::Agent, "street")).await?,
    })
}

fn principal(id: &str, kind: PrincipalKind, organisation: &str) -> Principal {
    let attributes = [(attribute::ORGANISATION.to_owned(), organisation.to_owned())].into();
    Principal { id: id.into(), kind, roles: Vec::new(), attributes }
}

async fn key(mesh: &DemoMesh, principal: &Principal) -> anyhow::Result<String> {
    let call = AdminCall::CreateKey {
        principal: principal.clone(),
        scopes: vec![Scope::Query, Scope::Describe],
        networks: Vec::new(),
        ttl_secs: Some(KEY_TTL_SECS),
    };
    match mesh.connection(0).await?.admin(&call).await? {
        AdminReply::Key { key, .. } => Ok(key),
        other => bail!("unexpected reply: {other:?}"),
    }
}
