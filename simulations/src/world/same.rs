//! Runs the process at the same memory addresses every time. Some hash maps (hashbrown's default hasher) derive their
//! seed from addresses, which no intercepted call can fix. So the process replaces itself with one without address
//! space randomisation and with an empty environment.

use std::{io, os::unix::process::CommandExt, process::Command};

/// Set in the process that runs at fixed addresses.
const MARK: &str = "GREYLAG_SIMULATION";

/// Takes effect for the programs that this thread starts.
pub fn disable_address_randomization() -> io::Result<()> {
    // SAFETY: changes a flag of this thread, which takes effect at exec.
    let before = unsafe { libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong) };
    if before == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns only in the process with fixed addresses. Fails if the system does not allow it.
pub fn rerun_in_a_fixed_place() -> io::Result<()> {
    if std::env::var_os(MARK).is_some() {
        return Ok(());
    }
    disable_address_randomization()?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    Err(Command::new("/proc/self/exe").arg0("simulation").args(arguments).env_clear().env(MARK, "1").exec())
}
