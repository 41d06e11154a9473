//! Decides what to do with the copies of one container: which one stays, which are removed, and whether it is started
//! or recreated. Pure.
//!
//! A running container is never ended in favour of a newer copy: of two running copies, the one that has run longest
//! stays. So an original whose engine was only unreachable outlives its replacement. Nothing is created or started
//! while another copy may still be running; [`Reach`] tells how long that is in doubt.

#[cfg(test)]
mod simulation;

use std::collections::BTreeSet;
use std::time::SystemTime;

/// Whether a copy's engine can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    Answers,
    /// The engine does not answer, but the manager may be at fault, or the failure may be short.
    Doubtful,
    /// The engine's containers count as lost.
    Lost,
}

/// One copy of a container, in the state that its engine reported last.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Copy {
    pub(super) reach: Reach,
    pub(super) is_up: bool,
    /// It ended with its engine: no user stopped it.
    pub(super) is_interrupted: bool,
    /// When it was last started; none if it never was, or if it has ended and another copy has run in its place since.
    pub(super) started: Option<SystemTime>,
    pub(super) created: SystemTime,
    /// The number of engines asked to create the container, up to and including this one. The earlier ones may have
    /// created it, too.
    pub(super) attempt: u32,
    /// The names of its networks.
    pub(super) networks: BTreeSet<String>,
    /// The IDs of its networks. A network that spans engines has the same ID on all of them, and only one endpoint for
    /// each name.
    pub(super) network_ids: BTreeSet<String>,
}

/// A step to take. Copies are given by index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Remove this surplus copy.
    Remove(usize),
    /// Drop the record of this copy: its engine does not answer, and another copy replaces it.
    Forget(usize),
    /// Start this copy.
    Start(usize),
    /// Finish a copy of a lost container that was created, but not connected to all its networks or not started.
    Finish { copy: usize, lost: usize },
    /// Recreate this copy: it is lost, and so are all others.
    MakeAnew(usize),
}

impl Copy {
    fn should_run(&self) -> bool {
        self.is_up || self.is_interrupted
    }

    /// Whether this copy was created later and took the other's endpoint in a network that both are in.
    fn displaces(&self, other: &Self) -> bool {
        self.is_up
            && self.created > other.created
            && !self.network_ids.is_disjoint(&other.network_ids)
    }
}

/// Decides the steps for the copies of a container. `is_moved` tells whether its creator wants it to be rescheduled if
/// its engine is lost.
pub(super) fn decide(copies: &[Copy], is_moved: bool) -> Vec<Step> {
    let numbered = || copies.iter().enumerate();
    let answering = || numbered().filter(|(_, copy)| copy.reach == Reach::Answers);
    if !is_moved {
        // Only a retried creation makes a second copy.
        let last = answering().map(|(_, copy)| copy.attempt).max().unwrap_or_default();
        let is_left = |copy: &Copy| copy.started.is_none() && copy.attempt < last;
        return answering()
            .filter(|(_, copy)| is_left(copy))
            .map(|(number, _)| Step::Remove(number))
            .collect();
    }
    let Some(kept) = kept(copies) else {
        let last = numbered().max_by_key(|(_, copy)| (copy.started, copy.created));
        let Some((last, _)) = last.filter(|_| copies.iter().all(|copy| copy.reach == Reach::Lost))
        else {
            return Vec::new();
        };
        // The others are dropped because they block its name.
        let others = (0..copies.len()).filter(|number| *number != last).map(Step::Forget);
        return others.chain([Step::MakeAnew(last)]).collect();
    };
    let surplus = answering().filter(|(number, _)| *number != kept);
    let mut steps: Vec<Step> = surplus.map(|(number, _)| Step::Remove(number)).collect();
    let away = || numbered().filter(|(_, copy)| copy.reach != Reach::Answers);
    let copy = &copies[kept];
    if !copy.is_up {
        // The copy that ran last is on an engine that does not answer.
        let ran_later = |other: &Copy| other.should_run() && other.started > copy.started;
        let later = away().filter(|(_, other)| ran_later(other));
        if let Some((lost, other)) = later.max_by_key(|(_, other)| other.started) {
            match (other.reach, copy.started) {
                (Reach::Lost, None) => steps.push(Step::Finish { copy: kept, lost }),
                (Reach::Lost, Some(_)) => steps.push(Step::Start(kept)),
                _ => {}
            }
            return steps;
        }
        let mut lost = away().filter(|(_, other)| other.reach == Reach::Lost);
        let lacks = |other: &Copy| !other.networks.is_subset(&copy.networks);
        if copy.started.is_none()
            && let Some((lost, _)) = lost.find(|(_, other)| lacks(other))
        {
            steps.push(Step::Finish { copy: kept, lost });
            return steps;
        }
        if copy.is_interrupted {
            // The copy that ran last may have ended by itself.
            if away().any(|(_, other)| other.started > copy.started) {
                return steps;
            }
            steps.push(Step::Start(kept));
        }
    }
    steps.extend(away().map(|(number, _)| Step::Forget(number)));
    steps
}

