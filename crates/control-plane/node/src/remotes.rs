//! The known managers, in the order in which the node tries them. The one that answered last comes first.
//!
//! Mirrors SwarmKit's package `remotes`, but uses an order instead of weights, since past failures say nothing about a
//! manager once the network has recovered.

use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A known manager.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Known {
    node_id: String,
    outcome: Outcome,
}

/// The outcome of the last attempt. Greater is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The manager did not answer, or its answer was unusable.
    Failed,
    /// Not tried yet.
    #[default]
    Untried,
    /// The manager answered. Later answers have higher numbers.
    Answered(u64),
}

/// The managers by address.
#[derive(Debug, Default)]
pub(crate) struct Remotes {
    managers: BTreeMap<String, Known>,
    /// Addresses that the cluster does not list, but the user has joined through.
    unlisted: BTreeMap<String, Outcome>,
    answers: u64,
}

impl Remotes {
    /// Replaces the managers with those that the cluster lists.
    pub(crate) fn replace(&mut self, managers: &[(String, String)]) {
        let mut next = BTreeMap::new();
        for (node_id, address) in managers {
            let outcome = self.managers.get(address).map_or_else(Outcome::default, |m| m.outcome);
            next.insert(address.clone(), Known { node_id: node_id.clone(), outcome });
        }
        self.managers = next;
    }

    /// Replaces the addresses that the cluster does not list. Returns whether there is a new one.
    pub(crate) fn set_unlisted(&mut self, addresses: Vec<String>) -> bool {
        let before = std::mem::take(&mut self.unlisted);
        let mut has_new = false;
        for address in addresses {
            let outcome = before.get(&address).copied();
            has_new |= outcome.is_none() && !self.managers.contains_key(&address);
            self.unlisted.insert(address, outcome.unwrap_or_default());
        }
        has_new
    }

    /// All addresses, most promising first. `chance` returns random numbers that order equal ones. IPv4 comes first among
    /// those, since only it shows the address that a NAT gives either side.
    pub(crate) fn in_order(&self, mut chance: impl FnMut() -> u64) -> Vec<String> {
        let listed = self.managers.iter().map(|(address, known)| (address, &known.outcome));
        let unlisted = self.unlisted.iter().filter(|(it, _)| !self.managers.contains_key(*it));
        let mut ranked: Vec<_> = listed
            .chain(unlisted)
            .map(|(address, outcome)| {
                (Reverse(*outcome), address.starts_with('['), chance(), address)
            })
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(.., address)| address.clone()).collect()
    }

    /// Records the outcome of an attempt to use a manager.
    pub(crate) fn observe(&mut self, address: &str, ok: bool) {
        self.answers += 1;
        let listed = self.managers.get_mut(address).map(|known| &mut known.outcome);
        for outcome in listed.into_iter().chain(self.unlisted.get_mut(address)) {
            *outcome = if ok { Outcome::Answered(self.answers) } else { Outcome::Failed };
        }
    }

    /// All managers: node ID and address.
    pub(crate) fn list(&self) -> Vec<(String, String)> {
        self.managers
            .iter()
            .map(|(address, known)| (known.node_id.clone(), address.clone()))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_addresses_are_tried_but_not_listed() {
        let mut remotes = Remotes::default();
        remotes.replace(&[("a".into(), "1:1".into())]);
        assert!(!remotes.set_unlisted(vec!["1:1".into()]));
        assert_eq!(remotes.in_order(|| 0), ["1:1"]);
        assert!(remotes.set_unlisted(vec!["2:2".into()]));
        remotes.observe("2:2", true);
        remotes.replace(&[("a".into(), "0:0".into())]);
        assert!(!remotes.set_unlisted(vec!["2:2".into()]));
        assert_eq!(remotes.in_order(|| 0), ["2:2", "0:0"]);
        assert_eq!(remotes.list().len(), 1);
    }

    #[test]
    fn the_manager_that_answered_last_comes_first() {
        let mut remotes = Remotes::default();
        let order = |remotes: &Remotes, chances: &[u64]| {
            let mut chances = chances.iter().copied();
            remotes.in_order(|| chances.next().expect("one for each")).join(" ")
        };
        assert_eq!(order(&remotes, &[]), "");
        let listed = [("a", "1:1"), ("b", "2:2"), ("c", "3:3")];
        remotes.replace(&listed.map(|(id, address)| (id.to_owned(), address.to_owned())));
        assert_eq!(order(&remotes, &[1, 2, 3]), "1:1 2:2 3:3");
        assert_eq!(order(&remotes, &[3, 1, 2]), "2:2 3:3 1:1");
        for _ in 0..50 {
            remotes.observe("1:1", false);
        }
        assert_eq!(order(&remotes, &[1, 2, 3]), "2:2 3:3 1:1");
        remotes.observe("3:3", true);
        remotes.observe("1:1", true);
        assert_eq!(order(&remotes, &[1, 2, 3]), "1:1 3:3 2:2");
        remotes.observe("1:1", false);
        assert_eq!(order(&remotes, &[1, 2, 3]), "3:3 2:2 1:1");
        remotes.replace(&[("a".into(), "1:1".into())]);
        assert_eq!(order(&remotes, &[1]), "1:1");
        assert_eq!(remotes.list(), [("a".to_owned(), "1:1".to_owned())]);
    }
}
