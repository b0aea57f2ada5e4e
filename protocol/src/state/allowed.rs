//! What a member may be used for, according to its join token: `coordinator`, `policy`, `edge`, `edge:orders`, `voter`,
//! `worker`.

use std::{collections::BTreeSet, fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Grant, Member, Role};
use crate::{error::MeshError, ids::SourceName};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub enum Allowed {
    /// Includes the planner and the worker.
    Coordinator,
    Policy,
    /// Of any source.
    AnyEdge,
    Edge(SourceName),
    /// To vote, and so to hold the CA keys.
    Voter,
    /// To run stages that read no source, and nothing else. A token has it alone.
    Worker,
}

/// `None` allows everything.
pub type AllowedRoles = Option<BTreeSet<Allowed>>;

impl Member {
    pub fn may_hold(&self, role: &Role) -> bool {
        let Some(allowed) = &self.allowed else { return true };
        match role {
            Role::Coordinator | Role::Planner => allowed.contains(&Allowed::Coordinator),
            Role::Worker => allowed.contains(&Allowed::Coordinator) || self.is_worker_only(),
            Role::Policy => allowed.contains(&Allowed::Policy),
            Role::Edge(source) => {
                allowed.contains(&Allowed::AnyEdge) || allowed.contains(&Allowed::Edge(source.clone()))
            }
        }
    }

    pub fn may_vote(&self) -> bool {
        self.allowed.as_ref().is_none_or(|allowed| allowed.contains(&Allowed::Voter))
    }

    /// Whether it may run statements. Only then may clients be directed to its server, because they send it their
    /// credentials.
    pub fn serves_clients(&self) -> bool {
        self.may_hold(&Role::Coordinator)
    }

    /// Whether it may only serve sources.
    pub fn is_edge_only(&self) -> bool {
        allows_only_edges(&self.allowed)
    }

    /// Whether it may only run stages.
    pub fn is_worker_only(&self) -> bool {
        self.allowed.as_ref().is_some_and(|allowed| allowed.iter().eq([&Allowed::Worker]))
    }

    /// Whether it may only serve sources, or only run stages. Such a member receives only its part of the state.
    pub fn is_restricted(&self) -> bool {
        self.is_edge_only() || self.is_worker_only()
    }

    /// Whether two members may have a link. Among restricted members only workers need one, for their shuffles.
    pub fn may_link(&self, other: &Self) -> bool {
        let are_workers = self.is_worker_only() && other.is_worker_only();
        are_workers || !(self.is_restricted() && other.is_restricted())
    }
}

impl Grant {
    /// Whether the nodes that it admits may only serve sources.
    pub fn is_edge_only(&self) -> bool {
        allows_only_edges(&self.allowed)
    }

    /// Fails if it allows `worker` beside another role. Its nodes would not be restricted then.
    pub fn check_roles(&self) -> Result<(), MeshError> {
        let is_mixed = |allowed: &BTreeSet<Allowed>| allowed.contains(&Allowed::Worker) && allowed.len() > 1;
        if self.allowed.as_ref().is_some_and(is_mixed) {
            return Err(MeshError::invalid_resource(
                "`worker` admits nodes that only run stages, so it goes with no other role: for nodes that do more, \
                 use `coordinator`, which includes it",
            ));
        }
        Ok(())
    }
}

fn allows_only_edges(allowed: &AllowedRoles) -> bool {
    let is_edge = |allowed: &Allowed| matches!(allowed, Allowed::AnyEdge | Allowed::Edge(_));
    allowed.as_ref().is_some_and(|allowed| allowed.iter().all(is_edge))
}

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Coordinator => f.write_str("coordinator"),
            Self::Policy => f.write_str("policy"),
            Self::AnyEdge => f.write_str("edge"),
            Self::Edge(source) => write!(f, "edge:{source}"),
            Self::Voter => f.write_str("voter"),
            Self::Worker => f.write_str("worker"),
        }
    }
}

impl FromStr for Allowed {
    type Err = MeshError;
    fn from_str(text: &str) -> Result<Self, MeshError> {
        match text {
            "coordinator" => Ok(Self::Coordinator),
            "policy" => Ok(Self::Policy),
            "edge" => Ok(Self::AnyEdge),
            "voter" => Ok(Self::Voter),
            "worker" => Ok(Self::Worker),
            other => match other.strip_prefix("edge:") {
                Some(source) => SourceName::new(source).map(Self::Edge),
                None => Err(MeshError::invalid_resource(format!(
                    "`{other}` is not one of `coordinator`, `policy`, `edge`, `edge:SOURCE`, `voter`, `worker`"
                ))),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    #![expect(clippy::unwrap_used)]
    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn each_is_read_as_it_is_written() {
        for text in ["coordinator", "policy", "edge", "edge:orders", "voter", "worker"] {
            assert_eq!(text.parse::<Allowed>().unwrap().to_string(), text);
        }
        for wrong in ["", "edges", "edge:", "edge:System", "planner"] {
            assert_eq!(wrong.parse::<Allowed>().unwrap_err().code, ErrorCode::InvalidResource, "{wrong}");
        }
    }
}
