//! The secrets and configs that the node's tasks use, as the manager sent them. They are kept only in memory.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use swarm_proto::id::{ConfigId, SecretId};
use swarm_proto::v1::{Config, Secret};

/// Secrets and configs by identifier.
#[derive(Default)]
pub struct Dependencies {
    held: Mutex<Held>,
}

/// What the node has at one moment.
#[derive(Clone, Default)]
pub(crate) struct Held {
    pub(crate) secrets: HashMap<SecretId, Arc<Secret>>,
    pub(crate) configs: HashMap<ConfigId, Arc<Config>>,
    is_complete: bool,
}

impl swarm_csi::Secrets for Dependencies {
    fn data(&self, id: &str) -> Option<Vec<u8>> {
        self.with(|held| Some(held.secrets.get(id)?.spec.as_ref()?.data.clone()))
    }
}

impl Dependencies {
    /// All secrets and configs. `None` until a complete assignment has been applied, as after a restart of the daemon.
    pub(crate) fn snapshot(&self) -> Option<Held> {
        self.with(|held| held.is_complete.then(|| held.clone()))
    }

    /// Whether a manager has sent this daemon its assignments.
    pub(crate) fn is_complete(&self) -> bool {
        self.with(|held| held.is_complete)
    }

    /// Notes that everything that the manager has sent is here.
    pub(crate) fn set_complete(&self) {
        self.with(|held| held.is_complete = true);
    }

    pub(crate) fn put_secret(&self, secret: Secret) {
        self.with(|held| held.secrets.insert(secret.secret_id(), Arc::new(secret)));
    }

    pub(crate) fn put_config(&self, config: Config) {
        self.with(|held| held.configs.insert(config.config_id(), Arc::new(config)));
    }

    pub(crate) fn remove_secret(&self, id: &str) {
        self.with(|held| held.secrets.remove(id));
    }

    pub(crate) fn remove_config(&self, id: &str) {
        self.with(|held| held.configs.remove(id));
    }

    /// Removes everything. A complete assignment follows.
    pub(crate) fn clear(&self) {
        self.with(|held| *held = Held::default());
    }

    fn with<R>(&self, action: impl FnOnce(&mut Held) -> R) -> R {
        action(&mut self.held.lock())
    }
}
