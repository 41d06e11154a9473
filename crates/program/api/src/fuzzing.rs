//! Fuzz targets for input from clients.

use bollard_stubs::models::ContainerCreateBody;
use swarm_http::json;
use swarm_proto::v1;
use swarm_proto::v1::task_spec::Runtime;

use crate::Filters;
use crate::convert::service;
use crate::wire;

/// A check that must hold for any bytes, and panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] =
    &[("container_config", container_config), ("filters", filters), ("service_spec", service_spec)];

/// A service that is updated with its own specification, as inspected, must not change: its tasks would be replaced.
fn service_spec(body: &[u8]) {
    let read = |body: &[u8]| {
        let json: wire::ServiceSpec = json::from_bytes(body).ok()?;
        service::service_spec(&json).ok()
    };
    let Some(spec) = read(body) else { return };
    // The manager refuses these, and Docker does not show them either.
    if let Some(Runtime::Container(container)) = spec.task.as_ref().and_then(|t| t.runtime.as_ref())
        && container.secrets.iter().any(|secret| secret.target.is_none())
    {
        return;
    }
    let service = v1::Service { spec: Some(spec.clone()), ..Default::default() };
    let shown = service::service_json(&service).expect("an accepted spec");
    let shown = serde_json::to_vec(&shown.spec).expect("JSON");
    assert_eq!(read(&shown), Some(spec), "{}", String::from_utf8_lossy(&shown));
}

/// The body of `/containers/create`.
fn container_config(body: &[u8]) {
    // These are sets in JSON, but lists in memory.
    let in_order = |mut config: ContainerCreateBody| {
        config.exposed_ports.iter_mut().for_each(|ports| ports.sort());
        config.volumes.iter_mut().for_each(|volumes| volumes.sort());
        config
    };
    if let Ok(config) = json::from_bytes::<ContainerCreateBody>(body) {
        let written = serde_json::to_vec(&config).expect("JSON");
        assert_eq!(json::from_bytes(&written).ok().map(in_order), Some(in_order(config)));
    }
}

/// The parameter `filters` of lists, in both of its formats.
fn filters(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(filters) = Filters::parse(text) {
        let written = serde_json::to_string(&*filters).expect("JSON");
        assert_eq!(Filters::parse(&written).ok(), Some(filters));
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
