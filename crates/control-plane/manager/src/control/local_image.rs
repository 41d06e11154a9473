//! Gives a new or updated service its image: a registry's digest, the ID of a build, or just the name.
//!
//! With every request, the client's manager says what it has found under the name. `choice` has the rule. This module
//! reads the request for it, and records the result in the specification and the service.

mod choice;

use std::time::{SystemTime, UNIX_EPOCH};

use swarm_image_tracker::{latest_order, named_images, tag_of};
use swarm_orchestrator::replaces_tasks;
use swarm_proto::builds::Found;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    ContainerSpec, ImageLookup, LocalImage, NamedImage, Service, ServiceSpec, image_lookup,
};
use swarm_store::Tables;

use super::Control;
use choice::{Dated, Image, Occasion, Question, Registry, Warning, choose};

/// How many names of its image a service remembers. A rollback needs two, and pipelines may use a new one each time.
const NAMES_MAX: usize = 4;

/// Adds the other managers' builds to the findings in `spec`, if the client's manager has left that to the leader to save
/// a round trip.
pub(super) async fn complete_lookup(control: &Control, spec: &mut ServiceSpec) {
    if let Some(images) = &control.images
        && let Some(sent) = container_mut(spec)
        && let Some(lookup) = sent.image_lookup.as_mut().filter(|lookup| lookup.is_partial)
    {
        let found = Found::new(sent.local_image.take(), images.find(&sent.image).await);
        sent.local_image = found.image;
        lookup.is_incomplete = found.is_incomplete;
        lookup.is_pulled = found.is_pulled;
    }
}

/// Replaces the findings in `spec` with the decision, and returns a warning for the client. `service` still has the
/// specification that `spec` replaces, if any.
pub(super) fn settle(
    tables: &Tables,
    service: &mut Service,
    spec: &mut ServiceSpec,
    now: SystemTime,
) -> Option<String> {
    let sent = container_mut(spec)?;
    let offer = sent.local_image.take();
    let lookup = sent.image_lookup.take().unwrap_or_default();
    let image = sent.image.clone();
    let name = tag_of(&image);
    // Read before the specification changes, since the list may have to be made from it.
    service.named_images = named_images(service).into_owned();
    if let Some((_, digest)) = image.split_once('@') {
        remember_digest(service, &name, digest, next_order(tables, &name, now));
        return None;
    }

    let old = service.spec.as_ref().and_then(container).filter(|old| tag_of(&old.image) == name);
    // Whether the tasks are replaced anyway must not depend on the build that they have.
    sent.local_image = old.and_then(|old| old.local_image.clone());
    let current = old.map(image_of);
    let is_requested = offer.as_ref().is_some_and(|offer| offer.is_requested);
    let occasion = occasion(service, spec, &lookup, is_requested, current.as_ref());
    let question = Question {
        newest: newest(tables, service, &name, current.is_some()),
        current,
        offer: offer.map(offered),
        occasion,
        registry: registry(&lookup, is_requested),
        wants_digest: lookup.wants_digest || is_requested,
        is_incomplete: lookup.is_incomplete,
        is_pulled: lookup.is_pulled,
    };
    let (chosen, warning) = choose(&question);
    apply(spec, &chosen, service.spec.as_ref());
    match &chosen {
        Image::Digest(digest) => {
            remember_digest(service, &name, digest, next_order(tables, &name, now))
        }
        Image::Build(build) => remember_build(service, &name, build, &question),
        Image::Tag => {}
    }
    warning.map(|warning| describe(warning, &image, &chosen, question.current.is_some()))
}

/// Notes that a release gives the service `spec`, which has its final image. `service` still has the specification that
/// `spec` replaces, if any.
pub(super) fn note_release(service: &mut Service, spec: &ServiceSpec, now: SystemTime) {
    service.is_of_release = true;
    let Some(container) = container(spec) else { return };
    let name = tag_of(&container.image);
    service.named_images = named_images(service).into_owned();
    let own = service.named_images.iter().find(|it| it.name == name);
    let next = own.map_or(0, |own| own.named_at_nanos.saturating_add(1));
    let order = next.max(nanos(now));
    match image_of(container) {
        Image::Digest(digest) => remember_digest(service, &name, &digest, order),
        Image::Build(_) if service.spec.as_ref().and_then(self::container) == Some(container) => {}
        // The release may still fail, so other services must not find its build under the name.
        Image::Build(_) => {
            remember(service, NamedImage { name, named_at_nanos: order, ..NamedImage::default() });
        }
        Image::Tag => {}
    }
}

