//! `greylag demo --tour governance`: three nodes serve the clinic of `config/clinic`. Three principals run the same
//! query and get three different correct results; a fourth is denied, with the reason. Then a policy is changed and
//! must apply on every node; the audit log must show the change with both epochs, and a flipped bit in it must be
//! detected. Each step prints one line of JSON to standard output.
//!
//! The expected results are computed here from the CSV file, row by row, without the mesh's policies, filters or masks.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, bail};
use arrow::{
    array::RecordBatch,
    util::display::{ArrayFormatter, FormatOptions},
};
use greylag_client::Connection;
use greylag_config::parse_resources;
use greylag_governance::policy::parse_policies;
use greylag_macros::compile_once;
use greylag_protocol::{
    MeshError, SourceName,
    admin::WhyRequest,
    principal::{Principal, PrincipalKind, attribute},
    state::{Resource, SourceSpec},
    statement::{AdminCall, AdminReply},
};
use serde::Serialize;

use super::{
    NODES, audit_trail,
    mesh::{DemoMesh, PATIENCE},
    report::Report,
    split::Databases,
};

const PATIENTS: &str = include_str!("../../../../config/clinic/data/patients.csv");
const VISITS: &str = include_str!("../../../../config/clinic/data/visits.csv");
const STAFF: &str = include_str!("../../../../config/clinic/data/staff.csv");
const POLICIES: &str = include_str!("../../../../config/clinic/policies.cedar");
const RESOURCES: &str = include_str!("../../../../config/clinic/governance.yaml");

/// The query that all principals run.
const QUERY: &str = "SELECT id, name, born, phone FROM clinic.main.patients ORDER BY id";
/// Column types that CSV does not contain.
const TYPES: &str = "patients.id=bigint, patients.born=date, visits.id=bigint, visits.patient=bigint, visits.day=date";
/// Longest time until a policy change applies on every node.
const CHANGE_MAX: Duration = Duration::from_secs(1);
/// Pause between two queries on a node.
const LOOK: Duration = Duration::from_millis(5);
/// The clinic's time zone, minutes east of UTC: as in `governance.yaml`.
const CLINIC_OFFSET_MINUTES: u64 = 60;
const CHANGED: &str = "doctors-see-their-ward";

type Rows = Vec<Vec<String>>;

/// The result of one step.
#[derive(Debug, Default, Serialize)]
struct Step {
    step: &'static str,
    held: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_expected: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_got: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch_before: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch_after: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    everywhere_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    found: Option<String>,
}

