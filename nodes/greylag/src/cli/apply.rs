//! `greylag apply -f FILE`: declares sources, policies, tags, attributes, settings and quotas. Applying the same files
//! again changes nothing. All resources are checked first, and then stored in one step.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::ExitCode,
};

use anyhow::bail;
use clap::Args;
use greylag_client::Connection;
use greylag_config::resource_yaml;
use greylag_protocol::{
    MeshError,
    apply::{ApplyReport, ApplyRequest},
    state::{Resource, ResourceId},
    statement::{AdminCall, AdminReply},
};
use greylag_server::resources::{Declaration, apply_together, list_resources, read_declarations, sort_declarations};
use similar::{Algorithm, ChangeTag, capture_diff_slices};

use super::{
    connect::Target,
    progress::Progress,
    terminal::{print_line, print_message},
};

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// YAML file, `.cedar` file of policies with `@id`, or `-` for YAML on standard input; can be repeated
    #[arg(short, long, required = true)]
    file: Vec<PathBuf>,
    /// Only check the files and show what would change
    #[arg(long)]
    dry_run: bool,
    /// Also delete the declared resources that the files do not contain
    #[arg(long)]
    prune: bool,
    /// With --prune: accept a file that declares nothing. If all files are empty, everything is deleted
    #[arg(long, requires = "prune")]
    allow_empty: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn run(args: ApplyArgs) -> anyhow::Result<ExitCode> {
    let mut resources = Vec::new();
    for file in &args.file {
        let declared = read_declarations(file)?;
        // Such a file is most often the output of a command that has failed.
        if declared.is_empty() && args.prune && !args.allow_empty && !args.dry_run {
            let message = format!(
                "`{}` declares nothing, so nothing was applied or deleted. --dry-run shows what --prune would delete; \
                 add --allow-empty to delete it",
                file.display()
            );
            return Err(MeshError::invalid_resource(message).into());
        }
        resources.extend(declared);
    }
    sort_declarations(&mut resources)?;
    let seen: BTreeSet<ResourceId> = resources.iter().map(|declared| declared.resource.id()).collect();
    let connection = args.target.connect().await?;
    let delete = if args.prune { list_others(&connection, &seen).await? } else { Vec::new() };
    let put = resources.iter().map(|declared| declared.resource.clone()).collect();
    let applying = apply_together(connection.client(), ApplyRequest::new(put, delete.clone(), args.dry_run));
    match Progress::start("checking for").show_during(applying).await? {
        Some(report) => print_report(&connection, &resources, report, args.dry_run).await?,
        None => apply_one_by_one(&connection, &resources, &delete, args.dry_run).await?,
    }
    for id in delete {
        print_line!("{id}: {}", if args.dry_run { "would be deleted" } else { "deleted" });
    }
    Ok(ExitCode::SUCCESS)
}

async fn print_report(
    connection: &Connection,
    resources: &[Declaration],
    report: ApplyReport,
    dry_run: bool,
) -> anyhow::Result<()> {
    let by_id: BTreeMap<ResourceId, &Declaration> =
        resources.iter().map(|declared| (declared.resource.id(), declared)).collect();
    if let Some((id, error)) = report.refusal {
        match by_id.get(&id) {
            Some(declared) => print_refusal(declared, &error.to_string()),
            None => print_message!("{id}: not deleted"),
        }
        print_message!("nothing was changed");
        return Err(error.into());
    }
    for applied in &report.applied {
        match by_id.get(&applied.id) {
            Some(declared) if dry_run => print_change(connection, &declared.resource, applied.tables).await?,
            _ => print_outcome(&applied.id, applied.version, applied.changed),
        }
    }
    report.warnings.iter().for_each(|warning| print_message!("greylag: warning: {warning}"));
    Ok(())
}

/// The error itself starts with its code and ends with the hint, so the resource is named separately.
fn print_refusal(declared: &Declaration, error: &str) {
    print_message!("{}: not applied ({})", declared.resource.id(), declared.locate_message(error));
}

pub fn print_outcome(id: &ResourceId, version: u64, changed: bool) {
    match (changed, version) {
        (false, _) => print_line!("{id}: unchanged"),
        (true, 0) => print_line!("{id}: applied"),
        (true, _) => print_line!("{id}: applied, version {version}"),
    }
}

