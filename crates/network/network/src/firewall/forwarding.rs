//! Turns on IP forwarding without making the host a router for its neighbours.
//!
//! As in Docker, whoever turns it on sets the policy of the iptables chain FORWARD to DROP. In a table of our own, that
//! drop would overrule the accept rules that VPNs, libvirt and users put there. A host that forwards already is left as
//! it is.

mod host_links;

use std::fmt;
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;

use super::foreign::{is_default, lock_changes};
use super::ruleset::{Rule, Ruleset};
use super::{Family, iptables, legacy};
use crate::{Result, ipv6, sysctl};

/// Like the kernel's setting, this holds for the whole process.
static SETTINGS: OnceLock<Settings> = OnceLock::new();

/// What the daemon's flags say.
#[derive(Debug)]
pub struct Settings {
    /// `--ip-forward-no-drop`: the host is meant to be a router.
    pub is_router: bool,
    /// A directory that lasts until the next boot, for the notes that this daemon has turned forwarding on.
    pub directory: PathBuf,
}

/// The kernel forwards each version separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IpVersion {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

/// Call this once, before any network is opened.
pub fn configure(settings: Settings) {
    SETTINGS.get_or_init(|| settings);
}

/// Turns forwarding on. The policy comes first, so that no packet and no crash falls in between. If it can't be
/// set, forwarding stays off.
pub fn enable(version: IpVersion) -> Result<()> {
    if version.is_forwarded() {
        return Ok(());
    }
    if !is_router()
        && let Err(error) = drop_by_default(version)
    {
        let error: &dyn std::error::Error = &error;
        tracing::warn!(
            error,
            "{version} forwarding stays off, since it can't be filtered; --ip-forward-no-drop turns it on"
        );
        return Ok(());
    }
    let turn_on = || sysctl::set(version.setting(), "1");
    if version == IpVersion::V6 { host_links::keep_during(turn_on) } else { turn_on() }
}

/// Like [`enable`], where the user has not asked for this version. So it never forwards without the policy. Returns whether
/// the host forwards.
pub(crate) fn enable_filtered(version: IpVersion) -> Result<bool> {
    if !is_router() {
        enable(version)?;
    }
    Ok(version.is_forwarded())
}

/// The warnings of `docker info`: for each version that the host forwards without any filter, and for rules of the user
/// that IPv6 leads around.
pub fn warnings() -> Vec<String> {
    let is_open = |version: &IpVersion| {
        !is_router() && version.is_forwarded() && !is_filtered(version.family()).unwrap_or(true)
    };
    let warning = |version| {
        let program = if version == IpVersion::V4 { "iptables" } else { "ip6tables" };
        format!(
            "WARNING: this host forwards {version} without any filter, so its neighbours can reach its other \
             networks. Run \"{program} -P FORWARD DROP\", or use --ip-forward-no-drop if it is meant to be a router."
        )
    };
    let mut warnings: Vec<_> = IpVersion::ALL.into_iter().filter(is_open).map(warning).collect();
    let filters = |family| has_user_rules(family).unwrap_or(false);
    if ipv6::is_connected() && filters(Family::Ip) && !filters(Family::Ip6) {
        warnings.push(
            "WARNING: DOCKER-USER filters only IPv4, but published ports and tasks have IPv6 too. Repeat its rules \
             with ip6tables, and close ports on IPv6 in INPUT."
                .to_owned(),
        );
    }
    warnings
}

/// Something that certainly keeps the host from forwarding IPv4.
#[derive(Debug, Clone)]
pub enum Obstacle {
    /// Somebody has turned forwarding off.
    TurnedOff,
    /// The family, table and name of a chain that drops every packet.
    Chain([String; 3]),
}

/// Looks for an obstacle. A chain with any condition is not judged.
pub fn obstacle() -> Result<Option<Obstacle>> {
    if sysctl::has(IpVersion::V4.setting(), "0") {
        return Ok(Some(Obstacle::TurnedOff));
    }
    let ruleset = Ruleset::open()?;
    for family in [Family::Ip, Family::Inet] {
        for (table, chain) in ruleset.forward_chains(family)? {
            if ruleset.policy_drops(family, &table, &chain)?
                && ruleset.rules(family, &table, Some(&chain))?.iter().all(Rule::drops_all)
            {
                return Ok(Some(Obstacle::Chain([family.to_string(), table, chain])));
            }
        }
    }
    Ok(None)
}

/// Sets the policy again if `nft flush ruleset` has removed its chain. A policy that someone has changed stays.
pub(super) fn restore() -> Result<()> {
    for version in IpVersion::ALL {
        let is_ours = !is_router() && version.note().is_some_and(|note| note.exists());
        if is_ours && !is_default("legacy") && !iptables::exists(version.family())? {
            drop_by_default(version)?;
        }
    }
    Ok(())
}

fn drop_by_default(version: IpVersion) -> Result<()> {
    let _changing = lock_changes();
    if let Some(note) = version.note() {
        // Without the note, the policy still holds until the next flush.
        let _ = fs::write(note, "");
    }
    if is_default("legacy") {
        legacy::drop_by_default(version.family())
    } else {
        iptables::drop_by_default(version.family())
    }
}

/// Whether the user's chain may drop packets.
fn has_user_rules(family: Family) -> Result<bool> {
    // Many versions of dockerd leave one rule there, which only returns.
    Ok(legacy::read(family, Vec::new())?.user_rules.is_some_and(|rules| rules > 1)
        || iptables::user_rules(&Ruleset::open()?, family)?.iter().any(Rule::may_drop))
}

/// Whether anything but our own rules may drop forwarded packets.
fn is_filtered(family: Family) -> Result<bool> {
    if legacy::read(family, Vec::new())?.drops || has_user_rules(family)? {
        return Ok(true);
    }
    let ruleset = Ruleset::open()?;
    let filters = |rule: &Rule| rule.may_drop() && !iptables::is_jump(rule);
    for family in [family, Family::Inet] {
        let is_ours = |table: &str| table.starts_with("bridge-") || table.starts_with("swarm-");
        for (table, chain) in ruleset.forward_chains(family)?.iter().filter(|(it, _)| !is_ours(it))
        {
            let rules = ruleset.rules(family, table, Some(chain))?;
            if ruleset.policy_drops(family, table, chain)? || rules.iter().any(filters) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

fn is_router() -> bool {
    SETTINGS.get().is_some_and(|settings| settings.is_router)
}

impl IpVersion {
    const ALL: [Self; 2] = [Self::V4, Self::V6];

    fn family(self) -> Family {
        if self == Self::V4 { Family::Ip } else { Family::Ip6 }
    }

    fn setting(self) -> &'static str {
        if self == Self::V4 { "ipv4/ip_forward" } else { "ipv6/conf/all/forwarding" }
    }

    pub(crate) fn is_forwarded(self) -> bool {
        sysctl::has(self.setting(), "1")
    }

    fn note(self) -> Option<PathBuf> {
        Some(SETTINGS.get()?.directory.join(format!("forwards-{}", self.family())))
    }
}

impl fmt::Display for IpVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if *self == Self::V4 { "IPv4" } else { "IPv6" })
    }
}
