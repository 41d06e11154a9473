//! Tells networks and volumes which containers use them.

use std::collections::{BTreeSet, HashMap};

use super::Containers;
use super::record::Record;
use crate::network::NetworkUsers;
use crate::volume::MountedBy;

impl NetworkUsers for Containers {
    fn name_of(&self, container_id: &str) -> Option<String> {
        let container = self.get(container_id).ok()?;
        Some(container.read(|record| record.name.clone()))
    }

    fn refer_to(&self, network_name: &str) -> bool {
        any_record(self, |record| record.networks.contains_key(network_name))
    }

    fn are_attached_to(&self, network_name: &str) -> bool {
        any_record(self, |record| record.sandbox.attachments.contains_key(network_name))
    }
}

impl MountedBy for Containers {
    fn of(&self, volume: &str) -> Vec<String> {
        let containers = self.all();
        let mounts_it = |record: &Record| volume_names(record).any(|name| name == volume);
        let users = containers.iter().filter(|container| container.read(mounts_it));
        users.map(|container| container.id.to_string()).collect()
    }

    fn of_all(&self) -> HashMap<String, Vec<String>> {
        let containers = self.all();
        let mut users: HashMap<String, Vec<String>> = HashMap::new();
        for container in containers {
            // A container may mount a volume twice, and is still one user.
            let volumes: BTreeSet<String> =
                container.read(|record| volume_names(record).map(str::to_owned).collect());
            for volume in volumes {
                users.entry(volume).or_default().push(container.id.to_string());
            }
        }
        users
    }
}

fn any_record(containers: &Containers, is_wanted: impl Fn(&Record) -> bool) -> bool {
    containers.all().iter().any(|container| container.read(&is_wanted))
}

fn volume_names(record: &Record) -> impl Iterator<Item = &str> {
    record.mounts.iter().filter_map(|mount| mount.name.as_deref())
}
