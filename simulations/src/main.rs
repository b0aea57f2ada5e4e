//! The binary behind `greylag simulate`. It is one of its own because it replaces libc's entropy and clocks.

fn main() -> std::process::ExitCode {
    greylag_simulations::cli::run()
}
