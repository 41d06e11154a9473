//! dockerd's flags for parts that this daemon does not have.
//!
//! They are accepted with a warning. Only a value is refused whose absence would weaken isolation, or change what a
//! container gets.

use anyhow::bail;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use Effect::{Ignored, Refused};

const CONTAINERD: &str = "there is no containerd";
const PROXY: &str =
    "the kernel translates ports on IPv4, and a built-in proxy serves those on IPv6";
const FIREWALL: &str = "the daemon has its own tables in nftables";
const UNTUNABLE: &str = "this daemon has no such setting";
const GATEWAY: &str = "the bridge itself is the gateway of containers";

/// What happens to a value.
#[derive(Clone, Copy)]
enum Effect {
    Ignored(&'static str),
    Refused(&'static str),
}

/// The flags that may stand without a value: their name, the value that needs no remark, and the effect of the other.
const SWITCHES: [(&str, bool, Effect); 8] = [
    ("api-enable-cors", false, Ignored("the API refuses the pages of other sites")),
    ("cri-containerd", false, Ignored(CONTAINERD)),
    ("disable-legacy-registry", true, Ignored("registries of version 1 are never used")),
    ("experimental", false, Ignored("there are no experimental features")),
    ("ip6tables", true, Ignored(FIREWALL)),
    ("restart", true, Ignored("each container has its own restart policy")),
    ("rootless", false, Refused("the daemon and its containers run as root")),
    ("userland-proxy", true, Ignored(PROXY)),
];

/// The flags with a value. An empty one needs no remark.
const VALUES: [(&str, Effect); 26] = [
    ("allow-nondistributable-artifacts", Ignored("all layers are pushed")),
    ("api-cors-header", Ignored("the API refuses the pages of other sites")),
    ("authorization-plugin", Refused("every client of the API could do everything")),
    ("bridge-accept-fwmark", Ignored(FIREWALL)),
    ("containerd", Ignored(CONTAINERD)),
    ("containerd-namespace", Ignored(CONTAINERD)),
    ("containerd-plugins-namespace", Ignored(CONTAINERD)),
    ("default-gateway", Refused(GATEWAY)),
    ("default-gateway-v6", Refused(GATEWAY)),
    ("default-init", Ignored("the init is built in")),
    ("deprecated-key-path", Ignored(UNTUNABLE)),
    ("exec-opt", Ignored("the daemon manages cgroups directly, also under systemd")),
    ("feature", Ignored("this daemon has no such feature")),
    ("firewall-backend", Ignored(FIREWALL)),
    ("init-path", Ignored("the init is built in")),
    ("min-api-version", Ignored(UNTUNABLE)),
    ("network-control-plane-mtu", Ignored("nodes do not gossip")),
    ("network-diagnostic-port", Ignored("use `swarm network check`")),
    ("nri-opts", Ignored("there are no NRI plugins")),
    ("shutdown-timeout", Ignored("containers outlive the daemon")),
    ("storage-driver", Ignored("layers are always kept for overlayfs")),
    ("storage-opt", Ignored("layers are always kept for overlayfs")),
    ("swarm-raft-election-tick", Ignored(UNTUNABLE)),
    ("swarm-raft-heartbeat-tick", Ignored(UNTUNABLE)),
    ("userland-proxy-path", Ignored(PROXY)),
    ("userns-remap", Refused("root in containers would be the host's root")),
];

/// The values that were given, with the names of their flags.
#[derive(Debug, Clone, Default)]
pub(crate) struct ForeignFlags(Vec<(&'static str, String)>);

impl ForeignFlags {
    /// Fails on a value that is refused; returns a warning for each one that is ignored.
    pub(super) fn check(&self) -> anyhow::Result<Vec<String>> {
        let mut warnings = Vec::new();
        for (name, value) in &self.0 {
            match effect(name, value) {
                Some(Refused(why)) => bail!("{name}={value} is not supported: {why}"),
                Some(Ignored(why)) => warnings.push(format!("{name}={value} has no effect: {why}")),
                None => {}
            }
        }
        Ok(warnings)
    }

    /// Whether `features` turns this one off.
    pub(crate) fn disables(&self, feature: &str) -> bool {
        let off = format!("{feature}=false");
        self.0.iter().any(|(name, value)| *name == "feature" && *value == off)
    }
}

/// `None` if the daemon does what the value asks for.
fn effect(name: &str, value: &str) -> Option<Effect> {
    if let Some((_, usual, effect)) = SWITCHES.iter().find(|(own, ..)| *own == name) {
        return (swarm_base::boolean(value) != Some(*usual)).then_some(*effect);
    }
    let key = value.split('=').next().unwrap_or(value);
    let is_on = |part: &str| {
        part == "enable"
            || part.strip_prefix("enable=").is_some_and(|on| swarm_base::boolean(on) != Some(false))
    };
    match (name, value) {
        (_, "")
        | ("exec-opt", "native.cgroupdriver=cgroupfs")
        | ("firewall-backend", "nftables")
        | ("storage-driver", "overlay2" | "overlayfs") => None,
        ("feature", _) if matches!(key, "buildkit" | "cdi") => None,
        ("storage-opt", _) if key == "size" || key.ends_with(".size") => {
            Some(Refused("containers could fill the whole disk"))
        }
        ("nri-opts", _) if value.split(',').any(is_on) => {
            Some(Refused("NRI plugins could not change containers"))
        }
        _ => VALUES.iter().find(|(own, _)| *own == name).map(|(_, effect)| *effect),
    }
}

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    SWITCHES.iter().map(|(name, ..)| *name).chain(VALUES.iter().map(|(name, _)| *name))
}

impl Args for ForeignFlags {
    fn augment_args(command: Command) -> Command {
        let flag = |name: &'static str| {
            let short = [("restart", 'r'), ("storage-driver", 's')]
                .into_iter()
                .find(|(own, _)| *own == name);
            let flag = Arg::new(name).long(name).hide(true).action(ArgAction::Append);
            let flag = if let Some((_, letter)) = short { flag.short(letter) } else { flag };
            if SWITCHES.iter().all(|(own, ..)| *own != name) {
                return flag.allow_negative_numbers(true);
            }
            let checked = |text: &str| super::boolean(text).map(|on| on.to_string());
            flag.num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true")
                .value_parser(checked)
        };
        command.args(names().map(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ForeignFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |name: &'static str| {
            matches
                .get_many::<String>(name)
                .into_iter()
                .flatten()
                .map(move |value| (name, value.clone()))
        };
        Ok(Self(names().flat_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
