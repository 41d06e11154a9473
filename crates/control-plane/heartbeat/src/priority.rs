//! Raises a thread's priority. This is the crate's only unsafe code.
#![expect(unsafe_code, reason = "setpriority(2) of the calling thread has no safe wrapper")]

/// Well above ordinary processes, but below the kernel's helper threads.
const NICENESS: libc::c_int = -15;

/// Raises the calling thread's priority, if the daemon has the privilege. Returns whether it succeeded.
pub fn raise_priority() -> bool {
    // SAFETY: takes numbers only; on Linux, process 0 is the calling thread.
    unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICENESS) == 0 }
}
