//! Keeps Compose from starting a second copy of a service on the data to which a task of the swarm writes.
//!
//! A stack's volumes have the names that Compose gives them, so `docker compose run db` in the project's directory would
//! start another database on the files of the live one. A plain `docker run --volume` names the volume on purpose.

use std::collections::HashMap;

use bollard_stubs::models::{ContainerCreateBody, ContainerInspectResponse, HostConfig};
use swarm_base::error::{Error, Result};
use swarm_docker_values::reference::Reference;
use swarm_engine::{Engine, ListOptions};
use swarm_proto::stack::STACK_LABEL;

/// Compose gives this label to containers only. A container inherits the others from an image that Compose has built.
const COMPOSE_MARK: &str = "com.docker.compose.oneoff";
const COMPOSE_PROJECT: &str = "com.docker.compose.project";
const COMPOSE_SERVICE: &str = "com.docker.compose.service";
const TASK_SERVICE: &str = "com.docker.swarm.service.name";

/// What matters here of a container.
#[derive(Debug, Default)]
struct Writer {
    labels: HashMap<String, String>,
    image: String,
    /// The names of the volumes and the paths of the binds to which it may write.
    sources: Vec<String>,
}

/// Judges a container that is about to be created.
pub(super) fn check_new(engine: &Engine, body: &ContainerCreateBody) -> Result<()> {
    match &body.labels {
        Some(labels) if labels.contains_key(COMPOSE_MARK) => check(
            engine,
            &Writer::new(labels.clone(), body.image.clone(), body.host_config.as_ref()),
        ),
        _ => Ok(()),
    }
}

/// Judges a container that is about to start. It may be older than the task.
pub(super) fn check_stopped(engine: &Engine, reference: &str) -> Result<()> {
    let stopped = engine.inspect(reference).ok().filter(|container| {
        container.state.as_ref().is_none_or(|state| state.running != Some(true))
    });
    let writer = stopped.map(Writer::from).filter(|it| it.labels.contains_key(COMPOSE_MARK));
    writer.map_or(Ok(()), |writer| check(engine, &writer))
}

fn check(engine: &Engine, new: &Writer) -> Result<()> {
    if new.sources.is_empty() || new.labels.contains_key(TASK_SERVICE) {
        return Ok(());
    }
    let running = engine.listing().list(&ListOptions::default())?.into_iter();
    let tasks = running.filter(|it| it.labels.iter().any(|all| all.contains_key(TASK_SERVICE)));
    let mut tasks = tasks.filter_map(|it| engine.inspect(&it.id?).ok()).map(Writer::from);
    tasks.find_map(|task| objection(new, &task)).map_or(Ok(()), |text| Err(Error::conflict(text)))
}

/// Why a container of Compose must not run beside a task. Another project that runs another program shares a volume on
/// purpose, as a backup does. And many services share a bind, such as that of a socket.
fn objection(new: &Writer, task: &Writer) -> Option<String> {
    let service = task.labels.get(TASK_SERVICE)?;
    let project = new.labels.get(COMPOSE_PROJECT)?;
    let key = new.labels.get(COMPOSE_SERVICE)?;
    let repository = |image: &str| Reference::parse(image).ok().map(|it| it.name_only());
    let is_twin = *service == format!("{project}_{key}");
    let is_related = task.labels.get(STACK_LABEL) == Some(project)
        || repository(&new.image).is_some_and(|it| Some(it) == repository(&task.image));
    let source = new.sources.iter().filter(|it| task.sources.contains(it)).find(|source| {
        if source.starts_with('/') {
            is_twin && !source.ends_with(".sock")
        } else {
            is_twin || is_related
        }
    })?;
    Some(format!(
        "the swarm's service {service} writes to {source}, and a second writer could damage its data; use \"swarm exec\" \
         or \"swarm run\" instead of Compose, stop the stack with \"swarm down\", or mount the data read-only"
    ))
}

impl Writer {
    fn new(
        labels: HashMap<String, String>,
        image: Option<String>,
        host: Option<&HostConfig>,
    ) -> Self {
        let binds = host.iter().flat_map(|host| host.binds.iter().flatten()).filter_map(|bind| {
            let (source, rest) = bind.split_once(':')?;
            let options = rest.split_once(':').map_or("", |(_, options)| options);
            options.split(',').all(|option| option != "ro").then(|| source.to_owned())
        });
        let mounts = host.iter().flat_map(|host| host.mounts.iter().flatten());
        let mounts =
            mounts.filter(|it| it.read_only != Some(true)).filter_map(|it| it.source.clone());
        let sources = binds.chain(mounts).filter(|source| !source.is_empty()).collect();
        Self { labels, image: image.unwrap_or_default(), sources }
    }
}

impl From<ContainerInspectResponse> for Writer {
    fn from(container: ContainerInspectResponse) -> Self {
        let config = container.config.unwrap_or_default();
        Self::new(config.labels.unwrap_or_default(), config.image, container.host_config.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn writer(labels: [(&str, &str); 2], image: &str, binds: &[&str]) -> Writer {
        let binds = Some(binds.iter().map(|&bind| bind.to_owned()).collect());
        let labels = labels.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        Writer::new(
            labels,
            Some(image.to_owned()),
            Some(&HostConfig { binds, ..Default::default() }),
        )
    }

    #[test]
    fn only_an_accidental_second_writer_is_refused() {
        let task = writer(
            [(TASK_SERVICE, "shop_db"), (STACK_LABEL, "shop")],
            "postgres:17",
            &["shop_data:/a", "shop_seed:/b:ro", "/srv/wal:/c", "/run/docker.sock:/d"],
        );
        for (project, key, image, bind, is_refused) in [
            ("shop", "db", "postgres:18", "shop_data:/a:rw", true),
            ("shop", "renamed", "other", "shop_data:/a", true),
            ("copy", "db", "postgres", "shop_data:/a", true),
            ("shop", "db", "postgres", "/srv/wal:/c", true),
            ("shop", "db", "postgres", "shop_data:/a:z,ro", false),
            ("shop", "db", "postgres", "shop_seed:/b", false),
            ("shop", "db", "postgres", "/run/docker.sock:/d", false),
            ("shop", "tool", "other", "/srv/wal:/c", false),
            ("backup", "db", "restic", "shop_data:/a", false),
        ] {
            let new = writer([(COMPOSE_PROJECT, project), (COMPOSE_SERVICE, key)], image, &[bind]);
            assert_eq!(objection(&new, &task).is_some(), is_refused, "{project} {key} {bind}");
        }
    }
}
