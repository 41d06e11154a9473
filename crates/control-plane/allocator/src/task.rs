//! The allocation of a task: a copy of each of its networks, an address in each overlay network, and a copy of its
//! service's endpoint. A task gets all of them or none.
//!
//! Mirrors the tasks' part of SwarmKit's `manager/allocator/network.go`.

use std::time::SystemTime;

use swarm_proto::ReasonKind;
use swarm_proto::SharedMessage;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{
    Endpoint, Network, NetworkAttachment, NetworkAttachmentConfig, Service, Task, TaskState,
    TaskStatus,
};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::endpoints::{fixed_address, loopback};

use crate::allocator::Allocator;
use crate::attachment::{self, deprecated_networks};
use crate::holdings::{self, is_finished};
use crate::waiting::{Cause, Obstacle, Waiter};

const ALLOCATED: &str = "pending task scheduling";
const ATTACHED: &str = "allocator assigned attachment to node";

impl Allocator {
    /// The task with its allocations, or with the reason why it waits; `None` if it has that reason already.
    pub(crate) fn allocate_task(
        &mut self,
        now: SystemTime,
        tables: &Tables,
        task: &Task,
        endpoint: Option<&Endpoint>,
    ) -> Option<Task> {
        let status = task.status.clone().unwrap_or_default();
        let status = TaskStatus { timestamp: Some(from_system_time(now)), ..status };
        let networks = match self.attach(tables, task, endpoint) {
            Ok(networks) => networks,
            Err(Obstacle { cause, reason }) => {
                // A reason fails the request for an attachment, so it has none while an address is about to be free.
                let (is_brief, kind) = match &cause {
                    Cause::Address(id) => (
                        is_attachment(task) && self.addresses.will_have_one(id),
                        ReasonKind::NoAddress,
                    ),
                    _ => (false, ReasonKind::Other),
                };
                self.waiting.insert(Waiter::Task(task.task_id()), cause);
                return (!is_brief && status.err != reason).then(|| Task {
                    status: Some(status.with_error(kind, reason)),
                    ..task.clone()
                });
            }
        };
        // An attached container is on its node already, even if the node is drained.
        let (state, message) = if is_attachment(task) {
            (TaskState::Assigned, ATTACHED.to_owned())
        } else {
            (TaskState::Pending, ALLOCATED.to_owned())
        };
        Some(Task {
            networks,
            endpoint: endpoint.or(task.endpoint.as_ref()).cloned(),
            status: Some(TaskStatus {
                state: state as i32,
                message,
                err: String::new(),
                reason: None,
                ..status
            }),
            ..task.clone()
        })
    }

    fn attach(
        &mut self,
        tables: &Tables,
        task: &Task,
        endpoint: Option<&Endpoint>,
    ) -> Result<Vec<NetworkAttachment>, Obstacle> {
        if let Some(reason) = self.incomplete.get(&task.service_id) {
            return Err(Obstacle::new(Cause::Service(task.service_id.clone()), reason.clone()));
        }
        let spec = endpoint.and_then(|endpoint| endpoint.spec.as_ref());
        let is_published = attachment::needs_ingress(spec) || loopback::is_used_by(task);
        let ingress = self.ingress.as_deref();
        let mut obstacle = None;
        let found = attachment::resolve(
            tables,
            ingress,
            is_published,
            configs(tables, task),
            &mut obstacle,
        );
        obstacle.map_or(Ok(()), Err)?;
        for (network, config) in found.iter().filter(|(network, _)| network.is_overlay()) {
            if fixed(tables, task, network, *config)?.is_none() {
                self.addresses.check(network, requested_address(*config)?)?;
            }
        }
        let attach = |(network, config): attachment::Attachment<'_>| {
            let address = if !network.is_overlay() {
                None
            } else if let Some(address) = fixed(tables, task, network, config)? {
                Some(address)
            } else {
                Some(self.addresses.take(network, requested_address(config)?)?)
            };
            let config = config.cloned().unwrap_or_default();
            Ok(NetworkAttachment {
                network: Some(shared(tables, network)),
                addresses: address.into_iter().collect(),
                aliases: config.aliases,
                driver_attachment_opts: config.driver_attachment_opts,
            })
        };
        found.into_iter().map(attach).collect()
    }
}

/// A network for an attachment. It shares the memory of the stored one.
pub(crate) fn shared(tables: &Tables, network: &Network) -> SharedMessage<Network> {
    tables.get::<Network>(&network.id).map_or_else(|| network.clone().into(), SharedMessage::of)
}

/// Whether a task waits for the allocator: it is new and still wanted.
pub(crate) fn is_waiting(task: &Task) -> bool {
    task.state() == TaskState::New && !is_finished(task)
}

/// Whether a task stays although its ports have other numbers than its service's. That happens when an update removes an
/// open port, and the rollback gets a new number for it.
pub(crate) fn has_stale_ports(task: &Task, endpoint: &Endpoint) -> bool {
    let is_stale = |own: &Endpoint| own.spec == endpoint.spec && own.ports != endpoint.ports;
    !is_finished(task) && task.endpoint.as_ref().is_some_and(is_stale)
}

fn is_attachment(task: &Task) -> bool {
    let runtime = task.runtime();
    matches!(runtime, Some(Runtime::Attachment(_)))
}

fn configs<'a>(tables: &'a Tables, task: &'a Task) -> &'a [NetworkAttachmentConfig] {
    if let Some(spec) = task.spec.as_ref().filter(|spec| !spec.networks.is_empty()) {
        return &spec.networks;
    }
    let service = tables.get::<Service>(&task.service_id);
    service.and_then(|service| service.spec.as_ref()).map_or(&[], deprecated_networks)
}

/// The address that the task's service holds for it, with its prefix length.
fn fixed(
    tables: &Tables,
    task: &Task,
    network: &Network,
    config: Option<&NetworkAttachmentConfig>,
) -> Result<Option<String>, Obstacle> {
    let Some(address) = config.and_then(fixed_address::of) else { return Ok(None) };
    let Some(service) = tables.get::<Service>(&task.service_id) else { return Ok(None) };
    let checked = crate::fixed_address::check(tables, network, address, service.name());
    checked.map(|it| Some(it.to_string())).map_err(|reason| Obstacle::new(Cause::Request, reason))
}

fn requested_address(config: Option<&NetworkAttachmentConfig>) -> Result<Option<u32>, Obstacle> {
    let refuse = |reason| Obstacle::new(Cause::Request, reason);
    let mut requested = None;
    for text in config.iter().flat_map(|config| &config.addresses).filter(|it| !it.is_empty()) {
        let address = holdings::parse(text).ok_or_else(|| if text.contains(':') {refuse(format!(
                "cannot give the address {text}: in an overlay network, the IPv6 address follows from the IPv4 address"
            ))
} else {refuse(format!("invalid address {text:?}"))
})?;
        if requested.replace(address).is_some() {
            return Err(refuse("a container has only one IPv4 address in a network".to_owned()));
        }
    }
    Ok(requested)
}
