//! Which image a service gets, as stories of requests.
//!
//! A step is a verb, what the client's manager has found, and after `->` the service's image, with `!` for a warning.
//! Builds are numbered in the order in which they got the name, and digests are letters.

use std::time::{SystemTime, UNIX_EPOCH};

use swarm_proto::v1::image_lookup::Registry;

use super::*;
use crate::control::local_image::note_release;

const NAME: &str = "registry.test/shop:live";
/// Builds from this number on get their name after the story's digests were deployed, and the others before.
const FIRST_LATE_BUILD: u64 = 100;
/// Builds from this number on get their name on a manager whose clock is far ahead.
const FIRST_AHEAD_BUILD: u64 = 1000;

#[tokio::test]
async fn a_build_is_taken_when_asked_for_or_when_tasks_are_replaced_anyway() {
    for story in [
        "create asked build=1 -> 1; scale build=2 -> 1; label build=2 -> 1; deploy asked build=2 -> 2",
        "create build=1 -> 1; constrain build=2 -> 1; shuffle build=2 -> 1; force build=2 -> 2",
        "create build=1 -> 1; publish build=2 -> 2",
        "create -> tag; scale build=2 -> tag; deploy asked build=2 -> 2",
        "create build=1 -> 1; force -> 1; scale pushed=1 -> 1; force pushed=1 -> tag",
        "create pushed=1 -> tag",
        "create build=2 -> 2; deploy other -> tag",
    ] {
        play(story).await;
    }
}

#[tokio::test]
async fn a_rollback_stays_until_a_client_asks_or_builds_again() {
    for rest in ["force build=2 -> 1; force build=3 -> 3", "deploy asked build=2 -> 2"] {
        play(&format!("create build=1 -> 1; force build=2 -> 2; rollback -> 1; {rest}")).await;
    }
}

#[tokio::test]
async fn a_service_of_a_release_gets_another_image_only_if_a_client_asks() {
    for story in [
        "create build=1 -> 1; release build=2 -> 2; force build=100 -> 2!; publish build=100 -> 2!",
        "create build=1 -> 1; release build=2 -> 2; force build=1 -> 2; force pushed=100 -> 2",
        "create build=1 -> 1; release build=2 -> 2; deploy asked build=100 -> 100; force build=101 -> 100!",
        "create build=1 -> 1; release build=3 -> 3; deploy by-id build=2 -> 2",
        "create build=1 -> 1; release build=2 -> 2; force other build=3 -> 3",
        // Other services don't get the build of a release, which may have failed.
        "create build=1 -> 1; release build=2 -> 2; create asked build=1 -> 1",
        "create -> tag; release digest=a -> a; force -> a; force has=b -> a; force build=100 -> a!",
        "create -> tag; release digest=a -> a; deploy digest=b -> b; deploy looked-up has=c -> c",
    ] {
        play(story).await;
    }
}

#[tokio::test]
async fn a_digest_comes_after_a_build_from_a_clock_that_is_ahead() {
    play("create build=1000 -> 1000; deploy digest=a -> a; deploy build=1000 -> a!").await;
}

#[tokio::test]
async fn a_leftover_build_never_wins() {
    for story in [
        "create build=2 -> 2; force build=1 -> 2; deploy asked build=1 -> 2!",
        "create build=2 -> 2; force pushed=1 -> 2",
        "create build=1 -> 1; force build=3 -> 3; rollback -> 1; deploy asked build=2 -> 1!",
        "create build=3 -> 3; deploy other build=1 -> 1; rollback -> 3; deploy asked build=2 -> 3!",
        "create build=3 -> 3; deploy other build=1 -> 1; deploy asked build=2 -> 3!",
        "create build=2 -> 2; create asked build=1 -> 2!; create build=3 -> 3",
        "create digest=a -> a; deploy build=1 -> a!; deploy build=100 -> 100",
        "create digest=a -> a; deploy build=1 has=b -> b",
    ] {
        play(story).await;
    }
}

