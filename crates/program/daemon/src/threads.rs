//! The daemon's threads, any of which may get stuck in a call to a disk or a file server.

use std::io;
use std::time::Duration;

/// Go's limit, and so dockerd's. With tokio's 512, the containers of one node could use up the pool if their file server
/// fell silent while they start. Threads exist only while they are needed.
const BLOCKING_THREADS_MAX: usize = 10_000;
/// How long the daemon's end waits for work that blocks. The next daemon cleans up after it, as it does after a crash.
const LAST_WORK_MAX: Duration = Duration::from_secs(10);

/// Runs the daemon to its end.
pub(crate) fn run<T>(daemon: impl Future<Output = T>) -> io::Result<T> {
    swarm_base::memory::limit_heaps();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.max_blocking_threads(BLOCKING_THREADS_MAX).enable_all().build()?;
    let outcome = runtime.block_on(daemon);
    runtime.shutdown_timeout(LAST_WORK_MAX);
    Ok(outcome)
}
