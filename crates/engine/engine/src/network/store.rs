//! The networks in memory, by name, and the files of the user-defined ones.
//!
//! A file is written before its bridge is created, and removed after it. So a killed daemon leaves no unknown bridge.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::EventMessageTypeEnum::NETWORK;
use parking_lot::Mutex;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_base::file::{self, Durability};
use swarm_blocking::aside;
use swarm_events::EventBus;
use swarm_files::record_file;
use swarm_network::{AttachRequest, Attachment, Bridge, BridgeConfig, DirectAccess, Lan};
use tokio::sync::{RwLock, RwLockWriteGuard};

use super::addressing::Subnet;
use super::definition::{BRIDGE, Definition, HOST, NONE, VERSION};
use super::options;
use crate::config::EngineConfig;

/// A network of this node.
#[derive(Debug)]
pub(crate) struct Network {
    pub(crate) definition: Definition,
    /// `None` for `host`, `none` and overlay networks, and if the bridge could not be restored.
    pub(crate) bridge: Option<Bridge>,
    /// Set for the drivers `macvlan` and `ipvlan`.
    pub(crate) lan: Option<Lan>,
}

impl Network {
    /// Whether this node can connect containers to it by itself.
    pub(crate) fn is_usable(&self) -> bool {
        self.bridge.is_some() || self.lan.is_some()
    }

    /// The endpoints on its bridge or LAN, by container ID.
    pub(crate) fn attachments(&self) -> Vec<(String, Attachment)> {
        let of_lan = self.lan.iter().flat_map(Lan::attachments);
        self.bridge.iter().flat_map(Bridge::attachments).chain(of_lan).collect()
    }

    pub(crate) async fn attach(&self, request: AttachRequest) -> Result<Attachment> {
        Ok(match &self.lan {
            Some(lan) => lan.attach(request).await?,
            None => self.require_bridge()?.attach(request).await?,
        })
    }

    pub(crate) async fn detach(&self, container_id: &str) -> Result<()> {
        match (&self.bridge, &self.lan) {
            (Some(bridge), _) => Ok(bridge.detach(container_id).await?),
            (_, Some(lan)) => Ok(lan.detach(container_id).await?),
            _ => Ok(()),
        }
    }

    /// Makes exactly these containers connected.
    pub(crate) async fn restore(&self, attached: &[(String, Attachment)]) -> Result<()> {
        match &self.lan {
            Some(lan) => Ok(lan.restore(attached).await?),
            None => Ok(self.require_bridge()?.restore(attached).await?),
        }
    }

    pub(crate) fn require_bridge(&self) -> Result<&Bridge> {
        let name = &self.definition.name;
        self.bridge.as_ref().ok_or_else(|| {
            Error::system(format!("network {name} has no bridge; the daemon's log says why"))
        })
    }

    /// Publishes an event about this network with Docker's attributes.
    pub(crate) fn publish(&self, bus: &EventBus, action: &str, container: Option<&str>) {
        let Definition { id, name, driver, .. } = &self.definition;
        let mut attributes =
            HashMap::from([("name".into(), name.clone()), ("type".into(), driver.clone())]);
        attributes.extend(container.map(|id| ("container".into(), id.into())));
        bus.publish(NETWORK, action, id, attributes);
    }
}

/// All networks of the engine.
#[derive(Debug)]
pub(crate) struct NetworkStore {
    directory: PathBuf,
    netns_dir: PathBuf,
    /// What all bridges have in common.
    pub(super) defaults: BridgeConfig,
    by_name: Mutex<BTreeMap<String, Arc<Network>>>,
    /// Held while a network is added or removed.
    pub(super) changes: tokio::sync::Mutex<()>,
    /// Locked exclusively while that changes the kernel, and shared to attach a container. It is not held during a
    /// flush, which would hold up the containers of all networks.
    pub(crate) links: RwLock<()>,
}

impl NetworkStore {
    /// Loads the networks and restores their bridges. A network that fails does not affect the others.
    pub(crate) async fn open(config: &EngineConfig, bridge: Option<Bridge>) -> Result<Self> {
        let mut defaults = BridgeConfig::new(config.data_root.join("network"));
        defaults.has_rules = config.has_packet_rules;
        if config.allows_direct_routing {
            defaults.direct_access = DirectAccess::Everybody;
        }
        if let Some(bridge) = &bridge {
            defaults.ports = bridge.config().ports.clone();
            defaults.ip_forward = bridge.config().ip_forward;
        }
        let directory = defaults.state_dir.join("definitions");
        let store = Self {
            directory,
            netns_dir: config.netns_path(""),
            defaults,
            by_name: Mutex::default(),
            changes: Default::default(),
            links: RwLock::default(),
        };
        store.insert(Definition::predefined(&config.id, HOST, HOST), None);
        store.insert(Definition::predefined(&config.id, NONE, "null"), None);
        if let Some(bridge) = bridge {
            let ipv4 = (bridge.subnet().into(), bridge.gateway().into());
            let ipv6 = bridge.config().ipv6.map(|own| (own.trunc().into(), own.addr().into()));
            let subnet = |(prefix, gateway): (ipnet::IpNet, std::net::IpAddr)| {
                let range =
                    bridge.config().ranges.iter().copied().find(|range| prefix.contains(range));
                Subnet { prefix, gateway, range, reserved: BTreeMap::new() }
            };
            let definition = Definition {
                subnets: [Some(ipv4), ipv6].into_iter().flatten().map(subnet).collect(),
                options: options::of_default_bridge(bridge.config(), config.host_binding),
                ..Definition::predefined(&config.id, BRIDGE, BRIDGE)
            };
            store.insert(definition, Some(bridge));
        }
        if !store.directory.exists() {
            return Ok(store);
        }
        for entry in
            fs::read_dir(&store.directory).map_err(io_error(store.directory.display()))?.flatten()
        {
            let path = entry.path();
            if path.extension().is_some_and(|extension| extension == "json")
                && let Err(error) = store.load(&path).await
            {
                tracing::error!(path = %path.display(), %error, "a network can't be used");
            }
        }
        Ok(store)
    }

