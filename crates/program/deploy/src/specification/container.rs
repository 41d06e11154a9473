//! A service's `ContainerSpec`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{mounts, nanoseconds, stored_files, with_stack_label};
use crate::project::{Healthcheck, Ulimit};
use crate::stack::{Section, Service, Stack};

const ALL_CAPABILITIES: &str = "ALL";

pub(super) fn specification(stack: &Stack, service: &Service) -> Value {
    let keys = &service.definition;
    let variables = keys.environment.iter();
    let mut variables = Vec::from_iter(
        variables.filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?))),
    );
    variables.sort();
    let added = capabilities(&keys.cap_add);
    let dropped = &capabilities(&keys.cap_drop) - &added;
    let has_dns = !keys.dns.is_empty() || !keys.dns_search.is_empty();
    json!({
        "Image": keys.image,
        "Labels": with_stack_label(stack, &keys.labels),
        "Command": keys.entrypoint.as_deref().unwrap_or_default(),
        "Args": keys.command.as_deref().unwrap_or_default(),
        "Env": variables,
        "Hostname": keys.hostname,
        "Dir": keys.working_dir,
        "User": keys.user,
        "Groups": (!keys.group_add.is_empty()).then_some(&keys.group_add),
        // The `docker` command always sends this part, and a task without it counts as another.
        "Privileges": service.privileges,
        "Init": keys.init,
        "TTY": keys.tty.unwrap_or_default(),
        "OpenStdin": keys.stdin_open.unwrap_or_default(),
        "ReadOnly": keys.read_only.unwrap_or_default(),
        "StopSignal": keys.stop_signal,
        "StopGracePeriod": nanoseconds(&keys.stop_grace_period),
        "Healthcheck": keys.healthcheck.as_ref().map(healthcheck),
        "Hosts": Vec::from_iter(keys.extra_hosts.iter().filter_map(|entry| hosts_line(entry))),
        "DNSConfig": has_dns.then(|| json!({"Nameservers": keys.dns, "Search": keys.dns_search})),
        "Mounts": Vec::from_iter(keys.volumes.iter().map(|mount| mounts::specification(stack, mount))),
        "Secrets": stored_files::references(stack, service, Section::Secrets),
        "Configs": stored_files::references(stack, service, Section::Configs),
        "Sysctls": keys.sysctls,
        "CapabilityAdd": added,
        "CapabilityDrop": dropped,
        "Ulimits": Vec::from_iter(keys.ulimits.iter().map(|(name, limit)| ulimit(name, limit.long()))),
    })
}

fn healthcheck(check: &Healthcheck) -> Value {
    // As in Compose, `disable` overrides the other keys.
    if check.disable == Some(true) {
        return json!({"Test": ["NONE"]});
    }
    json!({
        "Test": check.test,
        "Interval": nanoseconds(&check.interval),
        "Timeout": nanoseconds(&check.timeout),
        "StartPeriod": nanoseconds(&check.start_period),
        "StartInterval": nanoseconds(&check.start_interval),
        "Retries": check.retries,
    })
}

fn ulimit(name: &str, limit: Ulimit) -> Value {
    json!({"Name": name, "Soft": limit.soft, "Hard": limit.hard})
}

/// Gives each name the form `CAP_CHOWN`. `ALL` makes the others needless.
fn capabilities(names: &[String]) -> BTreeSet<String> {
    let names = Vec::from_iter(names.iter().map(|name| name.trim().to_uppercase()));
    if names.iter().any(|name| name == ALL_CAPABILITIES) {
        return BTreeSet::from([ALL_CAPABILITIES.to_owned()]);
    }
    names.iter().map(|name| format!("CAP_{}", name.trim_prefix("CAP_"))).collect()
}

/// Turns `NAME:ADDRESS` into a line of `/etc/hosts`.
fn hosts_line(entry: &str) -> Option<String> {
    let (name, address) = entry.split_once(':')?;
    Some(format!("{} {name}", address.trim_matches(['[', ']'])))
}
