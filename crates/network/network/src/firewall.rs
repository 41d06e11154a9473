//! Coexistence with other firewalls on the host.
//!
//! A packet that one table drops is dropped, whatever our tables say, and a firewall's reload may delete our tables.
//! [`keep`] makes the other firewalls forward an interface's traffic (`foreign`), and a thread repairs that and our
//! tables after each reload (`watcher`). Our own tables decide what reaches a container, and the user's rules in the
//! iptables chain `DOCKER-USER` may drop more (`forward`). What is not ours is left to that chain's policy
//! ([`forwarding`]).
//!
//! The state is read from the kernel directly (`ruleset`, `legacy`). A program runs only to change something.

pub(crate) mod dockerd;
mod firewalld;
mod foreign;
mod forward;
pub mod forwarding;
mod iptables;
mod legacy;
mod ruleset;
mod tables;
mod watcher;

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Arc;

use crate::{Error, Result};
use foreign::{Firewall, Occasion};
use tables::Kept;

/// The family of an nftables table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Family {
    /// IPv4.
    Ip,
    /// IPv6.
    Ip6,
    /// Both.
    Inet,
    /// All packets of one link.
    Netdev,
}

/// How other hosts begin connections to what is behind an interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Inbound {
    /// Only through ports of the host.
    Translated,
    /// Also at the containers' own addresses.
    Routed,
}

/// Keeps an interface's rules in place. Dropping it waits for a running `restore`, and removes no rule.
pub struct Guard(Arc<Kept>);

/// Makes other firewalls forward the traffic of `interface`, for the families of `tables`, until the guard is dropped.
/// It replaces an earlier guard of the interface. Blocks for milliseconds, or for a call of `firewall-cmd`.
///
/// Load the tables first. Another thread calls `restore` when one of them is gone, has no rules, or has been deleted and
/// created again, as happens when a saved ruleset is loaded. It should reload them before it returns. If it fails, it is
/// called again with backoff.
pub fn keep(
    interface: &str,
    inbound: Inbound,
    tables: &[(Family, &str)],
    restore: Box<dyn Fn() + Send + Sync>,
) -> Guard {
    let kept = Arc::new(Kept::new(interface, Some(inbound), tables, restore));
    watcher::add(kept.clone());
    // This must precede the creation of the chain below. The watcher repeats it if it fails.
    let _ = forwarding::restore();
    for firewall in Firewall::ALL {
        if let Err(error) = firewall.admit(std::slice::from_ref(&kept), Occasion::NewInterface) {
            let error: &dyn std::error::Error = &error;
            tracing::warn!(interface, error, "another firewall may drop containers' packets");
        }
    }
    Guard(kept)
}

/// Like [`keep`], for a table that belongs to no interface.
pub fn keep_table(family: Family, table: &str, restore: Box<dyn Fn() + Send + Sync>) -> Guard {
    let kept = Arc::new(Kept::new(table, None, &[(family, table)], restore));
    watcher::add(kept.clone());
    Guard(kept)
}

/// The number of rules in each chain of a table that has any; none if there is no such table.
pub fn rule_counts(family: Family, table: &str) -> Result<Option<BTreeMap<String, usize>>> {
    let ruleset = ruleset::Ruleset::open()?;
    let mut counts = BTreeMap::new();
    for rule in ruleset.rules(family, table, None)? {
        *counts.entry(rule.chain()).or_default() += 1;
    }
    Ok(ruleset.table_handle(family, table)?.map(|_| counts))
}

/// Ends the guard of an interface, and removes the interface from the other firewalls. Its tables stay.
pub fn remove(interface: &str) -> Result<()> {
    watcher::forget(|kept| kept.interface == interface);
    let removed = Firewall::ALL.map(|firewall| firewall.remove(interface));
    removed.into_iter().collect()
}

impl Drop for Guard {
    fn drop(&mut self) {
        watcher::forget(|kept| Arc::ptr_eq(kept, &self.0));
    }
}

impl fmt::Debug for Guard {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Guard").field(&self.0.interface).finish()
    }
}

impl fmt::Display for Family {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Ip => "ip",
            Self::Ip6 => "ip6",
            Self::Inet => "inet",
            Self::Netdev => "netdev",
        })
    }
}

/// Runs another firewall's command.
fn run(command: &mut Command, input: &str) -> Result<()> {
    let child = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let output = child.and_then(|mut child| {
        // A program that stops reading says why.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
        child.wait_with_output()
    });
    let reason = match output {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Error::Firewall { program: command.get_program().to_string_lossy().into_owned(), reason })
}
