//! Keeps the alerts that a manager has sent for itself in a file. Without a leader the store can't take them, and such an
//! outage often ends with a restart.

use std::collections::BTreeMap;
use std::path::PathBuf;

use prost::Message as _;
use swarm_base::file::{self, Durability};
use swarm_proto::alerts::{Ledger, Receiver, Receivers};

pub(crate) struct OwnLedgers {
    path: PathBuf,
    /// By the ID of the receiver; only those with open alerts.
    ledgers: BTreeMap<String, Ledger>,
}

impl OwnLedgers {
    /// A missing or damaged file costs at most the message that an outage is over.
    pub(crate) async fn load(path: PathBuf) -> Self {
        let bytes = tokio::fs::read(&path).await.unwrap_or_default();
        let receivers = Receivers::decode(&*bytes).unwrap_or_default().receivers.into_iter();
        Self { path, ledgers: receivers.filter_map(|it| Some((it.id, it.ledger?))).collect() }
    }

    pub(crate) fn get(&self, receiver: &Receiver) -> Ledger {
        self.ledgers.get(&receiver.id).cloned().unwrap_or_default()
    }

    /// Does not wait for the disk, which may be the cause of the outage.
    pub(crate) fn replace(&mut self, mut ledgers: BTreeMap<String, Ledger>) {
        ledgers.retain(|_, ledger| !ledger.alerts.is_empty());
        if ledgers == self.ledgers {
            return;
        }
        self.ledgers.clone_from(&ledgers);
        let receivers = ledgers.into_iter().map(|(id, ledger)| Receiver {
            id,
            ledger: Some(ledger),
            ..Receiver::default()
        });
        let bytes = Receivers { receivers: receivers.collect() }.encode_to_vec();
        let path = self.path.clone();
        tokio::task::spawn_blocking(move || {
            if let Err(error) = file::replace(&path, &bytes, 0o600, Durability::Synced) {
                tracing::warn!(%error, "failed to save which alerts this manager has sent");
            }
        });
    }
}
