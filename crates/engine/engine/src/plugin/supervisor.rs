//! The handle of the task that keeps a managed plugin running. The task itself is in `plugin_manager::process`.

use std::time::Duration;

use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// How long a plugin may take until it listens. Docker waits about as long.
pub(crate) const START_MAX: Duration = Duration::from_secs(15);

/// The task that keeps a plugin running.
pub(crate) struct Supervisor {
    pub(crate) stop: CancellationToken,
    pub(crate) task: JoinHandle<()>,
}
