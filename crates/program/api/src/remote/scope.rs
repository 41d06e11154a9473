//! The node's side of a tunnel: confines its requests to the container of one task.

use super::target::{Kind, Target};
use crate::error::{ApiError, Class};
use crate::state::ApiState;

/// The label with which the agent marks the container of a task.
pub(crate) const TASK_ID: &str = "com.docker.swarm.task.id";

/// Marks a request that came through a tunnel.
#[derive(Debug, Clone)]
pub(crate) struct Scope {
    pub(crate) task_id: String,
    /// Whether this node allows privileged mode for services.
    pub(crate) allows_privileged: bool,
}

impl Scope {
    /// Accepts only full IDs: a name or a prefix could mean another container by the time of the handler.
    pub(super) async fn check(
        &self,
        state: &ApiState,
        target: Option<Target>,
    ) -> Result<(), ApiError> {
        let forbidden =
            || ApiError::new(Class::Forbidden, "managers can only reach the containers of tasks");
        let target = target.ok_or_else(forbidden)?;
        let id = match target.kind {
            Kind::Container => target.id,
            Kind::Exec => {
                state.engine.inspect_exec(&target.id).await?.container_id.unwrap_or_default()
            }
        };
        let container = state.engine.inspect_container(&id, false).await?;
        let labels = container.config.and_then(|config| config.labels).unwrap_or_default();
        let is_own = container.id == Some(id) && labels.get(TASK_ID) == Some(&self.task_id);
        if is_own { Ok(()) } else { Err(forbidden()) }
    }

    /// Refuses `docker exec --privileged` on a node that does not allow privileged mode for services.
    pub(crate) fn check_privileged(&self) -> Result<(), ApiError> {
        if self.allows_privileged {
            Ok(())
        } else {
            Err(ApiError::new(Class::Forbidden, "privileged mode not allowed on the task's node"))
        }
    }
}