fn occasion(
    service: &Service,
    spec: &ServiceSpec,
    lookup: &ImageLookup,
    is_requested: bool,
    current: Option<&Image>,
) -> Occasion {
    // A client whose lookup of a registry's image has failed has asked for the newest one all the same.
    let is_pinned = service.is_of_release
        && current.is_some_and(|it| !(lookup.wants_digest && matches!(it, Image::Digest(_))));
    if lookup.is_by_id {
        Occasion::Id
    } else if is_requested {
        Occasion::Request
    } else if service.spec.as_ref().is_some_and(|old| !replaces_tasks(old, spec)) {
        Occasion::None
    } else if is_pinned {
        Occasion::NewTasksOfRelease
    } else {
        Occasion::NewTasks
    }
}

fn registry(lookup: &ImageLookup, is_requested: bool) -> Registry {
    match lookup.registry() {
        // Older managers don't tell, but a client gets the ID of a build only if the registry has given no digest.
        image_lookup::Registry::NotAsked if is_requested => Registry::Failed,
        image_lookup::Registry::NotAsked => Registry::NotAsked,
        image_lookup::Registry::Failed => Registry::Failed,
        image_lookup::Registry::LacksTag => Registry::LacksTag,
        image_lookup::Registry::HasTag => Registry::Has(lookup.digest.clone()),
    }
}

fn offered(offer: LocalImage) -> Dated {
    let at_nanos = offer.tagged_at_nanos;
    // A stored specification has only what tasks need, so that nothing else can make them differ from it.
    let build = LocalImage { is_requested: false, tagged_at_nanos: 0, ..offer };
    Dated { image: if build.id.is_empty() { Image::Tag } else { Image::Build(build) }, at_nanos }
}

fn image_of(container: &ContainerSpec) -> Image {
    match (&container.local_image, container.image.split_once('@')) {
        (Some(build), _) => Image::Build(build.clone()),
        (None, Some((_, digest))) => Image::Digest(digest.to_owned()),
        (None, None) => Image::Tag,
    }
}

/// The newest image that the service has had under the name. If it does not have that name now, other services count too.
fn newest(tables: &Tables, service: &Service, name: &str, has_name: bool) -> Option<Dated> {
    let under_name =
        |service: &Service| named_images(service).iter().find(|it| it.name == name).map(dated);
    if has_name {
        return under_name(service);
    }
    let all = tables.services_with_newest_image(name).filter_map(|service| under_name(service));
    all.filter(|it| it.image != Image::Tag).max_by_key(|it| it.at_nanos)
}

fn dated(named: &NamedImage) -> Dated {
    let image = match &named.build {
        Some(build) => Image::Build(build.clone()),
        None if named.digest.is_empty() => Image::Tag,
        None => Image::Digest(named.digest.clone()),
    };
    Dated { image, at_nanos: named.named_at_nanos }
}

/// Writes the chosen image into `spec`, whose image has no digest.
fn apply(spec: &mut ServiceSpec, chosen: &Image, old: Option<&ServiceSpec>) {
    let Some(new) = container_mut(spec) else { return };
    new.local_image = None;
    match chosen {
        Image::Tag => {}
        Image::Build(build) => new.local_image = Some(build.clone()),
        Image::Digest(digest) => {
            let has_tag = swarm_docker_values::reference::split_tag(&new.image).1.is_some();
            new.image = format!("{}{}@{digest}", new.image, if has_tag { "" } else { ":latest" });
            let old = old.filter(|old| container(old).is_some_and(|it| image_of(it) == *chosen));
            keep_platforms(spec, old);
        }
    }
}

