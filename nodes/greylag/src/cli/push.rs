//! `greylag push`: shows how the resources of this machine differ from a server's, and applies them there.
//!
//! INVARIANT: it deletes nothing, and copies neither rows nor credentials.

use std::{
    collections::BTreeMap,
    io::{IsTerminal, stdin},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::{Context, ensure};
use clap::Args;
use greylag_client::Connection;
use greylag_protocol::{
    ErrorCode, MeshError,
    apply::{ApplyReport, ApplyRequest},
    state::{Resource, ResourceId, SourceSpec},
    statement::AdminCall,
};
use greylag_server::resources::{
    apply_together, await_tables, list_own_resources, list_resources, name_sources, needs_tables, read_files,
};

use super::{
    apply::{apply, difference, lines, list_vocabulary, print_outcome},
    connect::Target,
    principal::pair,
    progress::Progress,
    terminal::{print_line, print_message},
};

#[derive(Debug, Args)]
#[command(
    mut_arg("server", |server| server.required(true).help("`host:port` of the Flight SQL server to push to")),
    mut_arg("token", |token| token.required_unless_present("tls_cert").help("Bearer token or API key for that server"))
)]
pub struct PushArgs {
    /// Push this file of `greylag apply`, not the resources of the node on this machine; can be repeated
    #[arg(short, long)]
    file: Vec<PathBuf>,
    /// Flight SQL server of the node on this machine [default: as in --config, or 127.0.0.1:50051]
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "file")]
    from: Option<String>,
    /// Certificate authorities (PEM) of that node, if it uses TLS
    #[arg(long, conflicts_with = "file")]
    from_tls_ca: Option<PathBuf>,
    /// An option that a source has at the server: `--option lake.path=/srv/lake`; no value removes it; can be repeated
    #[arg(long = "option", value_name = "SOURCE.KEY=VALUE", value_parser = pair)]
    options: Vec<(String, String)>,
    /// A label of the nodes that may serve a source there: `--label orders.site=a`; can be repeated
    #[arg(long = "label", value_name = "SOURCE.KEY=VALUE", value_parser = pair)]
    labels: Vec<(String, String)>,
    /// Also change sources that the server has already. By default they keep their paths, hosts and credentials
    #[arg(long)]
    replace_sources: bool,
    /// Only show the difference
    #[arg(long)]
    dry_run: bool,
    /// Do not ask at a terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    target: Target,
}

/// A resource that the server lacks, or has with another content.
struct Change {
    before: Option<Resource>,
    after: Resource,
}

/// When a change is applied at a server of an earlier release, which takes one resource at a time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Rules,
    /// After the policies, so that no table is ever readable without its masks.
    NewSources,
    /// Views and others that are checked against tables.
    Dependants,
}

impl Change {
    fn find_phase(&self) -> Phase {
        match self.after {
            Resource::Source(_) if self.before.is_none() => Phase::NewSources,
            _ if needs_tables(&self.after) => Phase::Dependants,
            _ => Phase::Rules,
        }
    }
}

pub async fn run(args: PushArgs) -> anyhow::Result<ExitCode> {
    let mut local = read_local_resources(&args).await?;
    override_entries(&mut local, &args.options, |spec| &mut spec.options)?;
    override_entries(&mut local, &args.labels, |spec| &mut spec.labels)?;
    let server = Progress::start("connecting for").show_during(args.target.connect()).await?;
    let mut changes = show_difference(local, read_remote_resources(&server).await?, args.replace_sources)?;
    changes.sort_by_key(Change::find_phase);
    Progress::start("checking for").show_during(check_changes(&server, &changes)).await?;
    if changes.is_empty() || args.dry_run {
        return Ok(ExitCode::SUCCESS);
    }
    if !args.yes && stdin().is_terminal() {
        ensure!(ask_consent()?, "nothing was applied");
        check_unchanged(&server, &changes).await?;
    }
    if let Some(report) = Progress::start("applying for").show_during(send_together(&server, &changes, false)).await? {
        report.applied.iter().for_each(|applied| print_outcome(&applied.id, applied.version, applied.changed));
        await_sources(&server, &changes).await?;
        return Ok(ExitCode::SUCCESS);
    }
    let applied = apply_changes(&server, &changes).await;
    applied.inspect_err(|_| print_message!("the push is incomplete; the next one applies the rest"))?;
    Ok(ExitCode::SUCCESS)
}

async fn read_local_resources(args: &PushArgs) -> anyhow::Result<Vec<Resource>> {
    if !args.file.is_empty() {
        return Ok(read_files(&args.file)?.into_iter().map(|declaration| declaration.resource).collect());
    }
    let node = args.target.select_local_node(args.from.clone(), args.from_tls_ca.clone());
    let listed = async { list_own_resources(node.connect().await?.client()).await };
    listed.await.inspect_err(|_| {
        print_message!("the node on this machine cannot be read: start it, name its --config, or push files with -f");
    })
}

async fn read_remote_resources(server: &Connection) -> anyhow::Result<BTreeMap<ResourceId, Resource>> {
    Ok(list_resources(server.client()).await?.into_iter().map(|resource| (resource.id(), resource)).collect())
}

