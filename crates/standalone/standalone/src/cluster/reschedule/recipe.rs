//! Rebuilds the request that created a container from what its engine reported, to recreate it elsewhere.

use serde_json::{Map, Value, json};

/// The endpoint settings that users can request. Addresses that were assigned automatically belong to the lost
/// container.
const ENDPOINT_FIELDS: [&str; 4] = ["IPAMConfig", "Links", "Aliases", "DriverOpts"];

/// A container's connection to a network.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Endpoint {
    pub(super) network: String,
    pub(super) network_id: String,
    /// The requested settings.
    pub(super) settings: Value,
}

/// The container's networks. The one that it was created in comes first.
pub(super) fn endpoints(details: &Value) -> Vec<Endpoint> {
    let own_alias = short_id(details);
    let read = |(network, told): (&String, &Value)| {
        let kept = |field: &&str| Some(((*field).to_owned(), told.get(*field)?.clone()));
        let mut settings: Map<String, Value> = ENDPOINT_FIELDS.iter().filter_map(kept).collect();
        if let Some(Value::Array(aliases)) = settings.get_mut("Aliases") {
            aliases.retain(|alias| alias.as_str() != own_alias);
        }
        let network_id = told["NetworkID"].as_str().unwrap_or_default().to_owned();
        Endpoint { network: network.clone(), network_id, settings: Value::Object(settings) }
    };
    let networks = details["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
    let mut endpoints: Vec<Endpoint> = networks.map(read).collect();
    let mode = match details["HostConfig"]["NetworkMode"].as_str().unwrap_or_default() {
        "default" => "bridge",
        mode => mode,
    };
    let is_first = |endpoint: &Endpoint| {
        endpoint.network == mode || (!mode.is_empty() && endpoint.network_id.starts_with(mode))
    };
    endpoints.sort_by_key(|endpoint| !is_first(endpoint));
    endpoints
}

/// Fields that a container takes over from the container whose network it shares. Engines reject them in a request for
/// such a container.
const OF_ANOTHER: [&str; 4] = ["Hostname", "Domainname", "ExposedPorts", "MacAddress"];

/// The body of the creation request, with only the first network: engines up to version 24 accept no more. `cpus` is
/// what Swarm's API calls shares, and `name_of` returns the name of the engine's container with that ID.
pub(super) fn body(
    details: &Value,
    cpus: i64,
    name_of: &dyn Fn(&str) -> Option<String>,
) -> Map<String, Value> {
    let mut body = details["Config"].as_object().cloned().unwrap_or_default();
    // The engine chose the hostname if the user didn't.
    if body.get("Hostname").and_then(Value::as_str) == short_id(details) {
        body.remove("Hostname");
    }
    let mut host = details["HostConfig"].clone();
    if let Some(shares) = host.get_mut("CpuShares") {
        *shares = cpus.into();
    }
    // Engines show this runtime if the user chose none, and our first release does not know its name.
    if let Some(host) = host.as_object_mut() {
        host.retain(|field, value| field != "Runtime" || value != "runc");
    }
    call_by_name(&mut host, name_of);
    let mode = host["NetworkMode"].as_str().unwrap_or_default();
    if mode.starts_with(CONTAINER) {
        body.retain(|field, _| !OF_ANOTHER.contains(&field.as_str()));
    }
    body.insert("HostConfig".to_owned(), host);
    let first = endpoints(details).into_iter().next();
    let first: Map<String, Value> =
        first.map(|endpoint| (endpoint.network, endpoint.settings)).into_iter().collect();
    body.insert("NetworkingConfig".to_owned(), json!({ "EndpointsConfig": first }));
    body
}

/// The prefix of a container whose namespace is shared.
const CONTAINER: &str = "container:";

/// Replaces IDs of containers that this one shares something with by their names: they keep their names when they are
/// rescheduled, but not their IDs.
fn call_by_name(host: &mut Value, name_of: &dyn Fn(&str) -> Option<String>) {
    for field in ["NetworkMode", "IpcMode", "PidMode"] {
        let Some(mode) = host.get_mut(field) else { continue };
        let id = mode.as_str().and_then(|mode| mode.strip_prefix(CONTAINER));
        if let Some(name) = id.and_then(name_of) {
            *mode = format!("{CONTAINER}{name}").into();
        }
    }
    for from in host.get_mut("VolumesFrom").and_then(Value::as_array_mut).into_iter().flatten() {
        let text = from.as_str().unwrap_or_default();
        let (id, mode) = text.split_at(text.find(':').unwrap_or(text.len()));
        if let Some(name) = name_of(id) {
            *from = format!("{name}{mode}").into();
        }
    }
}

/// The short ID, which the engine uses as default hostname and alias.
fn short_id(details: &Value) -> Option<&str> {
    details["Id"].as_str()?.get(..12)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_chosen_runtime_moves_with_a_container() {
        for (shown, sent) in [("runc", Value::Null), ("runsc", json!("runsc"))] {
            let details = json!({ "HostConfig": { "Runtime": shown } });
            assert_eq!(body(&details, 0, &|_| None)["HostConfig"]["Runtime"], sent);
        }
    }

    #[test]
    fn a_container_is_made_anew_from_what_its_engine_told() {
        let details = json!({
            "Id": "0123456789abcdef",
            "Config": {"Hostname": "0123456789ab", "Image": "alpine", "Labels": {"com.docker.swarm.id": "x"}},
            "HostConfig": {"Memory": 1, "CpuShares": 512, "NetworkMode": "mynet"},
            "NetworkSettings": {"Networks": {
                "another": {"NetworkID": "a1", "IPAMConfig": {"IPv4Address": "10.1.0.9"}, "Gateway": "10.1.0.1"},
                "mynet": {"NetworkID": "b2", "IPAddress": "10.0.0.2", "Aliases": ["web", "0123456789ab"]},
            }},
        });
        let expect = json!({
            "Image": "alpine",
            "Labels": {"com.docker.swarm.id": "x"},
            "HostConfig": {"Memory": 1, "CpuShares": 1, "NetworkMode": "mynet"},
            "NetworkingConfig": {"EndpointsConfig": {"mynet": {"Aliases": ["web"]}}},
        });
        assert_eq!(Value::Object(body(&details, 1, &|_| None)), expect);
        let others = &endpoints(&details)[1..];
        let expect = Endpoint {
            network: "another".to_owned(),
            network_id: "a1".to_owned(),
            settings: json!({"IPAMConfig": {"IPv4Address": "10.1.0.9"}}),
        };
        assert_eq!(others, [expect]);
    }

    #[test]
    fn what_it_shares_is_called_by_names() {
        let details = json!({
            "Id": "0123456789abcdef",
            "Config": {"Hostname": "fedcba987654", "Image": "alpine", "ExposedPorts": {"80/tcp": {}}},
            "HostConfig": {
                "NetworkMode": "container:f1", "IpcMode": "container:f2", "PidMode": "host",
                "VolumesFrom": ["f1:ro", "f2", "data:rw"], "Links": ["/db:/web/store"],
            },
        });
        let name_of = |id: &str| id.strip_prefix('f').map(|number| format!("base{number}"));
        let expect = json!({
            "Image": "alpine",
            "HostConfig": {
                "NetworkMode": "container:base1", "IpcMode": "container:base2", "PidMode": "host",
                "VolumesFrom": ["base1:ro", "base2", "data:rw"], "Links": ["/db:/web/store"],
            },
            "NetworkingConfig": {"EndpointsConfig": {}},
        });
        assert_eq!(Value::Object(body(&details, 1, &name_of)), expect);
    }
}
