//! What this process uses of its machine, for the history of a node's load.

use greylag_actors::ports::history::ProcessUse;
use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike,
};

pub fn measure_process() -> ProcessUse {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
    let cpu_ms = usage.and_then(|usage| (usage.user_time() + usage.system_time()).num_milliseconds().try_into().ok());
    ProcessUse { cpu_ms, resident_bytes: read_resident_bytes() }
}

/// Only on Linux.
fn read_resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    kib.parse::<u64>().ok().map(|kib| kib * 1024)
}