    pub(crate) fn all(&self) -> Vec<Arc<Network>> {
        self.by_name.lock().values().cloned().collect()
    }

    pub(crate) fn named(&self, name: &str) -> Result<Arc<Network>> {
        self.by_name.lock().get(name).cloned().ok_or_else(|| not_found(name))
    }

    /// Finds a network by its ID, then by name, then by a unique prefix of the ID.
    pub(crate) fn find(&self, wanted: &str) -> Result<Arc<Network>> {
        let all = self.by_name.lock();
        let has_prefix = |network: &&Arc<Network>| {
            !wanted.is_empty() && network.definition.id.starts_with(wanted)
        };
        let matching: Vec<_> = all.values().filter(has_prefix).collect();
        let exact = matching.iter().copied().find(|network| network.definition.id == wanted);
        match (exact.or(all.get(wanted)), matching.as_slice()) {
            (Some(network), _) | (None, &[network]) => Ok(network.clone()),
            (None, []) => Err(not_found(wanted)),
            (None, many) => Err(Error::invalid(format!(
                "network {wanted} is ambiguous ({} matches found based on ID prefix)",
                many.len()
            ))),
        }
    }

    /// Adds a network. The caller holds `changes`. After an error nothing is left of it.
    pub(super) async fn add(&self, definition: Definition) -> Result<Arc<Network>> {
        let lan = self.open_lan(&definition)?;
        let config = (definition.driver == BRIDGE)
            .then(|| definition.bridge_config(&self.defaults))
            .transpose()?;
        let path = self.path(&definition);
        aside(|| save(&self.directory, &definition))?;
        let links = self.links.write().await;
        let Some(config) = config else {
            let network = Network { definition, bridge: None, lan };
            if let Some(lan) = &network.lan
                && let Err(error) = lan.prepare().await
            {
                let _ = self.remove(&network, links).await;
                let _ = file::remove(&path);
                return Err(error.into());
            }
            return Ok(self.insert_network(network));
        };
        match Bridge::open_isolated(config.clone()).await {
            Ok(bridge) => Ok(self.insert(definition, Some(bridge))),
            Err(error) => {
                let _ = Bridge::remove(config).await;
                let _ = file::remove(&path);
                Err(error.into())
            }
        }
    }

    /// Removes a user-defined network. The caller holds `changes`, and hands over its lock of `links`.
    pub(super) async fn remove(
        &self,
        network: &Network,
        links: RwLockWriteGuard<'_, ()>,
    ) -> Result<()> {
        let definition = &network.definition;
        if let Some(lan) = &network.lan {
            let shares = |other: &Definition| {
                other.id != definition.id && other.parent() == definition.parent()
            };
            let is_shared = definition.parent().is_some()
                && self.all().iter().any(|own| shares(&own.definition));
            lan.remove(is_shared).await?;
        } else if definition.driver == BRIDGE {
            Bridge::remove(definition.bridge_config(&self.defaults)?).await?;
        }
        let path = self.path(definition);
        file::remove(&path).map_err(io_error(path.display()))?;
        self.by_name.lock().remove(&definition.name);
        drop(links);
        aside(|| file::sync_parent(&path)).map_err(io_error(path.display()))
    }

    async fn load(&self, path: &Path) -> Result<()> {
        let definition: Definition = record_file::read(path, VERSION)?;
        if definition.driver != BRIDGE {
            self.insert_network(Network {
                lan: self.open_lan(&definition)?,
                bridge: None,
                definition,
            });
            return Ok(());
        }
        let opened = Bridge::open_isolated(definition.bridge_config(&self.defaults)?).await;
        // Even without its bridge, the network can be inspected and removed.
        self.insert(definition, opened.as_ref().ok().cloned());
        Ok(opened.map(drop)?)
    }

    fn open_lan(&self, definition: &Definition) -> Result<Option<Lan>> {
        let open =
            || Ok(Lan::open(definition.lan_config(&self.defaults.state_dir, &self.netns_dir)?)?);
        definition.is_lan().then(open).transpose()
    }

    fn insert(&self, definition: Definition, bridge: Option<Bridge>) -> Arc<Network> {
        self.insert_network(Network { definition, bridge, lan: None })
    }

    fn insert_network(&self, network: Network) -> Arc<Network> {
        let network = Arc::new(network);
        self.by_name.lock().insert(network.definition.name.clone(), network.clone());
        network
    }

    fn path(&self, definition: &Definition) -> PathBuf {
        self.directory.join(format!("{}.json", definition.id))
    }
}

/// Writes a network's file.
pub(super) fn save(directory: &Path, definition: &Definition) -> Result<()> {
    let path = directory.join(format!("{}.json", definition.id));
    let write = || {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        file::sync_parent(directory)?;
        file::replace(&path, &serde_json::to_vec(definition)?, 0o600, Durability::Synced)
    };
    write().map_err(io_error(path.display()))
}

fn not_found(name: &str) -> Error {
    Error::not_found(format!("network {name} not found"))
}
