//! Who may propose which command to the log. The leader checks this before anything is written. Pure.
//!
//! Every member may report its own state. Members that may coordinate also propose changes for administrators, whom
//! they have authenticated. Members that may vote keep the mesh's keys, admit nodes and rotate the CA.

use super::{Requirement, not_allowed};
use crate::{
    error::{ErrorCode, MeshError, Result},
    ids::NodeId,
    state::{Command, ControlState, GovernCommand, QuotaCommand, Role},
};

/// Who may propose a command.
enum Proposer {
    /// Any member whose token allows this.
    Allowed(Requirement),
    /// Only the member that the command concerns, if its token allows this.
    Itself(NodeId, Requirement),
    /// Only the member that the command concerns, if its token allows this role.
    Holder(NodeId, Role),
    /// Only the leader itself; the command cannot be requested.
    Leader,
}

/// Checks that `caller` may propose `command`. GL4016 if not; GL4007, which is temporary, if this node does not know
/// the caller yet.
pub fn check_proposal(state: &ControlState, caller: NodeId, command: &Command) -> Result<()> {
    if state.mesh.is_none() {
        // At this point only founding members are connected, and only the first command can be applied.
        return Ok(());
    }
    if state.removed.contains(&caller) {
        return Err(MeshError::new(ErrorCode::NotAMember, format!("{caller} was removed")));
    }
    let Some(member) = state.member(caller) else {
        return Err(MeshError::new(ErrorCode::NoLeader, format!("the leader does not know {caller} yet")));
    };
    let itself = |node: NodeId| match node == caller {
        true => Ok(()),
        false => Err(not_allowed(caller, &format!("report for {node}"))),
    };
    match proposer(command) {
        Proposer::Allowed(requirement) => requirement.check(member),
        Proposer::Itself(node, requirement) => itself(node).and_then(|()| requirement.check(member)),
        Proposer::Holder(node, role) if member.may_hold(&role) => itself(node),
        Proposer::Holder(_, role) => Err(not_allowed(caller, &format!("hold the role {role}"))),
        Proposer::Leader => Err(not_allowed(caller, "propose this command, which only the leader can issue")),
    }
}

fn proposer(command: &Command) -> Proposer {
    use Requirement::{Coordinator, Member, Voter};
    match command {
        Command::Form { .. } | Command::Restore { .. } | Command::Admit { .. } | Command::RotateAuthority { .. } => {
            Proposer::Allowed(Voter)
        }
        Command::Describe { node, .. }
        | Command::Certified { node, .. }
        | Command::ReportIdleRoles { node, .. }
        | Command::ReportRelease { node, .. } => Proposer::Itself(*node, Member),
        Command::ReportSourceHealth { node, source, .. } | Command::ShareSecret { node, source, .. } => {
            Proposer::Holder(*node, Role::Edge(source.clone()))
        }
        Command::SetStatus { .. }
        | Command::SetVoter { .. }
        | Command::AddRole { .. }
        | Command::Assign { .. }
        | Command::ResetBackoff { .. }
        | Command::EndRotation { .. } => Proposer::Leader,
        Command::Remove { .. }
        | Command::PutResource { .. }
        | Command::ApplyResources { .. }
        | Command::SealSecret { .. }
        | Command::DeleteResource { .. }
        | Command::Want { .. }
        | Command::PutGrant { .. }
        | Command::RevokeGrant { .. }
        | Command::SetDraining { .. }
        | Command::Run { .. }
        | Command::Write(_)
        | Command::RaiseLevel { .. }
        | Command::Register { .. } => Proposer::Allowed(Coordinator),
        Command::Govern(command) => governor(command),
        Command::Quota(QuotaCommand::Lease { lease, .. } | QuotaCommand::Report { lease, .. }) => {
            Proposer::Itself(lease.node, Coordinator)
        }
    }
}

fn governor(command: &GovernCommand) -> Proposer {
    match command {
        GovernCommand::PutKey { .. }
        | GovernCommand::RevokeKey { .. }
        | GovernCommand::KeysUsed { .. }
        | GovernCommand::PutBearer { .. }
        | GovernCommand::RevokeBearer { .. } => Proposer::Allowed(Requirement::Coordinator),
        GovernCommand::AuditHead { head } => Proposer::Itself(head.node, Requirement::Member),
    }
}