#[tokio::test]
async fn an_id_leads_to_any_build_and_does_not_move_the_name() {
    for story in [
        "create build=2 -> 2; deploy by-id build=1 -> 1; force build=2 -> 1; deploy asked build=2 -> 2",
        "create by-id build=2 -> 2; force build=1 -> 2; create asked build=1 -> 1",
    ] {
        play(story).await;
    }
}

#[tokio::test]
async fn a_failure_to_ask_is_not_an_answer() {
    for story in [
        "create digest=a -> a; deploy asked build=1 -> a!; deploy asked build=100 -> a!",
        "create digest=a -> a; deploy looked-up failed -> a!; deploy failed -> a!",
        "create digest=a -> a; deploy looked-up failed pushed=100 -> a!",
        "create digest=a -> a; deploy looked-up has=b -> b; deploy -> tag",
        "create digest=a -> a; deploy looked-up lacks -> a!; deploy asked lacks build=100 -> 100",
        "create digest=a -> a; create asked build=100 -> a!; create build=1 -> 1",
        "create digest=a -> a; create looked-up failed -> tag",
        "create -> tag; deploy asked pulled build=1 -> tag!",
        "create build=1 -> 1; force looked-up failed pushed=2 -> 1!",
        "create build=1 -> 1; deploy asked silent build=2 -> 1!; scale silent -> 1",
        "create build=1 -> 1; create silent -> 1!",
    ] {
        play(story).await;
    }
}

#[tokio::test]
async fn a_service_of_an_older_leader_is_protected_too() {
    let (store, mut client) = cluster().await;
    let first = request("create build=2", None);
    let mut service = create(&mut client, first).await.expect("created");
    service.named_images.clear();
    store.update(|tx| tx.update(service.clone())).await.expect("written");
    let service = store.view().get::<Service>(&service.id).cloned().expect("stored");
    let leftover = request("deploy asked build=1", service.spec.clone());
    let answer = client.update_service(update_of(&service, leftover)).await.expect("updated");
    assert_eq!(shown(answer.into_inner().service.expect("a service")), "2");
}

async fn play(story: &str) {
    let (store, mut client) = cluster().await;
    let mut service = Service::default();
    for (number, step) in story.split("; ").enumerate() {
        let (words, expect) = step.split_once(" -> ").expect("a step");
        let before = service.clone();
        let (changed, warnings) = if words.starts_with("create") {
            let spec = ServiceSpec {
                annotations: annotations(&format!("s{number}")),
                ..request(words, None)
            };
            let answer = client.create_service(CreateServiceRequest { spec: Some(spec) }).await;
            let answer = answer.expect("created").into_inner();
            (answer.service, answer.warnings)
        } else if words.starts_with("release") {
            let mut spec = request(words, service.spec.clone());
            let sent = container(&mut spec);
            sent.image_lookup = None;
            sent.local_image.iter_mut().for_each(|build| build.tagged_at_nanos = 0);
            note_release(&mut service, &spec, SystemTime::now());
            service.spec = Some(spec);
            store.update(|tx| tx.update(service.clone())).await.expect("written");
            (store.view().get::<Service>(&service.id).map(|it| Service::clone(it)), Vec::new())
        } else {
            let mut update = update_of(&service, request(words, service.spec.clone()));
            if words == "rollback" {
                update.set_rollback(Rollback::Previous);
            }
            let answer = client.update_service(update).await.expect("updated").into_inner();
            (answer.service, answer.warnings)
        };
        service = changed.expect("a service");
        let mark = if warnings.is_empty() { "" } else { "!" };
        assert_eq!(format!("{}{mark}", shown(service.clone())), expect, "{step:?} of {story:?}");
        if words.starts_with("deploy") && shown(before.clone()) == shown(service.clone()) {
            assert_eq!(service.spec, before.spec, "{step:?} of {story:?} must replace no task");
        }
    }
}

