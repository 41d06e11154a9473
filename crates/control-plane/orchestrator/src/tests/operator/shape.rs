//! The service of a run, and the settings of its cluster.

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;
use swarm_proto::v1::restart_policy::RestartCondition;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::update_config::{FailureAction, UpdateOrder};
use swarm_proto::v1::{
    GlobalJob, GlobalService, Node, NodeRole, ReplicatedJob, ReplicatedService, RestartPolicy,
    Service, UpdateConfig,
};

use super::SERVICE;
use crate::tests::properties::NODES;
use crate::tests::world::World;

/// The value of `--mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

/// The flags of `docker service create`, and how the cluster behaves.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shape {
    pub(super) kind: Kind,
    replicas: u64,
    pub(super) max_per_node: u64,
    pub(super) order: UpdateOrder,
    pub(super) parallelism: u64,
    pub(super) failure_action: FailureAction,
    pub(super) restart: RestartCondition,
    pub(super) max_attempts: u64,
    /// How long a container takes to stop.
    stop_seconds: u64,
    history_limit: i64,
    /// False for stock engines, whose tasks don't wait for the image of their successors.
    pub(super) shares_images: bool,
}

pub(super) fn shapes() -> impl Strategy<Value = Shape> {
    use FailureAction::{Continue, Pause, Rollback};
    use Kind::{Global, GlobalJob, Replicated, ReplicatedJob};
    let kinds = vec![Replicated, Replicated, Replicated, Global, ReplicatedJob, GlobalJob];
    let size = (select(kinds), 1..7_u64, select(vec![0, 0, 1, 2]));
    let orders = vec![UpdateOrder::StopFirst, UpdateOrder::StartFirst];
    let update =
        (select(orders), select(vec![1, 1, 2, 4, 0]), select(vec![Pause, Rollback, Continue]));
    let conditions =
        vec![RestartCondition::Any, RestartCondition::OnFailure, RestartCondition::None];
    let restarts = (select(conditions), 0..3_u64);
    let cluster = (select(vec![0, 2, 70]), select(vec![5, 1, 0]), any::<bool>());
    (size, update, restarts, cluster).prop_map(|(size, update, restarts, cluster)| {
        let (kind, replicas, max_per_node) = size;
        let (order, parallelism, failure_action) = update;
        let (restart, max_attempts) = restarts;
        let (stop_seconds, history_limit, shares_images) = cluster;
        Shape {
            kind,
            replicas,
            max_per_node: if kind == Replicated { max_per_node } else { 0 },
            order,
            parallelism,
            failure_action,
            restart,
            max_attempts,
            stop_seconds,
            history_limit,
            shares_images,
        }
    })
}

impl Shape {
    pub(super) fn is_job(self) -> bool {
        matches!(self.kind, Kind::ReplicatedJob | Kind::GlobalJob)
    }

    pub(super) fn is_global(self) -> bool {
        matches!(self.kind, Kind::Global | Kind::GlobalJob)
    }

    /// A cluster in which the service has just been created.
    pub(super) fn world(self) -> World {
        let nodes = NODES.len();
        let mut world =
            if self.shares_images { World::sharing_images(nodes) } else { World::new(nodes) };
        // The operator's commands go to this node.
        world.change::<Node>(NODES[0], |node| node.set_role(NodeRole::Manager));
        world.stop_time = Duration::from_secs(self.stop_seconds);
        world.limit_history(self.history_limit);
        world.service(SERVICE, self.mode());
        world.change::<Service>(SERVICE, |service| {
            let spec = service.spec.get_or_insert_default();
            let config = UpdateConfig {
                parallelism: self.parallelism,
                order: self.order.into(),
                failure_action: self.failure_action.into(),
                ..UpdateConfig::default()
            };
            spec.update = Some(config);
            spec.rollback = Some(config);
            let task = spec.task.get_or_insert_default();
            task.placement.get_or_insert_default().max_replicas = self.max_per_node;
            task.restart = Some(RestartPolicy {
                condition: self.restart.into(),
                max_attempts: self.max_attempts,
                ..RestartPolicy::default()
            });
        });
        world.plan();
        world
    }

    fn mode(self) -> Mode {
        let replicas = self.replicas;
        match self.kind {
            Kind::Replicated => Mode::Replicated(ReplicatedService { replicas }),
            Kind::Global => Mode::Global(GlobalService {}),
            Kind::ReplicatedJob => Mode::ReplicatedJob(ReplicatedJob {
                max_concurrent: 2,
                total_completions: replicas,
            }),
            Kind::GlobalJob => Mode::GlobalJob(GlobalJob {}),
        }
    }
}
