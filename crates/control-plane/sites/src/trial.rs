//! Decides whether an update exceeds `swarm.http.max-errors`, by comparing the answers of its new tasks with the old.
//!
//! 1. A few requests or errors prove nothing.
//! 2. The new tasks must exceed the limit, and also twice the old tasks' share of errors. If the old version fails too,
//!    as when a database is down, a rollback would not help.
//! 3. The proxies' exact counts decide, unless their samples show that the errors are a visitor's own doing.
//! 4. The samples decide if they have more failures than the counts, since only they have the requests that wait.

use std::collections::HashSet;

use swarm_proto::proxy::BackendTraffic;
use swarm_proto::reports::{Outcomes, TaskOutcomes};
use swarm_proto::v1::Version;

use crate::health;

/// The address under which the proxies report the requests that have found no task.
pub(crate) const NO_TASK: u32 = 0;

/// With fewer requests or errors, a share is chance.
const REQUESTS_MIN: f64 = 20.0;
const ERRORS_MIN: f64 = 5.0;
/// A release that hangs gets through few requests. So many failures in the proxies' samples need no further ones.
const SAMPLED_FAILURES_ENOUGH: f64 = 10.0;
/// The old version is judged by about this many of its latest requests.
const REMEMBERED: f64 = 200.0;

/// How the tasks of one service have answered. Outside an update, all tasks count as old.
#[derive(Default)]
pub(crate) struct Trial {
    /// The version of the service whose answers `new` counts.
    version: Option<Version>,
    old: Answers,
    new: Answers,
    /// The same in the proxies' samples, which have the requests that wait, and lack what is a visitor's own doing.
    old_sample: Answers,
    new_sample: Answers,
    /// Whether the samples show that the new tasks' errors are a visitor's own doing.
    is_excused: bool,
}

#[derive(Default, Clone, Copy)]
struct Answers {
    requests: f64,
    errors: f64,
}

impl Trial {
    /// Begins to count anew if the service has another version.
    pub(crate) fn follow_version(&mut self, version: Option<Version>) {
        if self.version != version {
            self.version = version;
            self.new = Answers::default();
        }
    }

    /// Adds the counts of one report. `new` has the addresses of the new tasks.
    pub(crate) fn add_counts(&mut self, backends: &[BackendTraffic], new: &HashSet<u32>) {
        for backend in backends {
            let answers =
                if new.contains(&backend.address) { &mut self.new } else { &mut self.old };
            answers.requests += backend.requests as f64;
            answers.errors += backend.errors as f64;
        }
        if self.old.requests > REMEMBERED {
            self.old = Answers { requests: REMEMBERED, errors: self.old.share() * REMEMBERED };
        }
    }

    /// Takes the recent samples of all proxies. `has_samples` says whether the last report had any.
    pub(crate) fn set_samples<'a>(
        &mut self,
        tasks: impl Iterator<Item = &'a TaskOutcomes>,
        new: &HashSet<u32>,
        has_samples: bool,
    ) {
        let (of_new, of_old): (Vec<_>, Vec<_>) =
            tasks.partition(|task| new.contains(&task.address));
        // The proxies forget the old tasks when they are gone.
        if !of_old.is_empty() {
            self.old_sample = health::sum(of_old).into();
        }
        self.is_excused = has_samples && health::sum(of_new.iter().copied()).failures() == 0;
        // The sampled requests that found no task may be older than the update, which may be their cure.
        self.new_sample =
            health::sum(of_new.into_iter().filter(|task| task.address != NO_TASK)).into();
    }

    /// What the new tasks have done, if that is too much. `limit` is the share of requests that may fail.
    pub(crate) fn failure(&self, limit: f64) -> Option<String> {
        let Answers { requests, errors } = self.new;
        if requests >= REQUESTS_MIN && self.new.is_worse(self.old, limit) && !self.is_excused {
            return Some(format!("answered {errors} of {requests} requests with errors"));
        }
        let Answers { requests, errors } = self.new_sample;
        let has_waits = errors > self.new.errors;
        let is_clear = requests >= REQUESTS_MIN || errors >= SAMPLED_FAILURES_ENOUGH;
        (has_waits && is_clear && self.new_sample.is_worse(self.old_sample, limit))
            .then(|| format!("answered {errors} of {requests} requests late, never or with errors"))
    }
}

impl From<Outcomes> for Answers {
    fn from(outcomes: Outcomes) -> Self {
        Self { requests: outcomes.requests().into(), errors: outcomes.failures().into() }
    }
}

impl Answers {
    fn share(self) -> f64 {
        self.errors / self.requests.max(1.0)
    }

    fn is_worse(self, old: Self, limit: f64) -> bool {
        self.errors >= ERRORS_MIN && self.share() > limit.max(2.0 * old.share())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_fails_only_on_clear_evidence() {
        let answers = |[errors, requests]: [u8; 2]| Answers {
            errors: errors.into(),
            requests: requests.into(),
        };
        for (old, new, expected) in [
            ([0, 0], [5, 20], true),
            ([0, 200], [19, 19], false),
            ([0, 200], [4, 20], false),
            ([0, 200], [10, 200], false),
            ([200, 200], [200, 200], false),
            ([20, 200], [100, 200], true),
        ] {
            let trial = Trial { old: answers(old), new: answers(new), ..Trial::default() };
            assert_eq!(trial.failure(0.05).is_some(), expected, "{old:?} {new:?}");
        }
        for (case, counted, old_sample, new_sample, expected) in [
            ("hangs", [0, 0], [0, 50], [10, 10], true),
            ("hung before", [0, 0], [50, 50], [10, 10], false),
            ("has a few waits", [0, 0], [0, 50], [6, 9], false),
            ("meets a stranger", [100, 120], [0, 50], [0, 20], false),
        ] {
            let trial = Trial {
                new: answers(counted),
                old_sample: answers(old_sample),
                new_sample: answers(new_sample),
                is_excused: new_sample[0] == 0,
                ..Trial::default()
            };
            assert_eq!(trial.failure(0.05).is_some(), expected, "a release that {case}");
        }
    }
}
