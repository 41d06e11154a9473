//! `docker inspect`: a container's record in the API's format.

use std::collections::HashMap;

use bollard_stubs::models::{
    ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, DriverData,
    NetworkSettings, PortBinding,
};
use swarm_base::error::Result;
use swarm_docker_values::timestamp;
use swarm_network::Attachment;

use crate::container::settings::effective::{Defaults, without_empty_lists};
use crate::container::{Container, Record, Status};
use crate::engine::Engine;
use crate::mounts::shown_mounts;

impl Engine {
    /// Everything about a container.
    pub fn inspect(&self, reference: &str) -> Result<ContainerInspectResponse> {
        let container = self.container(reference)?;
        Ok(self.describe(&container))
    }

    fn describe(&self, container: &Container) -> ContainerInspectResponse {
        let mut record = container.record();
        record.host.links = self.inner.networking.shown_links(&record);
        self.inner.machine.config.defaults.fill_ulimits(&mut record.host);
        let args = record.args();
        let file = |name: &str| Some(container.directory.join(name).to_string_lossy().into_owned());
        let log = record.host.log_config.as_ref().and_then(|log| log.typ.as_deref());
        ContainerInspectResponse {
            id: Some(record.id.to_string()),
            created: Some(record.created.clone()),
            path: args.first().cloned(),
            args: Some(args.into_iter().skip(1).collect()),
            state: Some(state(&record)),
            image: Some(record.image_id.clone()),
            resolv_conf_path: file("resolv.conf"),
            hostname_path: file("hostname"),
            hosts_path: file("hosts"),
            log_path: Some(match log {
                None | Some("json-file") => container.log_path().to_string_lossy().into_owned(),
                _ => String::new(),
            }),
            name: Some(format!("/{}", record.name)),
            restart_count: Some(record.restart_count),
            driver: Some("overlay2".to_owned()),
            platform: Some("linux".to_owned()),
            mount_label: Some(record.selinux.clone().map_or_default(|labels| labels.mount)),
            process_label: Some(record.selinux.clone().map_or_default(|labels| labels.process)),
            app_armor_profile: Some(
                crate::container::settings::security::apparmor_profile(&record.host)
                    .unwrap_or_default(),
            ),
            graph_driver: Some(self.graph_driver(container, &record)),
            mounts: Some(shown_mounts(&record)),
            exec_ids: self.inner.execs.ids_of(&container.id),
            network_settings: Some(self.network_settings(&record)),
            config: Some(without_empty_lists(record.config)),
            host_config: Some(Defaults::of(&self.inner.machine).fill(record.host)),
            ..ContainerInspectResponse::default()
        }
    }

    fn graph_driver(&self, container: &Container, record: &Record) -> DriverData {
        let mut lower = self.inner.images.lower_dirs(&record.image_id).unwrap_or_default();
        lower.push(self.inner.machine.config.base_layer());
        let lower: Vec<String> = lower.iter().map(|path| path.display().to_string()).collect();
        let overlay = &container.overlay;
        let data = [
            ("LowerDir", lower.join(":")),
            ("MergedDir", overlay.merged().display().to_string()),
            ("UpperDir", overlay.upper().display().to_string()),
            ("WorkDir", overlay.work().display().to_string()),
        ];
        let data = data.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        DriverData { name: "overlay2".to_owned(), data }
    }

    fn network_settings(&self, record: &Record) -> NetworkSettings {
        let id = record.id.as_str();
        // The network namespace is kept under the container's ID.
        let namespace = Some(self.inner.machine.config.netns_path(id))
            .filter(|path| record.is_running() && path.exists());
        NetworkSettings {
            sandbox_id: namespace.as_ref().map(|_| id.to_owned()),
            sandbox_key: namespace.map(|path| path.display().to_string()),
            ports: Some(ports(record)),
            networks: Some(self.inner.networking.endpoints(record)),
        }
    }
}

fn state(record: &Record) -> ContainerState {
    let state = &record.state;
    let time = |nanos: u64| {
        if nanos == 0 { timestamp::ZERO.to_owned() } else { timestamp::format(nanos) }
    };
    ContainerState {
        status: Some(match state.status {
            Status::Created => ContainerStateStatusEnum::CREATED,
            Status::Running if state.paused => ContainerStateStatusEnum::PAUSED,
            Status::Running => ContainerStateStatusEnum::RUNNING,
            Status::Restarting => ContainerStateStatusEnum::RESTARTING,
            Status::Exited => ContainerStateStatusEnum::EXITED,
            Status::Removing => ContainerStateStatusEnum::REMOVING,
        }),
        // In Docker a container that waits for its restart counts as running.
        running: Some(matches!(state.status, Status::Running | Status::Restarting)),
        paused: Some(state.paused),
        restarting: Some(state.status == Status::Restarting),
        oom_killed: Some(state.oom_killed),
        dead: Some(false),
        pid: Some(i64::from(state.pid)),
        exit_code: Some(i64::from(state.exit_code)),
        error: Some(state.error.clone()),
        started_at: Some(time(state.started_at)),
        finished_at: Some(time(state.finished_at)),
        health: state.health.as_ref().map(crate::container::health::Health::json),
    }
}

/// Exposed ports with their bindings, or `null` if they have none. A container that does not run has no ports.
fn ports(record: &Record) -> HashMap<String, Option<Vec<PortBinding>>> {
    let mut ports: HashMap<String, Option<Vec<PortBinding>>> = HashMap::new();
    for port in record.config.exposed_ports.iter().flatten().filter(|_| record.is_running()) {
        ports.insert(port.clone(), None);
    }
    for mapping in record.sandbox.attachments.values().flat_map(Attachment::published) {
        let key = format!("{}/{}", mapping.container_port, mapping.protocol);
        ports.entry(key).or_default().get_or_insert_default().push(PortBinding {
            host_ip: Some(mapping.host_ip.to_string()),
            host_port: Some(if mapping.is_routed() {
                String::new()
            } else {
                mapping.host_port.to_string()
            }),
        });
    }
    ports
}
