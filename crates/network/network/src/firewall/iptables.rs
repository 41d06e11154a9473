//! Reads and changes the FORWARD chain of iptables-nft.
//!
//! A comment marks the accept rules as ours. It survives `iptables-save` and `iptables-restore`.

use std::collections::HashMap;

use super::Family;
use super::forward::{Forward, Repair, USER_CHAIN};
use super::ruleset::{Rule, Ruleset};
use crate::nft::staging::prepend_rules;
use crate::{Result, nft};

const TABLE: &str = "filter";
const CHAIN: &str = "FORWARD";
/// The interface's name follows.
const COMMENT: &str = "swarm bridge ";
/// An interface has one rule for each.
const DIRECTIONS: [&str; 2] = ["iifname", "oifname"];

pub(super) fn read(family: Family, mut interfaces: Vec<&str>) -> Result<Forward<'_>> {
    let ruleset = Ruleset::open()?;
    let rules = ruleset.rules(family, TABLE, Some(CHAIN))?;
    let drops =
        ruleset.policy_drops(family, TABLE, CHAIN)? || rules.last().is_some_and(Rule::drops_all);
    let user_rules = if ruleset.has_chain(family, TABLE, USER_CHAIN)? {
        Some(user_rules(&ruleset, family)?.len())
    } else {
        None
    };
    let before_jump = rules.split(is_jump).next().unwrap_or_default();
    let early = count_ours(before_jump);
    let is_bypassed = interfaces.iter().any(|interface| early.contains_key(interface.as_bytes()));
    let counts = count_ours(&rules);
    interfaces.retain(|interface| {
        counts.get(interface.as_bytes()).is_none_or(|count| *count < DIRECTIONS.len())
    });
    let jumps = rules.iter().filter(|rule| is_jump(rule)).count();
    Ok(Forward { drops, unaccepted: interfaces, user_rules, jumps, is_bypassed })
}

pub(super) fn apply(family: Family, repair: &Repair<'_>) -> Result<()> {
    let ruleset = Ruleset::open()?;
    let rules = ruleset.rules(family, TABLE, Some(CHAIN))?;
    let mut deleted = Vec::new();
    let mut inserts = String::new();
    for interface in &repair.accept {
        // An interface may have one of its rules left.
        deleted.extend(ours(&rules, interface).filter_map(Rule::handle));
        for direction in DIRECTIONS {
            inserts += &format!(
                "insert rule {family} {TABLE} {CHAIN} {direction} \"{interface}\" counter accept comment \"{COMMENT}{interface}\"\n"
            );
        }
    }
    if repair.jumps {
        deleted.extend(rules.iter().filter(|rule| is_jump(rule)).filter_map(Rule::handle));
        // Without a comment, so that dockerd takes it for its own and adds no second one.
        inserts += &format!("insert rule {family} {TABLE} {CHAIN} counter jump {USER_CHAIN}\n");
    }
    let chain = declaration(family, "");
    let user_chain = format!("add chain {family} {TABLE} {USER_CHAIN}\n");
    let has_chain = ruleset.has_chain(family, TABLE, CHAIN)?;
    if has_chain
        && !repair.creates_user_chain
        && prepend_rules(&format!("{chain}{user_chain}{inserts}"), &deleted)
    {
        return Ok(());
    }
    let mut script = if has_chain { String::new() } else { chain };
    if repair.creates_user_chain {
        script += &user_chain;
    }
    nft::apply(&(script + &deletions(family, deleted) + &inserts))
}

pub(super) fn remove(family: Family, interface: &str) -> Result<()> {
    let rules = Ruleset::open()?.rules(family, TABLE, Some(CHAIN))?;
    let script = deletions(family, ours(&rules, interface).filter_map(Rule::handle));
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

fn deletions(family: Family, handles: impl IntoIterator<Item = u64>) -> String {
    let delete = |handle| format!("delete rule {family} {TABLE} {CHAIN} handle {handle}\n");
    handles.into_iter().map(delete).collect()
}

pub(super) fn is_jump(rule: &Rule) -> bool {
    rule.always_jumps_to(USER_CHAIN)
}

fn ours<'a>(rules: &'a [Rule], interface: &'a str) -> impl Iterator<Item = &'a Rule> {
    rules.iter().filter(move |rule| rule.text_after(COMMENT) == Some(interface.as_bytes()))
}

/// The number of our rules for each interface.
fn count_ours(rules: &[Rule]) -> HashMap<&[u8], usize> {
    let mut counts = HashMap::new();
    for interface in rules.iter().filter_map(|rule| rule.text_after(COMMENT)) {
        *counts.entry(interface).or_default() += 1;
    }
    counts
}
