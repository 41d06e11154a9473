//! Keeps slow work off the runtime's workers. One blocked worker can stop all timers and sockets of the daemon, and the
//! managers would then consider the node down.
//!
//! Work that nobody waits for, or whose caller has an error of its own for a panic, uses tokio's `spawn_blocking`.

use std::pin::Pin;

use swarm_base::error::Error;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::JoinError;

/// The work has panicked, or the runtime has ended before the work began.
#[derive(Debug, thiserror::Error)]
#[error("the work was interrupted")]
pub struct Interrupted(#[from] JoinError);

impl From<Interrupted> for Error {
    fn from(interrupted: Interrupted) -> Self {
        Self::system(interrupted.to_string()).with_source(interrupted.0)
    }
}

/// Runs blocking work on a thread of its own. The work runs to its end even if the future is dropped.
pub async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Interrupted> {
    // With the box, tokio's task is compiled once for each type of result, and not for each caller.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    Ok(tokio::task::spawn_blocking(work).await?)
}

/// Like [`on_thread`], for work that fails with the common error type.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    on_thread(work).await?
}

/// Runs a change that must not be left halfway. It runs to its end even if the future is dropped or no longer polled.
pub async fn to_completion<T: Send + 'static>(
    change: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    let change: Pin<Box<dyn Future<Output = _> + Send>> = Box::pin(change);
    tokio::spawn(change).await.map_err(Interrupted)?
}

/// Runs blocking work without holding up the runtime's other tasks. Unlike a spawned task, the work can't outlive a
/// caller that is cancelled, or that caller's locks.
pub fn aside<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}
