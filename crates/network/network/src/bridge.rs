//! A bridge: containers' endpoints, their addresses and their published ports.
//!
//! To attach a container, the bridge first allocates an address and ports, under a lock and without changing the
//! container. Then it configures the kernel and saves the state. [`Bridge::open`] and [`Bridge::restore`] reconcile the
//! kernel with the state file. The rules are always loaded as a whole.

mod allocations;
mod attachment;
mod config;
pub(crate) mod endpoint;
mod gateway_mode;
mod link;
mod outlet;
mod publication;
mod rules;
pub(crate) mod state;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ipnet::Ipv4Net;
use parking_lot::{Mutex, MutexGuard};
use swarm_blocking::on_thread;

use crate::firewall::{self, Guard};
use crate::netlink::{Netlink, delete_link_promptly, link_kind};
use crate::proxy::ProxiedPort;
use crate::{Error, PortRequest, Result, nft};

use allocations::Allocations;
pub use allocations::new_endpoint_id;
pub use attachment::{AttachRequest, Attachment, Ipv6Attachment};
pub use config::{BridgeConfig, DirectAccess};
pub use gateway_mode::GatewayMode;
pub use link::free_subnet;
use state::StateFile;

/// A bridge. Clones refer to the same bridge.
#[derive(Debug, Clone)]
pub struct Bridge {
    inner: Arc<Inner>,
    /// Set once the rules are loaded. It refers to `inner`, so it can't be part of it.
    guard: Arc<Mutex<Option<Guard>>>,
}

#[derive(Debug)]
struct Inner {
    config: BridgeConfig,
    subnet: Ipv4Net,
    index: u32,
    /// Whether the packet rules see the traffic between containers that must not communicate.
    is_filtered: bool,
    netlink: Mutex<Netlink>,
    allocations: Mutex<Allocations>,
    state: StateFile,
    /// The generation of the allocations that the kernel's rules were last generated from. Locked while rules are
    /// loaded.
    rules_loaded: tokio::sync::Mutex<u64>,
    /// Held from generating the rules to loading them. The firewall's thread can't wait for `rules_loaded`, since a
    /// task that holds it may need the thread that is dropping the guard.
    loading: Mutex<()>,
    /// Whether the rules include those for the way out over IPv6.
    has_outlet_rules: AtomicBool,
    /// Whether this daemon has set up that way. Locked meanwhile.
    is_outlet_open: Mutex<bool>,
}

impl Bridge {
    /// Creates the bridge, or takes over an existing one with the endpoints in the state file.
    ///
    /// On a host without `nft`, this logs a warning, and containers on the bridge can only reach each other.
    pub async fn open(config: BridgeConfig) -> Result<Self> {
        let bridge = on_thread(move || Self::set_up(config)).await??;
        bridge.load_rules_or_warn().await;
        bridge.keep_rules().await
    }

    /// Like [`Bridge::open`], but fails if the rules can't be loaded, since they isolate the bridge from others.
    pub async fn open_isolated(config: BridgeConfig) -> Result<Self> {
        let bridge = on_thread(move || Self::set_up(config)).await??;
        bridge.load_rules().await?;
        bridge.keep_rules().await
    }

    /// The interface's name.
    pub fn name(&self) -> &str {
        &self.inner.config.name
    }

    /// The bridge's subnet.
    pub fn subnet(&self) -> Ipv4Net {
        self.inner.subnet.trunc()
    }

    /// The bridge's own address, which is the containers' gateway.
    pub fn gateway(&self) -> Ipv4Addr {
        self.inner.subnet.addr()
    }

    /// The configuration it was opened with.
    pub fn config(&self) -> &BridgeConfig {
        &self.inner.config
    }

    /// All endpoints, by container ID.
    pub fn attachments(&self) -> Vec<(String, Attachment)> {
        self.allocations().attachments()
    }

    /// Connects a container: configures an interface with an address and a default route in its namespace, and publishes
    /// its ports.
    ///
    /// If this fails, it leaves nothing behind. A caller that drops the future midway must call [`Bridge::detach`].
    pub async fn attach(&self, request: AttachRequest) -> Result<Attachment> {
        let attachment = self.allocations().plan(&request)?;
        let done = self.connect(&request, attachment.clone()).await;
        if done.is_err()
            && let Err(error) = self.detach(&request.container_id).await
        {
            tracing::warn!(container.id = request.container_id, %error, "can't clean up after a failed attach");
        }
        done.map(|()| attachment)
    }

    /// Replaces the published ports of a connected container. After an error it has none.
    pub async fn publish(
        &self,
        container_id: &str,
        name: &str,
        ports: &[PortRequest],
    ) -> Result<Attachment> {
        let attachment = self.allocations().replace_ports(container_id, name, ports);
        self.inner.save();
        let present = self.allocations().attachment(container_id);
        if let Some(present) = present.filter(|_| self.inner.is_filtered) {
            self.inner.isolate(&present)?;
        }
        self.load_rules().await?;
        attachment
    }

    /// The ports on IPv6 that a connected container's proxy serves. If the proxy has ended, another call opens them
    /// again.
    pub fn take_proxied(&self, container_id: &str) -> Vec<ProxiedPort> {
        self.allocations().take_proxied(container_id)
    }

