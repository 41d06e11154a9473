//! `swarm.ipv4-address`: the address that each task of a service gets on an overlay network, one task after the other.
//!
//! It is an option of the service's attachment, because stock clients keep those when they update a service.

use std::net::Ipv4Addr;

use swarm_proto::v1::{NetworkAttachmentConfig, ServiceSpec};

/// The option's name.
pub const OPTION: &str = "swarm.ipv4-address";

/// The address of an attachment; `None` if it has none, or an invalid one.
pub fn of(attachment: &NetworkAttachmentConfig) -> Option<Ipv4Addr> {
    attachment.driver_attachment_opts.get(OPTION)?.parse().ok()
}

/// The addresses of a service, each with the ID or the name of its network.
pub fn of_service(spec: &ServiceSpec) -> impl Iterator<Item = (&str, Ipv4Addr)> {
    let attachments = spec.task.iter().flat_map(|task| &task.networks);
    attachments.filter_map(|it| Some((it.target.as_str(), of(it)?)))
}
