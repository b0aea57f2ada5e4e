//! What needs which protocol level: commands, roles, resources, and members at a mesh's level.
//!
//! INVARIANT: no `match` here has a wildcard, so a new variant does not compile until it has a level.

use std::collections::BTreeMap;

use super::{
    Allowed, CACHE_TTL, Command, ControlState, DesiredRole, GovernCommand, MEMORIES, MEMORY_TTL, Member, Period,
    QuotaCommand, RegisterOp, Resource, ResourceId, Role, RoleCount, RunCommand, SourceSpec, WRITABLE,
};
use crate::{ErrorCode, MeshError, NodeId, Result, level::Level, vault::VAULT_PREFIX};

/// Policy nodes of a mesh, if it has that many members.
const POLICY_NODES: u32 = 3;
/// Levels by which an edge-only member may be behind its mesh.
const EDGE_LAG_MAX: u32 = 1;

/// The roles that every mesh at this level has. New meshes are founded with them, and older ones get them added.
pub fn list_standard_roles(level: Level) -> BTreeMap<Role, DesiredRole> {
    [
        (Role::Coordinator, RoleCount::All),
        (Role::Planner, RoleCount::All),
        (Role::Policy, RoleCount::AtMost(POLICY_NODES)),
        (Role::Worker, RoleCount::All),
    ]
    .into_iter()
    .filter(|(role, _)| role.level() <= level)
    .map(|(role, count)| (role, DesiredRole { count, labels: BTreeMap::new() }))
    .collect()
}

impl Role {
    pub fn level(&self) -> Level {
        match self {
            Self::Coordinator | Self::Planner | Self::Policy | Self::Edge(_) => Level::OLDEST,
            Self::Worker => Level::WORKERS,
        }
    }
}

impl Allowed {
    pub fn level(&self) -> Level {
        match self {
            Self::Coordinator | Self::Policy | Self::AnyEdge | Self::Edge(_) | Self::Voter => Level::OLDEST,
            Self::Worker => Level::COMPUTING,
        }
    }
}

impl ResourceId {
    pub fn level(&self) -> Level {
        match self {
            Self::Quota(key) if key.period == Period::Second => Level::AGENTS,
            Self::Source(_)
            | Self::Policy(_)
            | Self::Tag(_)
            | Self::Attribute(_)
            | Self::Governance
            | Self::Quota(_)
            | Self::View(_) => Level::OLDEST,
            Self::Term(_) | Self::Description(_) | Self::Dashboard(_) => Level::CONSOLE,
            Self::Contract(_) | Self::Organisation(_) | Self::Trigger(_) => Level::RESULTS,
            Self::User(_) => Level::GOVERNANCE,
            Self::Pool(_) => Level::COMPUTING,
        }
    }
}

impl Resource {
    pub fn level(&self) -> Level {
        let is_newer = |source: &SourceSpec| {
            matches!(source.kind.as_str(), "rest" | "adbc" | "flight_sql")
                || [CACHE_TTL, WRITABLE, MEMORIES].iter().any(|option| source.options.contains_key(*option))
        };
        let is_materialized = matches!(self, Self::View(view) if view.materialized.is_some());
        let needs_writes = match self {
            Self::View(view) => view.materialized.as_ref().is_some_and(|how| how.level() == Level::WRITES),
            Self::Source(source) => source.options.contains_key(MEMORY_TTL),
            Self::Contract(contract) => !contract.metrics.is_empty(),
            _ => false,
        };
        if needs_writes {
            Level::WRITES
        } else if self.has_roles_or_stored_secrets() {
            Level::CREDENTIALS
        } else if matches!(self, Self::View(view) if view.sharing.is_some()) {
            Level::GOVERNANCE
        } else if is_materialized || matches!(self, Self::Source(source) if is_newer(source)) {
            Level::RESULTS
        } else {
            self.id().level()
        }
    }

    fn has_roles_or_stored_secrets(&self) -> bool {
        if let Self::Source(spec) = self {
            return spec.has_user_roles() || spec.uses_vault() || !spec.list_sealed_options().is_empty();
        }
        let is_in_vault = |reference: &String| reference.starts_with(VAULT_PREFIX);
        matches!(self, Self::Trigger(trigger) if is_in_vault(&trigger.secret))
            || matches!(self, Self::Organisation(owner) if owner.secrets.iter().any(is_in_vault))
    }
}

