//! The part of the state that the engine reads while it describes containers. Readers never wait for the kernel.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use swarm_proto::id::NetworkId;
use swarm_proto::v1::Network;

use crate::local::Locals;
use crate::view::NetworkView;

/// By the IDs of networks.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedNetworks(Arc<Mutex<BTreeMap<NetworkId, NetworkEntry>>>);

#[derive(Debug, Default)]
pub(crate) struct NetworkEntry {
    /// None if the journal was lost, until the managers send the network again.
    pub(crate) definition: Option<Arc<Network>>,
    pub(crate) is_retired: bool,
    pub(crate) locals: Arc<Locals>,
}

impl SharedNetworks {
    pub(crate) fn locals(&self, network: &str) -> Arc<Locals> {
        self.lock().get(network).map_or_default(|entry| entry.locals.clone())
    }

    pub(crate) fn change_locals<T>(
        &self,
        network: &str,
        change: impl FnOnce(&mut Locals) -> T,
    ) -> T {
        change(Arc::make_mut(&mut self.lock().entry(network.into()).or_default().locals))
    }

    pub(crate) fn define(&self, id: &str, network: &NetworkView) {
        let mut entries = self.lock();
        let entry = entries.entry(id.into()).or_default();
        (entry.definition, entry.is_retired) =
            (Some(network.definition.clone()), network.is_retired);
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<NetworkId, NetworkEntry>> {
        self.0.lock()
    }
}
