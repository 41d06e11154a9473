//! The thread that runs the monitor of other nodes. It exists while this node shares a network with them.

use std::sync::{Arc, Weak};
use std::time::Instant;

use swarm_wireguard::PrivateKey;
use tokio::runtime::Handle;

use super::{Inner, Overlays};
use crate::kernel::sockets::Sockets;
use crate::liveness::Monitor;
use crate::state::OverlayState;

/// Starts the thread if it is needed and does not run. Must be called within the runtime.
pub(super) fn ensure(inner: &Arc<Inner>, state: &mut OverlayState) {
    if state.watcher.as_ref().is_some_and(|thread| !thread.is_finished()) || !state.has_neighbours()
    {
        return;
    }
    let weak = Arc::downgrade(inner);
    let key_path = inner.key_path.clone();
    let runtime = Handle::current();
    let work = move || {
        let key = key_path.exists().then(|| PrivateKey::load_or_create(&key_path).ok()).flatten();
        run(&weak, &runtime, Monitor::new(Instant::now(), key, rand::random()));
    };
    match std::thread::Builder::new().name("liveness".into()).spawn(work) {
        Ok(thread) => state.watcher = Some(thread),
        Err(error) => tracing::warn!(%error, "can't watch other nodes"),
    }
}

fn run(inner: &Weak<Inner>, runtime: &Handle, mut monitor: Monitor) {
    let mut sockets = Sockets::default();
    while let Some(inner) = inner.upgrade() {
        let mut state = inner.state.blocking_lock();
        if !state.has_neighbours() {
            state.watcher = None;
            return;
        }
        let changes = state.watch(&mut monitor, &mut sockets);
        drop(state);
        let overlays = Overlays { inner };
        if !changes.0.is_empty()
            && runtime.block_on(overlays.change(|state| state.reconcile(changes))).is_err()
        {
            return;
        }
        drop(overlays);
        sockets.wait(monitor.wakeup());
    }
}
