//! Keeps slow work off the runtime's workers. One blocked worker can stop all timers and sockets of the daemon, and the
//! managers would then consider the node down.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs blocking work without holding up the runtime's other tasks. Unlike a spawned task, the work can't outlive a
/// caller that is cancelled, or that caller's locks.
pub fn aside<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
