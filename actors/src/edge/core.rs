//! Decides whether a sub-query may run at this edge: checks its signer, its destination, its expiry and its epoch. It
//! does not authorize the principal. Pure.

use greylag_protocol::{Epoch, ErrorCode, MeshError, NodeId, SourceName, duration::DAY_MS, messages::edge::Subquery};

pub use crate::ports::edge::stale;

/// Longest time an edge waits for its own state to reach a sub-query's epoch, in milliseconds.
pub const EPOCH_WAIT_MS_MAX: u64 = 2_000;
/// How far in the future a sub-query's expiry may lie, in milliseconds: longer than any reasonable statement takes.
pub const EXPIRY_AHEAD_MS_MAX: u64 = DAY_MS;

/// What the edge's node knows when a sub-query arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    pub node: NodeId,
    /// The source this edge serves.
    pub source: SourceName,
    /// Epoch of the replicated state applied on this node.
    pub epoch: Epoch,
    /// Epoch of the last policy change in that state.
    pub decided_since: Epoch,
    pub now_unix_ms: u64,
    /// Whether the signer holds the coordinator role in that state.
    pub signer_coordinates: bool,
    /// Whether the signer is a current member and its signature matches the payload.
    pub signature_holds: bool,
    /// Whether the edge has already waited for its state as long as it may.
    pub waited: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    Run,
    /// This node's state is older than the epoch of the sub-query's decision: check again when the state has advanced.
    WaitForEpoch(Epoch),
    Refuse(MeshError),
}

/// Checks one sub-query. Fields that only the signature proves are checked after it. The epoch is the exception: an
/// unknown signer may belong to a state that this node has not applied yet.
pub fn check(subquery: &Subquery, signer: NodeId, facts: &Facts) -> Check {
    let refuse = |code, message: String| Check::Refuse(MeshError::new(code, message).at_node(facts.node));
    if subquery.edge != facts.node || subquery.source != facts.source {
        return refuse(
            ErrorCode::BadSignature,
            format!("a sub-query for `{}` at {} was sent to `{}`", subquery.source, subquery.edge, facts.source),
        );
    }
    // Compares the signer's clock with this node's. A sub-query that was held back and sent again later fails the same
    // check.
    if subquery.expires_unix_ms <= facts.now_unix_ms {
        return refuse(ErrorCode::ClockSkew, "the sub-query arrived after its expiry".into());
    }
    if subquery.expires_unix_ms - facts.now_unix_ms > EXPIRY_AHEAD_MS_MAX {
        return refuse(ErrorCode::ClockSkew, "the sub-query's expiry is too far in the future".into());
    }
    if subquery.batch_rows == 0 {
        return refuse(ErrorCode::MalformedFrame, "the sub-query requests batches of zero rows".into());
    }
    if subquery.epoch > facts.epoch {
        if facts.waited {
            let lag = format!(
                "this node has applied epoch {}, but the sub-query needs epoch {}",
                facts.epoch, subquery.epoch
            );
            return refuse(ErrorCode::NoLeader, lag);
        }
        return Check::WaitForEpoch(subquery.epoch);
    }
    if subquery.epoch < facts.decided_since {
        return Check::Refuse(stale(subquery.epoch, facts.decided_since).at_node(facts.node));
    }
    if !facts.signature_holds {
        return refuse(ErrorCode::BadSignature, format!("the signature of {signer} is not valid"));
    }
    if !facts.signer_coordinates {
        // A cached decision can be older than the signer's role.
        return match facts.waited {
            true => Check::Refuse(reject_caller(signer).at_node(facts.node)),
            false => Check::WaitForEpoch(Epoch(facts.epoch.0 + 1)),
        };
    }
    Check::Run
}

