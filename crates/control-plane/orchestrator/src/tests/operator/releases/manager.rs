//! The leading manager: the real services and the real `advance`, on a copy of the world's tables.

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use swarm_ca::{Identity, Role};
use swarm_manager::Control;
use swarm_orchestrator::release::{self, name_of};
use swarm_proto::Channel;
use swarm_proto::releases::releases_client::ReleasesClient;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{ImmediateProposer, Kind, Store, Transaction, Watch};

use super::nodes::Nodes;
use super::project::STACK;
use crate::tests::operator::client::{CLUSTER, NOW};
use crate::tests::properties::NODES;
use crate::tests::world::World;

pub(super) struct Manager {
    runtime: tokio::runtime::Runtime,
    store: Store,
    control: Control,
}

/// The real leader, with the reports of the model's nodes.
struct Leader<'a> {
    control: &'a Control,
    world: &'a World,
    nodes: &'a Nodes,
}

impl Manager {
    pub(super) fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let store = ImmediateProposer::store_with_clock(|| NOW.get());
        let control = Control::new(store.clone(), CLUSTER, None);
        Self { runtime: runtime.expect("a runtime"), store, control }
    }

    /// Sends requests to the service `Releases`.
    pub(super) fn releases<R>(
        &self,
        world: &mut World,
        send: impl AsyncFnOnce(&mut ReleasesClient<Channel>) -> R,
    ) -> R {
        let watch = self.load(world);
        let answer = self.runtime.block_on(async {
            send(&mut ReleasesClient::new(self.control.local_releases(identity()))).await
        });
        write_back(watch, world);
        answer
    }

    /// Sends requests to the service `Control`.
    pub(super) fn control<R>(
        &self,
        world: &mut World,
        send: impl AsyncFnOnce(&mut ControlClient<Channel>) -> R,
    ) -> R {
        let watch = self.load(world);
        let answer = self.runtime.block_on(async {
            send(&mut ControlClient::new(self.control.local(identity()))).await
        });
        write_back(watch, world);
        answer
    }

    /// Looks at a running release once. Returns whether that has changed anything.
    pub(super) fn advance(&self, world: &mut World, nodes: &Nodes, number: u64) -> bool {
        let watch = self.load(world);
        let leader = Leader { control: &self.control, world, nodes };
        let advanced = self.store.propose(|it| release::advance(it, &leader, STACK, number));
        advanced.expect("the store accepts a release's writes");
        write_back(watch, world)
    }

    fn load(&self, world: &World) -> Watch {
        NOW.set(world.now);
        self.store.restore(world.tables.to_snapshot());
        self.store.watch(&[Kind::Service, Kind::Secret, Kind::Resource, Kind::Network])
    }
}

impl release::Leader for Leader<'_> {
    fn report(&self, node_id: &str) -> Option<NodeReport> {
        self.nodes.report(self.world, node_id)
    }

    fn time_in_office(&self) -> Duration {
        self.world.now.duration_since(self.nodes.elected_at).unwrap_or_default()
    }

    fn put_service(
        &self,
        transaction: &mut Transaction<'_>,
        spec: ServiceSpec,
        rerun: release::Rerun,
    ) -> Result<Vec<String>, release::Refusal> {
        let name = name_of(&spec).to_owned();
        let is_new = transaction.by_name::<Service>(&name).is_none();
        let warnings = self.control.put_service(transaction, spec, rerun)?;
        if is_new {
            // The loops take services in the order of their IDs, so a random ID would keep a seed from repeating its run.
            let created = Service::clone(transaction.by_name(&name).expect("it was created"));
            let id = format!("{name}-{}", transaction.version());
            transaction.delete::<Service>(&created.id).expect("it was created");
            transaction.create(Service { id, ..created }).expect("its name is free");
        }
        Ok(warnings)
    }
}

/// Returns whether the store has committed anything.
fn write_back(mut watch: Watch, world: &mut World) -> bool {
    let mut has_changed = false;
    while let Poll::Ready(commit) = pin!(watch.next()).poll(&mut Context::from_waker(Waker::noop()))
    {
        world.follow(&commit);
        has_changed = true;
    }
    has_changed
}

fn identity() -> Identity {
    Identity { node_id: NODES[0].into(), role: Role::Manager, organization: CLUSTER.into() }
}
