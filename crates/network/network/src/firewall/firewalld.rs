//! Puts interfaces into a zone of firewalld that accepts their traffic. firewalld itself accepts packets for published
//! ports, since their destination is translated.
//!
//! Docker creates a zone of its own. That takes a reload, which discards the administrator's runtime settings. So we use
//! a built-in zone with the same target where it is enough. Packets to containers' own addresses need a policy, and one
//! for the built-in zone would open the administrator's interfaces in it too. Only those bridges get a zone of our own.

use std::process::Command;

use super::ruleset::Ruleset;
use super::{Family, Inbound, run};
use crate::Result;

/// firewalld's table. While it does not exist in this network namespace, `firewall-cmd` is never run.
const TABLE: &str = "firewalld";
const BUILT_IN_ZONE: &str = "trusted";
const OWN_ZONE: &str = "swarm";
/// Lets all zones forward to our own. The bridges' tables decide what reaches a container.
const POLICY: &str = "swarm-forwarding";

/// The interfaces in no zone, and those for which the built-in one is not enough. One that the administrator has put into
/// another zone stays there.
pub(super) fn blocked<'a>(interfaces: &[(&'a str, Inbound)]) -> Result<Vec<&'a str>> {
    let rules = Ruleset::open()?.rules(Family::Inet, TABLE, None)?;
    let built_in = format!("filter_IN_{BUILT_IN_ZONE}");
    let is_blocked = |(name, inbound): &&(&str, Inbound)| {
        let mut own = rules.iter().filter(|rule| rule.mentions(name)).peekable();
        own.peek().is_none()
            || *inbound == Inbound::Routed && own.any(|rule| rule.mentions(&built_in))
    };
    let blocked = interfaces.iter().filter(|_| !rules.is_empty()).filter(is_blocked);
    Ok(blocked.map(|(name, _)| *name).collect())
}

pub(super) fn admit(interfaces: &[(&str, Inbound)]) -> Result<()> {
    let with = |wanted| -> Vec<&str> {
        interfaces.iter().filter(|(_, inbound)| *inbound == wanted).map(|(name, _)| *name).collect()
    };
    // These must not wait for the seconds that a new zone takes.
    let bound = bind(BUILT_IN_ZONE, "add", &with(Inbound::Translated));
    let routed = with(Inbound::Routed);
    let opened = if routed.is_empty() { Ok(()) } else { ensure_own_zone() };
    // If that fails, containers still get their way out and their published ports.
    let zone = if opened.is_ok() { OWN_ZONE } else { BUILT_IN_ZONE };
    bound.and(bind(zone, "change", &routed)).and(opened)
}

pub(super) fn remove(interface: &str) -> Result<()> {
    let rules = Ruleset::open()?.rules(Family::Inet, TABLE, None)?;
    let own = format!("filter_IN_{OWN_ZONE}");
    let rules: Vec<_> = rules.iter().filter(|rule| rule.mentions(interface)).collect();
    let zone = if rules.iter().any(|rule| rule.mentions(&own)) { OWN_ZONE } else { BUILT_IN_ZONE };
    if !rules.is_empty()
        && let Err(error) = bind(zone, "remove", &[interface])
    {
        // The interface may be in another zone. The binding of a deleted interface affects no packet.
        tracing::debug!(interface, %error, "the interface stays in firewalld");
    }
    Ok(())
}

fn bind(zone: &str, verb: &str, interfaces: &[&str]) -> Result<()> {
    if interfaces.is_empty() {
        return Ok(());
    }
    let changes = interfaces.iter().map(|name| format!("--{verb}-interface={name}"));
    run(Command::new("firewall-cmd").arg(format!("--zone={zone}")).args(changes), "")
}

/// Zones and policies can be created only in the permanent configuration, so this reloads once in the life of a host.
/// Every step may be repeated.
fn ensure_own_zone() -> Result<()> {
    let call = |line: &str| run(Command::new("firewall-cmd").args(line.split(' ')), "");
    let is_loaded = || call(&format!("--policy={POLICY} --query-egress-zone={OWN_ZONE}")).is_ok();
    if is_loaded() {
        return Ok(());
    }
    for (kind, name) in [("policy", POLICY), ("zone", OWN_ZONE)] {
        // It may exist already. Otherwise the next call fails too.
        let _ = call(&format!("--permanent --new-{kind}={name}"));
        call(&format!("--permanent --{kind}={name} --set-target=ACCEPT"))?;
    }
    call(&format!("--permanent --policy={POLICY} --add-ingress-zone=ANY"))?;
    call(&format!("--permanent --policy={POLICY} --add-egress-zone={OWN_ZONE}"))?;
    // The first call also fails while firewalld starts.
    if is_loaded() {
        return Ok(());
    }
    tracing::info!(zone = OWN_ZONE, "reloading firewalld for a new zone");
    call("--reload")
}
