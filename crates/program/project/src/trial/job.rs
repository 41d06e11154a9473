//! Makes the specification of a trial from that of its service, without whatever could reach production. Pure.

use std::path::Path;

use serde_json::{Value, json};
use swarm_client::objects::Labels;
use swarm_task_rules::labels::features::{access, group};
use swarm_task_rules::labels::probe::{Check, Probe};
use swarm_task_rules::labels::{folders, readiness};
use swarm_task_rules::one_off::{self, Mode};

use super::Order;
use crate::Error;
use crate::process::Wiring;

/// A check's own interval is meant for a task that runs, and may be minutes.
const CHECK_INTERVAL_NANOS: u64 = 1_000_000_000;
/// Sockets and devices take writes through a read-only mount.
const LIVE_DIRECTORIES: [&str; 4] = ["/run", "/var/run", "/dev", "/proc"];

/// The job, and what the user should know of its mounts.
pub(super) fn specification(
    order: &Order<'_>,
    wiring: Wiring,
) -> Result<(Value, Vec<String>), Error> {
    let source = &order.service.spec;
    let mut task = source.json()["TaskTemplate"].take();
    let remarks = isolate_mounts(&mut task["ContainerSpec"]["Mounts"], order)?;
    container(&mut task["ContainerSpec"], order, wiring);
    task["Networks"] = json!([{"Target": "none"}]);
    task["RestartPolicy"] = json!({"Condition": "none"});
    task["Placement"] = json!({"Constraints": [format!("node.id=={}", order.trial.node_id)]});
    // The service's own task may hold all that its node can reserve.
    task["Resources"]["Reservations"] = Value::Null;
    // A log server would take the output for that of production.
    task["LogDriver"] = json!({"Name": "none"});
    let job = json!({
        "Name": order.trial.service_name,
        "Labels": labels(&source.name, &source.labels),
        "TaskTemplate": task,
        "Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}},
    });
    Ok((job, remarks))
}

