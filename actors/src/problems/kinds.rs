//! The kinds of problem. Their names are labels of metrics and values of `system.problems`, so they never change.
//!
//! INVARIANT: `docs/problems.md` has a line for each kind, and a shipped alert covers each kind but the notices
//! (checked by tests).

use greylag_protocol::problem::{NO_MAJORITY, Severity};

macro_rules! list_kinds {
    ($($variant:ident => $name:expr, $severity:ident;)+) => {
        /// The kinds are in the order in which problems are listed: the most urgent first, and causes before effects.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $($variant,)+
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            pub const fn severity(self) -> Severity {
                match self {
                    $(Self::$variant => Severity::$severity,)+
                }
            }
        }
    };
}

list_kinds! {
    NoMajority => NO_MAJORITY, Critical;
    NoLeader => "no_leader", Critical;
    Isolated => "isolated", Critical;
    RoleVacant => "role_vacant", Critical;
    AuditUnavailable => "audit_unavailable", Critical;
    DuplicateIdentity => "duplicate_identity", Critical;
    DiskFull => "disk_full", Critical;
    CertificateExpired => "certificate_expired", Critical;
    SourceWithoutEdge => "source_without_edge", Critical;
    SourceUnreachable => "source_unreachable", Critical;
    NodeDown => "node_down", Warning;
    NodeUnreachable => "node_unreachable", Warning;
    NodeStalled => "node_stalled", Warning;
    SlowDisk => "slow_disk", Warning;
    LinkRelayed => "link_relayed", Warning;
    CertificateEnding => "certificate_ending", Warning;
    CertificateUnusable => "certificate_unusable", Warning;
    SourceDegraded => "source_degraded", Warning;
    ViewFailed => "view_failed", Warning;
    ViewBehind => "view_behind", Warning;
    TriggerFailed => "trigger_failed", Warning;
    ContractBreached => "contract_breached", Warning;
    ContractUnchecked => "contract_unchecked", Warning;
    GovernanceFlaw => "governance_flaw", Warning;
    WeakSpread => "weak_spread", Notice;
    NodeDraining => "node_draining", Notice;
    NodeStopping => "node_stopping", Notice;
    NoCoordinator => "no_coordinator", Notice;
    SourcePending => "source_pending", Notice;
    WalUnlimited => "wal_unlimited", Notice;
    PoolPaused => "pool_paused", Notice;
    PoolWithoutWorker => "pool_without_worker", Notice;
    MixedReleases => "mixed_releases", Notice;
    GovernanceUnchecked => "governance_unchecked", Notice;
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = include_str!("../../../docs/problems.md");
    const ALERTS: &str = include_str!("../../../config/monitoring/alerts.yml");

    #[test]
    fn the_most_urgent_kinds_come_first() {
        assert!(Kind::ALL.iter().map(|kind| kind.severity()).is_sorted());
    }

    #[test]
    fn the_page_lists_each_kind_with_its_severity() {
        for kind in Kind::ALL {
            let start = format!("\n| `{}` | {} |", kind.name(), kind.severity().as_str());
            assert!(PAGE.contains(&start), "{start}");
        }
    }

    #[test]
    fn alerts_cover_every_fault_and_no_notice() {
        let selectors = ALERTS.split("greylag_problems{kind=").skip(1);
        let alerted: Vec<&str> =
            selectors.filter_map(|selector| selector.split('"').nth(1)).flat_map(|names| names.split('|')).collect();
        for kind in Kind::ALL {
            // The alert on these kinds reads the status of each source, so that it can name the source.
            let is_by_status = matches!(kind, Kind::SourceWithoutEdge | Kind::SourceUnreachable | Kind::SourceDegraded);
            let is_fault = kind.severity() != Severity::Notice;
            assert_eq!(alerted.contains(&kind.name()) || is_by_status, is_fault, "{}", kind.name());
        }
        for name in alerted {
            assert!(Kind::ALL.iter().any(|kind| kind.name() == name), "{name}");
        }
    }
}
