//! Which build a name stands for: the one that got the name last, on any manager.
//!
//! Copies of a build have no name, and a lost manager can't be asked. So the leader remembers what lost managers had,
//! and what services have run under each name.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarm_docker_values::reference::{AnyReference, Reference};
use swarm_proto::id::NodeId;
use swarm_proto::images::{Build, StoredImage};
use swarm_proto::v1::{Node, Service};
use swarm_store::Tables;

use crate::holdings::{Holdings, is_manager, live_node};
use crate::named::named_images;

/// The names that no inventory has now.
#[derive(Debug, Default)]
pub(crate) struct Builds {
    /// The last inventories of the managers that no longer follow, by their IDs.
    departed: BTreeMap<NodeId, Vec<Arc<StoredImage>>>,
    /// By their names, the builds of services whose builder is away. They outlast `docker stack rm`.
    orphans: BTreeMap<String, Build>,
}

impl Builds {
    pub(crate) fn note_departure(&mut self, node_id: &str, images: Vec<Arc<StoredImage>>) {
        self.departed.insert(node_id.into(), images);
    }

    pub(crate) fn note_return(&mut self, node_id: &str) {
        self.departed.remove(node_id);
    }

    /// Learns the builds of services, and forgets what is of no more use.
    pub(crate) fn update(&mut self, tables: &Tables, holdings: &Holdings) {
        self.departed.retain(|id, _| tables.get::<Node>(id).is_some_and(|node| is_manager(node)));
        for service in tables.iter::<Service>() {
            for named in named_images(service).iter() {
                let Some(local) = &named.build else { continue };
                let is_newest = |known: &Build| known.tagged_at_nanos < named.named_at_nanos;
                if self.orphans.get(&named.name).is_none_or(is_newest) {
                    let build = Build {
                        id: local.id.clone(),
                        architecture: local.platform.clone().unwrap_or_default().architecture,
                        tagged_at_nanos: named.named_at_nanos,
                        ..Build::default()
                    };
                    self.orphans.insert(named.name.clone(), build);
                }
            }
        }
        self.orphans.retain(|_, build| is_orphan(tables, holdings, &build.id));
    }

    /// The answer to `FindBuild`.
    pub(crate) fn find(&self, tables: &Tables, holdings: &Holdings, reference: &str) -> Build {
        let found = match AnyReference::parse(reference) {
            Ok(AnyReference::Named(name)) => self.newest(tables, holdings, &name),
            Ok(AnyReference::Id(id)) => {
                let mut copies = holdings.on_live_nodes(tables, id.as_str());
                let copy = copies.find(|(node, _)| is_manager(node));
                copy.map(|(_, image)| describe(image, image.tagged_at_nanos)).unwrap_or_default()
            }
            Err(_) => Build::default(),
        };
        let hostnames = silent_managers(tables, holdings)
            .filter_map(|node| Some(node.description.as_ref()?.hostname.clone()));
        Build { silent_managers: hostnames.collect(), ..found }
    }

    fn newest(&self, tables: &Tables, holdings: &Holdings, name: &Reference) -> Build {
        let key = name.key();
        let is_held = |build: &Build| holdings.on_live_nodes(tables, &build.id).next().is_some();
        let orphan = self.orphans.get(&key).filter(|build| is_held(build));
        let reported = holdings.everywhere(&key).filter_map(|(node_id, image)| {
            tables.get::<Node>(node_id).filter(|node| is_manager(node)).map(|_| image)
        });
        let departed = self.departed.iter().filter(|(node_id, _)| {
            // The next update drops the inventories of workers.
            tables.get::<Node>(node_id).is_some_and(|node| is_manager(node))
        });
        let images = reported.chain(departed.flat_map(|(_, images)| images).map(Arc::as_ref));
        let builds = images.filter_map(|image| build_named(image, name, &key));
        let newest = orphan.cloned().into_iter().chain(builds).max_by_key(|it| it.tagged_at_nanos);
        let found = match newest {
            // What services have run is better than nothing. A build that nobody has deployed is not.
            Some(lost) if !is_held(&lost) => {
                let lost_at_nanos = lost.tagged_at_nanos;
                Build { lost_at_nanos, ..orphan.cloned().unwrap_or(lost) }
            }
            other => other.unwrap_or_default(),
        };
        let is_pulled = holdings.everywhere(&key).any(|(_, image)| is_from_registry(image, name));
        Build { is_pulled, ..found }
    }
}

/// The managers that should report their images, but are down or don't follow this leader.
pub(crate) fn silent_managers<'a>(
    tables: &'a Tables,
    holdings: &'a Holdings,
) -> impl Iterator<Item = &'a Node> {
    let reports = |node: &Node| {
        let policy = node.task_policy();
        is_manager(node) && policy.is_some_and(|policy| policy.shares_images)
    };
    let is_heard = |id: &str| holdings.has_node(id) && live_node(tables, id).is_some();
    tables.iter::<Node>().map(|node| &**node).filter(move |it| reports(it) && !is_heard(&it.id))
}

/// Whether nodes have copies of a build, but its builder is away. If the builder is there, its names count.
fn is_orphan(tables: &Tables, holdings: &Holdings, id: &str) -> bool {
    let mut copies = holdings.on_live_nodes(tables, id).peekable();
    copies.peek().is_some() && copies.all(|(node, image)| image.is_fetched || !is_manager(node))
}

/// The image as a build, if a user has given it the name, and it has not come from the name's registry.
fn build_named(image: &StoredImage, name: &Reference, key: &str) -> Option<Build> {
    let own = image.names.iter().find(|it| it.reference == key)?;
    // Older nodes only tell when the image last got any name.
    let at = if own.tagged_at_nanos == 0 { image.tagged_at_nanos } else { own.tagged_at_nanos };
    (!image.is_fetched && !is_from_registry(image, name)).then(|| describe(image, at))
}

fn is_from_registry(image: &StoredImage, name: &Reference) -> bool {
    let digest_prefix = format!("{}@", name.name_only());
    image.names.iter().any(|it| it.reference.starts_with(&digest_prefix))
}

fn describe(image: &StoredImage, tagged_at_nanos: u64) -> Build {
    Build {
        id: image.id.clone(),
        architecture: image.architecture.clone(),
        tagged_at_nanos,
        ..Build::default()
    }
}
