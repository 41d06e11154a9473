//! The host's IPsec for the encrypted networks that span stock engines: associations, a policy and a table of rules.
//!
//! All three exist before a router gets a tunnel through ESP, and until the last such tunnel is gone.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use swarm_base::log::causes;
use swarm_network::addresses::source_towards;
use swarm_network::firewall::{self, Family, Guard};
use swarm_network::netlink::{Association, AssociationId, Ipsec, UdpPolicy};
use swarm_network::nft;
use swarm_proto::v1::EncryptionKey;

use super::faults;
use super::tunnel::Underlay;
use crate::definition::Definition;
use crate::plan::esp::{Ends, SOURCE_PORT, associations};
use crate::plan::ruleset;
use crate::plan::sets::ESP_TABLE;
use crate::view::OverlayView;
use crate::{Result, error};

/// Tells our associations from those of other programs, such as a dockerd.
const OWNER: u32 = 0x0053_5754;

/// Dropping it leaves the kernel as it is.
#[derive(Debug)]
pub(crate) struct Esp {
    /// This file tells the next daemon that the kernel has something to remove.
    marker: PathBuf,
    is_active: bool,
    /// The version of the peers that the kernel has.
    configured: Option<u64>,
    script: Arc<Mutex<String>>,
    /// Restores the table after another firewall has removed it.
    guard: Option<Guard>,
}

impl Esp {
    pub(crate) fn new(directory: &Path) -> Self {
        let marker = directory.join("esp.active");
        Self {
            is_active: marker.exists(),
            marker,
            configured: None,
            script: Arc::default(),
            guard: None,
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_active
    }

    /// Makes the kernel match the view, whatever it has.
    pub(crate) fn synchronize(&mut self, view: &OverlayView) -> Result<()> {
        std::fs::write(&self.marker, "").map_err(error::file(&self.marker))?;
        self.is_active = true;
        let mut script = self.script.lock();
        *script = rules(view);
        nft::apply(&script)?;
        drop(script);
        let kept = self.script.clone();
        let restore = move || {
            if let Err(error) = nft::apply(&kept.lock()) {
                tracing::warn!(error = causes(&error), "restoring the rules for ESP failed");
            }
        };
        self.guard.get_or_insert_with(|| {
            firewall::keep_table(Family::Inet, ESP_TABLE, Box::new(restore))
        });
        self.configured = None;
        self.update(view)
    }

    /// Follows the peers and the keys.
    pub(crate) fn update(&mut self, view: &OverlayView) -> Result<()> {
        if self.configured == Some(view.peers_version) {
            return Ok(());
        }
        let underlay = Underlay::find(view)?;
        let mut ipsec = Ipsec::open(OWNER)?;
        ipsec.set_policy(policy(view, underlay.address.is_ipv6()))?;
        replace(&mut ipsec, wanted(view, &underlay))?;
        self.configured = Some(view.peers_version);
        Ok(())
    }

    /// Removes everything.
    pub(crate) fn stop(&mut self, view: &OverlayView) -> Result<()> {
        self.configured = None;
        self.guard = None;
        let mut ipsec = Ipsec::open(OWNER)?;
        replace(&mut ipsec, BTreeMap::new())?;
        for is_ipv6 in [false, true] {
            ipsec.delete_policy(policy(view, is_ipv6))?;
        }
        nft::apply(&ruleset::removal(ESP_TABLE))?;
        // The next daemon repeats this if the file stays.
        let _ = std::fs::remove_file(&self.marker);
        self.is_active = false;
        Ok(())
    }

    /// How the kernel differs from a view.
    pub(crate) fn compare(view: &OverlayView) -> Result<Vec<String>> {
        let underlay = Underlay::find(view)?;
        let mut differences = faults::of_rules(Family::Inet, ESP_TABLE, &rules(view))?;
        let mut ipsec = Ipsec::open(OWNER)?;
        if !ipsec.has_policy(policy(view, underlay.address.is_ipv6()))? {
            differences.push("the policy of IPsec is missing".to_owned());
        }
        let found = ipsec.associations()?;
        let missing = wanted(view, &underlay).into_keys().filter(|id| !found.contains(id));
        differences.extend(missing.map(|id| {
            format!("a key for ESP from {} to {} is missing", id.source, id.destination)
        }));
        differences.dedup();
        Ok(differences)
    }
}

/// Sets up ESP in the calling thread's namespace, which must be a scratch one.
pub(super) fn try_kernel() -> swarm_network::Result<()> {
    let local = Ipv4Addr::new(192, 0, 2, 1).into();
    let ends = Ends { advertised: local, local, remote: Ipv4Addr::new(192, 0, 2, 2).into() };
    let keys = [EncryptionKey { key: vec![0; 16], ..EncryptionKey::default() }];
    let mut ipsec = Ipsec::open(OWNER)?;
    associations(ends, &keys).try_for_each(|association| ipsec.add_association(association))
}

fn rules(view: &OverlayView) -> String {
    let networks = view.networks.values().filter(|network| network.definition.is_encrypted());
    let definitions: Vec<_> = networks.flat_map(|it| Definition::of(&it.definition)).collect();
    ruleset::esp(view.vxlan_port, definitions.iter().flat_map(Definition::vnis))
}

fn policy(view: &OverlayView, is_ipv6: bool) -> UdpPolicy {
    UdpPolicy { is_ipv6, source_port: SOURCE_PORT, port: view.vxlan_port }
}

/// Our own nodes are among the peers too, since they use ESP while they have no leader of ours.
fn wanted(view: &OverlayView, underlay: &Underlay) -> BTreeMap<AssociationId, Association> {
    let advertised = underlay.address;
    let remotes = view.peers.values().filter_map(|peer| peer.address.parse::<IpAddr>().ok());
    let remotes = remotes.filter(|it| *it != advertised && it.is_ipv6() == advertised.is_ipv6());
    let ends = remotes.filter_map(|remote| {
        let local = Some(underlay.local)
            .filter(|it| !it.is_unspecified())
            .or_else(|| source_towards(remote))?;
        Some(Ends { advertised, local, remote })
    });
    ends.flat_map(|ends| associations(ends, view.ipsec_keys())).map(|it| (it.id, it)).collect()
}

/// The new associations come first, so that a rotation loses no packet.
fn replace(ipsec: &mut Ipsec, wanted: BTreeMap<AssociationId, Association>) -> Result<()> {
    let mut surplus = ipsec.associations()?;
    for (id, association) in wanted {
        if !surplus.remove(&id) {
            ipsec.add_association(association)?;
        }
    }
    Ok(surplus.into_iter().try_for_each(|id| ipsec.delete_association(id))?)
}
