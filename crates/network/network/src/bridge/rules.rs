//! Loads a bridge's rules: after a change of its ports, and after another firewall has removed them.

use std::sync::atomic::Ordering;

use swarm_blocking::on_thread;

use super::allocations::Allocations;
use super::{Bridge, DirectAccess, GatewayMode, Inner};
use crate::firewall::{self, Family, Inbound};
use crate::nft::{self, Rules};
use crate::{Protocol, Result, conntrack};

impl Bridge {
    /// Only warns if the rules can't be loaded: the bridge still connects containers to each other, and running ones
    /// must be kept.
    pub(super) async fn load_rules_or_warn(&self) {
        if let Err(error) = self.load_rules().await {
            tracing::warn!(
                bridge = self.name(), %error,
                "containers can't reach outside networks and no port can be published"
            );
        }
    }

    /// Loads the rules for the current allocations. Callers that arrive during a load share the next one.
    pub(super) async fn load_rules(&self) -> Result<()> {
        let wanted = self.allocations().generation();
        let mut loaded = self.inner.rules_loaded.lock().await;
        if *loaded < wanted && self.inner.config.has_rules {
            let inner = self.inner.clone();
            *loaded = on_thread(move || inner.load_rules()).await??;
        }
        Ok(())
    }

    /// Keeps the rules in place, and other firewalls open, for as long as the bridge is open.
    pub(super) async fn keep_rules(self) -> Result<Self> {
        on_thread(move || {
            if !self.inner.config.has_rules {
                // An earlier daemon may have had them.
                firewall::remove(self.name())?;
                return match nft::delete(self.name()) {
                    Ok(()) | Err(crate::Error::NftMissing) => Ok(self),
                    Err(error) => Err(error),
                };
            }
            self.guard_rules();
            Ok(self)
        })
        .await?
    }

    /// Guards the tables that the bridge has now.
    pub(super) fn guard_rules(&self) {
        let inner = self.inner.clone();
        let table = nft::table(self.name());
        let has_ipv6 =
            inner.config.ipv6.is_some() || inner.has_outlet_rules.load(Ordering::Acquire);
        let mut tables = vec![(Family::Ip, table.as_str())];
        tables.extend(has_ipv6.then_some((Family::Ip6, table.as_str())));
        let restore = Box::new(move || inner.restore_rules());
        let guard = firewall::keep(self.name(), self.inner.inbound(), &tables, restore);
        *self.guard.lock() = Some(guard);
    }
}

impl Inner {
    fn inbound(&self) -> Inbound {
        let config = &self.config;
        let is_open = |mode| matches!(mode, GatewayMode::Routed | GatewayMode::NatUnprotected);
        let is_routed = is_open(config.mode_v4)
            || config.ipv6.is_some() && is_open(config.mode_v6)
            || !matches!(config.direct_access, DirectAccess::Nobody);
        if is_routed && !config.internal { Inbound::Routed } else { Inbound::Translated }
    }

    /// Returns the generation of the allocations that it loaded.
    fn load_rules(&self) -> Result<u64> {
        let _loading = self.loading.lock();
        let (generation, script, udp_ports) = {
            let mut allocations = self.allocations.lock();
            let udp_ports = std::mem::take(&mut allocations.changed_udp_ports);
            (allocations.generation(), self.rules(&allocations).script(), udp_ports)
        };
        nft::staging::replace_tables(&script)?;
        if let Err(error) = conntrack::forget_udp(&udp_ports, false) {
            tracing::warn!(%error, "UDP clients may not follow a published port");
        }
        Ok(generation)
    }

    /// If the kernel refuses these rules, later loads don't include them.
    pub(super) fn add_outlet_rules(&self) -> Result<()> {
        let _loading = self.loading.lock();
        let rules = Rules { has_outlet: true, ..self.rules(&self.allocations.lock()) };
        nft::staging::replace_tables(&rules.script())?;
        self.has_outlet_rules.store(true, Ordering::Release);
        Ok(())
    }

    fn restore_rules(&self) {
        // A flow that began while the rules were missing is not translated.
        let mut allocations = self.allocations.lock();
        let ports = allocations.published().into_iter().map(|(port, _)| port);
        let udp_ports = ports.filter(|port| port.protocol == Protocol::Udp);
        allocations.changed_udp_ports.extend(udp_ports.map(|port| port.host_port));
        drop(allocations);
        match self.load_rules() {
            // The daemon warned of this when it opened the bridge.
            Ok(_) | Err(crate::Error::NftMissing) => {}
            Err(error) => {
                tracing::warn!(bridge = self.config.name, %error, "can't restore the rules")
            }
        }
    }

    fn rules(&self, allocations: &Allocations) -> Rules {
        Rules {
            bridge: self.config.name.clone(),
            subnet: self.config.has_ipv4.then_some(self.subnet),
            mode_v4: self.config.mode_v4,
            mode_v6: self.config.mode_v6,
            direct_access: self.config.direct_access.clone(),
            outgoing_addresses: self.config.outgoing_addresses.clone(),
            published_v6: allocations.published_v6(),
            subnet_v6: self.config.ipv6,
            has_outlet: self.has_outlet_rules.load(Ordering::Acquire),
            internal: self.config.internal,
            icc: self.config.icc,
            ip_masq: self.config.ip_masq,
            published: allocations.published(),
        }
    }
}