/// The error for a caller that does not coordinate.
pub(super) fn reject_caller(caller: NodeId) -> MeshError {
    MeshError::new(ErrorCode::BadSignature, format!("{caller} does not hold the coordinator role"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use arrow::datatypes::Schema;
    use greylag_protocol::{
        AttemptId, ErrorClass, QueryId, SubqueryId, messages::edge::Compression, owner::Owner,
        principal::PrincipalKind, schema::WireSchema,
    };

    use super::*;

    fn subquery() -> Subquery {
        let query = QueryId(uuid::Uuid::from_u128(1));
        Subquery {
            attempt: AttemptId { subquery: SubqueryId { query, ordinal: 0 }, partition: 0, attempt: 1 },
            edge: NodeId(2),
            source: SourceName::new("orders").unwrap(),
            sql: "SELECT 1".into(),
            schema: WireSchema(Arc::new(Schema::empty())),
            owner: Owner {
                organisation: None,
                kind: PrincipalKind::Person,
                id: "ada".into(),
                acts_for: None,
                issuer: None,
            },
            epoch: Epoch(5),
            expires_unix_ms: 2_000,
            batch_rows: 8,
            compression: Compression::None,
            resume: Default::default(),
            reattach: None,
            keyset: None,
            snapshot: None,
            definitions: Vec::new(),
            part: None,
            role: None,
            pool: Default::default(),
        }
    }

    fn facts() -> Facts {
        Facts {
            node: NodeId(2),
            source: SourceName::new("orders").unwrap(),
            epoch: Epoch(5),
            decided_since: Epoch(5),
            now_unix_ms: 1_000,
            signer_coordinates: true,
            signature_holds: true,
            waited: false,
        }
    }

    fn code(subquery: &Subquery, facts: &Facts) -> Option<ErrorCode> {
        match check(subquery, NodeId(1), facts) {
            Check::Refuse(error) => Some(error.code),
            Check::Run | Check::WaitForEpoch(_) => None,
        }
    }

    #[test]
    fn a_good_one_runs_and_each_wrong_thing_is_refused() {
        assert_eq!(check(&subquery(), NodeId(1), &facts()), Check::Run);
        let other_source = SourceName::new("other").unwrap();
        let wrong = [
            (Subquery { edge: NodeId(3), ..subquery() }, facts()),
            (Subquery { source: other_source, ..subquery() }, facts()),
            (subquery(), Facts { signature_holds: false, ..facts() }),
            (subquery(), Facts { signer_coordinates: false, waited: true, ..facts() }),
        ];
        for (subquery, facts) in wrong {
            assert_eq!(code(&subquery, &facts), Some(ErrorCode::BadSignature), "{subquery:?} {facts:?}");
        }
        assert_eq!(code(&Subquery { batch_rows: 0, ..subquery() }, &facts()), Some(ErrorCode::MalformedFrame));
        // Both are clock errors, so another coordinator or edge may succeed.
        for expires_unix_ms in [1_000, u64::MAX] {
            let skewed = Subquery { expires_unix_ms, ..subquery() };
            assert_eq!(code(&skewed, &facts()), Some(ErrorCode::ClockSkew));
            assert!(ErrorCode::ClockSkew.class() == ErrorClass::Transient);
        }
    }

    #[test]
    fn what_was_decided_before_the_last_change_of_policies_is_refused() {
        let later = Facts { epoch: Epoch(9), decided_since: Epoch(6), ..facts() };
        assert_eq!(code(&subquery(), &later), Some(ErrorCode::StaleDecision));
        assert_eq!(code(&Subquery { epoch: Epoch(6), ..subquery() }, &later), None);
        assert_eq!(code(&subquery(), &Facts { epoch: Epoch(9), ..facts() }), None, "other things have changed");
    }

    #[test]
    fn a_newer_epoch_is_waited_for_once_and_then_refused_for_now() {
        let newer = Subquery { epoch: Epoch(6), ..subquery() };
        let promoted = Facts { signer_coordinates: false, ..facts() };
        assert_eq!(check(&subquery(), NodeId(1), &promoted), Check::WaitForEpoch(Epoch(6)));
        // This also applies to a signer that is not known yet.
        let unknown = Facts { signature_holds: false, signer_coordinates: false, ..facts() };
        assert_eq!(check(&newer, NodeId(1), &unknown), Check::WaitForEpoch(Epoch(6)));
        let Check::Refuse(error) = check(&newer, NodeId(1), &Facts { waited: true, ..facts() }) else {
            unreachable!("a sub-query must not run on an outdated state")
        };
        assert!(error.is_retryable(), "{error}");
        assert_eq!(check(&newer, NodeId(1), &Facts { epoch: Epoch(7), waited: true, ..facts() }), Check::Run);
    }
}
