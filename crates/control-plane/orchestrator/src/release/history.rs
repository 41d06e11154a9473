//! What the earlier releases of a stack say: what each service should have, where a rollback leads, and what to forget.

use std::collections::BTreeMap;

use swarm_proto::releases::{Release, release, step};
use swarm_proto::v1::ServiceSpec;
use swarm_store::{Tables, releases};

use super::service_in;

/// How many releases of a stack are kept, whatever their outcome.
const RELEASES_MAX: usize = 15;
/// So many deployed versions are kept besides, so that failures and repetitions never push out the way back.
const VERSIONS_MIN: usize = 3;

/// For each service, the specification that a release has last given it and that was not rolled back.
pub fn baseline(tables: &Tables, stack: &str) -> BTreeMap<String, ServiceSpec> {
    let mut specs = BTreeMap::new();
    for release in releases::of_stack(tables, stack).iter().rev() {
        let applied = release.steps.iter().filter(|it| it.applied_ms != 0 && !it.is_reverted);
        let names: Vec<_> =
            applied.map(|it| &it.service).filter(|name| !specs.contains_key(*name)).collect();
        if names.is_empty() {
            continue;
        }
        let content = releases::content(tables, stack, release.number).unwrap_or_default();
        for name in names {
            let spec = service_in(&content, name).and_then(|it| it.spec.clone());
            specs.extend(spec.map(|spec| (name.clone(), spec)));
        }
    }
    specs
}

/// Whether a release has changed the stack.
fn has_effect(release: &Release) -> bool {
    let has_removed = release.state() == release::State::Deployed && !release.removals.is_empty();
    has_removed
        || release
            .steps
            .iter()
            .any(|it| it.state() != step::State::Pending && !it.changes.is_empty())
}

/// The release to which `swarm rollback` returns without a number: the last deployed one before the present version.
/// So a second rollback goes further back. `releases` has the oldest first.
pub fn previous(releases: &[Release]) -> Option<&Release> {
    let mut rest = releases;
    loop {
        let (present, earlier) = rest.split_last()?;
        let is_deployed = present.state() == release::State::Deployed;
        if is_deployed && present.rollback_to != 0 {
            rest = &earlier[..earlier.partition_point(|it| it.number <= present.rollback_to)];
        } else if is_deployed && !has_effect(present) {
            rest = earlier;
        } else {
            return earlier.iter().rfind(|it| it.state() == release::State::Deployed);
        }
    }
}

/// The releases to forget. `releases` has the oldest first.
pub fn surplus(releases: &[Release]) -> Vec<&Release> {
    let is_version = |it: &&Release| it.state() == release::State::Deployed && has_effect(it);
    let versions: Vec<u64> =
        releases.iter().rev().filter(is_version).take(VERSIONS_MIN).map(|it| it.number).collect();
    let old = releases.iter().take(releases.len().saturating_sub(RELEASES_MAX));
    old.filter(|release| !versions.contains(&release.number)).collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::releases::Step;

    use super::*;

    /// `d` is deployed, `=` is deployed without a change, `f` has failed, and a digit is a rollback to that release.
    fn history(letters: &str) -> Vec<Release> {
        let release = |(number, letter): (u64, char)| {
            let changes = if letter == '=' { Vec::new() } else { vec!["image".to_owned()] };
            let state =
                if letter == 'f' { release::State::Failed } else { release::State::Deployed };
            Release {
                number,
                state: state.into(),
                rollback_to: letter.to_digit(10).unwrap_or(0).into(),
                steps: vec![Step { changes, state: step::State::Done.into(), ..Step::default() }],
                ..Release::default()
            }
        };
        (1..).zip(letters.chars()).map(release).collect()
    }

    #[test]
    fn a_rollback_leads_to_the_version_before_the_present_one() {
        for (letters, expected) in [
            ("", None),
            ("d", None),
            ("d==", None),
            ("fd", None),
            ("dd", Some(1)),
            ("dd==", Some(1)),
            ("ddff", Some(2)),
            ("dfd", Some(1)),
            ("ddd2", Some(1)),
            ("ddd21", None),
            ("dd1d", Some(3)),
        ] {
            assert_eq!(previous(&history(letters)).map(|it| it.number), expected, "{letters}");
        }
    }

    #[test]
    fn failures_and_repetitions_do_not_push_out_the_last_versions() {
        let releases = history(&format!("dddd={}", "f=".repeat(8)));
        let forgotten: Vec<u64> = surplus(&releases).iter().map(|it| it.number).collect();
        assert_eq!(forgotten, [1, 5, 6]);
    }
}
