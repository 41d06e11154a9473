//! Checks that all containers are in the requested state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::clients::{Diary, Wish};
use super::site::Site;

/// How long the managers may take to restore all containers after the last fault.
const SETTLING: Duration = Duration::from_secs(60);
/// How long the state must then stay correct.
const REST: Duration = Duration::from_secs(3);

/// A container, as reported by its engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) name: String,
    pub(super) engine: usize,
    pub(super) id: String,
    pub(super) is_up: bool,
    pub(super) started_at: String,
}

/// The containers that ran at the last check, each with the number of times that its engine had stopped by then.
#[derive(Debug, Default)]
pub(super) struct Verdict(Vec<(Seen, u32)>);

impl Verdict {
    /// Waits until all containers are in the requested state. Panics if that takes too long.
    pub(super) fn check(&mut self, site: &mut Site, diary: &Diary) {
        site.await_calm();
        let (wishes, touched) = diary.take();
        let had_to_stay = |(seen, ends): &&(Seen, u32)| {
            site.ends(seen.engine) == *ends && !touched.contains(&seen.name)
        };
        let stay: Vec<Seen> =
            self.0.iter().filter(had_to_stay).map(|(seen, _)| seen.clone()).collect();
        let deadline = Instant::now() + SETTLING;
        let mut right_since = None;
        let seen = loop {
            let seen = site.containers();
            let mut problems = problems(&wishes, &stay, &seen);
            let count = seen.len();
            if site.listed().iter().any(|names| names.len() != count) {
                problems.push((String::new(), "a manager lists others than there are".to_owned()));
            }
            match problems.is_empty() {
                true if right_since.get_or_insert_with(Instant::now).elapsed() >= REST => {
                    break seen;
                }
                true => {}
                false => right_since = None,
            }
            if Instant::now() > deadline {
                for (name, problem) in &problems {
                    diary.tell(&format!("{name}: {problem}\n{}", diary.history(name)));
                }
                panic!("{} containers are not as they should be", problems.len());
            }
            std::thread::sleep(Duration::from_millis(300));
        };
        let up = seen.into_iter().filter(|seen| seen.is_up);
        self.0 = up.map(|seen| (seen.clone(), site.ends(seen.engine))).collect();
    }
}

/// The containers that are in a wrong state, each with a description.
fn problems(
    wishes: &BTreeMap<String, Wish>,
    stay: &[Seen],
    seen: &[Seen],
) -> Vec<(String, String)> {
    let mut problems = Vec::new();
    for (name, wish) in wishes {
        let own: Vec<&Seen> = seen.iter().filter(|seen| seen.name == *name).collect();
        let is_right = match (wish, &own[..]) {
            (Wish::Absent, own) => own.is_empty(),
            (Wish::Runs, [one]) => one.is_up,
            (Wish::Made | Wish::Stopped, [one]) => !one.is_up,
            _ => false,
        };
        if !is_right {
            problems.push((name.clone(), format!("should be {wish:?}, and there is {own:?}")));
        }
    }
    for one in stay.iter().filter(|one| !seen.contains(one)) {
        problems.push((one.name.clone(), format!("ran all the time, and was ended: {one:?}")));
    }
    problems
}

#[test]
fn each_breach_of_the_rule_is_seen() {
    let seen = |name: &str, id: &str, is_up: bool| Seen {
        name: name.to_owned(),
        engine: 0,
        id: id.to_owned(),
        is_up,
        started_at: String::new(),
    };
    let ran = [seen("a", "1", true)];
    for (wish, there, expect) in [
        (Wish::Runs, &[seen("a", "1", true)][..], 0),
        (Wish::Absent, &[seen("b", "1", true)], 1),
        (Wish::Runs, &[], 2),
        (Wish::Runs, &[seen("a", "1", true), seen("a", "2", true)], 1),
        (Wish::Runs, &[seen("a", "2", true)], 1),
        (Wish::Stopped, &[seen("a", "1", true)], 1),
    ] {
        let wishes = [("a".to_owned(), wish)].into();
        assert_eq!(problems(&wishes, &ran, there).len(), expect, "{wish:?} {there:?}");
    }
}
