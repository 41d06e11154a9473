//! The response of `docker inspect` for a container, in Docker's format.

use bollard_stubs::models::ContainerInspectResponse;
use serde_json::Value;

use super::shape::CONTAINER;
use crate::error::ApiError;
use crate::http::shape::Shaped;

/// Fields of the default network that are repeated outside of `Networks`.
const REPEATED: [&str; 8] = [
    "EndpointID",
    "Gateway",
    "GlobalIPv6Address",
    "GlobalIPv6PrefixLen",
    "IPAddress",
    "IPPrefixLen",
    "IPv6Gateway",
    "MacAddress",
];

/// `mac_address` is the one that the user chose for the container's first network.
pub(super) fn shaped(
    container: &ContainerInspectResponse,
    mac_address: Option<String>,
) -> Result<Shaped, ApiError> {
    let written = serde_json::to_value(container);
    let mut value = written.map_err(|error| ApiError::system(error.to_string()))?;
    let bridge = value.pointer("/NetworkSettings/Networks/bridge").cloned().unwrap_or_default();
    if let Some(Value::Object(settings)) = value.get_mut("NetworkSettings") {
        for key in REPEATED {
            if let Some(value) = bridge.get(key) {
                settings.insert(key.to_owned(), value.clone());
            }
        }
    }
    if let Some(mac_address) = mac_address {
        value["Config"]["MacAddress"] = mac_address.into();
    }
    Shaped::new(CONTAINER, &value)
}

/// Before API version 1.45, the aliases on a user-defined network include the short ID and the host name.
pub(super) fn add_implicit_aliases(container: &mut ContainerInspectResponse) {
    let networks =
        container.network_settings.iter_mut().flat_map(|settings| &mut settings.networks);
    for endpoint in networks.flat_map(|networks| networks.values_mut()) {
        // The first name is the container's own.
        for name in endpoint.dns_names.iter().flatten().skip(1) {
            let aliases = endpoint.aliases.get_or_insert_default();
            if !aliases.contains(name) {
                aliases.push(name.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn contains_fields_that_nobody_set() {
        let container = json!({
            "Id": "c1", "Config": { "Image": "a" }, "HostConfig": {},
            "NetworkSettings": { "Networks": { "bridge": { "IPAddress": "172.17.0.2" } } }
        });
        let container: ContainerInspectResponse = serde_json::from_value(container).expect("one");
        let written =
            serde_json::to_value(shaped(&container, None).expect("an object")).expect("JSON");
        for (path, expect) in [
            ("/Config/User", json!("")),
            ("/Config/WorkingDir", json!("")),
            ("/Config/Entrypoint", Value::Null),
            ("/HostConfig/PidsLimit", Value::Null),
            ("/HostConfig/RestartPolicy/MaximumRetryCount", json!(0)),
            ("/NetworkSettings/IPAddress", json!("172.17.0.2")),
            ("/NetworkSettings/Gateway", json!("")),
            ("/NetworkSettings/Networks/bridge/Aliases", Value::Null),
        ] {
            assert_eq!(written.pointer(path), Some(&expect), "{path}");
        }
        assert_eq!(written.pointer("/SizeRw"), None);
    }
}
