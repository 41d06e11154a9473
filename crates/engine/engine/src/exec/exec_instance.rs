//! An exec in memory: its request, its state and the connection to its shim.

use std::time::Instant;

use bollard_stubs::models::ExecConfig;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::container_id::ContainerId;
use crate::shim_client::ShimClient;

/// One further process of a container.
#[derive(Debug)]
pub(crate) struct Exec {
    pub(super) id: String,
    pub(super) container: ContainerId,
    pub(super) config: ExecConfig,
    pub(super) state: watch::Sender<ExecState>,
    shim: Mutex<Option<ShimClient>>,
}

/// How far an exec is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ExecState {
    Created,
    Running { pid: i32 },
    Ended { exit_code: i32, at: Instant },
}

impl Exec {
    pub(super) fn new(id: String, container: ContainerId, config: ExecConfig) -> Self {
        let state = watch::Sender::new(ExecState::Created);
        let shim = Mutex::new(None);
        Self { id, container, config, state, shim }
    }

    pub(super) fn shim(&self) -> Option<ShimClient> {
        self.shim.lock().clone()
    }

    pub(super) fn set_shim(&self, shim: Option<ShimClient>) {
        *self.shim.lock() = shim;
    }

    pub(super) fn end(&self, exit_code: i32) {
        self.set_shim(None);
        self.state.send_replace(ExecState::Ended { exit_code, at: Instant::now() });
    }
}
