//! The file through which `greylag status` learns about a node that has no admin token, such as a restricted edge. The
//! node writes it again and again, so an old one means that the node is not running.
//!
//! A socket would need a port or a path of limited length, and a protocol to guard. The file needs only the
//! permissions that protect the node's keys beside it.

use std::{io, path::Path, sync::Arc, time::Duration};

use greylag_actors::NodeCtx;
pub use greylag_actors::problems::NodeReport;
use greylag_protocol::{MeshError, Result};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

/// The name of the file in the data directory.
pub const STATUS_FILE: &str = "status.json";

/// Pause between two looks at the node. A changed report is written at once.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// Time after which an unchanged report is written again.
const REWRITE_PAUSE: Duration = Duration::from_secs(5);
/// A report of this age is out of date.
const AGE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StatusFile {
    pub written_unix_ms: u64,
    pub report: NodeReport,
}

impl StatusFile {
    /// Reads the file of a data directory. Returns `None` if the node has written none.
    pub fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        match std::fs::read(data_dir.join(STATUS_FILE)) {
            Ok(content) => Ok(Some(serde_json::from_slice(&content)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the report's distance from now. One from the future is no more current than an old one.
    pub fn measure_age(&self, now_unix_ms: u64) -> Duration {
        Duration::from_millis(now_unix_ms.abs_diff(self.written_unix_ms))
    }

    pub fn is_current(&self, now_unix_ms: u64) -> bool {
        self.measure_age(now_unix_ms) < AGE_MAX
    }
}

/// Writes the file whenever the node has no admin token, until the future is dropped.
pub(crate) async fn keep_fresh(ctx: Arc<NodeCtx>) {
    let mut last: Option<(NodeReport, Instant)> = None;
    loop {
        sleep(LOOK_PAUSE).await;
        // A node with the mesh's keys makes an admin token, with which its owner can ask for more.
        if ctx.mesh.authority().is_some() {
            continue;
        }
        let report = NodeReport::read(&ctx);
        if last.as_ref().is_some_and(|(written, at)| *written == report && at.elapsed() < REWRITE_PAUSE) {
            continue;
        }
        match write_report(&ctx, report.clone()).await {
            Ok(()) => last = Some((report, Instant::now())),
            Err(error) => tracing::debug!(%error, "the status file could not be written"),
        }
    }
}

async fn write_report(ctx: &NodeCtx, report: NodeReport) -> Result<()> {
    let file = StatusFile { written_unix_ms: ctx.environment.clock.unix_ms(), report };
    let content = serde_json::to_vec(&file).map_err(|error| MeshError::internal(error.to_string()))?;
    let writing = ctx.environment.use_disk(move |disk| {
        disk.write(STATUS_FILE, &content, true).map_err(|error| MeshError::internal(error.to_string()))
    });
    writing.await
}
