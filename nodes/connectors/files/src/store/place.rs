//! What the option `path` names: a folder, and which of its files are meant.

use glob::{MatchOptions, Pattern};
use greylag_protocol::{MeshError, Result};

const MATCHING: MatchOptions =
    MatchOptions { case_sensitive: true, require_literal_separator: true, require_literal_leading_dot: true };

#[derive(Debug)]
pub(crate) struct Place {
    /// A path or URL.
    pub folder: String,
    pub selection: Selection,
}

#[derive(Debug)]
pub(crate) enum Selection {
    All,
    File(String),
    /// From the folder on: whole, and in its parts.
    Pattern(Pattern, Vec<Pattern>),
}

pub(super) fn is_pattern(path: &str) -> bool {
    path.contains(['*', '?', '['])
}

impl Place {
    pub(crate) fn of_folder(path: &str) -> Self {
        let folder = path.trim_end_matches('/');
        Self { folder: if folder.is_empty() { "/" } else { folder }.to_owned(), selection: Selection::All }
    }

    pub(super) fn of_file(path: &str) -> Self {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        Self { selection: Selection::File(name.to_owned()), ..Self::of_folder(folder) }
    }

    /// The place that a pattern names. The folder of the place is the last one without a wildcard.
    pub(super) fn of_pattern(path: &str) -> Result<Self> {
        let wildcard = path.find(['*', '?', '[']).unwrap_or(path.len());
        let (folder, below) = path.split_at(path[..wildcard].rfind('/').map_or(0, |at| at + 1));
        let invalid = |error| MeshError::invalid_resource(format!("option `path`: {error}"));
        let parts = below.split('/').map(Pattern::new).collect::<Result<_, _>>().map_err(invalid)?;
        Ok(Self {
            selection: Selection::Pattern(Pattern::new(below).map_err(invalid)?, parts),
            ..Self::of_folder(folder)
        })
    }

    pub(crate) fn get_name(&self) -> &str {
        self.folder.rsplit('/').next().unwrap_or_default()
    }

    pub(super) fn get_file(&self) -> Option<&str> {
        match &self.selection {
            Selection::File(name) => Some(name),
            _ => None,
        }
    }

    pub(super) fn has_file(&self, path: &str) -> bool {
        match &self.selection {
            Selection::All => true,
            Selection::File(name) => name == path,
            Selection::Pattern(whole, _) => whole.matches_with(path, MATCHING),
        }
    }

    /// Whether a file below this folder may be meant.
    pub(super) fn may_enter(&self, folder: &str) -> bool {
        let Selection::Pattern(_, parts) = &self.selection else { return self.get_file().is_none() };
        let names = folder.split('/');
        let fixed = parts.iter().take_while(|part| part.as_str() != "**");
        let is_deep_enough = fixed.clone().count() < parts.len() || names.clone().count() < parts.len();
        is_deep_enough && fixed.zip(names).all(|(part, name)| part.matches_with(name, MATCHING))
    }

    /// Whether the data files of a lake may be meant, so that its log has to decide.
    pub(crate) fn heeds_lakes(&self) -> bool {
        match &self.selection {
            Selection::All => true,
            Selection::File(_) => false,
            Selection::Pattern(whole, _) => ["*", "?", "]", "parquet"].iter().any(|end| whole.as_str().ends_with(end)),
        }
    }

    /// Whether all data files of the lake in this folder are meant.
    pub(crate) fn has_whole_lake(&self, folder: &str) -> bool {
        let Selection::Pattern(_, parts) = &self.selection else { return true };
        let depth = folder.split('/').filter(|name| !name.is_empty()).count();
        let above = parts.iter().take(depth).take_while(|part| part.as_str() != "**").count();
        let is_open = |part: &str| ["**", "*", "*.parquet", "data"].contains(&part) || part.ends_with("=*");
        parts[above..].iter().all(|part| is_open(part.as_str()))
    }
}
