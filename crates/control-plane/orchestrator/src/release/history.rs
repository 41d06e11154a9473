//! What the earlier releases of a stack say: what each service should have, where a rollback leads, and what to forget.

use std::collections::BTreeMap;

use swarm_proto::releases::{Content, File, Release, release};
use swarm_proto::v1::{Secret, Service, ServiceSpec};
use swarm_store::{Tables, releases};

use super::changes::{self, Part};
use super::{files, name_of, service_in};
use crate::options::scale::replicas;

/// How many releases of a stack are kept, whatever their outcome.
const RELEASES_MAX: usize = 15;
/// So many deployed versions are kept besides, so that failures and repetitions never push out the way back.
const VERSIONS_MIN: usize = 3;

/// For each service, the specification that a release has last given it and that was not rolled back.
pub fn baseline(tables: &Tables, stack: &str) -> BTreeMap<String, ServiceSpec> {
    let mut specs = BTreeMap::new();
    for release in releases::of_stack(tables, stack).iter().rev() {
        let applied = release.steps.iter().filter(|step| step.applied_ms != 0 && !step.is_reverted);
        let names: Vec<_> =
            applied.map(|step| &step.service).filter(|name| !specs.contains_key(*name)).collect();
        if names.is_empty() {
            continue;
        }
        let content = releases::content(tables, stack, release.number).unwrap_or_default();
        for name in names {
            let spec = service_in(&content, name).and_then(|service| service.spec.clone());
            specs.extend(spec.map(|spec| (name.clone(), spec)));
        }
    }
    specs
}

/// The last release that was deployed, if it has this content, whatever has happened since.
pub fn repeated_by(tables: &Tables, content: &Content) -> Option<Release> {
    let release = releases::of_stack(tables, &content.stack).into_iter().rfind(is_deployed)?;
    let last = releases::content(tables, &release.stack, release.number)?;
    let released = content.services.iter().filter(|service| !service.is_left_alone);
    let mut specs = released.filter_map(|service| service.spec.as_ref());
    let is_same = last.services.len() == content.services.len()
        && specs.all(|spec| {
            let site_secrets = files::of_site(content, spec);
            has_spec(&last, spec) && site_secrets.iter().all(|file| had_secret(tables, &last, file))
        });
    is_same.then_some(release)
}

/// Whether all services still run what a release has given them, wherever and however often. A rollback to the release
/// would then have the same effect on visitors.
pub fn is_in_effect(tables: &Tables, content: &Content) -> bool {
    let is_stopped = |spec| replicas(spec) == Some(0);
    content.services.iter().filter_map(|service| service.spec.as_ref()).all(|wanted| {
        let present = tables.by_name::<Service>(name_of(wanted)).and_then(|it| it.spec.as_ref());
        present.is_some_and(|present| {
            changes::between(present, wanted).into_iter().all(|part| match part {
                Part::Replicas => is_stopped(present) == is_stopped(wanted),
                part => part == Part::Placement || !part.concerns_tasks(),
            })
        })
    })
}

/// Whether a release has given its service this specification.
fn has_spec(content: &Content, spec: &ServiceSpec) -> bool {
    let own = service_in(content, name_of(spec)).and_then(|service| service.spec.as_ref());
    own.is_some_and(|own| changes::between(own, spec).is_empty())
}

/// Whether the `last` release had this version of a secret. A release of some services lacks the secrets of the others, so
/// the version that has the name now counts for those.
fn had_secret(tables: &Tables, last: &Content, file: &File) -> bool {
    match last.files.iter().find(|earlier| earlier.is_secret && earlier.name == file.name) {
        Some(earlier) => earlier.id == file.id,
        None => tables.by_name::<Secret>(&file.name).is_some_and(|present| present.id == file.id),
    }
}

fn is_deployed(release: &Release) -> bool {
    release.state() == release::State::Deployed
}

/// The release to which `swarm rollback` returns without a number: the last sound one before the present version.
/// So a second rollback goes further back. `releases` has the oldest first.
pub fn previous(releases: &[Release]) -> Option<&Release> {
    let mut rest = releases;
    loop {
        let (present, earlier) = rest.split_last()?;
        if is_deployed(present) && present.rollback_to != 0 {
            rest = &earlier
                [..earlier.partition_point(|release| release.number <= present.rollback_to)];
        } else if is_deployed(present) && present.is_repetition {
            rest = &earlier[..=earlier.iter().rposition(is_deployed)?];
        } else {
            return sound(earlier).next();
        }
    }
}

/// The deployed releases whose version is not known to be broken, the newest first. `releases` has the oldest first.
pub fn sound(releases: &[Release]) -> impl Iterator<Item = &Release> {
    // A repetition also speaks for the release that it repeats, which may have had no visitors.
    let mut is_repeated_as_broken = false;
    releases.iter().rev().filter(|release| is_deployed(release)).filter(move |release| {
        let is_sound = release.has_succeeded() && !is_repeated_as_broken;
        is_repeated_as_broken = !is_sound && release.is_repetition;
        is_sound
    })
}

/// The releases that are kept for rollbacks, however many others have followed. `releases` has the oldest first.
pub fn last_versions(releases: &[Release]) -> impl Iterator<Item = &Release> {
    let versions = sound(releases).filter(|release| !release.is_repetition).take(VERSIONS_MIN);
    // A version may have worked only when it was repeated.
    versions.chain(sound(releases).next())
}

/// The releases to forget. `releases` has the oldest first.
pub fn surplus(releases: &[Release]) -> Vec<&Release> {
    let kept = Vec::from_iter(last_versions(releases).map(|release| release.number));
    let old = releases.iter().take(releases.len().saturating_sub(RELEASES_MAX));
    old.filter(|release| !kept.contains(&release.number)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `d` is deployed, `=` is deployed without a change, `f` has failed, and a digit is a rollback to that release.
    /// `b` is broken, and `!` is broken without a change.
    fn history(letters: &str) -> Vec<Release> {
        let release = |(number, letter): (u64, char)| {
            let state =
                if letter == 'f' { release::State::Failed } else { release::State::Deployed };
            Release {
                number,
                state: state.into(),
                rollback_to: letter.to_digit(10).unwrap_or(0).into(),
                is_repetition: "=!".contains(letter),
                failing_sites: Vec::from_iter("b!".contains(letter).then(|| "a.test".into())),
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
            ("db", Some(1)),
            ("dbb", Some(1)),
            ("dbd", Some(1)),
            ("dbf", Some(1)),
            ("dd!d", Some(1)),
            ("db=d", Some(3)),
            ("bd", None),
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

    #[test]
    fn broken_releases_do_not_push_out_the_versions_that_have_worked() {
        let releases = history(&format!("db=={}", "b".repeat(16)));
        let forgotten: Vec<u64> = surplus(&releases).iter().map(|it| it.number).collect();
        assert_eq!(forgotten, [2, 3, 5]);
    }
}
