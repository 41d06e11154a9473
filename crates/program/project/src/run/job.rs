//! Makes the specification of a one-off from that of its service. Pure.

use serde_json::{Value, json};
use swarm_client::objects::Labels;
use swarm_proto::stack::STACK_LABEL;
use swarm_task_rules::endpoints::loopback;
use swarm_task_rules::labels::Feature;
use swarm_task_rules::labels::features::Replacement;
use swarm_task_rules::one_off::{self, Mode};

use super::data::{self, Place};
use crate::process::Wiring;
use crate::stack::Member;

/// The limit for the name of a service.
const NAME_BYTES_MAX: usize = 63;
const ID_CHARS: usize = 8;

/// What the user wants to run.
#[derive(Debug)]
pub(super) struct Order {
    /// A random ID.
    pub(super) id: String,
    pub(super) mode: Mode,
    pub(super) place: Place,
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) command: Vec<String>,
    pub(super) variables: Vec<String>,
    pub(super) user: Option<String>,
    pub(super) directory: Option<String>,
    pub(super) wiring: Wiring,
}

/// A job with the service's container. It has none of the service's ports, names and routes, so it gets no traffic.
pub(super) fn specification(stack: &str, member: &Member, order: &Order) -> Value {
    let source = &member.service.spec;
    let mut task = source.json()["TaskTemplate"].take();
    container(&mut task["ContainerSpec"], &source.name, order);
    task["ContainerSpec"]["Labels"][STACK_LABEL] = stack.into();
    task["Networks"] =
        source.task_template.networks.iter().map(|it| json!({"Target": it.target})).collect();
    task["RestartPolicy"] = json!({"Condition": "none"});
    task["Placement"]["Constraints"] = match &order.place.node {
        Some(node) => json!([format!("node.id=={}", node.0)]),
        None => {
            let constraints = source.task_template.placement.constraints.iter();
            constraints.filter(|it| !it.trim_start().starts_with("service.")).cloned().collect()
        }
    };
    // The service's own task may hold all that its node can reserve.
    if let Some(Value::Object(reserved)) = task.pointer_mut("/Resources/Reservations") {
        reserved.retain(|name, _| name == "GenericResources");
    }
    if order.mode == Mode::Attached {
        // The output is the user's, and may be a dump of the database. Viewers can read logs.
        task["LogDriver"] = json!({"Name": "none"});
    }
    let suffix = format!("-run-{:.ID_CHARS$}", order.id);
    json!({
        "Name": format!("{:.*}{suffix}", NAME_BYTES_MAX - suffix.len(), source.name),
        "Labels": labels(&source.name, &source.labels, order.mode),
        "TaskTemplate": task,
        "Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}},
    })
}

fn container(container: &mut Value, service: &str, order: &Order) {
    match &order.entrypoint {
        // A service can replace the image's entrypoint, but not clear it.
        Some(words) if words.is_empty() => {
            (container["Command"], container["Args"]) = (json!(order.command), Value::Null);
        }
        Some(words) => {
            (container["Command"], container["Args"]) = (json!(words), json!(order.command))
        }
        None if order.command.is_empty() => {}
        None => container["Args"] = json!(order.command),
    }
    let filled = |text: &str| data::filled(text, service, order.place.slot);
    for mount in container["Mounts"].as_array_mut().into_iter().flatten() {
        mount["Source"] = mount["Source"].as_str().map(filled).into();
    }
    let name = |variable: &str| variable.split('=').next().map(str::to_owned);
    let own = container["Env"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let kept = own.filter(|own| order.variables.iter().all(|new| name(new) != name(own)));
    let added = order.variables.iter().map(|text| text.replace("{{", r#"{{"{{"}}"#));
    container["Env"] = kept.map(filled).chain(added).collect();
    for (key, value) in [("User", &order.user), ("Dir", &order.directory)] {
        value.iter().for_each(|value| container[key] = json!(value));
    }
    container["TTY"] = order.wiring.has_terminal.into();
    container["OpenStdin"] = order.wiring.has_input.into();
    container["Healthcheck"] = json!({"Test": ["NONE"]});
    // A host name is also a name on the networks.
    container["Hostname"] = Value::Null;
}

/// Of the service's labels, the job keeps those that make its containers what they are, such as those for devices.
fn labels(service: &str, of_service: &Labels, mode: Mode) -> Labels {
    let features =
        Feature::ALL.iter().filter(|it| !matches!(it, Feature::Readiness | Feature::Primary));
    let shaping = features
        .map(|it| it.declaration())
        .filter(|it| matches!(it.replaces_tasks, Replacement::OnChange));
    let names = shaping.flat_map(|it| it.labels).filter(|name| **name != loopback::LABEL);
    let kept = names.filter_map(|name| of_service.get_key_value(*name));
    let kept = kept.map(|(name, value)| (name.as_str(), value.as_str()));
    let all = kept.chain([(one_off::SOURCE, service), (one_off::MODE, mode.name())]);
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use swarm_client::objects::NodeId;

    use super::*;
    use crate::testing::member;

    #[test]
    fn the_job_has_the_services_data_and_none_of_its_traffic() {
        let web = member(json!({
            "Labels": {"swarm.privileged": "true", "swarm.loopback": "a", "swarm.ready.http": "80/", STACK_LABEL: "shop",
                "swarm.http": "a.test", "swarm.http.password@/a": "secret:users", "swarm.http.port@/b": "81"},
            "EndpointSpec": {"Ports": [{"PublishedPort": 80}]},
            "TaskTemplate": {
                "ContainerSpec": {
                    "Command": ["entry"], "Args": ["serve"], "Hostname": "web", "Env": ["A=1", "B={{.Task.Slot}}"],
                    "Mounts": [{"Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}"}],
                },
                "Networks": [{"Target": "net", "Aliases": ["web"]}],
                "Placement": {"Constraints": ["service.name!=shop_web"]},
            },
        }));
        let order = Order {
            id: "0123456789".into(),
            mode: Mode::Attached,
            place: Place { slot: 2, node: Some(NodeId("n".into())) },
            entrypoint: None,
            command: vec!["migrate".into()],
            variables: vec!["A={{x}}".into()],
            user: None,
            directory: None,
            wiring: Wiring::default(),
        };
        let job = specification("shop", &web, &order);
        let labels = json!({"swarm.privileged": "true", one_off::SOURCE: "shop_web", one_off::MODE: "attached"});
        for (path, expect) in [
            ("/Name", json!("shop_web-run-01234567")),
            ("/Labels", labels),
            ("/EndpointSpec", Value::Null),
            ("/TaskTemplate/Networks", json!([{"Target": "net"}])),
            ("/TaskTemplate/Placement/Constraints", json!(["node.id==n"])),
            ("/TaskTemplate/ContainerSpec/Command", json!(["entry"])),
            ("/TaskTemplate/ContainerSpec/Args", json!(["migrate"])),
            ("/TaskTemplate/ContainerSpec/Hostname", Value::Null),
            ("/TaskTemplate/ContainerSpec/Env", json!(["B=2", r#"A={{"{{"}}x}}"#])),
            ("/TaskTemplate/ContainerSpec/Mounts/0/Source", json!("shop_web-2")),
        ] {
            assert_eq!(job.pointer(path).unwrap_or(&Value::Null), &expect, "{path}");
        }
    }
}
