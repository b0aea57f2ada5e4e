//! The `greylag` binary: runs nodes and all client commands.

use std::process::ExitCode;

/// Peaks of large queries take up to half the memory that they take with glibc's allocator.
#[cfg(not(target_env = "msvc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Returns unused memory to the system after a second. After ten seconds, which is jemalloc's default, queries are about
/// 5 % faster, and peaks 50 % higher. Columns of batches come from one arena, so that what one thread has freed serves
/// the next: peaks are up to a third lower. The environment variable `_RJEM_MALLOC_CONF` overrides both.
#[cfg(not(target_env = "msvc"))]
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static ALLOCATOR_OPTIONS: &[u8; 85] =
    b"background_thread:true,dirty_decay_ms:1000,muzzy_decay_ms:0,oversize_threshold:65536\0";

fn main() -> ExitCode {
    greylag_node::run()
}
