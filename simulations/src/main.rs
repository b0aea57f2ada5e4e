//! The binary behind `greylag simulate`. It is one of its own because it replaces libc's entropy and clocks.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Background threads would map memory at varying times, and so move the addresses that seed hash maps.
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static ALLOCATOR_OPTIONS: &[u8; 24] = b"background_thread:false\0";

fn main() -> std::process::ExitCode {
    greylag_simulations::cli::run()
}