impl Command {
    /// The lowest level at which every member can apply it.
    pub fn level(&self) -> Level {
        match self {
            Self::AddRole { role, .. } => role.level().max(Level::ADDED_ROLES),
            Self::Want { role, .. } => role.level(),
            Self::Assign { changes, .. } => changes.iter().map(|change| change.role.level()).max().unwrap_or_default(),
            Self::ReportIdleRoles { roles, .. } => roles.iter().map(Role::level).max().unwrap_or_default(),
            Self::PutGrant { grant } => grant.allowed.iter().flatten().map(Allowed::level).max().unwrap_or_default(),
            Self::PutResource { resource, .. } => resource.level(),
            Self::DeleteResource { id, .. } => id.level(),
            Self::Run { command: RunCommand::Withdraw { .. }, .. } | Self::Write(_) => Level::WRITES,
            Self::Run { .. } => Level::RESULTS,
            Self::SealSecret { .. } | Self::ShareSecret { .. } => Level::CREDENTIALS,
            Self::ApplyResources { put, .. } => put.iter().map(Resource::level).fold(Level::GOVERNANCE, Level::max),
            Self::Form { .. }
            | Self::Admit { .. }
            | Self::Restore { .. }
            | Self::Describe { .. }
            | Self::SetStatus { .. }
            | Self::SetVoter { .. }
            | Self::Remove { .. }
            | Self::RevokeGrant { .. }
            | Self::SetDraining { .. }
            | Self::ReportSourceHealth { .. }
            | Self::ResetBackoff { .. }
            | Self::RotateAuthority { .. }
            | Self::Certified { .. }
            | Self::EndRotation { .. }
            | Self::ReportRelease { .. }
            | Self::RaiseLevel { .. }
            | Self::Quota(QuotaCommand::Lease { .. } | QuotaCommand::Report { .. })
            | Self::Register {
                op:
                    RegisterOp::Write { .. }
                    | RegisterOp::CompareAndSet { .. }
                    | RegisterOp::Add { .. }
                    | RegisterOp::Remove,
                ..
            }
            | Self::Govern(
                GovernCommand::PutKey { .. }
                | GovernCommand::RevokeKey { .. }
                | GovernCommand::KeysUsed { .. }
                | GovernCommand::AuditHead { .. }
                | GovernCommand::PutBearer { .. }
                | GovernCommand::RevokeBearer { .. },
            ) => Level::OLDEST,
        }
    }
}

impl ControlState {
    /// GL4018 if the command has to wait for a higher level.
    pub fn check_command_level(&self, command: &Command) -> Result<()> {
        self.require_level(command.level(), format_args!("`{command}`"))
    }

    /// GL4018 if the mesh's level is too low for what `subject` describes.
    pub fn require_level(&self, needed: Level, subject: impl std::fmt::Display) -> Result<()> {
        if needed <= self.level {
            return Ok(());
        }
        let message = format!("{subject} needs protocol level {needed}, but the mesh is at level {}", self.level);
        Err(MeshError::new(ErrorCode::LevelTooLow, message))
    }

    /// GL4009 if a node that supports levels up to `level_max` is too old for this mesh.
    pub fn check_node_level(&self, name: &str, level_max: Level, is_edge_only: bool) -> Result<()> {
        if add_lag(level_max, is_edge_only) >= self.level {
            return Ok(());
        }
        let message = format!(
            "{name} is too old: it supports protocol levels up to {level_max}, and the mesh is at level {}; give it a \
             later release, without a lower `level_max`",
            self.level
        );
        Err(MeshError::new(ErrorCode::ProtocolVersion, message))
    }

    /// The level of what may be sent to a member: the mesh's, unless it is an edge that is or may be behind.
    pub fn find_level_of(&self, node: NodeId) -> Level {
        match self.member(node) {
            Some(member) if !member.is_edge_only() => self.level,
            Some(_) | None => self.releases.get(&node).map_or(Level::OLDEST, |known| known.level_max.min(self.level)),
        }
    }

    /// Whether a member's release knows the messages of a level, whatever the level of the mesh is.
    pub fn supports_level(&self, node: NodeId, level: Level) -> bool {
        self.find_level_of(node) >= level || self.releases.get(&node).is_some_and(|known| known.level_max >= level)
    }

    /// The highest level of a mesh in which this member can stay. The present one if its release is unknown.
    pub fn find_ceiling(&self, member: &Member) -> Level {
        let ceiling = self.releases.get(&member.id).map(|release| add_lag(release.level_max, member.is_edge_only()));
        ceiling.unwrap_or_default().max(self.level)
    }
}

fn add_lag(level_max: Level, is_edge_only: bool) -> Level {
    Level(level_max.0.saturating_add(if is_edge_only { EDGE_LAG_MAX } else { 0 }))
}