/// Nodes of earlier releases take one resource at a time.
async fn apply_one_by_one(
    connection: &Connection,
    resources: &[Declaration],
    delete: &[ResourceId],
    dry_run: bool,
) -> anyhow::Result<()> {
    print_message!("greylag: warning: this node is older, so an error leaves the changes before it in force");
    let beside = list_vocabulary(resources.iter().map(|declared| &declared.resource));
    for declared in resources {
        let resource = declared.resource.clone();
        let applied =
            if dry_run { try_one(connection, resource, &beside).await } else { apply(connection, resource).await };
        applied.inspect_err(|error| print_refusal(declared, &error.to_string()))?;
    }
    if !dry_run {
        for id in delete {
            connection.admin(&AdminCall::DeleteResource { id: id.clone() }).await?;
        }
    }
    Ok(())
}

/// The resources that policies may depend on.
pub fn list_vocabulary<'a>(resources: impl Iterator<Item = &'a Resource>) -> Vec<Resource> {
    resources
        .filter(|resource| matches!(resource, Resource::Attribute { .. } | Resource::Tag { .. }))
        .cloned()
        .collect()
}

/// Lists what is declared and not among `stays`, dependants first. The governance settings always exist.
async fn list_others(connection: &Connection, stays: &BTreeSet<ResourceId>) -> anyhow::Result<Vec<ResourceId>> {
    let all = list_resources(connection.client()).await?;
    Ok(all.iter().rev().map(Resource::id).filter(|id| *id != ResourceId::Governance && !stays.contains(id)).collect())
}

pub async fn apply(connection: &Connection, resource: Resource) -> anyhow::Result<()> {
    let id = resource.id();
    match connection.admin(&AdminCall::put(resource)).await? {
        AdminReply::Applied { version, changed } => print_outcome(&id, version, changed),
        other => bail!("unexpected reply: {other:?}"),
    }
    Ok(())
}

/// Prints what applying the resource would change. For a policy, also checks whether it could be stored.
async fn try_one(connection: &Connection, resource: Resource, beside: &[Resource]) -> anyhow::Result<()> {
    if !matches!(resource, Resource::Policy { .. }) {
        return print_change(connection, &resource, 0).await;
    }
    match connection.admin(&AdminCall::CheckResource { resource: resource.clone(), beside: beside.to_vec() }).await? {
        AdminReply::Fits { tables } => print_change(connection, &resource, tables).await,
        other => bail!("unexpected reply: {other:?}"),
    }
}

/// Prints how the resource differs from the stored one. A policy applies to so many `tables`.
async fn print_change(connection: &Connection, resource: &Resource, tables: u64) -> anyhow::Result<()> {
    let name = resource.id();
    let is = match connection.admin(&AdminCall::ShowResource { of: resource.id() }).await? {
        AdminReply::Resource(is) => is,
        other => bail!("unexpected reply: {other:?}"),
    };
    let reach = match (resource, tables) {
        (Resource::Policy { .. }, 0) => ", reaches no table yet".to_owned(),
        (Resource::Policy { .. }, 1) => ", reaches 1 table".to_owned(),
        (Resource::Policy { .. }, _) => format!(", reaches {tables} tables"),
        _ => String::new(),
    };
    match is {
        Some(is) if lines(&is)? == lines(resource)? => print_line!("{name}: unchanged{reach}"),
        is => {
            let word = if is.is_some() { "would be changed" } else { "would be created" };
            print_line!("{name}: {word}{reach}");
            let before = is.as_ref().map(lines).transpose()?.unwrap_or_default();
            difference(&before, &lines(resource)?).iter().for_each(|line| print_line!("  {line}"));
        }
    }
    Ok(())
}

pub fn lines(resource: &Resource) -> anyhow::Result<Vec<String>> {
    Ok(resource_yaml(resource)?.lines().map(str::to_owned).collect())
}

/// Removed and added lines, without those that stay.
pub fn difference(before: &[String], after: &[String]) -> Vec<String> {
    let edits = capture_diff_slices(Algorithm::Myers, before, after);
    let changes = edits.iter().flat_map(|edit| edit.iter_changes(before, after));
    let changed = changes.filter(|change| change.tag() != ChangeTag::Equal);
    changed.map(|change| format!("{} {}", change.tag(), change.value())).collect()
}

#[cfg(test)]
mod tests {
    use super::difference;

    #[test]
    fn only_what_differs_is_shown() {
        let lines = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (before, after, expected) in [
            ("a b c", "a b c", vec![]),
            ("", "a b", vec!["+ a", "+ b"]),
            ("a b c", "a x c", vec!["- b", "+ x"]),
            ("a b c", "x b y", vec!["- a", "+ x", "- c", "+ y"]),
            ("a", "a a", vec!["+ a"]),
            ("a b a", "a", vec!["- b", "- a"]),
        ] {
            assert_eq!(difference(&lines(before), &lines(after)), expected, "{before} -> {after}");
        }
    }
}
