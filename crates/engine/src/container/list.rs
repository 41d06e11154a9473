//! `docker ps`: summaries of containers.

use std::collections::HashMap;
use std::time::Duration;

use bollard_stubs::models::{
    ContainerSummary, ContainerSummaryHostConfig, ContainerSummaryNetworkSettings,
    ContainerSummaryStateEnum,
};

use super::inspect::endpoint;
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
        let describe = |container: &Container| {
            let (mut summary, image) = container.read(|record| {
                selection.matches(record).then(|| (summary(record), record.image.clone()))
            })?;
            let id = image_ids.entry(image.clone()).or_insert_with(|| self.image_id(&image));
            // The image as the user named it, or its ID if the name no longer refers to that image.
            summary.image =
                if *id == summary.image_id { Some(image) } else { summary.image_id.clone() };
            (summary.size_rw, summary.size_root_fs) =
                options.size.then(|| self.sizes_of(container)).unzip();
            Some(summary)
        };
        Ok(containers.iter().map(AsRef::as_ref).filter_map(describe).take(limit).collect())
    }

    fn image_id(&self, name: &str) -> Option<String> {
        self.inner.images.resolve(name).ok().map(|image| image.id.as_str().to_owned())
    }
}

fn summary(record: &Record) -> ContainerSummary {
    let mode = record.host.network_mode.clone().unwrap_or_default();
    let endpoint = endpoint(record.attachment.as_ref());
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
            network_mode: Some(mode.clone()),
            annotations: None,
        }),
        network_settings: Some(ContainerSummaryNetworkSettings {
            networks: Some(HashMap::from([(mode, endpoint)])),
        }),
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

/// Formats a duration like `HumanDuration` of docker/go-units.
pub fn human_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (minutes, hours) = (seconds / 60, (seconds + 1800) / 3600);
    match () {
        () if seconds < 1 => "Less than a second".to_owned(),
        () if seconds == 1 => "1 second".to_owned(),
        () if seconds < 60 => format!("{seconds} seconds"),
        () if minutes == 1 => "About a minute".to_owned(),
        () if minutes < 60 => format!("{minutes} minutes"),
        () if hours == 1 => "About an hour".to_owned(),
        () if hours < 48 => format!("{hours} hours"),
        () if hours < 24 * 7 * 2 => format!("{} days", hours / 24),
        () if hours < 24 * 30 * 2 => format!("{} weeks", hours / 24 / 7),
        () if hours < 24 * 365 * 2 => format!("{} months", hours / 24 / 30),
        () => format!("{} years", hours / 24 / 365),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_as_docker_does() {
        for (seconds, text) in [
            (0, "Less than a second"),
            (1, "1 second"),
            (59, "59 seconds"),
            (60, "About a minute"),
            (150, "2 minutes"),
            (3600, "About an hour"),
            (7200, "2 hours"),
            (3 * 24 * 3600, "3 days"),
            (15 * 24 * 3600, "2 weeks"),
        ] {
            assert_eq!(human_duration(Duration::from_secs(seconds)), text);
        }
    }

    #[test]
    fn quotes_arguments_with_spaces() {
        let args = ["/my program", "-c", "echo a", "b"].map(str::to_owned);
        assert_eq!(command_line(&args), "/my program -c 'echo a' b");
    }
}
