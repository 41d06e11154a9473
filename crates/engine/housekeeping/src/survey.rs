//! Finds what takes the room on the disk.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use swarm_blocking::aside;
use swarm_engine::{ContainerStorage, Engine};
use swarm_files::footprint::Footprint;
use swarm_files::space::Space;
use swarm_image::{Digest, Listed, Reference};
use swarm_proto::v1::DiskConsumer;
use swarm_proto::v1::disk_consumer::Kind;
use tokio::sync::oneshot;

/// A report names so many consumers of each kind, if they have at least this fraction of what is in use.
const NAMED_OF_A_KIND_MAX: usize = 3;
const NAMED_DIVISOR: u64 = 100;

/// The consumers that take long to measure, which are all but the logs.
#[derive(Clone)]
pub(crate) struct Survey(Vec<DiskConsumer>);

/// A consumer that is not measured yet.
struct Candidate {
    consumer: DiskConsumer,
    paths: Vec<PathBuf>,
}

impl Survey {
    /// Walks the data root on a thread of its own, for which a daemon that ends does not wait.
    pub(crate) async fn take(engine: &Engine) -> Option<Self> {
        let (sender, survey) = oneshot::channel();
        let engine = engine.clone();
        let thread = std::thread::Builder::new().name("disk-survey".to_owned());
        thread.spawn(move || sender.send(Self::walk(&engine)).is_ok()).ok()?;
        survey.await.ok()
    }

    fn walk(engine: &Engine) -> Self {
        let root = &engine.config().data_root;
        let space = Space::at(root).unwrap_or_default();
        let containers = engine.container_storage();
        // The state of the swarm is not named, since nobody should delete it.
        let state =
            Candidate { consumer: DiskConsumer::default(), paths: vec![root.join("swarm")] };
        let unlisted = measure(engine, containers.iter().map(log).chain([state]));
        let candidates = containers.iter().map(changes).chain(volumes(engine, &containers));
        let mut consumers = measure(
            engine,
            candidates.chain(images(engine, &containers)).chain([build_cache(engine)]),
        );
        let known = || consumers.iter().chain(&unlisted);
        let device = device(engine);
        let real_root = root.canonicalize().unwrap_or_else(|_| root.clone());
        let mount_point = real_root.ancestors().take_while(|path| device_of(path) == device).last();
        let other = DiskConsumer {
            bytes: space.used_bytes.saturating_sub(known().map(|consumer| consumer.bytes).sum()),
            inodes: space.used_inodes.saturating_sub(known().map(|consumer| consumer.inodes).sum()),
            ..consumer(Kind::Other, "", mount_point.unwrap_or(root))
        };
        consumers.push(other);
        Self(consumers)
    }
}

/// The largest consumers of a survey, and the largest logs as they are now.
pub(crate) fn largest(
    engine: &Engine,
    survey: Option<Survey>,
    space: Space,
    by_inodes: bool,
) -> Vec<DiskConsumer> {
    let mut all = aside(|| measure(engine, engine.container_storage().iter().map(log)));
    all.extend(survey.into_iter().flat_map(|survey| survey.0));
    let size = |consumer: &DiskConsumer| if by_inodes { consumer.inodes } else { consumer.bytes };
    let least = if by_inodes { space.used_inodes } else { space.used_bytes } / NAMED_DIVISOR;
    all.sort_by_key(|consumer| Reverse(size(consumer)));
    let mut counts = BTreeMap::<Kind, usize>::new();
    all.retain(|consumer| {
        let count = counts.entry(consumer.kind()).or_default();
        *count += 1;
        *count <= NAMED_OF_A_KIND_MAX && size(consumer) > least
    });
    all
}

/// The device that has the data root.
pub(crate) fn device(engine: &Engine) -> u64 {
    device_of(&engine.config().data_root)
}

fn device_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |status| status.dev())
}

fn measure(engine: &Engine, candidates: impl Iterator<Item = Candidate>) -> Vec<DiskConsumer> {
    let device = device(engine);
    let measured = candidates.map(|Candidate { consumer, paths }| {
        let Footprint { bytes, inodes } = Footprint::measure(&paths, device, u64::MAX);
        DiskConsumer { bytes, inodes, ..consumer }
    });
    measured.collect()
}