/// Runs the tour. Succeeds only if every step held.
#[compile_once]
pub async fn run(dir: &Path, report: &mut Report) -> anyhow::Result<ExitCode> {
    report.step("starting three nodes");
    let none = Databases { postgres: None, mysql: None };
    let (mut mesh, formed) = DemoMesh::start(dir, &none).await?;
    report.detail(&format!("formed in {} ms", formed.as_millis()));
    declare(dir, &mut mesh).await?;
    report.done();

    let mut held = true;
    let mut tell = |step: &Step| -> anyhow::Result<()> {
        held &= step.held;
        println!("{}", serde_json::to_string(step)?);
        Ok(())
    };
    report.step("one query, three results");
    for principal in [doctor(), analyst(), agent()] {
        tell(&answers(&mesh, &principal).await?)?;
    }
    report.done();
    report.step("a fourth principal is denied");
    tell(&denied(&mesh, &contractor()).await?)?;
    report.done();
    report.step("changing a policy");
    let change = changed(&mesh).await?;
    tell(&change)?;
    report.done();
    report.step("the audit");
    let (before, after) = (change.epoch_before.unwrap_or_default(), change.epoch_after.unwrap_or_default());
    let folders = folders(&mesh);
    let shown = audit_trail::shows_change(&folders, CHANGED, (before, after), &doctor().id, PATIENCE).await;
    tell(&Step {
        step: "audit-shows-change",
        held: shown.is_ok(),
        reason: shown.as_ref().err().map(|error| format!("{error:#}")),
        policy: Some(CHANGED.into()),
        epoch_before: Some(before),
        epoch_after: Some(after),
        ..Step::default()
    })?;
    for process in &mut mesh.processes {
        process.kill()?;
    }
    let found = audit_trail::finds_tampering(&dir.join("audit-copies"), &folders);
    tell(&Step {
        step: "audit-verify",
        held: found.is_ok(),
        reason: found.as_ref().err().map(|error| format!("{error:#}")),
        found: found.ok(),
        ..Step::default()
    })?;
    report.done();
    Ok(if held { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn folders(mesh: &DemoMesh) -> Vec<PathBuf> {
    mesh.processes.iter().map(|process| process.config.data_dir.join("audit")).collect()
}

/// Writes the data, declares all resources, and waits until each node knows the tables.
async fn declare(dir: &Path, mesh: &mut DemoMesh) -> anyhow::Result<()> {
    let data = dir.join("clinic");
    std::fs::create_dir_all(&data)?;
    for (name, text) in [("patients.csv", PATIENTS), ("visits.csv", VISITS), ("staff.csv", STAFF)] {
        std::fs::write(data.join(name), text)?;
    }
    let options = [("path", data.to_string_lossy().into_owned()), ("types", TYPES.to_owned())];
    let spec = SourceSpec {
        name: SourceName::new("clinic")?,
        kind: "files".into(),
        options: options.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
        labels: Default::default(),
        replicas: u32::try_from(NODES)?,
    };
    let connection = mesh.connection(0).await?;
    connection.admin(&AdminCall::put(Resource::Source(spec))).await?;
    let known = "SELECT 1 FROM system.tables WHERE source = 'clinic' AND name = 'patients' AND error IS NULL";
    for index in 0..NODES {
        mesh.wait_rows_at(index, known).await.context("the clinic's tables are not available")?;
    }
    let mut resources = parse_resources(RESOURCES, &|file| Err(MeshError::internal(format!("no file `{file}`"))))?;
    resources.sort_by_key(Resource::turn);
    for resource in resources {
        connection.admin(&AdminCall::put(resource)).await?;
    }
    for policy in parse_policies(POLICIES)? {
        put(&connection, &policy.id, &policy.text).await?;
    }
    Ok(())
}

async fn put(connection: &Connection, id: &str, text: &str) -> anyhow::Result<()> {
    let call = AdminCall::put(Resource::Policy { id: id.into(), text: text.into() });
    match connection.admin(&call).await? {
        AdminReply::Applied { .. } => Ok(()),
        other => bail!("unexpected reply: {other:?}"),
    }
}

fn principal(id: &str, kind: PrincipalKind, role: &str, attributes: &[(&str, &str)]) -> Principal {
    let attributes = attributes.iter().chain(&[(attribute::ORGANISATION, "clinic")]);
    Principal {
        id: id.into(),
        kind,
        roles: vec![role.into()],
        attributes: attributes.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
    }
}

fn doctor() -> Principal {
    principal("berta", PrincipalKind::Person, "doctor", &[("ward", "north")])
}

fn analyst() -> Principal {
    principal("ines", PrincipalKind::Person, "analyst", &[])
}

fn agent() -> Principal {
    principal("scribe", PrincipalKind::Agent, "assistant", &[(attribute::ACTS_FOR, "berta")])
}

fn contractor() -> Principal {
    let mut principal = principal("rhea", PrincipalKind::Person, "doctor", &[("ward", "north")]);
    principal.join_group("contractor");
    principal
}

/// The rows that the principal should see, computed from the file alone.
fn expected(principal: &Principal) -> Rows {
    let after_hours = after_hours();
    let mut rows = Rows::new();
    for line in PATIENTS.lines().skip(1) {
        let cells: Vec<&str> = line.split(',').collect();
        let [id, name, born, ward, doctor, phone, _] = cells[..] else { continue };
        let stars = |text: &str, shown: usize| {
            let hidden = text.chars().count() - shown;
            "*".repeat(hidden) + &text.chars().skip(hidden).collect::<String>()
        };
        let seen = match principal.id.as_str() {
            "berta" if ward == "north" => [id.into(), name.into(), born.into(), phone.into()],
            "ines" => [id.into(), stars(name, 0), format!("{}-01-01", &born[..4]), stars(phone, 2)],
            "scribe" if doctor == "berta" && after_hours => {
                [id.into(), "[after hours]".into(), born.into(), phone.into()]
            }
            "scribe" if doctor == "berta" => [id.into(), name.into(), born.into(), phone.into()],
            _ => continue,
        };
        rows.push(seen.to_vec());
    }
    rows
}

/// From 18 to 7 and on weekends, in the clinic's local time.
fn after_hours() -> bool {
    let minutes = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() / 60);
    let local = minutes + CLINIC_OFFSET_MINUTES;
    // 1970 began on a Thursday; days count from Monday.
    let (hour, weekday) = (local / 60 % 24, (local / (24 * 60) + 3) % 7);
    !(7..18).contains(&hour) || weekday >= 5
}

fn texts(batches: &[RecordBatch]) -> anyhow::Result<Rows> {
    let options = FormatOptions::default().with_null("NULL");
    let mut rows = Rows::new();
    for batch in batches {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        rows.extend((0..batch.num_rows()).map(|row| columns.iter().map(|c| c.value(row).to_string()).collect()));
    }
    Ok(rows)
}

/// Runs the query as this principal on every node.
async fn answers(mesh: &DemoMesh, principal: &Principal) -> anyhow::Result<Step> {
    let mut step = Step { step: "answer", held: true, principal: Some(principal.id.clone()), ..Step::default() };
    for index in 0..NODES {
        let connection = mesh.connect_as(index, principal).await?;
        loop {
            let before = expected(principal);
            let got = texts(&connection.query(QUERY).await?)?;
            // The hour has changed in the meantime: run it again.
            if before != expected(principal) {
                continue;
            }
            step.held &= got == before;
            step.rows_expected = Some(before.len());
            step.rows_got = Some(got.len());
            break;
        }
    }
    Ok(step)
}

/// Checks the error code and the policy's id in the reason.
async fn denied(mesh: &DemoMesh, principal: &Principal) -> anyhow::Result<Step> {
    let mut step = Step { step: "denied", principal: Some(principal.id.clone()), ..Step::default() };
    let policy = "contractors-see-no-patients";
    match mesh.connect_as(1, principal).await?.query(QUERY).await {
        Ok(batches) => step.rows_got = Some(texts(&batches)?.len()),
        Err(error) => {
            step.held = error.code == greylag_protocol::ErrorCode::Denied && error.message.contains(policy);
            step.code = Some(error.code.to_string());
            step.policy = error.message.contains(policy).then(|| policy.to_owned());
            step.reason = Some(error.message);
        }
    }
    Ok(step)
}

/// Restricts doctors to patients born before 1980. Every node must apply this within a second, and must return either
/// the old or the new result until then.
async fn changed(mesh: &DemoMesh) -> anyhow::Result<Step> {
    let principal = doctor();
    let before_rows = expected(&principal);
    let after_rows: Rows = before_rows.iter().filter(|row| row[2].as_str() < "1980").cloned().collect();
    let policy = parse_policies(POLICIES)?.into_iter().find(|policy| policy.id == CHANGED).context("no such policy")?;
    let narrower = policy.text.replace(
        "resource.ward == principal.ward",
        "resource.ward == principal.ward && resource has born && resource.born < datetime(\"1980-01-01\")",
    );
    anyhow::ensure!(narrower != policy.text, "the text of policy `{CHANGED}` is not what this tour expects");
    let mut connections = Vec::new();
    for index in 0..NODES {
        connections.push(mesh.connect_as(index, &principal).await?);
    }
    let admin = mesh.connection(0).await?;
    let epoch_before = epoch(&admin, &principal).await?;
    put(&admin, CHANGED, &narrower).await?;
    let changed_at = Instant::now();
    let looks = connections.iter().map(|connection| until(connection, &before_rows, &after_rows, changed_at));
    let mut slowest = Duration::ZERO;
    for look in futures::future::join_all(looks).await {
        slowest = slowest.max(look?);
    }
    let epoch_after = epoch(&admin, &principal).await?;
    Ok(Step {
        step: "policy-change",
        held: slowest <= CHANGE_MAX && epoch_after > epoch_before && after_rows.len() < before_rows.len(),
        policy: Some(CHANGED.into()),
        rows_expected: Some(after_rows.len()),
        epoch_before: Some(epoch_before),
        epoch_after: Some(epoch_after),
        everywhere_ms: Some(slowest.as_millis().try_into()?),
        ..Step::default()
    })
}

/// Time from the change until a node returned the new result.
async fn until(connection: &Connection, before: &Rows, after: &Rows, changed_at: Instant) -> anyhow::Result<Duration> {
    loop {
        let got = texts(&connection.query(QUERY).await?)?;
        if got == *after {
            return Ok(changed_at.elapsed());
        }
        anyhow::ensure!(got == *before, "a node returned neither the old nor the new result: {got:?}");
        anyhow::ensure!(changed_at.elapsed() < PATIENCE, "a node never applied the change");
        tokio::time::sleep(LOOK).await;
    }
}

/// The epoch at which the mesh would decide on the query now.
async fn epoch(admin: &Connection, principal: &Principal) -> anyhow::Result<u64> {
    let request = WhyRequest {
        principal: principal.clone(),
        sql: QUERY.into(),
        origin: "flight".into(),
        at_unix_ms: None,
        claims: Default::default(),
    };
    match admin.admin(&AdminCall::Why(Box::new(request))).await? {
        AdminReply::Why(explanation) => Ok(explanation.epoch.0),
        other => bail!("unexpected reply: {other:?}"),
    }
}
