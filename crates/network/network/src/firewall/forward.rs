//! Decides what the FORWARD chain of iptables needs: accept rules for our interfaces, and before them a jump to the
//! user's chain `DOCKER-USER`. Nothing ever changes the rules of that chain.

pub(super) const USER_CHAIN: &str = "DOCKER-USER";

/// What the chain has.
#[derive(Debug, Default)]
pub(super) struct Forward<'a> {
    /// Whether it drops or rejects what no rule accepts.
    pub(super) drops: bool,
    /// The interfaces that lack an accept rule.
    pub(super) unaccepted: Vec<&'a str>,
    /// The number of rules in the user's chain; none if there is no such chain.
    pub(super) user_rules: Option<usize>,
    /// The number of unconditional jumps to it.
    pub(super) jumps: usize,
    /// Whether an accept rule of ours comes before the first jump.
    pub(super) is_bypassed: bool,
}

/// Changes for one transaction.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Repair<'a> {
    /// The interfaces that get accept rules at the beginning.
    pub(super) accept: Vec<&'a str>,
    pub(super) creates_user_chain: bool,
    /// Whether one jump at the very beginning replaces all others.
    pub(super) jumps: bool,
}

impl<'a> Forward<'a> {
    /// Whether someone uses this kind of iptables.
    pub(super) fn is_used(&self) -> bool {
        self.drops || self.user_rules.is_some()
    }

    /// None if all is right. Without `offers_chain`, a missing or empty user's chain is left alone: scripts run
    /// `iptables -F`, `-X` and `-N` in a row, and would fail on a jump or a chain that has come back in between.
    pub(super) fn repair(self, offers_chain: bool) -> Option<Repair<'a>> {
        let accept = if self.drops { self.unaccepted } else { Vec::new() };
        let jumps =
            offers_chain || self.jumps > 0 || self.user_rules.is_some_and(|rules| rules > 0);
        let is_misplaced = jumps && (self.jumps != 1 || self.is_bypassed);
        let creates_user_chain = jumps && self.user_rules.is_none();
        (is_misplaced || !accept.is_empty()).then_some(Repair { accept, creates_user_chain, jumps })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jump_precedes_our_rules_once_it_matters() {
        let repair = |accept: &[&'static str], creates_user_chain, jumps| {
            Some(Repair { accept: accept.to_vec(), creates_user_chain, jumps })
        };
        // Drops, the user's rules, jumps, bypassed, offers the chain.
        let cases = [
            ((false, None, 0, false, false), None),
            ((false, None, 0, false, true), repair(&[], true, true)),
            ((false, Some(0), 0, false, false), None),
            ((false, Some(1), 0, false, false), repair(&[], false, true)),
            ((false, Some(1), 1, false, true), None),
            ((false, Some(1), 2, false, false), repair(&[], false, true)),
            ((false, Some(1), 1, true, false), repair(&[], false, true)),
            ((true, Some(0), 0, false, false), repair(&["br"], false, false)),
            ((true, Some(0), 1, false, false), repair(&["br"], false, true)),
        ];
        for (case, expected) in cases {
            let (drops, user_rules, jumps, is_bypassed, offers_chain) = case;
            let forward = Forward { drops, unaccepted: vec!["br"], user_rules, jumps, is_bypassed };
            assert_eq!(forward.repair(offers_chain), expected, "{case:?}");
        }
    }
}
