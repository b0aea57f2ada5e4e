//! Commands of the replicated log. Each is small and deterministic, and uses compare-and-set if two writers could
//! conflict.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde::{Deserialize, Serialize};

use super::{
    ControlState, DesiredRole, GovernCommand, Grant, Member, MemberStatus, MeshFacts, QuotaCommand, QuotaOutcome,
    RegisterOp, RegisterRequest, Resource, ResourceId, Role, Rotation, SealedSecret,
};
use crate::{
    error::MeshError,
    ids::{Epoch, NodeId, NodeUuid, SourceName},
    level::{Level, Release},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// The founder's first command: mesh facts, founding members, desired roles, and the token used for formation.
    Form {
        facts: MeshFacts,
        members: Vec<Member>,
        desired: BTreeMap<Role, DesiredRole>,
        grants: Vec<Grant>,
        /// The newest level that all founding members support.
        #[serde(default)]
        level: Level,
    },
    /// Spends one use of a grant and allocates an id, in one step. `member.id` is ignored.
    Admit {
        grant: String,
        member: Box<Member>,
        now_unix_ms: u64,
    },
    /// The first command of a mesh restored from a snapshot: all saved state, with a single member.
    Restore {
        state: Box<ControlState>,
    },
    /// Updates what a node reports about itself (address, gateway, labels, name, key).
    Describe {
        node: NodeId,
        uuid: NodeUuid,
        name: String,
        address: String,
        gateway: Option<String>,
        labels: BTreeMap<String, String>,
        outbound_only: bool,
    },
    /// Applied only if the status is still `from`. A draining member that comes back becomes `Draining`, not `Up`.
    SetStatus {
        node: NodeId,
        from: MemberStatus,
        to: MemberStatus,
        now_unix_ms: u64,
    },
    SetVoter {
        node: NodeId,
        voter: bool,
    },
    Remove {
        node: NodeId,
    },
    /// Creates or replaces a declared resource; an identical one has no effect. `expect_version`: `None` for any,
    /// `Some(0)` if it must not exist yet. Attributes and quotas have no versions.
    PutResource {
        resource: Resource,
        expect_version: Option<u64>,
        /// Who puts it.
        by: String,
        now_unix_ms: u64,
    },
    DeleteResource {
        id: ResourceId,
        /// Who deletes it.
        by: String,
        now_unix_ms: u64,
    },
    Want {
        role: Role,
        desired: Option<DesiredRole>,
    },
    /// Role assignments computed by placement. Applied only if the epoch is still `at`.
    Assign {
        at: Epoch,
        changes: Vec<RoleChange>,
    },
    PutGrant {
        grant: Grant,
    },
    RevokeGrant {
        id: String,
    },
    /// Starts or stops draining a member, which moves its roles to others. It stays in effect if the member is lost.
    /// Refused for the last member that is up.
    SetDraining {
        node: NodeId,
        draining: bool,
        now_unix_ms: u64,
    },
    /// Reports whether a node reaches the source of an edge that it holds. Ignored unless `version` is the source's
    /// current version.
    ReportSourceHealth {
        node: NodeId,
        source: SourceName,
        version: u64,
        reached: bool,
        now_unix_ms: u64,
    },
    /// Ends the back-off of a node that could not reach a source. Ignored unless `tries` is still the current number.
    ResetBackoff {
        node: NodeId,
        source: SourceName,
        tries: u32,
    },
    /// Replaces the CA `rotation.former_ca`, if it is still the current one.
    RotateAuthority {
        ca_certificate: Vec<u8>,
        rotation: Box<Rotation>,
    },
    /// Records which CA signed the certificate that a node now uses.
    Certified {
        node: NodeId,
        authority: Vec<u8>,
    },
    /// Stops trusting the former CA after a rotation.
    EndRotation {
        former_ca: Vec<u8>,
    },
    /// Changes a register, once per request id.
    Register {
        name: String,
        op: RegisterOp,
        request: RegisterRequest,
    },
    /// Changes keys, bearer tokens and audit heads.
    Govern(GovernCommand),
    /// Leases part of a quota to a node.
    Quota(QuotaCommand),
    /// Reports the roles in which a draining node has no work left, always as the complete list. While other nodes hold
    /// these roles too, it starts no new work in them, so they can be removed without waiting.
    ReportIdleRoles {
        node: NodeId,
        roles: BTreeSet<Role>,
    },
    /// Records what a node runs since its last start.
    ReportRelease {
        node: NodeId,
        release: Release,
    },
    /// Raises the protocol level, if the releases of all members allow it.
    RaiseLevel {
        to: Level,
    },
    /// Makes a standard role desired, unless it is already.
    AddRole {
        role: Role,
        desired: DesiredRole,
    },
    Run {
        subject: String,
        command: super::RunCommand,
    },
    Write(super::WriteCommand),
    /// Puts resources in order, and then deletes others. If one step is refused, none is made.
    ApplyResources {
        put: Vec<Resource>,
        delete: Vec<ResourceId>,
        by: String,
        now_unix_ms: u64,
    },
    /// Stores a credential that was sealed for this version of its source, and raises the version.
    SealSecret {
        source: SourceName,
        version: u64,
        option: String,
        secret: SealedSecret,
    },
    /// Adds the keys that `node` has wrapped for further nodes. Ignored unless the secret still has this `id`.
    ShareSecret {
        node: NodeId,
        source: SourceName,
        option: String,
        id: u64,
        wrapped_keys: BTreeMap<NodeId, Vec<u8>>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleChange {
    pub role: Role,
    pub node: NodeId,
    pub held: bool,
}

/// The result of applying a command. A refused command changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done {
        epoch: Epoch,
    },
    Admitted {
        node: NodeId,
        epoch: Epoch,
    },
    Applied {
        version: u64,
        changed: bool,
    },
    /// The register's version after the change, and its value, `None` if it does not exist.
    Register {
        version: u64,
        value: Option<String>,
    },
    Quota(QuotaOutcome),
    Refused(MeshError),
}

