//! Scheduling priority of threads. Linux has one for each thread; on other systems nothing is changed.

/// For threads that run statements: the node's own threads (links, the log, its actors) have priority.
pub(super) const QUERY: i32 = 5;
/// For threads whose statement has computed for long: short statements have priority.
pub(super) const LONG: i32 = 15;

/// The system's id of a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ThreadNumber(
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux has a priority per thread"))] i32,
);

#[cfg(target_os = "linux")]
impl ThreadNumber {
    pub(super) fn own() -> Self {
        // SAFETY: takes no arguments and cannot fail.
        Self(unsafe { libc::gettid() })
    }

    /// Lowers the thread's priority, which cannot be raised again without privileges. On failure it keeps its priority.
    pub(super) fn lower(self, to: i32) {
        // SAFETY: the arguments are plain numbers; the id of a thread that has ended returns an error.
        let _ = unsafe { libc::setpriority(libc::PRIO_PROCESS as _, self.raw(), to) };
    }

    pub(super) fn raw(self) -> libc::id_t {
        self.0.unsigned_abs()
    }
}

#[cfg(not(target_os = "linux"))]
impl ThreadNumber {
    pub(super) fn own() -> Self {
        Self(0)
    }

    pub(super) fn lower(self, _: i32) {}
}
