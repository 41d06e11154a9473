//! Judges aliases and host names while the swarm has a stock node. Pure.
//!
//! Our DNS server keeps these names to the deployer's stacks, so any name is harmless there. Other servers give them to
//! every container on the network.

use std::collections::HashSet;

use super::denial::Denial;
use super::rules::{Rules, without_templates};
use crate::wire;

impl Rules {
    pub(super) fn check_names(
        &self,
        spec: &wire::ServiceSpec,
        old: Option<&wire::ServiceSpec>,
    ) -> Result<(), Denial> {
        let Some(node) = &self.unconfining_node else { return Ok(()) };
        let kept: HashSet<_> = old.into_iter().flat_map(names).collect();
        let taken: HashSet<String> =
            self.foreign().map(|it| it.spec.name.to_ascii_lowercase()).collect();
        let joined: HashSet<&str> =
            self.foreign().flat_map(|it| names(&it.spec)).map(|(id, _)| id).collect();
        for (network_id, name) in names(spec).filter(|it| !kept.contains(it)) {
            let is_shared = joined.contains(network_id)
                || self.network(network_id).is_some_and(|it| !it.is_own);
            // `docker stack deploy` gives every service a short name. With `_`, it could be that of a later service.
            let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
                && (!name.contains('_') || self.grant.owns(&name, None));
            if is_shared && (!is_plain || taken.contains(&name)) {
                return Err(Denial::Unconfined(name, node.clone()));
            }
        }
        Ok(())
    }
}

/// The aliases and the host name on each network, in lower case.
fn names(spec: &wire::ServiceSpec) -> impl Iterator<Item = (&str, String)> {
    let hostname = spec.task_template.container_spec.as_ref().map_or("", |it| &it.hostname);
    spec.networks.iter().chain(&spec.task_template.networks).flat_map(move |attachment| {
        let all =
            attachment.aliases.iter().cloned().chain([without_templates(hostname, &spec.name)]);
        all.map(|name| (attachment.target.as_str(), name.to_ascii_lowercase()))
    })
}
