//! Decides about the keys for which the model has no field. One that is in no list here is refused.
//!
//! In a pattern, `*` stands for any one key, and the positions in lists are left out.

use super::notes::Notes;
use crate::project::{KeyPath, Project};

/// They have had their effect, or have none with `docker compose up --detach` either.
const HARMLESS: &[&str] = &[
    "include",
    // Only declares them. A service that uses one is refused.
    "models",
    "services.*.attach",
    // Compose has checked that a required dependency is enabled.
    "services.*.depends_on.*.required",
    "services.*.develop",
    "services.*.env_file",
    "services.*.expose",
    "services.*.label_file",
    "services.*.ports.app_protocol",
    "services.*.ports.name",
    "services.*.profiles",
    "services.*.volumes.consistency",
    // Only counts with `type: image`, which is refused.
    "services.*.volumes.image",
    "version",
];

/// The program works without them, so they get a warning.
const DISPENSABLE: &[&str] = &[
    "networks.*.enable_ipv4",
    "networks.*.enable_ipv6",
    "networks.*.ipam.config.aux_addresses",
    "networks.*.ipam.config.gateway",
    "networks.*.ipam.config.ip_range",
    "services.*.annotations",
    "services.*.blkio_config",
    "services.*.cgroup_parent",
    "services.*.cpu_count",
    "services.*.cpu_percent",
    "services.*.cpu_shares",
    "services.*.cpuset",
    "services.*.deploy.resources.reservations.devices.options",
    "services.*.dns_opt",
    "services.*.domainname",
    "services.*.gpus.options",
    "services.*.isolation",
    "services.*.mem_swappiness",
    "services.*.memswap_limit",
    "services.*.networks.*.gw_priority",
    "services.*.networks.*.priority",
    "services.*.oom_kill_disable",
    "services.*.oom_score_adj",
    "services.*.platform",
    "services.*.pull_refresh_after",
    "services.*.storage_opt",
    "services.*.userns_mode",
];

/// What to do about a refused key, if there is something better than [`REMOVE`].
const ADVICE: &[(&str, &str)] = &[
    (
        "jobs",
        "make each job a service, with the label swarm.cron for a schedule, or give it a profile to leave it out",
    ),
    ("services.*.external_links", "share an external overlay network with the other service"),
    (
        "services.*.networks.*.ipv6_address",
        "each task gets a new address, so let others use the service's name",
    ),
    ("services.*.post_start", "put the command into the entrypoint"),
    ("services.*.pre_stop", "put the command into the entrypoint"),
];
pub(super) const REMOVE: &str = "remove the key if the program works without it";

pub(super) fn check(project: &Project, notes: &mut Notes) {
    for path in project.unread.iter().filter(|path| !is_harmless(project, path)) {
        if DISPENSABLE.iter().any(|pattern| matches(pattern, path)) {
            notes.ignore(&path.text);
        } else {
            let advice = ADVICE.iter().find(|(pattern, _)| matches(pattern, path));
            notes.refuse_key(&path.text, advice.map_or(REMOVE, |(_, advice)| advice));
        }
    }
}

fn is_harmless(project: &Project, path: &KeyPath) -> bool {
    let is_extension = path.keys.last().is_some_and(|key| key.starts_with("x-"));
    // Whoever has created an external network has chosen its settings.
    let is_of_external_network = matches!(&path.keys[..], [section, key, ..]
        if section == "networks" && project.networks.get(key).is_some_and(|network| network.external));
    is_extension || is_of_external_network || HARMLESS.iter().any(|pattern| matches(pattern, path))
}

fn matches(pattern: &str, path: &KeyPath) -> bool {
    pattern.split('.').count() == path.keys.len()
        && pattern.split('.').zip(&path.keys).all(|(part, key)| part == "*" || part == key)
}
