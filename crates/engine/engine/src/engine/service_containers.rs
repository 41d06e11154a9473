//! What the agent must know about the containers of tasks before it starts one.

use std::path::Path;

use swarm_base::error::{Result, io as io_error};
use swarm_files::root::Root;
use swarm_oci::spec::user;

use super::Engine;
use crate::container::Record;
use crate::mounts::is_anonymous;

/// The container of one of a service's tasks.
#[derive(Debug, Clone)]
pub struct ServiceContainer {
    /// The container's ID.
    pub id: String,
    /// The task's name, such as `web.1.ID`.
    pub name: String,
    /// Whether it runs.
    pub is_running: bool,
    /// The target and the name of each anonymous volume.
    pub anonymous_volumes: Vec<(String, String)>,
}

impl Engine {
    /// The containers of a service that have ever run on this node, the last started first.
    pub fn service_containers(&self, service: &str) -> Vec<ServiceContainer> {
        let describe = |record: &Record| {
            let is_wanted = record.is_task()
                && record.service_name().is_some_and(|name| name == service)
                && record.state.started_at != 0;
            is_wanted.then(|| (record.state.started_at, ServiceContainer::of(record)))
        };
        let all = self.inner.containers.all();
        let mut found = Vec::from_iter(all.iter().filter_map(|it| it.read(describe)));
        found.sort_by_key(|(started_at, _)| std::cmp::Reverse(*started_at));
        found.into_iter().map(|(_, container)| container).collect()
    }

    /// The IDs of the user and the group that a container will run as, according to its image. Waits for the disk.
    pub fn user_ids(&self, reference: &str) -> Result<(u32, u32)> {
        let record = self.container(reference)?.record();
        let layers = self.inner.mounts.lower_dirs(&record.image_id)?;
        let read = |path: &str| {
            for layer in &layers {
                let text = Root::open(layer).and_then(|root| root.read_text(Path::new(path)));
                let text = text.map_err(io_error(path))?;
                if !text.is_empty() {
                    return Ok(text);
                }
            }
            Result::Ok(String::new())
        };
        let wanted = record.config.user.as_deref().unwrap_or_default();
        if wanted.is_empty() {
            return Ok((0, 0));
        }
        let user = user::resolve(wanted, &[], &read("/etc/passwd")?, &read("/etc/group")?)?;
        Ok((user.uid, user.gid))
    }
}

impl ServiceContainer {
    fn of(record: &Record) -> Self {
        let anonymous = record.mounts.iter().filter(|point| is_anonymous(record, point));
        Self {
            id: record.id.to_string(),
            name: record.name.trim_start_matches('/').to_owned(),
            is_running: record.is_running(),
            anonymous_volumes: anonymous
                .filter_map(|point| point.destination.clone().zip(point.name.clone()))
                .collect(),
        }
    }
}
