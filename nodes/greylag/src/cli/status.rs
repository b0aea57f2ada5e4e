//! `greylag status`: problems first, then nodes, roles and sources, in 80 columns. `--wide` and all machine-readable
//! formats show the complete system tables. A server that runs no statements still shows the members.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use futures::{StreamExt, stream};
use greylag_protocol::{
    ErrorCode,
    admin::MeshOverview,
    state::MemberStatus,
    statement::{AdminCall, AdminReply},
};
use greylag_server::rows::texts;

use super::{
    connect::Target,
    overview::{explain_missing_leader, lacks_majority, list_missing_links, tabulate_members},
    progress::Progress,
    render::{self, Format},
    terminal::{print_line, print_message},
    upgrade::explain_next_step,
};

#[derive(Debug, Args)]
pub struct StatusArgs {
    #[command(flatten)]
    target: Target,
    #[arg(long, value_enum, default_value = "table")]
    format: Format,
    /// Show all columns
    #[arg(long)]
    wide: bool,
}

/// Longest wait for a statement at a server without a leader.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(3);

/// One line for each problem that needs attention.
const PROBLEMS: &str = "\
    SELECT 'node ' || name || ' (' || id || '): ' || CASE WHEN status = 'up' THEN health ELSE status END \
        || coalesce(', ' || detail, '') AS problem FROM system.nodes WHERE status <> 'up' OR health <> 'ok' \
    UNION ALL SELECT 'role ' || role || ': no live node holds it' FROM system.roles GROUP BY role HAVING NOT bool_or(live) \
    UNION ALL SELECT 'source ' || name || ': ' || status || coalesce(', ' || error, '') \
        FROM system.sources WHERE status <> 'ready' \
    ORDER BY problem";

/// Only some readers may see these, and nodes of earlier releases have only the first.
const GOVERNANCE_PROBLEMS: [&str; 3] = [
    "SELECT problem FROM system.policies WHERE problem IS NOT NULL ORDER BY id",
    "SELECT 'tag `' || tag || '`: ' || problem FROM system.tags WHERE problem IS NOT NULL ORDER BY 1",
    "SELECT problem FROM system.views WHERE problem IS NOT NULL ORDER BY name",
];

const BRIEF: [(&str, &str); 3] = [
    (
        "nodes",
        "SELECT id, name, status, health, CASE WHEN leader THEN 'leader' WHEN voter THEN 'voter' ELSE 'learner' END \
         AS raft, address FROM system.nodes ORDER BY id",
    ),
    (
        "roles",
        "SELECT role, string_agg(node, ', ' ORDER BY node) AS nodes, max(wanted) AS wanted FROM system.roles \
         GROUP BY role ORDER BY role",
    ),
    ("sources", "SELECT name, kind, status, tables, edges FROM system.sources ORDER BY name"),
];

const WIDE: [(&str, &str); 3] = [
    ("nodes", "SELECT * FROM system.nodes ORDER BY id"),
    ("roles", "SELECT * FROM system.roles ORDER BY role, node"),
    ("sources", "SELECT * FROM system.sources ORDER BY name"),
];

pub async fn run(args: StatusArgs) -> anyhow::Result<ExitCode> {
    let connection = args.target.connect().await?;
    // Only administrators get this; others see what statements show them.
    let mesh = connection.describe_mesh().await.ok();
    let no_leader = mesh.as_ref().and_then(explain_missing_leader);
    no_leader.iter().for_each(|why| print_problem(args.format, why));
    let limit = if no_leader.is_some() { LEADERLESS_TIMEOUT } else { Duration::MAX };
    let problems = match tokio::time::timeout(limit, connection.query(PROBLEMS)).await {
        Ok(problems) => problems.map_err(anyhow::Error::from),
        Err(_) => Err(anyhow::anyhow!("no reply in time")),
    };
    let mut problems = match (problems, &mesh) {
        (Err(error), Some(mesh)) => return print_overview(args.format, mesh, &error).await,
        (problems, _) => texts(&problems?, 0)?,
    };
    if mesh.is_some() && no_leader.is_none() {
        for sql in GOVERNANCE_PROBLEMS {
            match Progress::start("checking policies for").show_during(connection.query(sql)).await {
                Ok(found) => problems.extend(texts(&found, 0)?),
                Err(error) if matches!(error.code, ErrorCode::Denied | ErrorCode::UnknownColumn) => {}
                Err(error) => problems.push(format!("policies and tags cannot be checked: {error}")),
            }
        }
    }
    if args.format == Format::Table {
        if problems.is_empty() && no_leader.is_none() {
            print_line!("no problems");
        }
        problems.iter().for_each(|problem| print_problem(args.format, problem));
        if mesh.as_ref().is_some_and(|mesh| mesh.leader.is_some())
            && let Ok(AdminReply::Levels(levels)) = connection.admin(&AdminCall::DescribeLevels).await
            && levels.level < levels.newest
        {
            print_line!("{}", explain_next_step(&levels));
        }
    }
    let brief = args.format == Format::Table && !args.wide;
    let mut out = std::io::stdout();
    for (title, sql) in if brief { BRIEF } else { WIDE } {
        let (schema, batches) = connection.stream(sql).await?;
        if args.format == Format::Table {
            print_line!("{title}");
        }
        render::write(args.format, schema, batches, &mut out).await?;
    }
    Ok(if mesh.as_ref().is_some_and(lacks_majority) { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Prints what a server knows that has rejected a statement with `error`. That is a failure unless it is drained.
async fn print_overview(format: Format, mesh: &MeshOverview, error: &anyhow::Error) -> anyhow::Result<ExitCode> {
    let is_drained =
        mesh.members.iter().any(|member| member.id == mesh.node && member.status == MemberStatus::Draining);
    list_missing_links(mesh).for_each(|line| print_problem(format, &line));
    let node = mesh.node;
    let why =
        if is_drained { format!("it is draining until `greylag node undrain {node}`") } else { error.to_string() };
    print_problem(format, &format!("{node} runs no statements, so sources are not shown:\n  {why}"));
    if format == Format::Table {
        print_line!("nodes");
    }
    let members = tabulate_members(mesh)?;
    render::write(format, members.schema(), stream::iter([Ok(members)]).boxed(), &mut std::io::stdout()).await?;
    Ok(if is_drained && !lacks_majority(mesh) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Keeps the standard output of machine-readable formats free of text.
fn print_problem(format: Format, problem: &str) {
    match format {
        Format::Table => print_line!("! {problem}"),
        _ => print_message!("! {problem}"),
    }
}
