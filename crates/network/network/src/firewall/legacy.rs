//! Reads and changes the FORWARD chain of iptables-legacy.

mod chain;

use std::process::Command;

use super::forward::{Forward, Repair, USER_CHAIN};
use super::{Family, run};
use crate::Result;
use chain::{Chain, Direction};

/// How many seconds to wait while another program changes the rules.
const LOCK_WAIT: &str = "5";

pub(super) fn read(family: Family, mut interfaces: Vec<&str>) -> Result<Forward<'_>> {
    let chain = Chain::read(family)?;
    let is_bypassed = interfaces.iter().any(|interface| chain.accepts_before_jump(interface));
    interfaces.retain(|interface| Direction::ALL.iter().any(|way| !chain.accepts(*way, interface)));
    let Chain { drops, user_rules, jumps, .. } = chain;
    Ok(Forward { drops, unaccepted: interfaces, user_rules, jumps, is_bypassed })
}

pub(super) fn apply(family: Family, repair: &Repair<'_>) -> Result<()> {
    let chain = Chain::read(family)?;
    let mut script = String::new();
    if repair.creates_user_chain {
        // A declaration would empty a chain that has appeared in the meantime.
        script += &format!("-N {USER_CHAIN}\n");
    }
    for interface in &repair.accept {
        for direction in Direction::ALL.into_iter().filter(|way| !chain.accepts(*way, interface)) {
            script += &accept_rule("-I", direction, interface);
        }
    }
    if repair.jumps {
        script += &format!("-D FORWARD -j {USER_CHAIN}\n").repeat(chain.jumps);
        script += &format!("-I FORWARD -j {USER_CHAIN}\n");
    }
    change(family, &script)
}

pub(super) fn remove(family: Family, interface: &str) -> Result<()> {
    let chain = Chain::read(family)?;
    let present = Direction::ALL.into_iter().filter(|way| chain.accepts(*way, interface));
    let script: String = present.map(|direction| accept_rule("-D", direction, interface)).collect();
    if script.is_empty() { Ok(()) } else { change(family, &script) }
}

pub(super) fn drop_by_default(family: Family) -> Result<()> {
    change(family, "-P FORWARD DROP\n")
}

fn accept_rule(action: &str, direction: Direction, interface: &str) -> String {
    let flag = if direction == Direction::In { "-i" } else { "-o" };
    format!("{action} FORWARD {flag} {interface} -j ACCEPT\n")
}

/// Runs commands in one transaction.
fn change(family: Family, script: &str) -> Result<()> {
    let program =
        if family == Family::Ip6 { "ip6tables-legacy-restore" } else { "iptables-legacy-restore" };
    let input = format!("*filter\n{script}COMMIT\n");
    run(Command::new(program).args(["-w", LOCK_WAIT, "--noflush"]), &input)
}
