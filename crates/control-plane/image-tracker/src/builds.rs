//! Which build a name stands for: the one that got the name last, on any manager. `names` has that order.
//!
//! Copies of a build have no name. If its builder is away, the record names them, or else a service that has run them.

use swarm_docker_values::reference::AnyReference;
use swarm_proto::images::{Build, Naming};
use swarm_proto::v1::{Node, Service};
use swarm_store::Tables;

use crate::holdings::{Holdings, is_from_registry, is_manager, is_reporting_manager, live_node};
use crate::named::named_images;
use crate::names::{Names, newest_build};

/// The answer to `FindBuild`.
pub(crate) fn find(tables: &Tables, holdings: &Holdings, names: &Names, reference: &str) -> Build {
    let found = match AnyReference::parse(reference) {
        Ok(AnyReference::Named(name)) => newest(tables, holdings, names, &name.key()),
        Ok(AnyReference::Id(id)) => with_id(tables, holdings, id.as_str()).unwrap_or_default(),
        Err(_) => Build::default(),
    };
    let silent = silent_managers(tables, holdings).filter_map(hostname);
    Build { silent_managers: silent.collect(), ..found }
}

/// The managers that should report their images, but are down or don't follow this leader.
pub(crate) fn silent_managers<'a>(
    tables: &'a Tables,
    holdings: &'a Holdings,
) -> impl Iterator<Item = &'a Node> {
    let is_heard = |id: &str| holdings.has_node(id) && live_node(tables, id).is_some();
    let nodes = tables.iter::<Node>().map(|node| &**node);
    nodes.filter(move |node| is_reporting_manager(node) && !is_heard(&node.id))
}

fn with_id(tables: &Tables, holdings: &Holdings, id: &str) -> Option<Build> {
    let (_, image) = holdings.on_live_nodes(tables, id).find(|(node, _)| is_manager(node))?;
    Some(Build {
        id: image.id.clone(),
        architecture: image.architecture.clone(),
        tagged_at_nanos: image.tagged_at_nanos,
        ..Build::default()
    })
}

fn newest(tables: &Tables, holdings: &Holdings, names: &Names, name: &str) -> Build {
    let record = names.current(tables, holdings, name);
    let orphan = tables
        .services_with_newest_image(name)
        .filter_map(|service| build_of(service, name))
        .filter(|build| is_orphan(tables, holdings, &build.id))
        .max_by_key(|build| build.tagged_at_nanos);
    let builds = orphan.clone().into_iter().chain(newest_build(&record).map(describe));
    let found = match builds.max_by_key(|build| build.tagged_at_nanos) {
        // What services have run is better than nothing. A build that nobody has deployed is not.
        Some(lost) if holdings.on_live_nodes(tables, &lost.id).next().is_none() => {
            Build { lost_at_nanos: lost.tagged_at_nanos, ..orphan.unwrap_or(lost) }
        }
        other => other.unwrap_or_default(),
    };
    let passed_over = record.namings.iter().filter(|it| it.is_passed_over && !it.is_removed);
    let passed_over = passed_over
        .filter(|naming| naming.image_id != found.id)
        .filter_map(|naming| hostname(tables.get::<Node>(&naming.node_id)?));
    Build {
        is_pulled: holdings.everywhere(name).any(|(_, image)| is_from_registry(image, name)),
        passed_over_managers: passed_over.collect(),
        namings: record.namings,
        ..found
    }
}

/// The newest build that a service has had under a name.
fn build_of(service: &Service, name: &str) -> Option<Build> {
    let all = named_images(service);
    let named = all.iter().find(|named| named.name == name)?;
    let build = named.build.clone()?;
    Some(Build {
        id: build.id,
        architecture: build.platform.unwrap_or_default().architecture,
        tagged_at_nanos: named.named_at_nanos,
        ..Build::default()
    })
}

/// Whether nodes have copies of a build, but its builder is away. If the builder is there, its names count.
fn is_orphan(tables: &Tables, holdings: &Holdings, id: &str) -> bool {
    let mut copies = holdings.on_live_nodes(tables, id).peekable();
    copies.peek().is_some() && copies.all(|(node, image)| image.is_fetched || !is_manager(node))
}

fn describe(naming: &Naming) -> Build {
    Build {
        id: naming.image_id.clone(),
        architecture: naming.architecture.clone(),
        tagged_at_nanos: naming.order,
        ..Build::default()
    }
}

fn hostname(node: &Node) -> Option<String> {
    Some(node.description.as_ref()?.hostname.clone())
}