/// A client gets the platforms of an image together with its digest, so it has sent none.
fn keep_platforms(spec: &mut ServiceSpec, old: Option<&ServiceSpec>) {
    let old = old.and_then(|old| old.task.as_ref()?.placement.as_ref());
    let Some((task, old)) = spec.task.as_deref_mut().zip(old) else { return };
    if !old.platforms.is_empty() && task.placement.as_ref().is_none_or(|it| it.platforms.is_empty())
    {
        task.placement.get_or_insert_default().platforms.clone_from(&old.platforms);
    }
}

fn remember_digest(service: &mut Service, name: &str, digest: &str, order: u64) {
    let is_current =
        service.spec.as_ref().and_then(container).is_some_and(|it| it.image.ends_with(digest));
    // Sending the image that the service has says nothing new, least of all after a rollback.
    if is_current && service.named_images.iter().any(|it| it.name == name) {
        return;
    }
    let named = NamedImage {
        name: name.to_owned(),
        digest: digest.to_owned(),
        build: None,
        named_at_nanos: order,
    };
    remember(service, named);
}

fn remember_build(service: &mut Service, name: &str, build: &LocalImage, question: &Question) {
    let own = service.named_images.iter().find(|it| it.name == name);
    let is_chosen = |it: &&Dated| matches!(&it.image, Image::Build(it) if it.id == build.id);
    let dates = question.offer.iter().chain(&question.newest).filter(is_chosen);
    let Some(named_at_nanos) = dates.map(|it| it.at_nanos).max() else { return };
    let is_by_id = question.occasion == Occasion::Id;
    // After a rollback, the service has had a newer image than the one that it keeps.
    let is_outdone = |own: &NamedImage| {
        own.named_at_nanos > named_at_nanos
            && question.current.is_some()
            && dated(own).image != Image::Tag
    };
    let named = match own {
        Some(own) if is_by_id || is_outdone(own) => own.clone(),
        // An ID does not say what the name stands for.
        _ => NamedImage {
            name: name.to_owned(),
            digest: String::new(),
            build: (!is_by_id).then(|| build.clone()),
            named_at_nanos,
        },
    };
    remember(service, named);
}

fn remember(service: &mut Service, named: NamedImage) {
    // Older leaders go by this field.
    service.image_tagged_at_nanos = named.named_at_nanos;
    service.named_images.retain(|it| it.name != named.name);
    service.named_images.insert(0, named);
    service.named_images.truncate(NAMES_MAX);
}

/// An order above those of all images that have had the name, whatever the clocks of their managers said.
fn next_order(tables: &Tables, name: &str, now: SystemTime) -> u64 {
    latest_order(tables, name).saturating_add(1).max(nanos(now))
}

fn nanos(time: SystemTime) -> u64 {
    let since_1970 = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_nanos()).unwrap_or(u64::MAX)
}

fn describe(warning: Warning, name: &str, chosen: &Image, is_kept: bool) -> String {
    let short = |id: &str| format!("{:.12}", id.trim_start_matches("sha256:"));
    let image = match chosen {
        Image::Tag => name.to_owned(),
        Image::Digest(digest) => format!("{name}@{digest}"),
        Image::Build(build) => short(&build.id),
    };
    let result = if is_kept {
        format!("the service keeps its image {image}")
    } else {
        format!("the service gets the image {image}, which services last had under that name")
    };
    match warning {
        Warning::RegistryFailed => {
            format!("the registry of {name} does not answer, or refuses to: {result}")
        }
        Warning::RegistryLacksTag => format!("the registry no longer has {name}: {result}"),
        Warning::ManagerSilent => {
            format!("a manager that may have a newer {name} can't be asked: {result}")
        }
        Warning::OfRelease(id) => format!(
            "{name} stands for another build than the service's release has: {result}; to change it, use \"swarm deploy\" or \"--image {name}@{id}\""
        ),
        Warning::NothingNewer => format!(
            "the managers have only an older build of {name}: {result}; to run that build, give it the name again with \"docker tag\""
        ),
    }
}

fn container(spec: &ServiceSpec) -> Option<&ContainerSpec> {
    match spec.task.as_ref()?.runtime.as_ref()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}

fn container_mut(spec: &mut ServiceSpec) -> Option<&mut ContainerSpec> {
    match spec.task.as_mut()?.runtime.as_mut()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}
