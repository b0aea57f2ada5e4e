//! File descriptors of the process. Each client, peer, source and spill file uses one. Many systems allow a process
//! only 1,024 unless it requests more, which is less than `limits.gateway_connections_max` alone.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Raises the process's limit as far as the system allows.
pub fn allow_most() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, most)| setrlimit(Resource::RLIMIT_NOFILE, most, most).map(|()| most));
    match raised {
        Ok(most) => tracing::debug!(most, "file descriptor limit"),
        Err(error) => tracing::warn!(%error, "cannot raise the limit of file descriptors; see `ulimit -n`"),
    }
}