impl Command {
    /// Puts a resource whatever its version, without saying who does.
    pub fn put(resource: Resource) -> Self {
        Self::PutResource { resource, expect_version: None, by: String::new(), now_unix_ms: 0 }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Command::Form { members, .. } => write!(f, "form a mesh of {}", members.len()),
            Command::Restore { .. } => f.write_str("restore a mesh"),
            Command::Admit { grant, .. } => write!(f, "admit by grant {grant}"),
            Command::Describe { node, .. } => write!(f, "describe {node}"),
            Command::SetStatus { node, to, .. } => write!(f, "set {node} {to:?}"),
            Command::SetVoter { node, voter } => write!(f, "set voter {node} {voter}"),
            Command::Remove { node } => write!(f, "remove {node}"),
            Command::PutResource { resource, .. } => write!(f, "put {}", resource.id()),
            Command::DeleteResource { id, .. } => write!(f, "delete {id}"),
            Command::Want { role, .. } => write!(f, "want {role}"),
            Command::Assign { at, changes } => write!(f, "assign {} changes at {at}", changes.len()),
            Command::PutGrant { grant } => write!(f, "put grant {}", grant.id),
            Command::RevokeGrant { id } => write!(f, "revoke grant {id}"),
            Command::SetDraining { node, draining: true, .. } => write!(f, "drain {node}"),
            Command::SetDraining { node, .. } => write!(f, "undrain {node}"),
            Command::ReportSourceHealth { node, source, reached: true, .. } => write!(f, "{node} reaches {source}"),
            Command::ReportSourceHealth { node, source, .. } => write!(f, "{node} does not reach {source}"),
            Command::ResetBackoff { node, source, .. } => write!(f, "reset the back-off of {node} for {source}"),
            Command::RotateAuthority { .. } => f.write_str("rotate the CA"),
            Command::Certified { node, .. } => write!(f, "{node} has a new certificate"),
            Command::EndRotation { .. } => f.write_str("end the CA rotation"),
            Command::Register { name, op, .. } => write!(f, "{op} register {name}"),
            Command::Govern(change) => change.fmt(f),
            Command::Quota(QuotaCommand::Lease { key, lease, .. }) => write!(f, "lease of {key} for {}", lease.node),
            Command::Quota(QuotaCommand::Report { key, lease, .. }) => write!(f, "use of {key} at {}", lease.node),
            Command::ReportIdleRoles { node, roles } => write!(f, "{node} has {} idle roles", roles.len()),
            Command::ReportRelease { node, release } => write!(f, "{node} supports level {}", release.level_max),
            Command::RaiseLevel { to } => write!(f, "raise the level to {to}"),
            Command::AddRole { role, .. } => write!(f, "add role {role}"),
            Command::SealSecret { source, option, .. } => write!(f, "seal {option} of {source}"),
            Command::ShareSecret { node, source, option, .. } => write!(f, "{node} shares {option} of {source}"),
            Command::Write(_) => f.write_str("change of written tables"),
            Command::Run { subject, .. } => write!(f, "run of {subject}"),
            Command::ApplyResources { put, delete, .. } => {
                write!(f, "put {} resources and delete {}", put.len(), delete.len())
            }
        }
    }
}
