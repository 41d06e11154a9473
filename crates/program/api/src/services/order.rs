//! Keeps the order of a service's lists when an update only shuffles them.
//!
//! Clients build some lists from maps, so that `docker stack deploy` sends an unchanged file in another order each
//! time, or after an upgrade of the client. Tasks are replaced whenever their specification differs.

use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{ContainerSpec, ServiceSpec};

/// Gives the lists of `spec` whose order has no meaning the order that they have in `stored`.
pub(super) fn keep(spec: &mut ServiceSpec, stored: &ServiceSpec) {
    if let Some((endpoint, stored)) = spec.endpoint.as_mut().zip(stored.endpoint.as_ref()) {
        keep_list(&mut endpoint.ports, &stored.ports);
    }
    let runtime = spec.task.as_mut().and_then(|task| task.runtime.as_mut());
    let stored = stored.task.as_ref().and_then(|task| task.runtime.as_ref());
    if let (Some(Runtime::Container(container)), Some(Runtime::Container(stored))) =
        (runtime, stored)
    {
        keep_in_container(container, stored);
    }
}

fn keep_in_container(container: &mut ContainerSpec, stored: &ContainerSpec) {
    keep_list(&mut container.secrets, &stored.secrets);
    keep_list(&mut container.configs, &stored.configs);
    keep_list(&mut container.ulimits, &stored.ulimits);
}

fn keep_list<T: prost::Message + Clone>(list: &mut Vec<T>, stored: &[T]) {
    let sorted = |list: &[T]| {
        let mut entries: Vec<Vec<u8>> = list.iter().map(T::encode_to_vec).collect();
        entries.sort_unstable();
        entries
    };
    if list.len() == stored.len() && sorted(list) == sorted(stored) {
        *list = stored.to_vec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shuffled_list_is_replaced() {
        for (mut sent, expect) in [
            (vec![3_u32, 2, 1], vec![1, 2, 3]),
            (vec![3, 1, 1], vec![3, 1, 1]),
            (vec![2, 1], vec![2, 1]),
        ] {
            keep_list(&mut sent, &[1, 2, 3]);
            assert_eq!(sent, expect);
        }
    }
}
