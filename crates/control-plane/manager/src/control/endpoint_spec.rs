//! Validates published ports and checks for conflicts with other services.

use std::collections::HashSet;

use swarm_allocator::publishes_on_ingress;
use swarm_proto::v1::endpoint_spec::ResolutionMode;
use swarm_proto::v1::port_config::{Protocol, PublishMode};
use swarm_proto::v1::{EndpointSpec, Network, PortConfig, Service, ServiceSpec};
use swarm_store::{Object as _, Tables};
use swarm_task_rules::endpoints::loopback;
use tonic::Status;

use super::Control;

use crate::overlays;

/// Protocol and number of a port.
type Port = (i32, u32);

pub(super) fn check_endpoint_spec(spec: Option<&EndpointSpec>) -> Result<(), Status> {
    let Some(spec) = spec else { return Ok(()) };
    let mut seen = HashSet::new();
    for port in &spec.ports {
        check_numbers(port)?;
        if spec.mode() == ResolutionMode::Dnsrr && port.publish_mode() == PublishMode::Ingress {
            return Err(Status::invalid_argument(
                "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
            ));
        }
        // A port that is chosen later cannot conflict.
        if port.published_port != 0 && !seen.insert((port.published_port, port.protocol)) {
            return Err(Status::invalid_argument(
                "EndpointSpec: duplicate published ports provided",
            ));
        }
    }
    Ok(())
}

/// Refuses an invalid label `swarm.loopback`, unless the service had its ports `before`.
pub(super) fn check_loopback_ports(
    spec: &ServiceSpec,
    before: Option<&ServiceSpec>,
) -> Result<(), Status> {
    let is_changed = before.is_none_or(|before| changes_ports(before, spec));
    let Some(text) = loopback_label(spec).filter(|_| is_changed) else { return Ok(()) };
    let refuse = |why| Status::invalid_argument(format!("label {}: {why}", loopback::LABEL));
    let private = loopback::parse(text).map_err(|problem| refuse(problem.to_string()))?;
    let public = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
    let public: HashSet<Port> = public.filter_map(published).collect();
    match private.iter().find(|it| public.contains(&(it.protocol, it.published_port))) {
        Some(port) => Err(refuse(format!(
            "the service publishes the port {} on all addresses too",
            port.published_port
        ))),
        None => Ok(()),
    }
}

/// Whether two specifications differ in what they publish.
pub(super) fn changes_ports(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.endpoint != new.endpoint || loopback_label(old) != loopback_label(new)
}

fn loopback_label(spec: &ServiceSpec) -> Option<&String> {
    spec.annotations.as_ref()?.labels.get(loopback::LABEL)
}

/// The ports of a specification. Those on loopback addresses count as ingress ports.
fn requested(spec: &ServiceSpec) -> impl Iterator<Item = PortConfig> {
    let private = loopback::of(spec.annotations.as_ref());
    let public = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).cloned();
    public.chain(private.into_iter().map(|port| loopback::as_ingress(&port)))
}

/// Refuses invalid port numbers. Docker silently ignores such a port.
fn check_numbers(port: &PortConfig) -> Result<(), Status> {
    for (what, number, least) in
        [("target", port.target_port, 1), ("published", port.published_port, 0)]
    {
        if !(least..=u32::from(u16::MAX)).contains(&number) {
            return Err(Status::invalid_argument(format!(
                "EndpointSpec: invalid {what} port {number}: must be from {least} to 65535"
            )));
        }
    }
    Ok(())
}

/// Refuses ports that conflict with those of any service other than `except`. Two services may publish the same port in
/// host mode, as the scheduler places them on different nodes.
pub(super) fn check_port_conflicts(
    tables: &Tables,
    spec: &ServiceSpec,
    except: Option<&str>,
) -> Result<(), Status> {
    let requested_in = |mode: PublishMode| -> HashSet<Port> {
        let ports = requested(spec).filter(|port| port.publish_mode() == mode);
        ports.filter_map(|port| published(&port)).collect()
    };
    let ingress = requested_in(PublishMode::Ingress);
    let host = requested_in(PublishMode::Host);
    if ingress.is_empty() && host.is_empty() {
        return Ok(());
    }
    for service in tables.iter::<Service>().filter(|service| except != Some(service.id())) {
        for port in ports_of(service) {
            let Some(key) = published(&port) else { continue };
            let kind = match port.publish_mode() {
                PublishMode::Host if ingress.contains(&key) => "a host-published",
                PublishMode::Ingress if ingress.contains(&key) || host.contains(&key) => {
                    "an ingress"
                }
                _ => continue,
            };
            return Err(Status::invalid_argument(format!(
                "port '{}' is already in use by service '{}' ({}) as {kind} port",
                port.published_port,
                service.name(),
                service.id
            )));
        }
    }
    Ok(())
}

/// Ports in ingress mode need the ingress network. Those that the service did not have `before` also need managers that
/// serve it.
pub(super) fn check_ingress(
    tables: &Tables,
    service: &Service,
    before: Option<&Service>,
) -> Result<(), Status> {
    let ports = ingress_ports(service);
    if ports.is_empty() {
        return Ok(());
    }
    let ingress = tables.iter::<Network>().find(|network| network.is_ingress());
    let ingress = ingress.ok_or_else(|| {
        Status::failed_precondition(
            "service needs ingress network, but no ingress network is present",
        )
    })?;
    if !ports.is_subset(&before.map_or_default(ingress_ports)) {
        overlays::check_shareable(tables, ingress, "publish a port in ingress mode")?;
    }
    Ok(())
}

/// The protocol, published port and target port of each port that a service requests in ingress mode.
fn ingress_ports(service: &Service) -> HashSet<(i32, u32, u32)> {
    let ports = service.spec.iter().flat_map(requested);
    let ingress = ports.filter(|port| port.publish_mode() == PublishMode::Ingress);
    ingress.map(|port| (port.protocol, port.published_port, port.target_port)).collect()
}

/// Refuses the ports of the managers and of the tunnels. An ingress port would take their traffic on every node.
pub(super) fn check_own_ports(control: &Control, spec: &ServiceSpec) -> Result<(), Status> {
    if !publishes_on_ingress(spec) {
        return Ok(());
    }
    let tables = control.store.view();
    let managers = control.membership.as_ref().map_or_default(|group| group.members());
    let tcp = Protocol::Tcp as i32;
    let udp = Protocol::Udp as i32;
    let managers = managers.iter().filter_map(|it| it.status.addr.rsplit_once(':')?.1.parse().ok());
    let vxlan = tables.cluster().map(|cluster| cluster.vxlan_port());
    let tunnels = vxlan.into_iter().flat_map(|port| [(udp, port), (udp, port + 1)]);
    let own: Vec<Port> =
        managers.flat_map(|port| [(tcp, port), (udp, port)]).chain(tunnels).collect();
    let ingress = requested(spec).filter(|port| port.publish_mode() == PublishMode::Ingress);
    match ingress.filter_map(|port| published(&port)).find(|port| own.contains(port)) {
        Some((_, number)) => Err(Status::invalid_argument(format!(
            "port '{number}' is in use by the swarm itself, for the traffic between its nodes"
        ))),
        None => Ok(()),
    }
}

/// The ports that a service requests and those assigned to it.
fn ports_of(service: &Service) -> impl Iterator<Item = PortConfig> {
    let assigned = service.endpoint.iter().flat_map(|endpoint| &endpoint.ports).cloned();
    service.spec.iter().flat_map(requested).chain(assigned)
}

fn published(port: &PortConfig) -> Option<Port> {
    (port.published_port != 0).then_some((port.protocol, port.published_port))
}
