//! A separate thread for the Raft messages between the managers.
//!
//! A manager must hear from its leader in time even if thousands of nodes keep it busy or the machine is overloaded. An
//! unnecessary election costs everyone a second. So Raft messages are sent and received on a thread with a higher
//! priority than the process's other threads and ordinary processes. The Raft thread has the same priority.

use std::io;
use std::thread;

use swarm_heartbeat::raise_priority;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tracing::debug;

/// The thread. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct RaftRuntime {
    handle: Handle,
    /// Dropping this stops the thread.
    _running: oneshot::Sender<()>,
}

impl RaftRuntime {
    /// # Errors
    /// [`io::Error`] if no thread can be created or no file descriptor is left.
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, ended) = oneshot::channel::<()>();
        thread::Builder::new().name("raft-express".to_owned()).spawn(move || {
            raise_thread_priority();
            // Nothing is ever sent. The channel only closes.
            let _ = runtime.block_on(ended);
            runtime.shutdown_background();
        })?;
        Ok(Self { handle, _running: running })
    }

    pub(crate) fn handle(&self) -> Handle {
        self.handle.clone()
    }
}

/// Raises the calling thread's priority if the daemon is permitted to.
pub(crate) fn raise_thread_priority() {
    if !raise_priority() {
        debug!("cannot raise the priority of the Raft thread");
    }
}
