//! Reads and changes the FORWARD chain of iptables-nft.
//!
//! A comment marks the accept rules as ours. It survives `iptables-save` and `iptables-restore`.

use super::Family;
use super::forward::{Forward, Repair, USER_CHAIN};
use super::ruleset::{Rule, Ruleset};
use crate::{Result, nft};

const TABLE: &str = "filter";
const CHAIN: &str = "FORWARD";
/// An interface has one rule for each.
const DIRECTIONS: [&str; 2] = ["iifname", "oifname"];

pub(super) fn read(family: Family, mut interfaces: Vec<&str>) -> Result<Forward<'_>> {
    let ruleset = Ruleset::open()?;
    let rules = ruleset.rules(family, TABLE, Some(CHAIN))?;
    let drops =
        ruleset.policy_drops(family, TABLE, CHAIN)? || rules.last().is_some_and(Rule::drops_all);
    let user_rules = match ruleset.has_chain(family, TABLE, USER_CHAIN)? {
        true => Some(user_rules(&ruleset, family)?.len()),
        false => None,
    };
    let before_jump = rules.split(is_jump).next().unwrap_or_default();
    let is_bypassed = interfaces.iter().any(|one| ours(before_jump, one).next().is_some());
    interfaces.retain(|interface| ours(&rules, interface).count() < DIRECTIONS.len());
    let jumps = rules.iter().filter(|rule| is_jump(rule)).count();
    Ok(Forward { drops, unaccepted: interfaces, user_rules, jumps, is_bypassed })
}

pub(super) fn apply(family: Family, repair: &Repair<'_>) -> Result<()> {
    let ruleset = Ruleset::open()?;
    let rules = ruleset.rules(family, TABLE, Some(CHAIN))?;
    let mut script = String::new();
    if !ruleset.has_chain(family, TABLE, CHAIN)? {
        script += &declaration(family, "");
    }
    if repair.creates_user_chain {
        script += &format!("add chain {family} {TABLE} {USER_CHAIN}\n");
    }
    for interface in &repair.accept {
        // An interface may have one of its rules left.
        script += &deletions(family, ours(&rules, interface));
        for direction in DIRECTIONS {
            script += &format!(
                "insert rule {family} {TABLE} {CHAIN} {direction} \"{interface}\" counter accept comment \"{}\"\n",
                comment(interface)
            );
        }
    }
    if repair.jumps {
        script += &deletions(family, rules.iter().filter(|rule| is_jump(rule)));
        // Without a comment, so that dockerd takes it for its own and adds no second one.
        script += &format!("insert rule {family} {TABLE} {CHAIN} counter jump {USER_CHAIN}\n");
    }
    nft::apply(&script)
}

pub(super) fn remove(family: Family, interface: &str) -> Result<()> {
    let rules = Ruleset::open()?.rules(family, TABLE, Some(CHAIN))?;
    let script = deletions(family, ours(&rules, interface));
    if script.is_empty() { Ok(()) } else { nft::apply(&script) }
}

pub(super) fn user_rules(ruleset: &Ruleset, family: Family) -> Result<Vec<Rule>> {
    ruleset.rules(family, TABLE, Some(USER_CHAIN))
}

/// Whether the chain exists.
pub(super) fn exists(family: Family) -> Result<bool> {
    Ruleset::open()?.has_chain(family, TABLE, CHAIN)
}

pub(super) fn drop_by_default(family: Family) -> Result<()> {
    nft::apply(&declaration(family, "policy drop;"))
}

fn declaration(family: Family, policy: &str) -> String {
    format!(
        "add table {family} {TABLE}\n\
         add chain {family} {TABLE} {CHAIN} {{ type filter hook forward priority 0; {policy} }}\n"
    )
}

fn deletions<'a>(family: Family, rules: impl Iterator<Item = &'a Rule>) -> String {
    let delete = |handle| format!("delete rule {family} {TABLE} {CHAIN} handle {handle}\n");
    rules.filter_map(Rule::handle).map(delete).collect()
}

pub(super) fn is_jump(rule: &Rule) -> bool {
    rule.always_jumps_to(USER_CHAIN)
}

fn ours<'a>(rules: &'a [Rule], interface: &str) -> impl Iterator<Item = &'a Rule> + use<'a> {
    let comment = comment(interface);
    rules.iter().filter(move |rule| rule.mentions(&comment))
}

fn comment(interface: &str) -> String {
    format!("swarm bridge {interface}")
}
