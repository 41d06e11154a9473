//! The fields that a deployer may set. Any other field that has a value is refused by its name. Pure.
//!
//! A path also allows everything below it. `rules` and `settings` look at the values of some of these fields.

use serde::Serialize;
use serde_json::Value;

use super::denial::Denial;

#[rustfmt::skip]
pub(super) const SERVICE: [&str; 61] = [
    "Name", "Labels", "Mode", "UpdateConfig", "RollbackConfig", "EndpointSpec", "Networks.Target", "Networks.Aliases",
    "TaskTemplate.Runtime", "TaskTemplate.ForceUpdate", "TaskTemplate.RestartPolicy", "TaskTemplate.Placement",
    "TaskTemplate.LogDriver", "TaskTemplate.Networks.Target", "TaskTemplate.Networks.Aliases",
    "TaskTemplate.Resources.Limits", "TaskTemplate.Resources.SwapBytes", "TaskTemplate.Resources.MemorySwappiness",
    "TaskTemplate.Resources.Reservations.NanoCPUs", "TaskTemplate.Resources.Reservations.MemoryBytes",
    // `~` stands for `TaskTemplate.ContainerSpec`.
    "~.Image", "~.Labels", "~.Command", "~.Args", "~.Hostname", "~.Env", "~.Dir", "~.User", "~.Groups", "~.Init",
    "~.StopSignal", "~.StopGracePeriod", "~.TTY", "~.OpenStdin", "~.ReadOnly", "~.Healthcheck", "~.Hosts",
    "~.DNSConfig", "~.Isolation", "~.CapabilityDrop", "~.Ulimits", "~.Secrets", "~.Configs",
    "~.Privileges.NoNewPrivileges", "~.Privileges.Seccomp.Mode", "~.Privileges.AppArmor.Mode",
    "~.Mounts.Type", "~.Mounts.Source", "~.Mounts.Target", "~.Mounts.ReadOnly", "~.Mounts.Consistency",
    "~.Mounts.VolumeOptions.NoCopy", "~.Mounts.VolumeOptions.Labels", "~.Mounts.VolumeOptions.Subpath",
    "~.Mounts.VolumeOptions.DriverConfig.Name", "~.Mounts.TmpfsOptions.SizeBytes", "~.Mounts.TmpfsOptions.Mode",
    "~.Mounts.TmpfsOptions.Options", "~.CapabilityAdd", "~.Sysctls", "~.OomScoreAdj",
];

/// Of a secret or a config. A driver would fetch the secret of any name.
pub(super) const FILE: [&str; 4] = ["Name", "Labels", "Data", "Templating.Name"];

#[rustfmt::skip]
pub(super) const NETWORK: [&str; 11] = [
    "Name", "Labels", "Driver", "Scope", "Internal", "Attachable", "EnableIPv4", "EnableIPv6", "IPAM.Driver",
    "Options.encrypted", "Options.com.docker.network.driver.mtu",
];

#[rustfmt::skip]
pub(super) const EXEC: [&str; 10] = [
    "AttachStdin", "AttachStdout", "AttachStderr", "ConsoleSize", "DetachKeys", "Tty", "Env", "Cmd", "User", "WorkingDir",
];

pub(super) fn check(body: &impl Serialize, allowed: &[&str]) -> Result<(), Denial> {
    let value = serde_json::to_value(body).map_err(|_| Denial::Field("the body".to_owned()))?;
    unlisted(&value, "", allowed).map_or(Ok(()), |path| Err(Denial::Field(path)))
}

/// The path of the first field that has a value and is not allowed.
fn unlisted(value: &Value, path: &str, allowed: &[&str]) -> Option<String> {
    if allowed.contains(&path.replacen("TaskTemplate.ContainerSpec", "~", 1).as_str()) {
        return None;
    }
    let is_set = match value {
        Value::Array(entries) => return entries.iter().find_map(|it| unlisted(it, path, allowed)),
        Value::Object(fields) => {
            return fields.iter().find_map(|(key, value)| {
                let inner = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                // In a map, a key without a value has a meaning too.
                let is_map =
                    ["Options", "DriverOpts", "Sysctls"].iter().any(|it| path.ends_with(it));
                unlisted(
                    if is_map && value.is_string() { &Value::Bool(true) } else { value },
                    &inner,
                    allowed,
                )
            });
        }
        Value::Null => false,
        Value::Bool(is_true) => *is_true,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
    };
    is_set.then(|| path.to_owned())
}
