//! `docker ps`: summaries of containers.

mod json;
pub(crate) mod selection;
pub(crate) mod sizes;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bollard_stubs::models::{
    ContainerSummary, ContainerSummaryHostConfig, ContainerSummaryNetworkSettings,
    ContainerSummaryStateEnum, EndpointSettings,
};
use swarm_base::error::Result;
use swarm_docker_values::{human_duration, timestamp};
use swarm_image::{Digest, ImageStore};

use self::selection::{ListOptions, Selection};
use crate::container::list_entry::Surroundings;
use crate::container::network::ports::ports;
use crate::container::{Container, Containers, Record, Status};
use crate::mounts::shown_mounts;
use crate::network::Networks;
use crate::networking::Networking;

/// Lists containers.
pub struct Listing {
    containers: Containers,
    images: ImageStore,
    networks: Arc<Networks>,
    networking: Arc<Networking>,
}

impl Listing {
    pub(crate) fn new(
        containers: Containers,
        images: ImageStore,
        networks: Arc<Networks>,
        networking: Arc<Networking>,
    ) -> Self {
        Self { containers, images, networks, networking }
    }

    /// Lists containers, newest first.
    pub fn list(&self, options: &ListOptions) -> Result<Vec<ContainerSummary>> {
        let listed = self.select(options, |container, record, surroundings| {
            (container.clone(), self.summary(record, &surroundings))
        })?;
        let add_sizes = |(container, mut summary): (Arc<Container>, ContainerSummary)| {
            (summary.size_rw, summary.size_root_fs) =
                options.size.then(|| self.sizes_of(&container)).unzip();
            summary
        };
        Ok(listed.into_iter().map(add_sizes).collect())
    }

    /// Describes the selected containers, newest first. `describe` runs while the record is locked.
    pub(crate) fn select<T>(
        &self,
        options: &ListOptions,
        mut describe: impl FnMut(&Arc<Container>, &Record, Surroundings) -> T,
    ) -> Result<Vec<T>> {
        let selection = Selection::new(options, self)?;
        let mut containers = self.containers.all();
        containers.sort_by_key(|container| std::cmp::Reverse(container.created));
        let limit = options.limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        // Many containers share an image, so each name is resolved once.
        let mut image_ids: BTreeMap<String, Option<String>> = BTreeMap::new();
        // An image that came from another node has no name here, but users know it by the one in its service.
        let fetched = self.images.fetched();
        let is_fetched = |id: &str| Digest::parse(id).is_ok_and(|id| fetched.contains(&id));
        let mut link_names = self.networking.link_names();
        let visit = |container: &Arc<Container>| loop {
            let described = container.read(|record| {
                if !selection.matches(record) {
                    return Ok(None);
                }
                let image_id = image_ids.get(&record.image).ok_or_else(|| record.image.clone())?;
                let surroundings = Surroundings {
                    has_image_name: image_id
                        .as_ref()
                        .map_or_else(|| is_fetched(&record.image_id), |id| *id == record.image_id),
                    link_names: link_names.remove(&container.id).unwrap_or_default(),
                    network_ids: record.networks.keys().map(|name| self.network_id(name)).collect(),
                    shows_annotations: options.annotations
                        && record.host.annotations.as_ref().is_some_and(|all| !all.is_empty()),
                };
                Ok::<_, String>(Some(describe(container, record, surroundings)))
            });
            match described {
                Ok(described) => return described,
                // The image store reads records while it is locked, so the record must be unlocked here.
                Err(image) => image_ids.insert(image.clone(), self.image_id(&image)),
            };
        };
        Ok(containers.iter().filter_map(visit).take(limit).collect())
    }

    pub(crate) fn summary(&self, record: &Record, surroundings: &Surroundings) -> ContainerSummary {
        let mut summary = summary(record, self.networking.endpoints(record));
        let image = if surroundings.has_image_name { &record.image } else { &record.image_id };
        summary.image = Some(image.clone());
        summary.names.get_or_insert_default().extend_from_slice(&surroundings.link_names);
        if surroundings.shows_annotations {
            let host = summary.host_config.get_or_insert_default();
            host.annotations.clone_from(&record.host.annotations);
        }
        summary
    }

