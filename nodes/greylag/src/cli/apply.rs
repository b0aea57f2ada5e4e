//! `greylag apply -f FILE`: declares sources, policies, tags, attributes, settings and quotas. Applying the same files
//! again changes nothing. Resources are applied after those that they depend on, whatever the order in the files.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode};

use anyhow::bail;
use clap::Args;
use greylag_client::Connection;
use greylag_config::resource_yaml;
use greylag_protocol::{
    MeshError,
    state::{Resource, ResourceId},
    statement::{AdminCall, AdminReply},
};
use greylag_server::resources::{list_resources, read_declarations, sort_declarations};
use similar::{Algorithm, ChangeTag, capture_diff_slices};

use super::{
    connect::Target,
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
    let beside = list_vocabulary(resources.iter().map(|declared| &declared.resource));
    for declared in resources {
        let resource = declared.resource.clone();
        let name = resource.id().to_string();
        let applied = if args.dry_run {
            try_one(&connection, resource, &beside).await
        } else {
            apply(&connection, resource).await
        };
        // The error itself starts with its code and ends with the hint, so the resource is named separately.
        applied.inspect_err(|error| {
            print_message!("{name}: not applied ({})", declared.locate_message(&error.to_string()))
        })?;
    }
    if args.prune {
        prune(&connection, &seen, args.dry_run).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The resources that policies may depend on.
pub fn list_vocabulary<'a>(resources: impl Iterator<Item = &'a Resource>) -> Vec<Resource> {
    resources
        .filter(|resource| matches!(resource, Resource::Attribute { .. } | Resource::Tag { .. }))
        .cloned()
        .collect()
}

/// Deletes what is declared and not among `stays`, dependants first. The governance settings always exist.
async fn prune(connection: &Connection, stays: &BTreeSet<ResourceId>, dry_run: bool) -> anyhow::Result<()> {
    for resource in list_resources(connection.client()).await?.iter().rev() {
        let id = resource.id();
        if id == ResourceId::Governance || stays.contains(&id) {
            continue;
        }
        if dry_run {
            print_line!("{id}: would be deleted");
            continue;
        }
        connection.admin(&AdminCall::DeleteResource { id: id.clone() }).await?;
        print_line!("{id}: deleted");
    }
    Ok(())
}

pub async fn apply(connection: &Connection, resource: Resource) -> anyhow::Result<()> {
    let name = resource.id().to_string();
    match connection.admin(&AdminCall::put(resource)).await? {
        AdminReply::Applied { changed: false, .. } => print_line!("{name}: unchanged"),
        AdminReply::Applied { version: 0, .. } => print_line!("{name}: applied"),
        AdminReply::Applied { version, .. } => print_line!("{name}: applied, version {version}"),
        other => bail!("unexpected reply: {other:?}"),
    }
    Ok(())
}

/// Prints what applying the resource would change. For a policy, also checks whether it could be stored.
async fn try_one(connection: &Connection, resource: Resource, beside: &[Resource]) -> anyhow::Result<()> {
    let name = resource.id().to_string();
    let is = match connection.admin(&AdminCall::ShowResource { of: resource.id() }).await? {
        AdminReply::Resource(is) => is,
        other => bail!("unexpected reply: {other:?}"),
    };
    let mut reach = String::new();
    if matches!(resource, Resource::Policy { .. }) {
        let check = AdminCall::CheckResource { resource: resource.clone(), beside: beside.to_vec() };
        match connection.admin(&check).await? {
            AdminReply::Fits { tables: 0 } => reach = ", reaches no table yet".into(),
            AdminReply::Fits { tables: 1 } => reach = ", reaches 1 table".into(),
            AdminReply::Fits { tables } => reach = format!(", reaches {tables} tables"),
            other => bail!("unexpected reply: {other:?}"),
        }
    }
    match is {
        Some(is) if lines(&is)? == lines(&resource)? => print_line!("{name}: unchanged{reach}"),
        is => {
            let word = if is.is_some() { "would be changed" } else { "would be created" };
            print_line!("{name}: {word}{reach}");
            let before = is.as_ref().map(lines).transpose()?.unwrap_or_default();
            difference(&before, &lines(&resource)?).iter().for_each(|line| print_line!("  {line}"));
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