fn consumer(kind: Kind, name: &str, path: &Path) -> DiskConsumer {
    DiskConsumer {
        kind: kind.into(),
        name: name.to_owned(),
        path: path.display().to_string(),
        ..DiskConsumer::default()
    }
}

fn of_container(kind: Kind, container: &ContainerStorage, path: &Path) -> DiskConsumer {
    DiskConsumer {
        service: container.service.clone().unwrap_or_default(),
        is_in_use: container.is_running,
        ..consumer(kind, &container.name, path)
    }
}

fn log(container: &ContainerStorage) -> Candidate {
    let consumer = DiskConsumer {
        is_unbounded: container.is_log_unbounded,
        ..of_container(Kind::Log, container, &container.log)
    };
    Candidate { consumer, paths: vec![container.directory.clone()] }
}

fn changes(container: &ContainerStorage) -> Candidate {
    Candidate {
        consumer: of_container(Kind::Container, container, &container.changes),
        paths: vec![container.changes.clone()],
    }
}

fn volumes(engine: &Engine, containers: &[ContainerStorage]) -> impl Iterator<Item = Candidate> {
    engine.volumes().local().directories().into_iter().map(move |(name, path)| {
        let mut users =
            containers.iter().filter(|container| container.volumes.contains(&name)).peekable();
        let consumer = DiskConsumer {
            is_in_use: users.peek().is_some(),
            service: users.find_map(|user| user.service.clone()).unwrap_or_default(),
            ..consumer(Kind::Volume, &name, &path)
        };
        Candidate { consumer, paths: vec![path] }
    })
}

/// One candidate for each repository. A layer counts for the first image that has it, and base images come first.
fn images(engine: &Engine, containers: &[ContainerStorage]) -> Vec<Candidate> {
    let store = engine.images();
    let layers_of =
        |image: &Listed| store.resolve(image.id.as_str()).map_or_default(|it| it.chain_ids());
    let mut all: Vec<(Vec<Digest>, Listed)> =
        store.inventory().into_iter().map(|image| (layers_of(&image), image)).collect();
    all.sort_by_key(|(layers, _)| layers.len());
    let mut counted = BTreeSet::new();
    let mut newest_in_use = BTreeMap::new();
    let mut groups = BTreeMap::new();
    for (layers, image) in all {
        let mut users = containers
            .iter()
            .filter(|container| container.image_id == image.id.as_str())
            .peekable();
        let is_in_use = image.is_kept || users.peek().is_some();
        let service = users.find_map(|user| user.service.clone());
        let name = image.names.first().and_then(|name| Reference::parse(name).ok());
        let name = name.map_or_default(|name| name.familiar_name());
        // The builds that come from a manager have no names, so their services tell them apart.
        let key = (name.clone(), service.clone().filter(|_| name.is_empty()));
        let newest = newest_in_use.entry(key.clone()).or_default();
        let is_first = !groups.contains_key(&key);
        let Candidate { consumer, paths } = groups.entry(key).or_insert_with(|| Candidate {
            consumer: DiskConsumer { is_in_use, ..consumer(Kind::Images, &name, Path::new("")) },
            paths: Vec::new(),
        });
        consumer.is_in_use &= is_in_use;
        consumer.is_unbounded |= !is_first && image.is_build && store.builds_kept().is_none();
        if let Some(service) = service.filter(|_| image.tagged_at_nanos >= *newest) {
            consumer.service = service;
            *newest = image.tagged_at_nanos;
        }
        let own = layers.into_iter().filter(|layer| counted.insert(layer.clone()));
        paths.extend(own.map(|layer| store.layer_directory(&layer)));
    }
    groups.into_values().collect()
}

fn build_cache(engine: &Engine) -> Candidate {
    let store = engine.images();
    let of_images = store.layers_of_images();
    let layers = store.pinned_layers().into_iter().filter(|layer| !of_images.contains(layer));
    let directory = engine.config().builder_directory();
    let consumer = consumer(Kind::BuildCache, "", &directory);
    Candidate {
        consumer,
        paths: layers.map(|layer| store.layer_directory(&layer)).chain([directory]).collect(),
    }
}
