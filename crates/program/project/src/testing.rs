//! Objects for the unit tests.

use serde_json::{Value, json};
use swarm_client::objects::{Service, Task};

use crate::stack::Member;

pub(crate) fn service(name: &str, mut spec: Value) -> Service {
    spec["Name"] = name.into();
    serde_json::from_str(&json!({"ID": name, "Spec": spec}).to_string()).expect("a service")
}

/// The service `web` of the stack `shop`.
pub(crate) fn member(spec: Value) -> Member {
    Member { key: "web".to_owned(), service: service("shop_web", spec) }
}

pub(crate) fn task(id: &str, slot: u64, state: &str, desired: &str) -> Task {
    let status = json!({"State": state, "ContainerStatus": {"ContainerID": id}});
    let task = json!({
        "ID": id, "ServiceID": "shop_web", "NodeID": "node", "Slot": slot, "Status": status, "DesiredState": desired,
    });
    serde_json::from_value(task).expect("a task")
}
