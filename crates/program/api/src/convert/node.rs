//! Nodes: the specification that operators set, and the state that the cluster knows.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use swarm_proto::v1;
use swarm_proto::v1::NodeRole;
use swarm_proto::v1::node_spec::Availability;

use super::common::meta;
use super::{resources, update, volume};
use crate::error::ApiError;
use crate::wire;

/// Converts a client's JSON to a node specification; role and availability are required.
pub(crate) fn node_spec(json: &wire::NodeSpec) -> Result<v1::NodeSpec, ApiError> {
    let role = NodeRole::from_str_name(&json.role.to_uppercase())
        .ok_or_else(|| ApiError::invalid(format!("invalid Role: {:?}", json.role)))?;
    Ok(v1::NodeSpec {
        annotations: Some(v1::Annotations {
            name: json.name.clone(),
            labels: json.labels.clone(),
            indices: Vec::new(),
        }),
        desired_role: role.into(),
        availability: availability(&json.availability)?.into(),
        ..Default::default()
    })
}

/// Parses the name of an availability, in any letter case.
pub(crate) fn availability(name: &str) -> Result<Availability, ApiError> {
    Availability::from_str_name(&name.to_uppercase())
        .ok_or_else(|| ApiError::invalid(format!("invalid Availability: {name:?}")))
}

/// Converts a node to JSON. Takes it by value to move its strings, since lists are long.
pub(crate) fn node_json(node: v1::Node) -> wire::Node {
    let meta = meta(node.meta.as_ref());
    let spec = node.spec.unwrap_or_default();
    let role = spec.desired_role();
    let availability = spec.availability();
    let annotations = spec.annotations.unwrap_or_default();
    wire::Node {
        id: node.id,
        version: meta.version,
        created_at: meta.created_at,
        updated_at: meta.updated_at,
        spec: wire::NodeSpec {
            name: annotations.name,
            labels: annotations.labels,
            role: role.as_str_name().to_lowercase(),
            availability: availability.as_str_name().to_lowercase(),
        },
        description: node.description.map_or_default(description_json),
        status: status_json(node.status.unwrap_or_default()),
        manager_status: node.manager_status.map(|manager| wire::ManagerStatus {
            leader: manager.leader,
            reachability: manager.reachability().as_str_name().to_lowercase(),
            addr: manager.addr,
        }),
        certificate_renewal: node.certificate.and_then(|it| it.status).and_then(renewal_json),
    }
}

/// `None` unless the node has asked for a new certificate and has not got it.
fn renewal_json(status: v1::IssuanceStatus) -> Option<wire::CertificateRenewal> {
    let state = match status.state() {
        v1::issuance_status::State::Renew => "pending",
        v1::issuance_status::State::Failed => "failed",
        _ => return None,
    };
    Some(wire::CertificateRenewal { state: state.to_owned(), err: status.err })
}

fn status_json(status: v1::NodeStatus) -> wire::NodeStatus {
    wire::NodeStatus {
        state: status.state().as_str_name().to_lowercase(),
        message: status.message,
        addr: status.addr,
    }
}

fn description_json(description: v1::NodeDescription) -> wire::NodeDescription {
    wire::NodeDescription {
        hostname: description.hostname,
        is_disk_nearly_full: description.is_disk_nearly_full,
        disk: description.disk.map(|disk| disk_json(*disk)),
        platform: description.platform.as_ref().map_or_default(update::platform_json),
        resources: description.resources.as_ref().map_or_default(resources::resources_json),
        engine: description.engine.map_or_default(engine_json),
        tls_info: description.tls_info.map_or_default(tls_info_json),
        csi_info: description.csi_info.into_iter().map(csi_info_json).collect(),
    }
}

fn disk_json(disk: v1::DiskReport) -> wire::Disk {
    let consumer = |consumer: v1::DiskConsumer| wire::DiskConsumer {
        kind: consumer.kind().as_str_name().to_lowercase(),
        name: consumer.name,
        service: consumer.service,
        path: consumer.path,
        bytes: consumer.bytes,
        inodes: consumer.inodes,
        is_in_use: consumer.is_in_use,
        is_unbounded: consumer.is_unbounded,
    };
    wire::Disk {
        level: disk.level().as_str_name().to_lowercase(),
        used_bytes: disk.used_bytes,
        free_bytes: disk.free_bytes,
        used_inodes: disk.used_inodes,
        free_inodes: disk.free_inodes,
        lacks_inodes: disk.lacks_inodes,
        seconds_until_full: disk.seconds_until_full,
        consumers: disk.consumers.into_iter().map(consumer).collect(),
    }
}

fn csi_info_json(info: v1::NodeCsiInfo) -> wire::NodeCsiInfo {
    wire::NodeCsiInfo {
        plugin_name: info.plugin_name,
        node_id: info.node_id,
        max_volumes_per_node: info.max_volumes_per_node,
        accessible_topology: info.accessible_topology.map(volume::topology_json),
    }
}

fn engine_json(engine: v1::EngineDescription) -> wire::EngineDescription {
    let plugin = |p: v1::PluginDescription| wire::Plugin { kind: p.r#type, name: p.name };
    wire::EngineDescription {
        engine_version: engine.engine_version,
        labels: engine.labels,
        plugins: engine.plugins.into_iter().map(plugin).collect(),
    }
}

fn tls_info_json(info: v1::NodeTlsInfo) -> wire::TlsInfo {
    let lossy =
        |bytes: std::string::FromUtf8Error| String::from_utf8_lossy(bytes.as_bytes()).into();
    wire::TlsInfo {
        trust_root: String::from_utf8(info.trust_root).unwrap_or_else(lossy),
        cert_issuer_subject: STANDARD.encode(&info.cert_issuer_subject),
        cert_issuer_public_key: STANDARD.encode(&info.cert_issuer_public_key),
    }
}