fn override_entries(
    resources: &mut [Resource],
    pairs: &[(String, String)],
    select: fn(&mut SourceSpec) -> &mut BTreeMap<String, String>,
) -> anyhow::Result<()> {
    for (name, value) in pairs {
        let (source, key) = name.split_once('.').with_context(|| format!("`{name}` is not SOURCE.KEY"))?;
        let entries = resources.iter_mut().find_map(|resource| match resource {
            Resource::Source(spec) if spec.name.as_str() == source => Some(select(spec)),
            _ => None,
        });
        let entries = entries.with_context(|| format!("`{name}`: no local source has the name `{source}`"))?;
        match value.as_str() {
            "" => entries.remove(key),
            _ => entries.insert(key.to_owned(), value.clone()),
        };
    }
    Ok(())
}

fn show_difference(
    local: Vec<Resource>,
    mut remote: BTreeMap<ResourceId, Resource>,
    replaces_sources: bool,
) -> anyhow::Result<Vec<Change>> {
    let (total, mut changes) = (local.len(), Vec::new());
    for after in local {
        let before = remote.remove(&after.id());
        let changed = difference(&before.as_ref().map(lines).transpose()?.unwrap_or_default(), &lines(&after)?);
        if changed.is_empty() {
            continue;
        }
        let is_kept = matches!(before, Some(Resource::Source(_))) && !replaces_sources;
        let verdict = match before {
            _ if is_kept => "differs, and stays as it is without --replace-sources",
            Some(_) => "to change",
            None => "to create",
        };
        print_line!("{}: {verdict}", after.id());
        changed.iter().for_each(|line| print_line!("  {line}"));
        if !is_kept {
            changes.push(Change { before, after });
        }
    }
    let created = changes.iter().filter(|change| change.before.is_none()).count();
    print_line!("{created} to create, {} to change, {} unchanged", changes.len() - created, total - changes.len());
    Ok(changes)
}

/// Has the server check or make all changes at once. Returns `None` if it is too old for that.
async fn send_together(
    server: &Connection,
    changes: &[Change],
    is_dry_run: bool,
) -> anyhow::Result<Option<ApplyReport>> {
    let put = changes.iter().map(|change| change.after.clone()).collect();
    let mut report = apply_together(server.client(), ApplyRequest::new(put, Vec::new(), is_dry_run)).await?;
    if let Some((id, error)) = report.as_mut().and_then(|report| report.refusal.take()) {
        print_message!("{id}: refused, so nothing was applied");
        return Err(error.into());
    }
    Ok(report)
}

/// A server of an earlier release checks only what it can before the new sources exist.
async fn check_changes(server: &Connection, changes: &[Change]) -> anyhow::Result<()> {
    if let Some(report) = send_together(server, changes, true).await? {
        report.warnings.iter().for_each(|warning| print_message!("greylag: warning: {warning}"));
        return Ok(());
    }
    let vocabulary = list_vocabulary(changes.iter().map(|change| &change.after));
    let changes_tables = changes.iter().any(|change| matches!(change.before, Some(Resource::Source(_))));
    for change in changes.iter().filter(|change| change.find_phase() != Phase::Dependants) {
        let beside = match change.after {
            // It may need columns that only the changed source has.
            Resource::Policy { .. } if changes_tables => continue,
            Resource::Policy { .. } => vocabulary.clone(),
            _ => Vec::new(),
        };
        let checked = server.admin(&AdminCall::CheckResource { resource: change.after.clone(), beside }).await;
        checked.inspect_err(|_| print_message!("{}: refused, so nothing was applied", change.after.id()))?;
    }
    Ok(())
}

fn ask_consent() -> std::io::Result<bool> {
    print_message!("apply these changes? [y/N]");
    let mut reply = String::new();
    stdin().read_line(&mut reply)?;
    Ok(matches!(reply.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// The question may have been open for hours.
async fn check_unchanged(server: &Connection, changes: &[Change]) -> anyhow::Result<()> {
    let remote = read_remote_resources(server).await?;
    if let Some(stale) = changes.iter().find(|change| remote.get(&change.after.id()) != change.before.as_ref()) {
        let message = format!("{} has changed at the server meanwhile, so nothing was applied", stale.after.id());
        return Err(MeshError::new(ErrorCode::VersionConflict, message).into());
    }
    Ok(())
}

async fn apply_changes(server: &Connection, changes: &[Change]) -> anyhow::Result<()> {
    for kind in changes.chunk_by(|a, b| a.after.turn() == b.after.turn()) {
        for Change { after, .. } in kind {
            apply(server, after.clone()).await.inspect_err(|_| print_message!("{}: not applied", after.id()))?;
        }
        await_sources(server, kind).await?;
    }
    Ok(())
}

async fn await_sources(server: &Connection, changes: &[Change]) -> anyhow::Result<()> {
    let sources = name_sources(changes.iter().map(|change| &change.after));
    let opened = Progress::start("opening the sources for").show_during(await_tables(server.client(), &sources));
    let empty = opened.await.inspect_err(|_| {
        print_message!("a source cannot be opened at the server; correct it with --replace-sources and --option");
    })?;
    empty.iter().for_each(|name| print_message!("greylag: warning: source `{name}` has no tables at the server"));
    Ok(())
}
