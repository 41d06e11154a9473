//! What each node must keep, must copy, and may remove.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use swarm_docker_values::digest::Digest;
use swarm_docker_values::reference::Reference;
use swarm_proto::id::{ImageId, NodeId};
use swarm_proto::images::{Duties, StoredImage};
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_status::UpdateState;
use swarm_proto::v1::{ImageRequest, Node, Service};
use swarm_slot_copies::leader::standby;
use swarm_store::Tables;

use crate::holdings::{Holdings, is_manager, keys, live_node};
use crate::releases::ReleasedImages;
use crate::want::Wanted;

/// The copies of an image that no registry has: enough to survive the loss of one node.
const COPIES_MIN: usize = 2;
/// A worker gets a spare copy only after this time, since tasks usually make the copies that are needed.
const WORKER_DELAY: Duration = Duration::from_secs(1);
/// One more node is asked for a spare copy whenever this time passes without one being made.
const SPARE_PATIENCE: Duration = Duration::from_secs(30);

/// The spare copies that are being made.
#[derive(Debug, Default)]
pub(crate) struct Spares {
    /// Since when each image has had too few copies.
    shortages: BTreeMap<ImageId, Instant>,
    /// The IDs of nodes, each with the ID of an image.
    assigned: BTreeSet<(NodeId, ImageId)>,
}

/// Some images, by the IDs of builds and by names.
#[derive(Default)]
struct Named {
    local_ids: BTreeSet<String>,
    references: BTreeSet<String>,
}

impl Spares {
    pub(crate) fn is_assigned(&self, node_id: &str, image_id: &str) -> bool {
        self.assigned.contains(&(node_id.into(), image_id.into()))
    }

    pub(crate) fn has_shortage(&self) -> bool {
        !self.shortages.is_empty()
    }

    /// The duties of all nodes, by their IDs. `fetchers` returns the nodes that are fetching an image.
    pub(crate) fn duties(
        &mut self,
        tables: &Tables,
        holdings: &Holdings,
        released: &ReleasedImages,
        fetchers: impl Fn(&Wanted) -> BTreeSet<NodeId>,
        now: Instant,
    ) -> BTreeMap<NodeId, Duties> {
        let mut named = Named::of_services(tables);
        named.add_requests(released.running());
        let mut for_rollbacks = Named::default();
        for_rollbacks.add_requests(released.all(tables));
        let nodes: Vec<&Node> =
            holdings.nodes().filter_map(|(id, _)| live_node(tables, id)).collect();
        let earlier = std::mem::take(self).shortages;
        for id in &named.local_ids {
            let since = earlier.get(id).copied().unwrap_or(now);
            let wanted = Wanted::Local(id.clone());
            let holders = holdings.holders(tables, &wanted);
            let copies = Copies {
                all: holders.len(),
                on_managers: holders.values().filter(|it| it.is_trusted).count(),
            };
            if copies.all == 0 || copies.on_managers >= COPIES_MIN {
                continue;
            }
            let others = nodes.iter().copied().filter(|node| !holders.contains_key(&node.id));
            let others: Vec<&Node> =
                others.filter(|node| is_manager(node) || copies.all < COPIES_MIN).collect();
            if others.is_empty() {
                continue;
            }
            self.shortages.insert(id.clone().into(), since);
            for node in choose(id, others, copies, &fetchers(&wanted), now.duration_since(since)) {
                self.assigned.insert((node.node_id(), id.clone().into()));
            }
        }

        let mut all: BTreeMap<NodeId, Duties> = BTreeMap::new();
        let standby_images = standby::images_by_node(tables);
        for (node_id, images) in holdings.nodes() {
            let mut for_standbys = Named::default();
            for_standbys.add_requests(standby_images.get(node_id.as_str()).into_iter().flatten());
            let duties = all.entry(node_id.clone()).or_default();
            for image in images {
                if named.local_ids.contains(&image.id) || for_standbys.contains(image) {
                    duties.kept_ids.push(image.id.clone());
                    continue;
                }
                // A release's build is safe from prunes, but gets no spare copies.
                if for_rollbacks.local_ids.contains(&image.id) {
                    duties.kept_ids.push(image.id.clone());
                }
                if !(image.is_fetched || image.is_surplus) || named.contains(image) {
                    continue;
                }
                if for_rollbacks.contains(image) {
                    duties.rollback_ids.push(image.id.clone());
                } else {
                    duties.unnamed_ids.push(image.id.clone());
                }
            }
        }
        for (node_id, image_id) in &self.assigned {
            all.entry(node_id.clone()).or_default().kept_ids.push(image_id.to_string());
        }
        all.values_mut().for_each(|duties| duties.kept_ids.sort());
        all
    }
}

