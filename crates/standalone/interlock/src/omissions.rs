//! What is left out because HAProxy rejects it: first a single option, then all options of a container, then the whole
//! container.

use std::collections::{BTreeMap, BTreeSet};

use crate::labels::Labels;

/// The containers that a line of the configuration comes from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Origin {
    /// The candidates' IDs.
    pub(crate) candidates: BTreeSet<String>,
    /// The option on the line; `None` if the line is the server itself.
    pub(crate) option: Option<String>,
}

/// What is left out of one candidate's configuration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Omission {
    Options(BTreeSet<String>),
    AllOptions,
    Everything,
}

/// The omissions by candidate ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Omissions(BTreeMap<String, Omission>);

impl Omissions {
    /// Leaves out the origin of a rejected line. TLS is not an option that can be dropped: a container that asked for
    /// it must not be served without.
    pub(crate) fn add(&mut self, origin: &Origin) {
        for candidate in &origin.candidates {
            let Some(option) = &origin.option else {
                self.set(candidate, Some(Omission::Everything));
                continue;
            };
            let none = Omission::Options(BTreeSet::new());
            if let Omission::Options(options) = self.0.entry(candidate.clone()).or_insert(none) {
                options.insert(option.clone());
            }
        }
    }

    /// Returns what is left out of a candidate.
    pub(crate) fn of(&self, candidate: &str) -> Option<&Omission> {
        self.0.get(candidate)
    }

    /// Sets what is left out of a candidate.
    pub(crate) fn set(&mut self, candidate: &str, omission: Option<Omission>) {
        match omission {
            Some(omission) => self.0.insert(candidate.to_owned(), omission),
            None => self.0.remove(candidate),
        };
    }

    /// Removes what is left out from a candidate's labels. Returns false if the whole candidate is left out.
    pub(crate) fn apply(&self, candidate: &str, labels: &mut Labels) -> bool {
        let is_out = |option: &str| match self.of(candidate) {
            None => false,
            Some(Omission::Options(options)) => options.contains(option),
            Some(Omission::AllOptions | Omission::Everything) => true,
        };
        labels.backend_options.retain(|option| !is_out(option));
        for option in [&mut labels.check, &mut labels.balance_algorithm] {
            if is_out(option) {
                option.clear();
            }
        }
        self.of(candidate) != Some(&Omission::Everything)
    }

    /// Returns what is left out beyond `before`: the candidates' IDs, each with a description.
    pub(crate) fn since<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = (&'a str, String)> {
        let new = self.0.iter().filter(|(id, omission)| before.of(id) != Some(omission));
        new.map(|(id, omission)| {
            let description = match (omission, before.of(id)) {
                (Omission::Everything, _) => "this container".to_owned(),
                (Omission::AllOptions, _) => "the options".to_owned(),
                (Omission::Options(options), former) => {
                    let is_new = |option: &&String| {
                        !matches!(former, Some(Omission::Options(former)) if former.contains(*option))
                    };
                    let new: Vec<String> =
                        options.iter().filter(is_new).map(|option| format!("'{option}'")).collect();
                    format!("the option {}", new.join(", "))
                }
            };
            (id.as_str(), description)
        })
    }
}
