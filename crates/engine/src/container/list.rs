//! `docker ps`: summaries of containers.

use std::collections::HashMap;
use std::time::Duration;

use bollard_stubs::models::{
    ContainerSummary, ContainerSummaryHostConfig, ContainerSummaryNetworkSettings,
    ContainerSummaryStateEnum, EndpointSettings,
};
use swarm_syntax::human_duration;

use super::mounts::shown_mounts;
use super::ports::ports;
use super::selection::{ListOptions, Selection, created};
use super::{Container, Record, Status};
use crate::engine::Engine;
use crate::error::Result;
use crate::timestamp;

impl Engine {
    /// Lists containers, newest first.
    pub fn list(&self, options: &ListOptions) -> Result<Vec<ContainerSummary>> {
        let selection = Selection::new(options, self)?;
        let mut containers = self.containers();
        containers.sort_by_cached_key(|container| std::cmp::Reverse(container.read(created)));
        let limit = options.limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        // Many containers share an image, so each name is resolved once.
        let mut image_ids = HashMap::new();
        let mut link_names = self.link_names();
        let describe = |container: &Container| {
            let (mut summary, image) = container.read(|record| {
                selection
                    .matches(record)
                    .then(|| (summary(record, self.endpoints(record)), record.image.clone()))
            })?;
            let id = image_ids.entry(image.clone()).or_insert_with(|| self.image_id(&image));
            // The image as the user named it, or its ID if the name no longer refers to that image.
            summary.image =
                if *id == summary.image_id { Some(image) } else { summary.image_id.clone() };
            (summary.size_rw, summary.size_root_fs) =
                options.size.then(|| self.sizes_of(container)).unzip();
            summary
                .names
                .get_or_insert_default()
                .extend(link_names.remove(&container.id).unwrap_or_default());
            Some(summary)
        };
        Ok(containers.iter().map(AsRef::as_ref).filter_map(describe).take(limit).collect())
    }

    fn image_id(&self, name: &str) -> Option<String> {
        self.inner.images.resolve(name).ok().map(|image| image.id.as_str().to_owned())
    }
}

fn summary(record: &Record, endpoints: HashMap<String, EndpointSettings>) -> ContainerSummary {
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
    let quoted = |(index, arg): (usize, &String)| match index > 0 && arg.contains(' ') {
        true => format!("'{arg}'"),
        false => arg.clone(),
    };
    args.iter().enumerate().map(quoted).collect::<Vec<_>>().join(" ")
}

/// The text in the STATUS column.
fn status_text(record: &Record, now: u64) -> String {
    let state = &record.state;
    let ago = |then: u64| human_duration(Duration::from_nanos(now.saturating_sub(then)));
    match state.status {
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
