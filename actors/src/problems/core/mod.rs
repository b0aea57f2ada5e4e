//! Decides which problems follow from the signs that a node has, and which of them make it unfit for clients.
//!
//! | file | what |
//! |---|---|
//! | `facts` | the signs themselves |
//! | `service` | the problems that keep nodes from running statements |
//! | `members` | those of members, their links and their layout |
//! | `certificates` | certificates near their end |
//! | `resources` | those of sources, views, triggers, contracts, policies and pools |

mod certificates;
mod facts;
mod members;
mod resources;
mod service;

pub use self::facts::{GovernanceReview, Signs, UNLINKED_GRACE};
use self::{
    certificates::judge_certificates,
    members::{judge_identities, judge_members, judge_relayed_links, judge_releases, judge_spread},
    resources::{judge_contracts, judge_followers, judge_governance, judge_pools, judge_schedules, judge_source},
    service::judge_service,
};
use super::finding::Finding;

/// Lists all problems, the most urgent first.
pub fn list_findings(signs: &Signs) -> Vec<Finding> {
    let mut findings = judge_service(signs);
    findings.extend(judge_members(signs));
    findings.extend(judge_relayed_links(signs));
    findings.extend(judge_identities(signs));
    findings.extend(judge_certificates(signs));
    findings.extend(judge_spread(signs));
    findings.extend(judge_releases(&signs.state));
    findings.extend(signs.sources.iter().filter_map(|source| judge_source(signs, source)));
    findings.extend(judge_schedules(&signs.state));
    findings.extend(judge_followers(signs));
    findings.extend(judge_contracts(signs));
    findings.extend(judge_pools(&signs.state));
    findings.extend(judge_governance(&signs.governance));
    findings.sort_by_key(|finding| finding.kind);
    findings
}

/// Lists the obstacles among [`list_findings`], without the cost of finding the other problems.
pub fn list_obstacles(signs: &Signs) -> Vec<String> {
    judge_service(signs).into_iter().filter_map(|finding| finding.obstacle).collect()
}
