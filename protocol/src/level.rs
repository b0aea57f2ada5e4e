//! Protocol levels. A release supports a range of them, and a mesh works at the one that its log states.
//! `state::levels` lists what needs which level.

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Stands for all commands, roles and messages that were added up to some release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct Level(pub u32);

impl Level {
    /// Named fields and levels themselves. It stays supported, so that every mesh can be opened.
    pub const OLDEST: Self = Self(1);
    /// The leader adds the standard roles that a mesh lacks.
    pub const ADDED_ROLES: Self = Self(2);
    /// Edges pin versions of tables, and list their files.
    pub const VERSIONS: Self = Self(3);
    /// Tickets and moved statements carry their session's time zone.
    pub const TIME_ZONES: Self = Self(4);
    /// Workers run stages of plans.
    pub const WORKERS: Self = Self(5);
    /// Nodes serve their history and audit chain to coordinators; descriptions, terms and dashboards can be declared.
    pub const CONSOLE: Self = Self(6);
    /// Tickets carry their session's dialect; quotas can limit statements per second.
    pub const AGENTS: Self = Self(7);
    /// Nodes take part in chaos experiments.
    pub const CHAOS: Self = Self(8);
    /// REST, ADBC and Flight SQL sources; cached results, materialized views, contracts, organisations, memories and
    /// triggers.
    pub const RESULTS: Self = Self(9);
    /// Memories belong to an issuer's subject. Files of resources are applied at once, and users and shared views can
    /// be declared.
    pub const GOVERNANCE: Self = Self(10);
    /// Sources can run statements in their readers' roles, and can have credentials that are sealed or in Vault.
    pub const CREDENTIALS: Self = Self(11);
    /// Nodes carry the links of others, report their problems to each other, and pass on the tables of a lost source.
    pub const RELAYS: Self = Self(12);
    /// Join tokens can admit nodes that only run stages, and pools can be declared.
    pub const COMPUTING: Self = Self(13);
    /// Statements can write tables. Materialized views can have a key, partitions, times of day and a time zone.
    pub const WRITES: Self = Self(14);
    pub const NEWEST: Self = Self::WRITES;
}

/// The level of a mesh whose log states none.
impl Default for Level {
    fn default() -> Self {
        Self::OLDEST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Maximum length of a release's name, bytes.
pub const RELEASE_NAME_BYTES_MAX: usize = 64;

/// What a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Release {
    /// Version and commit, for display: `0.2.0+1a2b3c4`.
    pub name: String,
    pub level_min: Level,
    pub level_max: Level,
}

impl Release {
    /// This release, as built from `commit`.
    pub fn current(commit: Option<&str>) -> Self {
        let version = env!("CARGO_PKG_VERSION");
        let name = commit.map_or_else(|| version.to_owned(), |commit| format!("{version}+{commit}"));
        Self { name, level_min: Level::OLDEST, level_max: Level::NEWEST }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (protocol levels {} to {})", self.name, self.level_min, self.level_max)
    }
}