    /// Disconnects a container and frees its address and ports. Does nothing if it is not connected.
    pub async fn detach(&self, container_id: &str) -> Result<()> {
        let Some(attachment) = self.allocations().attachment(container_id) else { return Ok(()) };
        let withdrawn = if attachment.published().is_empty() {
            Ok(())
        } else {
            self.publish(container_id, "", &[]).await.map(drop)
        };
        let inner = self.inner.clone();
        let container_id = container_id.to_owned();
        on_thread(move || {
            let deleted = delete_link_promptly(&attachment.host_interface);
            // The address is free only when neither a rule nor a link leads to it.
            inner.allocations.lock().remove(&container_id);
            inner.save();
            withdrawn.and(deleted)
        })
        .await?
    }

    /// After a restart of the daemon, makes exactly these containers connected. Disconnects the others in the state
    /// file, removes leftover links and reloads the rules.
    pub async fn restore(&self, attached: &[(String, Attachment)]) -> Result<()> {
        self.allocations().keep_only(attached);
        let inner = self.inner.clone();
        on_thread(move || {
            let keep = inner.allocations.lock().host_interfaces();
            endpoint::remove_others(&mut inner.netlink.lock(), inner.index, &keep)?;
            // The previous daemon may have connected them with a different setting.
            let attachments = inner.allocations.lock().attachments();
            attachments.iter().try_for_each(|(_, attachment)| inner.isolate(attachment))?;
            inner.save();
            Result::Ok(())
        })
        .await??;
        self.load_rules_or_warn().await;
        Ok(())
    }

    /// Removes the bridge, its rules and its state. Containers that are still connected lose their network.
    pub async fn destroy(self) -> Result<()> {
        Self::remove(self.inner.config.clone()).await
    }

    /// Removes whatever exists of a bridge, even if it could not be opened.
    pub async fn remove(config: BridgeConfig) -> Result<()> {
        on_thread(move || {
            let mut netlink = Netlink::open()?;
            let link = netlink.link_by_name(&config.name)?;
            if let Some(link) = link.filter(|link| link_kind(link).as_deref() == Some("bridge")) {
                endpoint::remove_others(&mut netlink, link.header.index, &Default::default())?;
                netlink.delete_link(&config.name)?;
            }
            StateFile::new(&config.state_dir, &config.name).delete()?;
            firewall::remove(&config.name)?;
            match nft::delete(&config.name) {
                Err(Error::NftMissing) => Ok(()),
                deleted => deleted,
            }
        })
        .await?
    }

    fn set_up(config: BridgeConfig) -> Result<Self> {
        let mut netlink = Netlink::open()?;
        let state = StateFile::new(&config.state_dir, &config.name);
        let recorded = state.load()?;
        let (index, subnet) =
            link::ensure(&mut netlink, &config, recorded.as_ref().map(|r| r.subnet))?;
        link::allow_forwarding(&config)?;
        let is_filtered =
            config.has_rules && !config.icc && link::filter_frames(&mut netlink, &config.name)?;
        let allocations = Allocations::new(&config, subnet, recorded);
        let inner = Inner {
            has_outlet_rules: outlet::is_in_use(&config).into(),
            is_outlet_open: Mutex::new(false),
            config,
            subnet,
            index,
            is_filtered,
            netlink: Mutex::new(netlink),
            allocations: Mutex::new(allocations),
            state,
            rules_loaded: tokio::sync::Mutex::new(0),
            loading: Mutex::new(()),
        };
        inner.save();
        Ok(Self { inner: Arc::new(inner), guard: Arc::default() })
    }

    async fn connect(&self, request: &AttachRequest, attachment: Attachment) -> Result<()> {
        let publishes = !attachment.published().is_empty();
        let inner = self.inner.clone();
        // The file lists the allocations, so it need not wait for the link.
        let save = on_thread(move || inner.save());
        let inner = self.inner.clone();
        let request = request.clone();
        let connect = on_thread(move || {
            let port = endpoint::BridgePort {
                index: inner.index,
                mtu: inner.config.mtu,
                isolated: inner.is_isolated(&attachment),
                internal: inner.config.internal,
            };
            endpoint::connect(&inner.netlink, &port, &request, &attachment)
        });
        let (connected, saved) = tokio::join!(connect, save);
        saved?;
        connected??;
        if publishes {
            self.load_rules().await?;
        }
        Ok(())
    }

    fn allocations(&self) -> MutexGuard<'_, Allocations> {
        self.inner.allocations.lock()
    }
}

impl Inner {
    /// Whether the bridge itself keeps a container from the others. A kernel that filters bridged packets also bridges
    /// those that another container sends to a published port. There, only the packet rules can tell the two kinds apart.
    fn is_isolated(&self, attachment: &Attachment) -> bool {
        !self.config.icc && (!self.is_filtered || attachment.ports.is_empty())
    }

    fn isolate(&self, attachment: &Attachment) -> Result<()> {
        let is_isolated = self.is_isolated(attachment);
        endpoint::isolate(&mut self.netlink.lock(), &attachment.host_interface, is_isolated)
    }

    /// Updates the state file. If that fails, the next change tries again: containers still start and stop on a full
    /// disk, and after a restart [`Bridge::restore`] gets the list of connected ones.
    fn save(&self) {
        if let Err(error) = self.state.save(|| self.allocations.lock().record(self.subnet)) {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(
                bridge = self.config.name,
                error,
                "can't save the bridge's state; retrying at the next change"
            );
        }
    }
}
