//! The operator's `docker` command and its manager: sends requests to the real Control service.

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use swarm_ca::{Identity, Role};
use swarm_manager::Control;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::update_service_request::Rollback;
use swarm_proto::v1::{
    ContainerSpec, ImageLookup, LocalImage, Service, ServiceSpec, UpdateServiceRequest, Version,
    image_lookup,
};
use swarm_store::{ImmediateProposer, Object as _};

use super::SERVICE;
use super::command::Quality;
use crate::tests::properties::NODES;
use crate::tests::world::{CRASHING, World};

/// The name of all images of the service.
const NAME: &str = "registry.test/shop:live";
pub(super) const CLUSTER: &str = "cluster";

thread_local! {
    /// The time of the world, since a store takes a plain function as its clock.
    pub(super) static NOW: Cell<SystemTime> = const { Cell::new(SystemTime::UNIX_EPOCH) };
}

/// The images that were made so far, and the means to deploy them.
pub(super) struct Client {
    runtime: tokio::runtime::Runtime,
    /// The builds on the managers, the oldest first.
    builds: Vec<LocalImage>,
    images_made: u64,
}

impl Client {
    /// A client whose managers have one old build of the name.
    pub(super) fn new(world: &mut World) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let mut client =
            Self { runtime: runtime.expect("a runtime"), builds: Vec::new(), images_made: 0 };
        client.build(world, Quality::Good);
        client
    }

    /// Builds an image on a manager, and returns its ID.
    pub(super) fn build(&mut self, world: &mut World, quality: Quality) -> String {
        let id = self.new_digest(world, quality);
        let since_1970 = world.now.duration_since(SystemTime::UNIX_EPOCH).expect("a later time");
        let tagged_at_nanos = u64::try_from(since_1970.as_nanos()).expect("an early time");
        self.builds.push(LocalImage { id: id.clone(), tagged_at_nanos, ..LocalImage::default() });
        id
    }

    /// Pushes an image from another machine, and deploys it. Returns its digest.
    pub(super) fn release(&mut self, world: &mut World, quality: Quality) -> String {
        let digest = self.new_digest(world, quality);
        self.update(world, |spec| container(spec).image = format!("{NAME}@{digest}"));
        digest
    }

    /// `docker service update --force --no-resolve-image --image NAME`, which deploys the newest build.
    pub(super) fn deploy_build(&self, world: &mut World) {
        self.update(world, |spec| {
            spec.task.get_or_insert_default().force_update += 1;
            container(spec).image = NAME.to_owned();
        });
    }

    /// `docker service update`. With every request that names no digest, the manager offers its newest build.
    pub(super) fn update(&self, world: &mut World, change: impl FnOnce(&mut ServiceSpec)) {
        let mut spec = current_spec(world);
        change(&mut spec);
        let container = container(&mut spec);
        container.local_image = self.builds.last().filter(|_| container.image == NAME).cloned();
        self.send(world, spec, Rollback::None);
    }

    pub(super) fn roll_back(&self, world: &mut World) {
        if service(world).previous_spec.is_some() {
            self.send(world, current_spec(world), Rollback::Previous);
        }
    }

    /// Deploys the same stack file again while the registry is down. The manager that is asked knows only the oldest
    /// build, and the service may have had later ones.
    pub(super) fn redeploy_in_doubt(&self, world: &mut World) {
        let offer = self.builds.first();
        let mut spec = current_spec(world);
        let container = container(&mut spec);
        if !container.image.starts_with(NAME) {
            return;
        }
        container.image = NAME.to_owned();
        container.local_image =
            offer.map(|offer| LocalImage { is_requested: true, ..offer.clone() });
        let mut lookup = ImageLookup { wants_digest: true, ..ImageLookup::default() };
        lookup.set_registry(image_lookup::Registry::Failed);
        container.image_lookup = Some(Box::new(lookup));
        self.send(world, spec, Rollback::None);
    }

    /// Makes an image, which takes a moment.
    fn new_digest(&mut self, world: &mut World, quality: Quality) -> String {
        world.skip(Duration::from_millis(1));
        self.images_made += 1;
        let prefix = if quality == Quality::Crashing { CRASHING } else { "sha256:600d" };
        format!("{prefix}{:060}", self.images_made)
    }

    /// Lets a Control service answer from a copy of the world's tables, and writes its result back.
    fn send(&self, world: &mut World, spec: ServiceSpec, rollback: Rollback) {
        NOW.set(world.now);
        let store = ImmediateProposer::store_with_clock(|| NOW.get());
        store.restore(world.tables.to_snapshot());
        let identity = Identity {
            node_id: NODES[0].into(),
            role: Role::Manager,
            organization: CLUSTER.into(),
        };
        let request = UpdateServiceRequest {
            service_id: SERVICE.to_owned(),
            service_version: Some(Version { index: service(world).version() }),
            spec: Some(spec),
            rollback: rollback.into(),
        };
        let answer = self.runtime.block_on(async {
            let control = Control::new(store, CLUSTER, None);
            ControlClient::new(control.local(identity)).update_service(request).await
        });
        let updated = answer.expect("a valid request").into_inner().service.expect("the service");
        world.change::<Service>(SERVICE, |service| {
            *service = Service { meta: service.meta.take(), ..updated }
        });
    }
}

fn service(world: &World) -> &Service {
    world.tables.get::<Service>(SERVICE).expect("the service is never removed")
}

fn current_spec(world: &World) -> ServiceSpec {
    service(world).spec.clone().unwrap_or_default()
}

fn container(spec: &mut ServiceSpec) -> &mut ContainerSpec {
    match &mut spec.task.get_or_insert_default().runtime {
        Some(Runtime::Container(container)) => container,
        _ => panic!("the service runs containers"),
    }
}
