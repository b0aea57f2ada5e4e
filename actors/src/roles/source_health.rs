//! Checks whether this node reaches the sources of its edges. It pings its own edges periodically and reports to the
//! mesh when one fails for some time, so that the leader can move the edge to another node, and when it works again.
//!
//! It restarts nothing. A busy edge counts as reachable.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use greylag_cluster::Mesh;
use greylag_protocol::{
    ErrorClass, MeshError, Result, SourceName,
    state::{Command, Role},
};
use tokio::time::{Instant, sleep};

use crate::{ports::edge::LocalEdge, rpc::RoleDirectory, vitals::Vitals};

/// Interval between two pings.
const PAUSE: Duration = Duration::from_secs(2);
/// Time limit for one ping.
const PING_MAX: Duration = Duration::from_secs(5);
/// A source counts as unreachable after this many consecutive failures that span at least `FAILING_TIME`.
const FAILURES: u32 = 3;
const FAILING_TIME: Duration = Duration::from_secs(6);

/// Health of one source at one version of its declaration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    version: u64,
    /// Number of consecutive failures, and time of the first.
    failing: Option<(u32, Duration)>,
    /// The last report to the mesh.
    reported: Option<bool>,
}

impl Known {
    fn new(version: u64) -> Self {
        Self { version, failing: None, reported: None }
    }

    /// Returns the new state if it has to be reported.
    fn on(&mut self, reached: bool, now: Duration) -> Option<bool> {
        if reached {
            self.failing = None;
            return (self.reported != Some(true)).then_some(true);
        }
        let (failures, since) = self.failing.map_or((1, now), |(failures, since)| (failures + 1, since));
        self.failing = Some((failures, since));
        (failures >= FAILURES && now - since >= FAILING_TIME && self.reported != Some(false)).then_some(false)
    }
}

/// Runs until the node stops.
pub(crate) async fn watch(mesh: Mesh, directory: RoleDirectory, vitals: Arc<Vitals>) -> Result<()> {
    let (start, mut known) = (Instant::now(), BTreeMap::new());
    loop {
        sleep(PAUSE).await;
        round(&mesh, &directory, &vitals, &mut known, start).await;
    }
}

async fn round(
    mesh: &Mesh,
    directory: &RoleDirectory,
    vitals: &Vitals,
    known: &mut BTreeMap<SourceName, Known>,
    start: Instant,
) {
    let (node, state) = (mesh.node(), mesh.state());
    let version = |name: &SourceName| state.sources.get(name).map(|source| source.version);
    let held: BTreeMap<SourceName, u64> = state
        .roles_of(node)
        .into_iter()
        .filter_map(|role| if let Role::Edge(source) = role { Some(source) } else { None })
        .filter_map(|name| version(&name).map(|version| (name, version)))
        .collect();
    // Forget edges that were taken away or declared anew, so that they are checked from scratch.
    known.retain(|name, known| held.get(name) == Some(&known.version));
    vitals.retain_pings(|name| known.contains_key(name));
    for (name, version) in held {
        let Some(edge) = directory.handle::<dyn LocalEdge>(&Role::Edge(name.clone())) else { continue };
        let outcome = match edge.ping(PING_MAX).await {
            Err(error) if !is_reached(&error) => Err(error),
            _ => Ok(()),
        };
        let reached = outcome.is_ok();
        vitals.note_ping(&name, outcome);
        let of = known.entry(name.clone()).or_insert_with(|| Known::new(version));
        let Some(reported) = of.on(reached, start.elapsed()) else { continue };
        let excluded = state.unreached.get(&name).is_some_and(|nodes| nodes.contains_key(&node));
        if reported && !excluded {
            of.reported = Some(true);
            continue;
        }
        let now_unix_ms = mesh.environment().clock.unix_ms();
        let command =
            Command::ReportSourceHealth { node, source: name.clone(), version, reached: reported, now_unix_ms };
        match mesh.propose(command).await {
            Ok(_) => {
                tracing::info!(source = %name, reached = reported, "reported whether this node reaches the source");
                of.reported = Some(reported);
            }
            Err(error) => tracing::debug!(%error, "the health of a source could not be reported"),
        }
    }
}

/// An overloaded source still responds.
fn is_reached(error: &MeshError) -> bool {
    error.class() == ErrorClass::Overload
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_not_reached_after_failures_over_some_time_and_is_at_the_first_success() {
        let mut known = Known::new(1);
        let mut on = |reached, secs| {
            let reported = known.on(reached, Duration::from_secs(secs));
            known.reported = reported.or(known.reported);
            reported
        };
        assert_eq!(on(true, 0), Some(true));
        assert_eq!(on(true, 2), None);
        // Two failures are not enough however far apart, and neither are three in quick succession.
        assert_eq!([on(false, 4), on(false, 40), on(true, 42)], [None, None, None]);
        assert_eq!([on(false, 50), on(false, 51), on(false, 52), on(false, 56)], [None, None, None, Some(false)]);
        assert_eq!([on(false, 58), on(true, 60), on(false, 62)], [None, Some(true), None]);
    }
}