#[derive(Clone, Copy)]
struct Copies {
    all: usize,
    on_managers: usize,
}

/// The nodes that should fetch a spare copy, among those without one.
fn choose<'a>(
    image_id: &str,
    mut nodes: Vec<&'a Node>,
    copies: Copies,
    fetchers: &BTreeSet<NodeId>,
    shortage: Duration,
) -> Vec<&'a Node> {
    // The digest spreads the copies of different images, and is the same for every leader.
    nodes.sort_by_cached_key(|node| {
        let is_drained = node.availability() == Availability::Drain;
        let lot = Digest::of(format!("{image_id}{}", node.id).as_bytes());
        (!is_manager(node), !fetchers.contains(&node.id), is_drained, lot)
    });
    // Copies on managers don't depend on a worker's word, so they are made even if workers have the image.
    let managers = nodes.iter().filter(|node| is_manager(node)).count();
    let for_managers = managers.min(COPIES_MIN - copies.on_managers);
    let mut count = for_managers.max(COPIES_MIN.saturating_sub(copies.all));
    if fetchers.is_empty() {
        let periods = shortage.as_secs() / SPARE_PATIENCE.as_secs();
        count = count.saturating_add(usize::try_from(periods).unwrap_or(usize::MAX));
    }
    nodes.truncate(count);
    nodes.retain(|node| is_manager(node) || shortage >= WORKER_DELAY);
    nodes
}

fn is_unsettled(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state());
    // An update that has just been accepted has no status yet.
    service.previous_spec.is_some()
        && !matches!(state, Some(UpdateState::Completed | UpdateState::RollbackCompleted))
}

impl Named {
    /// What the current and previous specifications of all services name, and the tasks of unfinished updates.
    fn of_services(tables: &Tables) -> Self {
        let mut named = Self::default();
        let mut images = BTreeSet::new();
        let specs = tables.iter::<Service>().flat_map(|it| it.spec.iter().chain(&it.previous_spec));
        // After two failed updates, only the remaining tasks have the version that works.
        let unsettled = tables.iter::<Service>().filter(|service| is_unsettled(service));
        let tasks = unsettled.flat_map(|service| tables.tasks_by_service(&service.id));
        let of_tasks = tasks.filter(|task| !task.has_ended()).filter_map(|task| task.runtime());
        for runtime in specs.filter_map(|spec| spec.task.as_ref()?.runtime.as_ref()).chain(of_tasks)
        {
            let Runtime::Container(container) = runtime else { continue };
            images.insert(&container.image);
            named.local_ids.extend(container.local_image.as_ref().map(|local| local.id.clone()));
        }
        named.add_names(images);
        named
    }

    fn add_requests<'a>(&mut self, requests: impl Iterator<Item = &'a ImageRequest>) {
        let mut images = BTreeSet::new();
        for request in requests {
            match &request.local_image {
                Some(build) => self.local_ids.insert(build.id.clone()),
                None => images.insert(&request.reference),
            };
        }
        self.add_names(images);
    }

    /// Many services share an image, so each name is parsed once. It may also be an ID.
    fn add_names(&mut self, images: BTreeSet<&String>) {
        for image in images {
            self.references.extend(Reference::parse(image).ok().map(|reference| reference.key()));
            self.references.insert(image.clone());
        }
    }

    fn contains(&self, image: &StoredImage) -> bool {
        self.local_ids.contains(&image.id) || keys(image).any(|key| self.references.contains(key))
    }
}
