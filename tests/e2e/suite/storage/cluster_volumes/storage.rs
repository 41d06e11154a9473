//! The storage behind the tests' CSI plugins: directories, their attachments, and every breach of CSI's contract.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tonic::Status;

/// A machine of the same provider, outside the swarm.
pub(super) const STRANGER: &str = "stranger";

/// The provider that the plugins of all nodes share.
#[derive(Clone)]
pub(super) struct Storage(Arc<Mutex<StorageState>>);

#[derive(Default)]
pub(super) struct StorageState {
    pub(super) directory: PathBuf,
    pub(super) volumes: BTreeMap<String, Volume>,
    /// Nodes from which a volume may be detached while it is mounted there.
    pub(super) lost: BTreeSet<String>,
    /// By method and volume.
    pub(super) faults: BTreeMap<(&'static str, String), Fault>,
    /// Every call as `METHOD VOLUME NODE`, where NODE received it.
    pub(super) calls: Vec<String>,
    pub(super) violations: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct Volume {
    pub(super) is_single_node: bool,
    /// What every call must bring.
    pub(super) secrets: HashMap<String, String>,
    pub(super) attachments: u32,
    /// The device's name on each node. Every attachment has another one.
    pub(super) attached: BTreeMap<String, String>,
    /// The device and the path on each node.
    pub(super) staged: BTreeMap<String, (String, String)>,
    pub(super) published: BTreeMap<String, String>,
}

#[derive(Clone, Copy)]
pub(super) enum Fault {
    Fail,
    /// No answer for as long as the fault lasts.
    Hang,
}

impl Storage {
    pub(super) fn new(directory: &Path) -> Self {
        Self(Arc::new(Mutex::new(StorageState {
            directory: directory.join("storage"),
            ..StorageState::default()
        })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, StorageState> {
        self.0.lock()
    }

    /// Records a call, and applies its fault.
    pub(super) async fn enter(
        &self,
        method: &'static str,
        volume: &str,
        node: &str,
    ) -> Result<(), Status> {
        self.state().calls.push(format!("{method} {volume} {node}"));
        loop {
            let fault = self.state().faults.get(&(method, volume.to_owned())).copied();
            match fault {
                None => return Ok(()),
                Some(Fault::Fail) => return Err(Status::internal("the array is on fire")),
                Some(Fault::Hang) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Changes a volume. An error is a violation of the contract.
    pub(super) fn change<T>(
        &self,
        id: &str,
        change: impl FnOnce(&mut Volume) -> Result<T, &'static str>,
    ) -> Result<T, Status> {
        let mut state = self.state();
        state.volumes.get_mut(id).ok_or("no such volume").and_then(change).map_err(|why| {
            let violation = format!("{id}: {why}, after {:?}", state.calls.last());
            state.violations.push(violation);
            Status::failed_precondition(why)
        })
    }

    pub(super) fn fault(&self, method: &'static str, volume: &str, fault: Fault) {
        self.state().faults.insert((method, volume.to_owned()), fault);
    }

    pub(super) fn repair(&self, method: &'static str, volume: &str) {
        self.state().faults.remove(&(method, volume.to_owned()));
    }

    /// How many calls began with this text.
    pub(super) fn count(&self, prefix: &str) -> usize {
        self.state().calls.iter().filter(|call| call.starts_with(prefix)).count()
    }

    /// The directory with a volume's data.
    pub(super) fn data(&self, id: &str) -> PathBuf {
        self.state().directory.join(id)
    }

    /// The nodes on which a volume is attached, staged or published.
    pub(super) fn nodes(&self, id: &str) -> Vec<String> {
        let state = self.state();
        let Some(it) = state.volumes.get(id) else { return Vec::new() };
        let nodes = it.attached.keys().chain(it.staged.keys()).chain(it.published.keys());
        nodes.cloned().collect::<BTreeSet<_>>().into_iter().collect()
    }

    #[track_caller]
    pub(super) fn assert_contract_kept(&self) {
        let state = self.state();
        assert!(state.violations.is_empty(), "{:#?}\n{:#?}", state.violations, state.calls);
    }
}

/// A condition of the contract.
pub(super) fn require(condition: bool, violation: &'static str) -> Result<(), &'static str> {
    if condition { Ok(()) } else { Err(violation) }
}
