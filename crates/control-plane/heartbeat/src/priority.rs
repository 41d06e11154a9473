//! Raises a thread's priority.

/// Well above ordinary processes, but below the kernel's helper threads.
const NICENESS: i32 = -15;

/// Raises the calling thread's priority, if the daemon has the privilege. Returns whether it succeeded.
pub fn raise_priority() -> bool {
    // On Linux, the call affects only the calling thread.
    rustix::process::setpriority_process(None, NICENESS).is_ok()
}
