//! Reads declared resources from files of YAML or Cedar, and remembers where each one stands.

use std::{
    collections::BTreeMap,
    io::Read,
    path::{Path, PathBuf},
};

use anyhow::{Context, bail};
use greylag_config::{parse_declarations, yaml::Node};
use greylag_governance::policy::parse_policies;
use greylag_protocol::{MeshError, state::Resource};

/// A resource, and where it is declared.
pub struct Declaration {
    pub resource: Resource,
    file: PathBuf,
    /// `None` in a file of Cedar.
    document: Option<Node>,
}

impl Declaration {
    /// The file, with the line and the field that a message is about.
    pub fn locate_message(&self, message: &str) -> String {
        let within = self.document.as_ref().map(|document| format!(", {}", document.locate_message(message)));
        format!("`{}`{}", self.file.display(), within.unwrap_or_default())
    }
}

/// Reads Cedar if the name ends in `.cedar`, and otherwise YAML. `-` is standard input.
pub fn read_declarations(file: &Path) -> anyhow::Result<Vec<Declaration>> {
    let mut text = String::new();
    if file.as_os_str() == "-" {
        std::io::stdin().read_to_string(&mut text)?;
    } else {
        text = std::fs::read_to_string(file).with_context(|| format!("`{}`", file.display()))?;
    }
    let name_file =
        |error: MeshError| MeshError { message: format!("`{}`: {}", file.display(), error.message), ..error };
    let declare = |resource, document| Declaration { resource, file: file.to_owned(), document };
    if file.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("cedar")) {
        let policies = parse_policies(&text).map_err(name_file)?.into_iter();
        return Ok(policies
            .map(|policy| declare(Resource::Policy { id: policy.id, text: policy.text }, None))
            .collect());
    }
    let folder = file.parent().unwrap_or(Path::new("."));
    let beside = |name: &str| {
        let path = folder.join(name);
        std::fs::read_to_string(&path)
            .map_err(|e| MeshError::invalid_resource(format!("`{}` cannot be read: {e}", path.display())))
    };
    let declared = parse_declarations(&text, &beside).map_err(name_file)?.into_iter();
    Ok(declared.map(|(resource, document)| declare(resource, Some(document))).collect())
}

/// Puts resources after the kinds that they depend on. Fails if one is declared twice.
pub fn sort_declarations(declarations: &mut [Declaration]) -> anyhow::Result<()> {
    declarations.sort_by_key(|declaration| declaration.resource.turn());
    let mut seen = BTreeMap::new();
    for next in &*declarations {
        if let Some(first) = seen.insert(next.resource.id(), next) {
            let message = format!(
                "{} is declared twice: {} and {}; keep one, or change its `name`",
                next.resource.id(),
                first.locate_message(""),
                next.locate_message("")
            );
            bail!(MeshError::invalid_resource(message));
        }
    }
    Ok(())
}

/// The declarations of all files, sorted.
pub fn read_files(files: &[PathBuf]) -> anyhow::Result<Vec<Declaration>> {
    let mut declarations = Vec::new();
    for file in files {
        declarations.extend(read_declarations(file)?);
    }
    sort_declarations(&mut declarations)?;
    Ok(declarations)
}
