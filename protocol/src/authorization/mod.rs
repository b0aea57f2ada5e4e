//! Which requests a member may send to others. A node can do no more than its join token allows: the disk and keys of
//! an edge in a customer's network may be stolen, and must then be useless for anything but that edge.
//!
//! Each kind of request has its requirement here, in matches without a wildcard, so a new kind does not compile until
//! somebody has decided who may send it. Requests are checked where they enter a node: streams in `cluster::transport`,
//! proposals at the leader, calls to role actors in `actors::rpc`.
//!
//! INVARIANT: the result depends only on what the caller's token allows, which never changes, and not on the roles it
//! currently holds. So no request is refused because a node's state is behind.

mod proposal;
#[cfg(test)]
mod proposal_test;

use crate::{
    error::{ErrorCode, MeshError, Result},
    frame::StreamTag,
    ids::NodeId,
    messages::{authority::AuthorityBody, control::ControlRequest},
    state::{Member, Role},
};

pub use proposal::check_proposal;

/// What the caller's join token must allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing: any current member may send the request.
    Member,
    /// Coordinating. A coordinator acts for clients, so other nodes trust what it says about them.
    Coordinator,
    /// Voting, which includes leading and keeping the mesh's private keys.
    Voter,
    /// Anything besides serving sources or running stages.
    MoreThanEdges,
    /// Running stages, which coordinating includes.
    Worker,
}

impl Requirement {
    /// GL4016 if the member's token does not allow it.
    pub fn check(self, caller: &Member) -> Result<()> {
        let (allowed, what) = match self {
            Self::Member => return Ok(()),
            Self::Coordinator => (caller.may_hold(&Role::Coordinator), "coordinate"),
            Self::Voter => (caller.may_vote(), "vote"),
            Self::MoreThanEdges => (!caller.is_restricted(), "do more than serve sources or run stages"),
            Self::Worker => (caller.may_hold(&Role::Worker), "run stages"),
        };
        if allowed { Ok(()) } else { Err(not_allowed(caller.id, &format!("{what}, which this request requires"))) }
    }
}

/// Who may open a stream with this tag. For `Member`, each request on the stream is also checked on its own.
pub const fn of_stream(tag: StreamTag) -> Requirement {
    match tag {
        // Only leaders and candidates send these.
        StreamTag::Raft => Requirement::Voter,
        // Rows and schemas of sources.
        StreamTag::Data => Requirement::Coordinator,
        // It names a principal that the receiver trusts.
        StreamTag::Statement => Requirement::Coordinator,
        // A worker runs only plans that a coordinator has signed, and gives rows only to the nodes of their run.
        StreamTag::Stage => Requirement::Worker,
        // Statements of all principals, with their values.
        StreamTag::History => Requirement::Coordinator,
        // The sender has checked that an administrator wants these faults.
        StreamTag::Chaos => Requirement::Coordinator,
        // The sender could occupy every place of a pool.
        StreamTag::Pool => Requirement::Coordinator,
        // These reveal which actors run and the health of other members.
        StreamTag::Actor | StreamTag::Health => Requirement::MoreThanEdges,
        // The two ends of a relayed link check each other as those of any link.
        StreamTag::Relay => Requirement::Member,
        StreamTag::Control | StreamTag::Forward | StreamTag::Authority | StreamTag::Beat => Requirement::Member,
    }
}

/// Who may send this request to a role actor.
pub const fn of_control(request: &ControlRequest) -> Requirement {
    match request {
        ControlRequest::Probe => Requirement::Member,
        // These contain a principal that the receiver trusts, or show what others run.
        ControlRequest::IssueBearer(_)
        | ControlRequest::Decide(_)
        | ControlRequest::Visibility(_)
        | ControlRequest::Cancel { .. }
        | ControlRequest::JobProgress { .. }
        | ControlRequest::CancelJob { .. }
        | ControlRequest::NoteJob { .. }
        | ControlRequest::ReserveTurns { .. }
        | ControlRequest::ObserveQueries { .. }
        | ControlRequest::ObserveSubqueries { .. }
        | ControlRequest::ObserveActors
        | ControlRequest::ObserveBounds
        | ControlRequest::ObserveCircuits
        | ControlRequest::ObserveAudit
        | ControlRequest::ObserveUsage
        | ControlRequest::ObserveSigns
        | ControlRequest::ObservePools
        | ControlRequest::ObserveEvents => Requirement::Coordinator,
    }
}

/// Who may send this request to a CA holder.
pub const fn of_authority(body: &AuthorityBody) -> Requirement {
    match body {
        // Only for the caller's own key: see `cluster::ca`.
        AuthorityBody::Renew { .. } => Requirement::Member,
        AuthorityBody::Keys | AuthorityBody::Keep { .. } => Requirement::Voter,
        AuthorityBody::Rotate { .. } | AuthorityBody::MaskSalt => Requirement::Coordinator,
    }
}

fn not_allowed(caller: NodeId, what: &str) -> MeshError {
    MeshError::new(ErrorCode::NotAllowed, format!("the join token of {caller} does not allow it to {what}"))
}
