//! The binary behind `greylag simulate`. It is one of its own because it replaces libc's entropy and clocks.

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> std::process::ExitCode {
    greylag_simulations::cli::run()
}