fn labels(service: &str, of_service: &Labels) -> Labels {
    let kept =
        [folders::FOLDERS, access::GPUS].into_iter().filter_map(|it| of_service.get_key_value(it));
    // The node leaves the health of a patient job to the client, so a long recovery is not cut short.
    let own = [
        (one_off::SOURCE, service),
        (one_off::MODE, Mode::Attached.name()),
        (group::PATIENT, "true"),
    ];
    let all = kept.map(|(name, value)| (name.as_str(), value.as_str())).chain(own);
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn container(container: &mut Value, order: &Order<'_>, wiring: Wiring) {
    let source = &order.service.spec;
    // Tools that read containers' labels must not take it for the service.
    container["Labels"] = Value::Null;
    container["StopGracePeriod"] = 0.into();
    let variables = container["Env"].as_array().into_iter().flatten().filter_map(Value::as_str);
    container["Env"] = variables.map(|text| filled(text, order)).collect();
    // Some programs find their data by the host name, which they must be able to resolve.
    let hostname = container["Hostname"].as_str().map(|text| filled(text, order));
    let stack = order.service.stack().map_or_default(|stack| format!("{stack}_"));
    let mut names = vec![source.name.as_str()];
    names.extend(source.name.strip_prefix(&stack).filter(|_| !stack.is_empty()));
    names.extend(hostname.as_deref().filter(|name| !name.contains("{{")));
    container["Hosts"] = json!([format!("127.0.0.1 {}", names.join(" "))]);
    container["Hostname"] = hostname.into();
    if order.starts_service {
        container["Healthcheck"]["Interval"] = CHECK_INTERVAL_NANOS.into();
        container["Healthcheck"]["StartInterval"] = CHECK_INTERVAL_NANOS.into();
        if let Ok(Some(Check { probe: Probe::Command(words), .. })) =
            readiness::read(&source.labels.clone().into_iter().collect())
        {
            container["Healthcheck"]["Test"] =
                ["CMD".to_owned()].into_iter().chain(words).collect();
        }
        return;
    }
    (container["Command"], container["Args"]) = (json!(order.command), Value::Null);
    container["TTY"] = wiring.has_terminal.into();
    container["OpenStdin"] = wiring.has_input.into();
    container["Healthcheck"] = json!({"Test": ["NONE"]});
    order.user.iter().for_each(|user| container["User"] = json!(user));
}

fn isolate_mounts(mounts: &mut Value, order: &Order<'_>) -> Result<Vec<String>, Error> {
    let mut remarks = Vec::new();
    let mut kept = Vec::new();
    let mut has_copy = false;
    for mount in mounts.as_array().into_iter().flatten() {
        let text = |key: &str| mount[key].as_str().unwrap_or_default();
        let (source, target) = (filled(text("Source"), order), text("Target"));
        let is_read_only = mount["ReadOnly"] == true;
        let copy = order.trial.volumes.get(&source);
        let has_driver = mount["VolumeOptions"]["DriverConfig"]["Options"].is_object();
        match (text("Type"), copy) {
            ("tmpfs" | "image", _) => kept.push(mount.clone()),
            ("volume", Some(copy)) => {
                has_copy = true;
                kept.push(volume(mount, copy));
            }
            ("volume", None) if is_read_only && has_driver => kept.push(mount.clone()),
            ("volume" | "cluster", _) => {
                if !source.is_empty() {
                    remarks.push(format!("{target} is empty, since the copy lacks {source}."));
                }
                kept.push(volume(mount, ""));
            }
            ("bind" | "", _) if !is_live(&source) => {
                if !is_read_only {
                    remarks.push(format!("{target} is the node's own {source}, and read-only."));
                }
                let mut mount = mount.clone();
                mount["ReadOnly"] = true.into();
                mount["BindOptions"] = Value::Null;
                kept.push(mount);
            }
            _ => remarks.push(format!("{target} is left out, since it may lead to production.")),
        }
    }
    if !has_copy {
        let names = Vec::from_iter(order.trial.volumes.keys().map(String::as_str));
        return Err(Error::TrialUnmounted(names.join(", ")));
    }
    *mounts = kept.into();
    Ok(remarks)
}

/// A plain local volume in the place of `mount`. One without a name is removed with the container.
fn volume(mount: &Value, name: &str) -> Value {
    let options = &mount["VolumeOptions"];
    let labels = options["Labels"].as_object().into_iter().flatten();
    let labels =
        labels.filter(|(key, _)| [folders::FOLDER, folders::RIGHTS].contains(&key.as_str()));
    let labels = Value::from_iter(labels.map(|(key, value)| (key.clone(), value.clone())));
    let subpath = options["Subpath"].as_str().filter(|_| !name.is_empty());
    json!({
        "Type": "volume",
        "Source": name,
        "Target": mount["Target"],
        "ReadOnly": mount["ReadOnly"] == true && (!name.is_empty() || labels != json!({})),
        "VolumeOptions": {"NoCopy": options["NoCopy"] == true, "Subpath": subpath, "Labels": labels},
    })
}

/// Whether a path of the node may be or contain a socket or a device.
fn is_live(path: &str) -> bool {
    let path = Path::new(path);
    path.extension().is_some_and(|it| it == "sock" || it == "socket")
        || LIVE_DIRECTORIES.iter().any(|it| path.starts_with(it) || Path::new(it).starts_with(path))
}

/// Gives placeholders the values that they have in the slot's own task.
fn filled(text: &str, order: &Order<'_>) -> String {
    let mut text = text.to_owned();
    for (field, value) in
        [(".Service.Name", &order.service.spec.name), (".Task.Slot", &order.slot.to_string())]
    {
        for placeholder in [format!("{{{{{field}}}}}"), format!("{{{{ {field} }}}}")] {
            text = text.replace(&placeholder, value);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swarm_proto::copies::Trial;

    use super::*;
    use crate::testing::service;

    fn job(spec: Value, starts_service: bool) -> Result<(Value, Vec<String>), Error> {
        let trial = Trial {
            service_name: "trial".into(),
            node_id: "n".into(),
            volumes: [("data-2".to_owned(), "copy".to_owned())].into(),
        };
        let order = Order {
            service: &service("shop_db", spec),
            slot: 2,
            trial: &trial,
            command: &["ls".to_owned()],
            starts_service,
            user: None,
            allows_terminal: false,
            timeout: Duration::ZERO,
        };
        specification(&order, Wiring::default())
    }

    fn data() -> Value {
        json!({"Type": "volume", "Source": "data-{{ .Task.Slot }}", "Target": "/data"})
    }

    #[test]
    fn a_trial_has_no_way_to_production() {
        let spec = json!({
            "Labels": {
                "swarm.privileged": "true", "swarm.api": "read", "swarm.volumes": "keep", "swarm.http": "a.test",
                "swarm.http.password@/a": "secret:users", "swarm.http.redirect-from": "b.test",
                "swarm.namespaces.network": "service:vpn", "com.docker.stack.namespace": "shop",
            },
            "EndpointSpec": {"Ports": [{"PublishedPort": 80}]},
            "TaskTemplate": {
                "ContainerSpec": {"Args": ["serve"], "Hostname": "db{{.Task.Slot}}", "Mounts": [data()]},
                "Networks": [{"Target": "net"}],
            },
        });
        let (started, _) = job(spec.clone(), true).expect("a job");
        let labels =
            json!({one_off::SOURCE: "shop_db", one_off::MODE: "attached", group::PATIENT: "true"});
        for (path, expect) in [
            ("/Labels", labels),
            ("/EndpointSpec", Value::Null),
            ("/TaskTemplate/Networks", json!([{"Target": "none"}])),
            ("/TaskTemplate/Placement/Constraints", json!(["node.id==n"])),
            ("/TaskTemplate/ContainerSpec/Args", json!(["serve"])),
            ("/TaskTemplate/ContainerSpec/Hosts", json!(["127.0.0.1 shop_db db db2"])),
            ("/TaskTemplate/ContainerSpec/Mounts/0/Source", json!("copy")),
        ] {
            assert_eq!(started.pointer(path).unwrap_or(&Value::Null), &expect, "{path}");
        }
        let (unstarted, _) = job(spec, false).expect("a job");
        let container = &unstarted["TaskTemplate"]["ContainerSpec"];
        assert_eq!((&container["Command"], &container["Args"]), (&json!(["ls"]), &Value::Null));
    }

    #[test]
    fn only_throwaway_volumes_can_be_written() {
        let nfs = json!({"DriverConfig": {"Options": {"type": "nfs"}}});
        for (mount, expect) in [
            (json!({"Type": "bind", "Source": "/srv"}), Some(("/srv", true))),
            (json!({"Type": "bind", "Source": "/srv/db.sock", "ReadOnly": true}), None),
            (json!({"Type": "bind", "Source": "/var/run/postgresql"}), None),
            (json!({"Type": "bind", "Source": "/"}), None),
            (json!({"Type": "cluster", "Source": "disk"}), Some(("", false))),
            (json!({"Type": "volume", "Source": "other"}), Some(("", false))),
            (json!({"Type": "volume", "Source": "nfs", "VolumeOptions": nfs}), Some(("", false))),
            (
                json!({"Type": "volume", "Source": "nfs", "VolumeOptions": nfs, "ReadOnly": true}),
                Some(("nfs", true)),
            ),
        ] {
            let spec = json!({"TaskTemplate": {"ContainerSpec": {"Mounts": [data(), mount]}}});
            let (job, _) = job(spec, true).expect("a job");
            let got = job.pointer("/TaskTemplate/ContainerSpec/Mounts/1");
            let seen = got.map(|it| (it["Source"].as_str().unwrap_or("?"), it["ReadOnly"] == true));
            assert_eq!(seen, expect, "{mount}");
            let has_driver = got.is_some_and(|it| it["VolumeOptions"]["DriverConfig"].is_object());
            assert_eq!(has_driver, expect == Some(("nfs", true)), "{mount}");
        }
    }

    #[test]
    fn a_trial_without_any_volume_of_the_copy_is_refused() {
        let mounts = json!([{"Type": "volume", "Source": "renamed"}]);
        let refused = job(json!({"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}}), true);
        std::assert_matches!(refused, Err(Error::TrialUnmounted(_)));
    }
}
