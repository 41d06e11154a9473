//! What `/info` and `/events` have in each API version.

use bollard_stubs::models::{EventMessage, EventMessageTypeEnum};
use serde_json::{Map, Value, json};

use crate::http::version::ApiVersion;

/// Adds the fields that this version has, and removes newer ones.
pub(super) fn adjust_info(info: &mut Map<String, Value>, version: ApiVersion) {
    // There is no containerd, runc or docker-init, but clients read these fields.
    for key in ["ContainerdCommit", "RuncCommit", "InitCommit"] {
        let mut commit = json!({ "ID": "" });
        if version < ApiVersion(1, 49) {
            commit["Expected"] = json!("");
        }
        info.insert(key.to_owned(), commit);
    }
    for key in ["InitBinary", "Isolation"] {
        info.entry(key).or_insert(json!(""));
    }
    if version < ApiVersion(1, 50) {
        // Clients before version 1.48 warn if these are off, but this engine's networks do not need them.
        let is_on = version < ApiVersion(1, 48);
        info.insert("BridgeNfIptables".to_owned(), json!(is_on));
        info.insert("BridgeNfIp6tables".to_owned(), json!(is_on));
    }
    if version < ApiVersion(1, 49) {
        info.remove("FirewallBackend");
    }
    if version < ApiVersion(1, 47)
        && let Some(Value::Object(registries)) = info.get_mut("RegistryConfig")
    {
        for kind in ["CIDRs", "Hostnames"] {
            registries.insert(format!("AllowNondistributableArtifacts{kind}"), Value::Null);
        }
    }
    if version < ApiVersion(1, 25) {
        info.insert("ExecutionDriver".to_owned(), json!("<not supported>"));
        if let Some(Value::Array(options)) = info.get_mut("SecurityOptions") {
            options.iter_mut().for_each(keep_only_name);
        }
    }
}

/// Turns `name=seccomp,profile=builtin` into `seccomp`.
fn keep_only_name(option: &mut Value) {
    let first = option.as_str().and_then(|text| text.split(',').next());
    if let Some(name) = first.and_then(|pair| pair.strip_prefix("name=")) {
        *option = json!(name);
    }
}

/// Whether clients of this version know the event.
pub(super) fn has_event(version: ApiVersion, event: &EventMessage) -> bool {
    let is_image_created =
        event.typ == Some(EventMessageTypeEnum::IMAGE) && event.action.as_deref() == Some("create");
    version >= ApiVersion(1, 46) || !is_image_created
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_follows_the_version() {
        for (minor, path, expect) in [
            (24, "/SecurityOptions/0", Some(json!("seccomp"))),
            (25, "/SecurityOptions/0", Some(json!("name=seccomp,profile=builtin"))),
            (46, "/RegistryConfig/AllowNondistributableArtifactsCIDRs", Some(Value::Null)),
            (47, "/RegistryConfig/AllowNondistributableArtifactsCIDRs", None),
            (47, "/BridgeNfIptables", Some(json!(true))),
            (49, "/BridgeNfIptables", Some(json!(false))),
            (50, "/BridgeNfIptables", None),
            (48, "/RuncCommit/Expected", Some(json!(""))),
            (49, "/RuncCommit/Expected", None),
            (48, "/FirewallBackend", None),
            (49, "/FirewallBackend", Some(json!({}))),
        ] {
            let mut info = json!({
                "SecurityOptions": ["name=seccomp,profile=builtin"],
                "RegistryConfig": {},
                "FirewallBackend": {},
            });
            adjust_info(info.as_object_mut().expect("an object"), ApiVersion(1, minor));
            assert_eq!(info.pointer(path), expect.as_ref(), "{path} in 1.{minor}");
        }
    }
}
