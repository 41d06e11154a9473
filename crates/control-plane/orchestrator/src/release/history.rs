//! What the earlier releases of a stack say: what each service should have, where a rollback leads, and what to forget.

use std::collections::BTreeMap;

use swarm_proto::releases::{Content, File, Release, release};
use swarm_proto::v1::{Secret, ServiceSpec};
use swarm_store::{Tables, releases};

use super::{changes, files, name_of, service_in};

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

/// Whether a release's content is that of the last release that was deployed, whatever has happened since.
pub fn is_repetition(tables: &Tables, content: &Content) -> bool {
    let all = releases::of_stack(tables, &content.stack);
    let last = all.iter().rfind(|release| is_deployed(release));
    let Some(last) = last.and_then(|it| releases::content(tables, &it.stack, it.number)) else {
        return false;
    };
    // A release of some services lacks the secrets of the others.
    let is_kept = |file: &&File| {
        let earlier = last.files.iter().find(|it| it.is_secret && it.name == file.name);
        let present = || Some(&tables.by_name::<Secret>(&file.name)?.id);
        earlier.map(|it| &it.id).or_else(present) == Some(&file.id)
    };
    let is_same = |spec: &ServiceSpec| {
        let earlier = service_in(&last, name_of(spec)).and_then(|it| it.spec.as_ref());
        earlier.is_some_and(|earlier| changes::between(earlier, spec).is_empty())
            && files::of_site(content, spec).iter().all(is_kept)
    };
    let mut released = content.services.iter().filter(|it| !it.is_left_alone);
    last.services.len() == content.services.len() && released.all(|it| it.spec.iter().all(is_same))
}

fn is_deployed(release: &Release) -> bool {
    release.state() == release::State::Deployed
}

/// The release to which `swarm rollback` returns without a number: the last deployed one before the present version.
/// So a second rollback goes further back. `releases` has the oldest first.
pub fn previous(releases: &[Release]) -> Option<&Release> {
    let mut rest = releases;
    loop {
        let (present, earlier) = rest.split_last()?;
        let last_deployed = earlier.iter().rposition(is_deployed);
        if is_deployed(present) && present.rollback_to != 0 {
            rest = &earlier[..earlier.partition_point(|it| it.number <= present.rollback_to)];
        } else if is_deployed(present) && present.is_repetition {
            rest = &earlier[..=last_deployed?];
        } else {
            return earlier.get(last_deployed?);
        }
    }
}

/// The releases to forget. `releases` has the oldest first.
pub fn surplus(releases: &[Release]) -> Vec<&Release> {
    let is_version = |it: &&Release| is_deployed(it) && !it.is_repetition;
    let versions: Vec<u64> =
        releases.iter().rev().filter(is_version).take(VERSIONS_MIN).map(|it| it.number).collect();
    let old = releases.iter().take(releases.len().saturating_sub(RELEASES_MAX));
    old.filter(|release| !versions.contains(&release.number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `d` is deployed, `=` is deployed without a change, `f` has failed, and a digit is a rollback to that release.
    fn history(letters: &str) -> Vec<Release> {
        let release = |(number, letter): (u64, char)| {
            let state =
                if letter == 'f' { release::State::Failed } else { release::State::Deployed };
            Release {
                number,
                state: state.into(),
                rollback_to: letter.to_digit(10).unwrap_or(0).into(),
                is_repetition: letter == '=',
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
            ("ddf=", Some(1)),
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
