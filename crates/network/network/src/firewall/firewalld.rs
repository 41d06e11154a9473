//! Puts interfaces into a zone of firewalld that accepts their traffic. firewalld itself accepts packets for published
//! ports, since their destination is translated.
//!
//! Docker creates a zone of its own. That takes a reload, which would discard the administrator's runtime settings. The
//! built-in zone has the same target, and needs no reload.

use std::process::Command;

use super::ruleset::Ruleset;
use super::{Family, run};
use crate::Result;

/// firewalld's table. While it does not exist in this network namespace, `firewall-cmd` is never run.
const TABLE: &str = "firewalld";
const ZONE: &str = "trusted";

/// The interfaces in no zone. One that the administrator has put into a zone stays there.
pub(super) fn blocked(mut interfaces: Vec<&str>) -> Result<Vec<&str>> {
    let rules = Ruleset::open()?.rules(Family::Inet, TABLE, None)?;
    interfaces.retain(|name| !rules.is_empty() && !rules.iter().any(|rule| rule.mentions(name)));
    Ok(interfaces)
}

pub(super) fn admit(interfaces: &[&str]) -> Result<()> {
    run(command().args(interfaces.iter().map(|name| format!("--add-interface={name}"))), "")
}

pub(super) fn remove(interface: &str) -> Result<()> {
    let rules = Ruleset::open()?.rules(Family::Inet, TABLE, None)?;
    if rules.iter().any(|rule| rule.mentions(interface))
        && let Err(error) = run(command().arg(format!("--remove-interface={interface}")), "")
    {
        // The interface may be in another zone. The binding of a deleted interface affects no packet.
        tracing::debug!(interface, %error, "the interface stays in firewalld");
    }
    Ok(())
}

fn command() -> Command {
    let mut command = Command::new("firewall-cmd");
    command.arg(format!("--zone={ZONE}"));
    command
}