/// The copy that stays, among those whose engines answer.
fn kept(copies: &[Copy]) -> Option<usize> {
    let answering = || copies.iter().enumerate().filter(|(_, copy)| copy.reach == Reach::Answers);
    let is_displaced = |copy: &Copy| answering().any(|(_, other)| other.displaces(copy));
    let up = answering().filter(|(_, copy)| copy.is_up);
    let longest = up.min_by_key(|(_, copy)| (is_displaced(copy), copy.started, copy.created));
    // If none runs, the one that ran last has the latest files. If none ever ran, the client knows the one from the
    // last attempt.
    let last = || {
        answering()
            .max_by_key(|(_, copy)| (copy.started, copy.attempt, std::cmp::Reverse(copy.created)))
    };
    longest.or_else(last).map(|(number, _)| number)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Parses a copy: `up@5` has run since second 5 on an engine that answers. The prefix `~` marks the engine as
    /// doubtful, `!` as lost.
    fn copy(text: &str) -> Copy {
        let (reach, text) = match text.split_at(1) {
            ("~", rest) => (Reach::Doubtful, rest),
            ("!", rest) => (Reach::Lost, rest),
            _ => (Reach::Answers, text),
        };
        let mut words = text.split(' ');
        let (state, at) = words.next().and_then(|word| word.split_once('@')).expect("state@time");
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(at.parse().expect("a time"));
        let mut copy = Copy {
            reach,
            is_up: state == "up",
            is_interrupted: state == "cut",
            started: (state != "made").then_some(at),
            created: at,
            attempt: 1,
            networks: BTreeSet::new(),
            network_ids: BTreeSet::new(),
        };
        for word in words {
            match word.split_once('=').expect("name=value") {
                ("attempt", number) => copy.attempt = number.parse().expect("a number"),
                ("net", name) => drop(copy.networks.insert(name.to_owned())),
                (_, id) => drop(copy.network_ids.insert(id.to_owned())),
            }
        }
        copy
    }

    fn decided(copies: &[&str], is_moved: bool) -> String {
        let copies: Vec<Copy> = copies.iter().map(|text| copy(text)).collect();
        let steps = decide(&copies, is_moved);
        let steps: Vec<String> = steps.iter().map(|step| format!("{step:?}")).collect();
        steps.join(", ")
    }

    #[test]
    fn a_container_that_should_run_runs_once() {
        for (copies, expect) in [
            (&["up@1"][..], ""),
            (&["ended@1"], ""),
            // Its engine does not answer.
            (&["~up@1"], ""),
            (&["!up@1"], "MakeAnew(0)"),
            (&["!ended@1"], "MakeAnew(0)"),
            (&["!up@1", "~up@2"], ""),
            (&["!up@1", "!up@2"], "Forget(0), MakeAnew(1)"),
            // The original has run all the time, or has not.
            (&["up@1", "up@9"], "Remove(1)"),
            (&["up@12", "up@9"], "Remove(0)"),
            (&["cut@1", "up@9"], "Remove(0)"),
            (&["ended@1", "up@9"], "Remove(0)"),
            (&["up@1", "made@9"], "Remove(1)"),
            // The copy was stopped, or never started.
            (&["cut@1", "ended@9"], "Remove(0)"),
            (&["ended@1", "made@9"], "Remove(1)"),
            (&["made@1", "made@9"], "Remove(1)"),
            (&["cut@1", "made@9"], "Remove(1), Start(0)"),
            // It ended with its engine, which is back before anything was rescheduled.
            (&["cut@1"], "Start(0)"),
            // A copy replaces a lost container once it is finished.
            (&["!up@1", "up@9"], "Forget(0)"),
            (&["~up@1", "up@9"], "Forget(0)"),
            (&["!up@1", "made@9"], "Finish { copy: 1, lost: 0 }"),
            (&["~up@1", "made@9"], ""),
            (&["!up@1", "ended@9"], "Forget(0)"),
            (&["!ended@1 net=a", "made@9"], "Finish { copy: 1, lost: 0 }"),
            (&["!ended@1 net=a", "made@9 net=a"], "Forget(0)"),
            // The copy's engine is lost when the original's is back.
            (&["cut@1", "~up@9"], ""),
            (&["cut@1", "!up@9"], "Start(0)"),
            (&["up@1", "!up@9"], "Forget(1)"),
            (&["cut@1", "!ended@9"], ""),
            (&["cut@9", "!ended@1"], "Start(0), Forget(1)"),
            // The copy holds the only endpoint for its name in a shared network.
            (&["up@1 id=a", "up@9 id=a"], "Remove(0)"),
            (&["up@1 id=a", "up@9 id=b"], "Remove(1)"),
        ] {
            assert_eq!(decided(copies, true), expect, "{copies:?}");
        }
    }

    #[test]
    fn of_others_only_what_a_creation_left_behind_goes() {
        for (copies, expect) in [
            (&["!up@1"][..], ""),
            (&["cut@1"], ""),
            (&["up@1", "up@9"], ""),
            (&["made@1", "made@9"], ""),
            // An engine that hung created it late.
            (&["made@1", "made@2 attempt=2"], "Remove(0)"),
            (&["made@9", "made@2 attempt=2"], "Remove(0)"),
            (&["made@9", "up@2 attempt=2"], "Remove(0)"),
            (&["made@9", "~up@2 attempt=2"], ""),
            (&["up@9", "made@2 attempt=2"], ""),
        ] {
            assert_eq!(decided(copies, false), expect, "{copies:?}");
        }
    }
}
