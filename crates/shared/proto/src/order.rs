//! The lists of a specification whose order has no meaning.
//!
//! The `docker` command changes their order by itself: `service update` sorts the mounts and shuffles the environment,
//! and `stack deploy` builds some lists from maps. Each function gives the lists of a new specification the order that
//! they have in the stored one, if nothing else about them differs.

use prost::Message;

use crate::v1::task_spec::Runtime;
use crate::v1::{ContainerSpec, EndpointSpec, ServiceSpec, TaskSpec};

/// Keeps the stored order in all lists of a service.
pub fn keep(spec: &mut ServiceSpec, stored: &ServiceSpec) {
    if let Some((endpoint, stored)) = spec.endpoint.as_mut().zip(stored.endpoint.as_ref()) {
        keep_in_endpoint(endpoint, stored);
    }
    if let Some((task, stored)) = spec.task.as_deref_mut().zip(stored.task.as_deref()) {
        keep_in_task(task, stored);
    }
}

/// Keeps the stored order of the ports.
pub fn keep_in_endpoint(endpoint: &mut EndpointSpec, stored: &EndpointSpec) {
    keep_list(&mut endpoint.ports, &stored.ports, Message::encode_to_vec);
}

/// Keeps the stored order in the lists of a task. Name servers, search domains and placement preferences are tried in
/// their order, so it counts.
pub fn keep_in_task(task: &mut TaskSpec, stored: &TaskSpec) {
    for network in &mut task.networks {
        if let Some(stored) = stored.networks.iter().find(|it| it.target == network.target) {
            keep_list(&mut network.aliases, &stored.aliases, String::clone);
        }
    }
    keep_list(&mut task.networks, &stored.networks, |network| network.target.clone());
    if let Some((placement, stored)) = task.placement.as_mut().zip(stored.placement.as_ref()) {
        keep_list(&mut placement.constraints, &stored.constraints, String::clone);
        keep_list(&mut placement.platforms, &stored.platforms, Message::encode_to_vec);
    }
    let reserved = task.resources.as_mut().and_then(|it| it.reservations.as_mut());
    let stored_reserved = stored.resources.as_ref().and_then(|it| it.reservations.as_ref());
    if let Some((reserved, stored)) = reserved.zip(stored_reserved) {
        keep_list(&mut reserved.generic, &stored.generic, Message::encode_to_vec);
    }
    if let (Some(Runtime::Container(container)), Some(Runtime::Container(stored))) =
        (&mut task.runtime, &stored.runtime)
    {
        keep_in_container(container, stored);
    }
}

/// Keeps the stored order of `list` if it has the same entries. Among entries with the same `key`, order counts.
pub fn keep_list<T: Clone + PartialEq, K: Ord>(
    list: &mut [T],
    stored: &[T],
    key: impl Fn(&T) -> K,
) {
    if list.len() == stored.len() && list != stored && sorted(list, &key) == sorted(stored, &key) {
        list.clone_from_slice(stored);
    }
}

fn keep_in_container(container: &mut ContainerSpec, stored: &ContainerSpec) {
    keep_list(&mut container.mounts, &stored.mounts, |mount| mount.target.clone());
    keep_list(&mut container.secrets, &stored.secrets, Message::encode_to_vec);
    keep_list(&mut container.configs, &stored.configs, Message::encode_to_vec);
    keep_list(&mut container.ulimits, &stored.ulimits, |limit| limit.name.clone());
    keep_list(&mut container.groups, &stored.groups, String::clone);
    keep_list(&mut container.capability_add, &stored.capability_add, String::clone);
    keep_list(&mut container.capability_drop, &stored.capability_drop, String::clone);
    // The last value of a variable wins, and the first address of a host.
    keep_list(&mut container.env, &stored.env, |entry| entry.split('=').next().map(str::to_owned));
    keep_list(&mut container.hosts, &stored.hosts, |entry| {
        entry.split_whitespace().nth(1).map(str::to_owned)
    });
    if let Some((dns, stored)) = container.dns_config.as_mut().zip(stored.dns_config.as_ref()) {
        keep_list(&mut dns.options, &stored.options, |it| it.split(':').next().map(str::to_owned));
    }
}

fn sorted<T, K: Ord>(list: &[T], key: impl Fn(&T) -> K) -> Vec<&T> {
    let mut entries: Vec<&T> = list.iter().collect();
    entries.sort_by_cached_key(|entry| key(entry));
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shuffled_list_gets_the_stored_order() {
        for (stored, sent, is_kept) in [
            ("A=1 B=2 C=3", "C=3 A=1 B=2", true),
            ("A=1 B=2 C=3", "C=3 A=1 A=1", false),
            ("A=1 B=2 C=3", "B=2 A=1", false),
            ("A=1 B=2 A=3", "B=2 A=1 A=3", true),
            ("A=1 B=2 A=3", "A=3 B=2 A=1", false),
        ] {
            let container = |env: &str| ContainerSpec {
                env: env.split(' ').map(str::to_owned).collect(),
                ..ContainerSpec::default()
            };
            let mut new = container(sent);
            keep_in_container(&mut new, &container(stored));
            assert_eq!(new, container(if is_kept { stored } else { sent }), "{sent}");
        }
    }
}
