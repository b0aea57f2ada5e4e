//! What this process uses of its machine, for the history of a node's load and for its metrics.

use greylag_actors::{metrics::ProcessGauges, ports::history::ProcessUse};
use nix::sys::{
    resource::{Resource, UsageWho, getrlimit, getrusage},
    time::TimeValLike,
};

pub fn measure_process() -> ProcessUse {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
    let cpu_ms = usage.and_then(|usage| (usage.user_time() + usage.system_time()).num_milliseconds().try_into().ok());
    ProcessUse { cpu_ms, resident_bytes: read_resident_bytes() }
}

pub(crate) fn read_gauges() -> ProcessGauges {
    let mut gauges = ProcessGauges::default();
    gauges.resident_bytes = read_resident_bytes();
    gauges.threads = read_status_field("Threads:");
    gauges.descriptors = std::fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as u64);
    gauges.descriptors_max = getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(limit, _)| limit);
    gauges
}

fn read_resident_bytes() -> Option<u64> {
    read_status_field("VmRSS:").map(|kib| kib * 1024)
}

/// Reads the number after a label of the process's status. Only Linux has that file.
fn read_status_field(label: &str) -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}