/// The specification that a client's manager sends for a step.
fn request(words: &str, current: Option<ServiceSpec>) -> ServiceSpec {
    let mut spec = current.unwrap_or_else(|| {
        let mut spec = spec("web");
        container(&mut spec).env = vec!["A=1".into(), "B=2".into()];
        spec
    });
    let mut lookup = ImageLookup::default();
    let mut offer = None;
    container(&mut spec).image = NAME.into();
    for word in words.split(' ') {
        match word.split_once('=').unwrap_or((word, "")) {
            ("build", number) => offer = Some(LocalImage { id: number.into(), ..named(number) }),
            ("pushed", number) => offer = Some(named(number)),
            ("digest", letter) => {
                container(&mut spec).image = format!("{NAME}@{}", digest(letter));
                placement(&mut spec).platforms = vec![Platform::default()];
            }
            ("has", letter) => {
                lookup.set_registry(Registry::HasTag);
                lookup.digest = digest(letter);
            }
            ("failed", _) => lookup.set_registry(Registry::Failed),
            ("lacks", _) => lookup.set_registry(Registry::LacksTag),
            ("looked-up", _) => lookup.wants_digest = true,
            ("by-id", _) => lookup.is_by_id = true,
            ("silent", _) => lookup.is_incomplete = true,
            ("pulled", _) => lookup.is_pulled = true,
            (verb, _) => change(&mut spec, verb),
        }
    }
    let is_requested = lookup.is_by_id || words.contains("asked");
    container(&mut spec).local_image = offer.map(|offer| LocalImage { is_requested, ..offer });
    container(&mut spec).image_lookup = Some(Box::new(lookup));
    spec
}

fn change(spec: &mut ServiceSpec, verb: &str) {
    match verb {
        "create" | "release" | "rollback" | "asked" => {}
        // A stack file has no platforms.
        "deploy" => spec.task.as_mut().expect("a task").placement = None,
        "other" => container(spec).image = "registry.test/other:live".into(),
        "scale" => spec.mode = Some(Mode::Replicated(ReplicatedService { replicas: 5 })),
        "label" => {
            spec.annotations.get_or_insert_default().labels.insert("a".into(), "b".into());
        }
        "constrain" => placement(spec).constraints.push("node.role==worker".into()),
        "shuffle" => container(spec).env.reverse(),
        "publish" => spec.endpoint = with_ports("", vec![port(8080, PublishMode::Host)]).endpoint,
        "force" => spec.task.as_mut().expect("a task").force_update += 1,
        other => panic!("unknown word {other}"),
    }
}

fn placement(spec: &mut ServiceSpec) -> &mut Placement {
    spec.task.as_mut().expect("a task").placement.get_or_insert_default()
}

/// An offer without an ID, with the time of the build that has this number.
fn named(number: &str) -> LocalImage {
    let number: u64 = number.parse().expect("a number");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a time");
    let start = match number {
        ..FIRST_LATE_BUILD => 0,
        FIRST_LATE_BUILD..FIRST_AHEAD_BUILD => now.as_nanos(),
        _ => u128::from(u64::MAX / 2),
    };
    let tagged_at_nanos = u64::try_from(start).expect("a time") + number;
    LocalImage { tagged_at_nanos, ..LocalImage::default() }
}

fn digest(letter: &str) -> String {
    format!("sha256:{}", letter.repeat(64))
}

fn shown(service: Service) -> String {
    let mut spec = service.spec.expect("a spec");
    let container = container(&mut spec);
    assert_eq!(container.image_lookup, None, "a lookup must not be stored");
    match (&container.local_image, container.image.split_once("@sha256:")) {
        (Some(build), None) => build.id.clone(),
        (None, Some((_, digest))) => digest[..1].to_owned(),
        (None, None) => "tag".to_owned(),
        (Some(_), Some(_)) => panic!("both a build and a digest"),
    }
}
