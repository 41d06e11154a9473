//! The host's table that accepts VXLAN only from other nodes. It exists while the node has an unencrypted network.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use swarm_base::log::causes;
use swarm_network::firewall::{self, Family, Guard};
use swarm_network::nft::{self, elements::Elements};
use swarm_proto::id::NetworkId;

use super::faults;
use super::router::elements;
use super::tunnel::Tunnel;
use crate::Result;
use crate::plan::entry::{Difference, Entries};
use crate::plan::senders::{Scope, Senders};
use crate::plan::sets::{Field, SENDERS, VXLAN_TABLE};
use crate::plan::{Plan, ruleset};
use crate::view::Part;

/// Dropping it leaves the kernel as it is.
#[derive(Debug, Default)]
pub(crate) struct VxlanFilter {
    rules: Arc<Mutex<Rules>>,
    /// The identifiers of each network.
    vnis: BTreeMap<NetworkId, Vec<u32>>,
    /// Restores the table after another firewall has removed it.
    guard: Option<Guard>,
}

#[derive(Debug, Default)]
struct Rules {
    scope: Option<Scope>,
    senders: Senders,
}

impl VxlanFilter {
    /// Makes the filter cover a network, with all of its tunnels.
    pub(crate) fn synchronize(&mut self, id: &str, plan: &Plan<'_>, tunnel: &Tunnel) -> Result<()> {
        if plan.definition.is_encrypted {
            return if self.vnis.contains_key(id) { self.remove(id) } else { Ok(()) };
        }
        self.vnis.insert(id.into(), plan.definition.vnis().collect());
        let mut rules = lock(&self.rules);
        rules.senders.clear(id);
        plan.peers.keys().for_each(|node| rules.senders.set(id, *node, plan.plain_sender(*node)));
        let vnis = self.vnis.values().flatten().copied().collect();
        let interface = tunnel.underlay.interface.clone();
        rules.scope = Some(Scope { port: tunnel.port, vnis, local: tunnel.local, interface });
        rules.load()?;
        drop(rules);
        let kept = self.rules.clone();
        let restore = move || {
            if let Err(error) = lock(&kept).load() {
                tracing::warn!(error = causes(&error), "restoring the filter of VXLAN failed");
            }
        };
        self.guard.get_or_insert_with(|| {
            firewall::keep_table(Family::Inet, VXLAN_TABLE, Box::new(restore))
        });
        Ok(())
    }

    /// Follows the changes of some parts of a network. After an error, the network must be synchronized.
    pub(crate) fn update(&self, id: &str, plan: &Plan<'_>, parts: &BTreeSet<Part>) -> Result<()> {
        let mut rules = lock(&self.rules);
        for part in parts.iter().filter(|_| self.vnis.contains_key(id)) {
            if let Part::Peer(node) = part {
                rules.senders.set(id, *node, plan.plain_sender(*node));
            }
        }
        let (added, removed) = rules.senders.take_changes();
        if added.is_empty() && removed.is_empty() {
            return Ok(());
        }
        let old = entries(removed);
        let new = entries(added);
        let Difference { removed, added } = Difference::between(&old, &new);
        Ok(Elements::open()?.change(&elements(&removed), &elements(&added))?)
    }

    /// Forgets a network, and removes the table with the last one.
    pub(crate) fn remove(&mut self, id: &str) -> Result<()> {
        let was_known = self.vnis.remove(id).is_some();
        if self.vnis.is_empty() {
            // This waits for a restore that runs, so the rules must not be locked.
            self.guard = None;
            *lock(&self.rules) = Rules::default();
            return Ok(nft::apply(&ruleset::removal(VXLAN_TABLE))?);
        }
        let mut rules = lock(&self.rules);
        rules.senders.clear(id);
        rules
            .scope
            .iter_mut()
            .for_each(|scope| scope.vnis = self.vnis.values().flatten().copied().collect());
        if was_known { rules.load() } else { Ok(()) }
    }

    /// How the kernel differs from a filter that lets the tunnels of this network in.
    pub(crate) fn compare(&self, plan: &Plan<'_>) -> Result<Vec<String>> {
        let scope = lock(&self.rules).scope.clone().filter(|_| !plan.definition.is_encrypted);
        let Some(scope) = scope else { return Ok(Vec::new()) };
        let script = ruleset::vxlan(&scope, std::iter::empty());
        let differences = faults::of_rules(Family::Inet, VXLAN_TABLE, &script)?;
        if !differences.is_empty() {
            return Ok(differences);
        }
        let set = SENDERS.of(scope.local.is_ipv6());
        let mut found = BTreeSet::new();
        Elements::open()?
            .list(set.name(), |element| _ = found.insert(set.show_key(element.key)))?;
        let ends = plan.peers.keys().filter_map(|node| plan.plain_sender(*node));
        let refused = ends.filter(|end| !found.contains(&end.to_string()));
        Ok(refused.map(|end| format!("the host drops VXLAN from the node at {end}")).collect())
    }
}

impl Rules {
    fn load(&mut self) -> Result<()> {
        let Some(scope) = &self.scope else { return Ok(()) };
        self.senders.take_changes();
        // After the data path has changed its family, networks follow one by one.
        let senders = self.senders.addresses().filter(|it| it.is_ipv6() == scope.local.is_ipv6());
        Ok(nft::apply(&ruleset::vxlan(scope, senders))?)
    }
}

fn entries(addresses: Vec<IpAddr>) -> Entries {
    let entry =
        |address: IpAddr| SENDERS.of(address.is_ipv6()).element(&[Field::Address(address)], &[]);
    addresses.into_iter().map(entry).collect()
}

/// The rules are consistent between any two statements that could panic.
fn lock(rules: &Mutex<Rules>) -> MutexGuard<'_, Rules> {
    rules.lock()
}
