//! The subnets and VXLAN IDs that are in use: by networks, and by the stopping tasks of removed networks.

use std::collections::BTreeMap;

use ipnet::IpNet;
use swarm_proto::network::VNI_OPTION;
use swarm_proto::v1::{Network, Task};
use swarm_store::{Object as _, Tables};

use super::NetworkError;
use super::request::overlap;
use crate::holdings::is_finished;

/// The networks that are in use, apart from the one that is being allocated.
pub(super) struct Usage<'a> {
    stored: Vec<&'a Network>,
    removed: Vec<&'a Network>,
}

impl<'a> Usage<'a> {
    pub(super) fn of(tables: &'a Tables, except: &str) -> Self {
        let tasks = tables.iter::<Task>().filter(|task| !is_finished(task));
        let copies = tasks.flat_map(|task| &task.networks).filter_map(|it| it.network.as_deref());
        let removed: BTreeMap<&str, &Network> = copies
            .filter(|network| tables.get::<Network>(&network.id).is_none())
            .map(|network| (&*network.id, network))
            .collect();
        let stored = tables.iter::<Network>().map(|it| &**it).filter(|it| it.id != except);
        Self { stored: stored.collect(), removed: removed.into_values().collect() }
    }

    /// Refuses a requested subnet that overlaps another overlay network. It may be that of a removed network, as when a
    /// stack is deployed again: their VXLAN IDs keep the two apart.
    pub(super) fn check_subnet(&self, subnet: IpNet) -> Result<(), NetworkError> {
        for network in self.stored.iter().filter(|network| network.is_overlay()) {
            if let Some(other) = subnets(network).find(|other| overlap(*other, subnet)) {
                return Err(NetworkError::Overlap {
                    subnet,
                    other,
                    network: network.name().into(),
                });
            }
        }
        Ok(())
    }

    pub(super) fn subnets(&self) -> impl Iterator<Item = IpNet> {
        self.stored.iter().chain(&self.removed).flat_map(|network| subnets(network))
    }

    /// Refuses a requested VXLAN ID that is in use.
    pub(super) fn check_vni(&self, vni: u32) -> Result<(), NetworkError> {
        let user = |networks: &[&Network]| {
            let found = networks.iter().find(|network| vnis(network).any(|other| other == vni));
            found.map(|network| network.name().to_owned())
        };
        match (user(&self.stored), user(&self.removed)) {
            (Some(network), _) => Err(NetworkError::VniTaken { vni, network }),
            (None, Some(network)) => Err(NetworkError::VniDraining { vni, network }),
            (None, None) => Ok(()),
        }
    }

    pub(super) fn vnis(&self) -> impl Iterator<Item = u32> {
        self.stored.iter().chain(&self.removed).flat_map(|network| vnis(network))
    }
}

fn subnets(network: &Network) -> impl Iterator<Item = IpNet> {
    let configs = network.ipam.iter().flat_map(|ipam| &ipam.configs);
    configs.filter_map(|config| config.subnet.parse().ok())
}

fn vnis(network: &Network) -> impl Iterator<Item = u32> {
    let list = network.driver_state.as_ref().and_then(|driver| driver.options.get(VNI_OPTION));
    let list = list.filter(|_| network.is_overlay());
    list.into_iter().flat_map(|list| list.split(',')).filter_map(|vni| vni.parse().ok())
}
