//! The lock for changing the store's state.
//!
//! Others can read the state while a change waits for the disk, since every container needs its image to start. The
//! files of removed layers are deleted after the lock is released, since that can take minutes.

use std::ops::{Deref, DerefMut};

use parking_lot::{RwLock, RwLockUpgradableReadGuard, RwLockWriteGuard};
use swarm_blocking::aside;
use swarm_files::durable::ScratchDirectory;

use super::store::StoreState;

const HELD: &str = "the lock is only taken out during a wait for the disk";

pub(crate) struct StateGuard<'a> {
    // Fields are dropped in this order.
    state: Option<RwLockWriteGuard<'a, StoreState>>,
    discarded: Vec<ScratchDirectory>,
}

impl<'a> StateGuard<'a> {
    /// Locks the state. An earlier change may be waiting for the disk, so the runtime's other tasks move on.
    pub(crate) fn new(state: &'a RwLock<StoreState>) -> Self {
        let state = state.try_write().unwrap_or_else(|| aside(|| state.write()));
        Self { state: Some(state), discarded: Vec::new() }
    }

    /// Runs work that waits for the disk. Meanwhile others can read the state, but not change it.
    pub(crate) fn wait_for_disk<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let shared = RwLockWriteGuard::downgrade_to_upgradable(self.state.take().expect(HELD));
        let outcome = aside(work);
        self.state = Some(RwLockUpgradableReadGuard::upgrade(shared));
        outcome
    }
}

impl Deref for StateGuard<'_> {
    type Target = StoreState;

    fn deref(&self) -> &StoreState {
        self.state.as_ref().expect(HELD)
    }
}

impl DerefMut for StateGuard<'_> {
    fn deref_mut(&mut self) -> &mut StoreState {
        self.state.as_mut().expect(HELD)
    }
}

impl Drop for StateGuard<'_> {
    fn drop(&mut self) {
        if let Some(state) = &mut self.state {
            self.discarded.append(&mut state.discarded);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use nix::sys::stat::Mode;
    use swarm_files::record_file;

    use crate::ImageStore;

    #[test]
    fn an_index_that_waits_for_the_disk_holds_up_no_reader_and_no_task() {
        let root = tempfile::tempdir().expect("a directory");
        let store = ImageStore::open(root.path()).expect("a store");
        // A write to a pipe waits until the pipe has a reader.
        let pipe = record_file::temporary(&store.index_path());
        nix::unistd::mkfifo(&pipe, Mode::S_IRWXU).expect("a pipe");

        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build();
        let runtime = runtime.expect("a runtime");
        let (begin, has_begun) = mpsc::channel();
        let writer = store.clone();
        runtime.spawn(async move {
            writer.update(&mut writer.state_mut(), |_| begin.send(()).expect("the test waits"))
        });
        has_begun.recv().expect("a change");
        let (answer, answered) = mpsc::channel();
        runtime.spawn(async move { answer.send(store.stored_layers().len()) });
        let layers = answered.recv_timeout(Duration::from_secs(30));
        std::fs::read(pipe).expect("the index");
        assert_eq!(layers, Ok(0));
    }
}
