//! `greylag apply -f FILE`: declares sources, policies, tags, attributes, settings and quotas. Applying the same files
//! again changes nothing. Resources are applied after those that they depend on, whatever the order in the files.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, bail};
use clap::Args;
use greylag_client::Connection;
use greylag_config::{parse_declarations, resource_yaml, yaml::Node};
use greylag_governance::policy::parse_policies;
use greylag_protocol::{
    ErrorCode, MeshError,
    state::{Resource, ResourceId},
    statement::{AdminCall, AdminReply},
};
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

/// Where a resource is declared.
struct Place<'a> {
    file: &'a Path,
    /// `None` in a file of Cedar.
    document: Option<Node>,
}

impl Place<'_> {
    /// The file, with the line and the field that a message is about.
    fn locate_message(&self, message: &str) -> String {
        let within = self.document.as_ref().map(|document| format!(", {}", document.locate_message(message)));
        format!("`{}`{}", self.file.display(), within.unwrap_or_default())
    }
}

pub async fn run(args: ApplyArgs) -> anyhow::Result<ExitCode> {
    let mut resources = Vec::new();
    for file in &args.file {
        let declared = read(file)?;
        // Such a file is most often the output of a command that has failed.
        if declared.is_empty() && args.prune && !args.allow_empty && !args.dry_run {
            let message = format!(
                "`{}` declares nothing, so nothing was applied or deleted. --dry-run shows what --prune would delete; \
                 add --allow-empty to delete it",
                file.display()
            );
            return Err(MeshError::new(ErrorCode::InvalidResource, message).into());
        }
        resources.extend(declared);
    }
    resources.sort_by_key(|(resource, _)| resource.turn());
    let mut places = BTreeMap::new();
    for (resource, place) in &resources {
        if let Some(first) = places.insert(resource.id(), place) {
            bail!("{} is declared twice: {} and {}", resource.id(), first.locate_message(""), place.locate_message(""));
        }
    }
    let seen: BTreeSet<ResourceId> = places.into_keys().collect();
    let connection = args.target.connect().await?;
    // Resources in the same files that policies may depend on.
    let is_used = |resource: &&Resource| matches!(resource, Resource::Attribute { .. } | Resource::Tag { .. });
    let beside: Vec<Resource> = resources.iter().map(|(resource, _)| resource).filter(is_used).cloned().collect();
    for (resource, place) in resources {
        let name = resource.id().to_string();
        let applied = if args.dry_run {
            try_one(&connection, resource, &beside).await
        } else {
            apply(&connection, resource).await
        };
        // The error itself starts with its code and ends with the hint, so the resource is named separately.
        applied.inspect_err(|error| {
            print_message!("{name}: not applied ({})", place.locate_message(&error.to_string()))
        })?;
    }
    if args.prune {
        prune(&connection, &seen, args.dry_run).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Deletes what is declared and not among `stays`, dependants first. The governance settings always exist.
async fn prune(connection: &Connection, stays: &BTreeSet<ResourceId>, dry_run: bool) -> anyhow::Result<()> {
    for resource in declared(connection).await?.iter().rev() {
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

/// Everything that is declared, dependencies first.
pub async fn declared(connection: &Connection) -> anyhow::Result<Vec<Resource>> {
    match connection.admin(&AdminCall::ListResources).await? {
        AdminReply::Resources(all) => Ok(all),
        other => bail!("unexpected reply: {other:?}"),
    }
}

fn read(file: &Path) -> anyhow::Result<Vec<(Resource, Place<'_>)>> {
    let mut text = String::new();
    if file.as_os_str() == "-" {
        std::io::stdin().read_to_string(&mut text)?;
    } else {
        text = std::fs::read_to_string(file).with_context(|| format!("`{}`", file.display()))?;
    }
    let name_file =
        |error: MeshError| MeshError { message: format!("`{}`: {}", file.display(), error.message), ..error };
    if file.extension().is_some_and(|extension| extension == "cedar") {
        let policies = parse_policies(&text).map_err(name_file)?.into_iter();
        let policies = policies.map(|policy| Resource::Policy { id: policy.id, text: policy.text });
        return Ok(policies.map(|policy| (policy, Place { file, document: None })).collect());
    }
    let folder = file.parent().unwrap_or(Path::new("."));
    let beside = |name: &str| {
        let path = folder.join(name);
        std::fs::read_to_string(&path).map_err(|e| {
            MeshError::new(ErrorCode::InvalidResource, format!("`{}` cannot be read: {e}", path.display()))
        })
    };
    let declared = parse_declarations(&text, &beside).map_err(name_file)?.into_iter();
    Ok(declared.map(|(resource, document)| (resource, Place { file, document: Some(document) })).collect())
}

async fn apply(connection: &Connection, resource: Resource) -> anyhow::Result<()> {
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