    fn network_id(&self, name: &str) -> Option<String> {
        self.networks.local.named(name).ok().map(|network| network.definition.id.clone())
    }

    fn image_id(&self, name: &str) -> Option<String> {
        self.images.resolve(name).ok().map(|image| image.id.as_str().to_owned())
    }
}

/// Sets the texts and numbers that Docker sends even if they are empty.
fn complete(endpoint: &mut EndpointSettings) {
    for text in [
        &mut endpoint.mac_address,
        &mut endpoint.network_id,
        &mut endpoint.endpoint_id,
        &mut endpoint.gateway,
        &mut endpoint.ip_address,
        &mut endpoint.ipv6_gateway,
        &mut endpoint.global_ipv6_address,
    ] {
        text.get_or_insert_default();
    }
    endpoint.ip_prefix_len.get_or_insert_default();
    endpoint.global_ipv6_prefix_len.get_or_insert_default();
    endpoint.gw_priority.get_or_insert_default();
}

fn summary(record: &Record, mut endpoints: HashMap<String, EndpointSettings>) -> ContainerSummary {
    endpoints.values_mut().for_each(complete);
    let mode = record.host.network_mode.clone().unwrap_or_default();
    ContainerSummary {
        id: Some(record.id.to_string()),
        names: Some(vec![format!("/{}", record.name)]),
        image_id: Some(record.image_id.clone()),
        command: Some(command_line(&record.args())),
        created: timestamp::parse(&record.created)
            .and_then(|nanos| i64::try_from(nanos / 1_000_000_000).ok()),
        ports: Some(ports(record)),
        labels: Some(record.config.labels.clone().unwrap_or_default()),
        state: Some(match record.state.status {
            Status::Created => ContainerSummaryStateEnum::CREATED,
            Status::Running if record.state.paused => ContainerSummaryStateEnum::PAUSED,
            Status::Running => ContainerSummaryStateEnum::RUNNING,
            Status::Restarting => ContainerSummaryStateEnum::RESTARTING,
            Status::Exited => ContainerSummaryStateEnum::EXITED,
            Status::Removing => ContainerSummaryStateEnum::REMOVING,
        }),
        status: Some(status_text(record, timestamp::now_nanos())),
        host_config: Some(ContainerSummaryHostConfig {
            network_mode: Some(mode),
            annotations: None,
        }),
        network_settings: Some(ContainerSummaryNetworkSettings { networks: Some(endpoints) }),
        mounts: Some(shown_mounts(record)),
        ..ContainerSummary::default()
    }
}

/// A program with its arguments, which are quoted if they contain spaces.
fn command_line(args: &[String]) -> String {
    let quoted = |(index, arg): (usize, &String)| {
        if index > 0 && arg.contains(' ') { format!("'{arg}'") } else { arg.clone() }
    };
    args.iter().enumerate().map(quoted).collect::<Vec<_>>().join(" ")
}

/// The text in the STATUS column.
pub(crate) fn status_text(record: &Record, now: u64) -> String {
    let state = &record.state;
    let ago = |then: u64| human_duration(Duration::from_nanos(now.saturating_sub(then)));
    match state.status {
        Status::Running if state.paused => format!("Up {} (Paused)", ago(state.started_at)),
        Status::Running => {
            let health = record.health_status().map(|health| format!(" ({})", health.in_status()));
            format!("Up {}{}", ago(state.started_at), health.unwrap_or_default())
        }
        Status::Restarting => {
            format!("Restarting ({}) {} ago", state.exit_code, ago(state.finished_at))
        }
        Status::Exited => format!("Exited ({}) {} ago", state.exit_code, ago(state.finished_at)),
        Status::Created => "Created".to_owned(),
        Status::Removing => "Removal In Progress".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_arguments_with_spaces() {
        let args = ["/my program", "-c", "echo a", "b"].map(str::to_owned);
        assert_eq!(command_line(&args), "/my program -c 'echo a' b");
    }
}
