//! Events of the cluster's objects, which managers publish along with those of their own engine.
//!
//! Mirrors moby's `daemon/events.go`: an update names the changed fields that have a simple value.

use std::collections::HashMap;
use std::time::SystemTime;

use bollard_stubs::models::{
    EventActor, EventMessage, EventMessageScopeEnum, EventMessageTypeEnum,
};
use prost::Message as _;
use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1;
use swarm_proto::v1::WatchActionKind;
use swarm_proto::v1::object::Object;
use swarm_proto::v1::service_spec::Mode;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::watch_message::Event;

/// The fields that may have changed, each with its old and its new value.
type Differences = Vec<(&'static str, Option<String>, Option<String>)>;

/// Converts an event to the format of `/events`; none for objects without events. `now` is the time of removals, since
/// the store keeps no time for those.
pub fn cluster_event(event: Event, now: SystemTime) -> Option<EventMessage> {
    let action = event.action();
    let old = event.old_object.and_then(|object| object.object);
    let (kind, id, meta, name, differences) = match event.object?.object? {
        Object::Node(node) => {
            let differences = match old {
                Some(Object::Node(old)) => node_differences(&old, &node),
                _ => Vec::new(),
            };
            let name = node_name(&node);
            (EventMessageTypeEnum::NODE, node.id, node.meta, name, differences)
        }
        Object::Service(service) => {
            let differences = match old {
                Some(Object::Service(old)) => service_differences(&old, &service),
                _ => Vec::new(),
            };
            let name = name(service.spec.and_then(|spec| spec.annotations));
            (EventMessageTypeEnum::SERVICE, service.id, service.meta, name, differences)
        }
        Object::Network(network) => {
            let name = name(network.spec.and_then(|spec| spec.annotations));
            (EventMessageTypeEnum::NETWORK, network.id, network.meta, name, Vec::new())
        }
        Object::Secret(secret) => {
            let name = name(secret.spec.and_then(|spec| spec.annotations));
            (EventMessageTypeEnum::SECRET, secret.id, secret.meta, name, Vec::new())
        }
        Object::Config(config) => {
            let name = name(config.spec.and_then(|spec| spec.annotations));
            (EventMessageTypeEnum::CONFIG, config.id, config.meta, name, Vec::new())
        }
        Object::Resource(resource) => return empty_volume_event(resource),
        _ => return None,
    };
    let (action, time) = match action {
        WatchActionKind::WatchActionCreate => ("create", meta.and_then(|meta| meta.created_at)),
        WatchActionKind::WatchActionUpdate => ("update", meta.and_then(|meta| meta.updated_at)),
        WatchActionKind::WatchActionRemove => ("remove", None),
        WatchActionKind::WatchActionUnknown => return None,
    };
    let time = time.unwrap_or_else(|| from_system_time(now));
    let mut attributes = HashMap::from([("name".to_owned(), name)]);
    for (key, old, new) in differences.into_iter().filter(|(_, old, new)| old != new) {
        attributes.extend(old.map(|old| (format!("{key}.old"), old)));
        attributes.extend(new.map(|new| (format!("{key}.new"), new)));
    }
    Some(EventMessage {
        typ: Some(kind),
        action: Some(action.to_owned()),
        actor: Some(EventActor { id: Some(id), attributes: Some(attributes) }),
        scope: Some(EventMessageScopeEnum::SWARM),
        time: Some(time.seconds),
        time_nano: Some(time.seconds.saturating_mul(1_000_000_000) + i64::from(time.nanos)),
    })
}

/// Our own event: a slot has started on empty volumes while another node has its data.
fn empty_volume_event(resource: v1::Resource) -> Option<EventMessage> {
    let data = v1::SlotData::decode(&*resource.payload?.value).ok()?;
    let start = data.empty_start?;
    let time = resource.meta?.updated_at?;
    let (name, slot) = data.slot.rsplit_once('.')?;
    let attributes = [
        ("name", name.to_owned()),
        ("slot", slot.to_owned()),
        ("task", start.task_id),
        ("volumes", start.volume_names.join(",")),
        ("node", data.hostname),
        ("data.node", start.hostname),
    ];
    let attributes = attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    Some(EventMessage {
        typ: Some(EventMessageTypeEnum::SERVICE),
        action: Some("empty-volume".to_owned()),
        actor: Some(EventActor { id: Some(data.service_id), attributes: Some(attributes) }),
        scope: Some(EventMessageScopeEnum::SWARM),
        time: Some(time.seconds),
        time_nano: Some(time.seconds.saturating_mul(1_000_000_000) + i64::from(time.nanos)),
    })
}

fn name(annotations: Option<v1::Annotations>) -> String {
    annotations.map_or_default(|annotations| annotations.name)
}

fn node_name(node: &v1::Node) -> String {
    let own = node.annotations();
    let own = own.map(|annotations| &annotations.name).filter(|name| !name.is_empty());
    let hostname = node.description.as_ref().map(|description| &description.hostname);
    own.or(hostname).cloned().unwrap_or_default()
}

fn node_differences(old: &v1::Node, new: &v1::Node) -> Differences {
    let lower = |name: &str| Some(name.to_lowercase());
    let availability = |node: &v1::Node| lower(node.availability().as_str_name());
    let role = |node: &v1::Node| lower(node.role().as_str_name());
    let state = |node: &v1::Node| lower(node.state().as_str_name());
    let mut differences = vec![
        ("availability", availability(old), availability(new)),
        ("role", role(old), role(new)),
        ("state", state(old), state(new)),
    ];
    // For a node that was just promoted, the new role says enough.
    if let (Some(old), Some(new)) = (&old.manager_status, &new.manager_status) {
        let reachability = |status: &v1::ManagerStatus| lower(status.reachability().as_str_name());
        differences.extend([
            ("leader", Some(old.leader.to_string()), Some(new.leader.to_string())),
            ("reachability", reachability(old), reachability(new)),
        ]);
    }
    differences
}

fn service_differences(old: &v1::Service, new: &v1::Service) -> Differences {
    let image = |service: &v1::Service| match service.task_spec()?.runtime.as_ref()? {
        Runtime::Container(container) => Some(container.image.clone()),
        _ => None,
    };
    let replicas = |service: &v1::Service| match service.mode()? {
        Mode::Replicated(replicated) => Some(replicated.replicas.to_string()),
        _ => None,
    };
    let update = |service: &v1::Service| {
        Some(service.update_status.as_ref()?.state().as_str_name().to_lowercase())
    };
    // An update status that was removed is not reported.
    let updates = match update(new) {
        None => (None, None),
        state => (update(old), state),
    };
    vec![
        ("image", image(old), image(new)),
        ("replicas", replicas(old), replicas(new)),
        ("updatestate", updates.0, updates.1),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(old: Object, new: Object, expect: &[(&str, &str)]) {
        let wrap = |object| Some(v1::Object { object: Some(object) });
        let action = WatchActionKind::WatchActionUpdate.into();
        let event = Event { action, object: wrap(new), old_object: wrap(old) };
        let message = cluster_event(event, SystemTime::UNIX_EPOCH).expect("an event");
        assert_eq!(message.action.as_deref(), Some("update"));
        let attributes = message.actor.and_then(|actor| actor.attributes).expect("attributes");
        let mut attributes: Vec<_> =
            attributes.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        attributes.sort_unstable();
        assert_eq!(attributes, expect);
    }

    #[test]
    fn updates_name_the_changed_fields() {
        let node = |availability: v1::node_spec::Availability, leader: Option<bool>| {
            let description = v1::NodeDescription { hostname: "host".into(), ..Default::default() };
            Object::Node(v1::Node {
                spec: Some(v1::NodeSpec {
                    availability: availability.into(),
                    ..Default::default()
                }),
                description: Some(description),
                manager_status: leader
                    .map(|leader| v1::ManagerStatus { leader, ..Default::default() }),
                ..Default::default()
            })
        };
        use v1::node_spec::Availability::{Active, Drain};
        check(
            node(Active, None),
            node(Drain, Some(true)),
            &[("availability.new", "drain"), ("availability.old", "active"), ("name", "host")],
        );
        check(
            node(Active, Some(false)),
            node(Active, Some(true)),
            &[("leader.new", "true"), ("leader.old", "false"), ("name", "host")],
        );
        let service = |replicas, state: Option<v1::update_status::UpdateState>| {
            let mode = Mode::Replicated(v1::ReplicatedService { replicas });
            Object::Service(v1::Service {
                spec: Some(v1::ServiceSpec { mode: Some(mode), ..Default::default() }),
                update_status: state
                    .map(|state| v1::UpdateStatus { state: state.into(), ..Default::default() }),
                ..Default::default()
            })
        };
        use v1::update_status::UpdateState::{Completed, RollbackStarted, Updating};
        check(
            service(1, None),
            service(2, Some(Updating)),
            &[
                ("name", ""),
                ("replicas.new", "2"),
                ("replicas.old", "1"),
                ("updatestate.new", "updating"),
            ],
        );
        check(
            service(2, Some(Updating)),
            service(2, Some(RollbackStarted)),
            &[
                ("name", ""),
                ("updatestate.new", "rollback_started"),
                ("updatestate.old", "updating"),
            ],
        );
        check(service(2, Some(Completed)), service(2, None), &[("name", "")]);
    }
}
