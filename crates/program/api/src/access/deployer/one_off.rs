//! Judges the jobs of `swarm run`. They give a deployer nothing that `docker exec` in their service does not.

use swarm_access::Grant;
use swarm_proto::{NodeLevel, v1};
use swarm_task_rules::one_off::{SOURCE, is_attached};

use super::denial::Denial;
use super::images::image_of;
use super::lookup;
use super::rules::Rules;
use crate::error::{ApiError, Class};
use crate::state::ApiState;
use crate::wire;

/// Whether a new service gets the image of one that the deployer may change. The leader copies the registry login of the
/// service that a one-off names, so the name of any other service is refused.
pub(super) fn inherits_image(
    state: &ApiState,
    rules: &Rules,
    spec: &wire::ServiceSpec,
) -> Result<bool, Denial> {
    let Some(name) = spec.labels.get(SOURCE) else { return Ok(false) };
    let source = rules.services.iter().find(|it| it.spec.name == *name && rules.is_own(it));
    let source = source.ok_or_else(|| Denial::Foreign("service", name.clone()))?;
    rules.check_stored(&source.spec)?;
    Ok(image_of(&source.spec) == image_of(spec) && all_leaders_inherit(state))
}

/// A leader of a lower level would look the image's name up, and might find a build that is not the deployer's.
fn all_leaders_inherit(state: &ApiState) -> bool {
    state.cluster.tables().is_some_and(|tables| {
        let mut managers = tables.iter::<v1::Node>().filter(|node| node.may_lead());
        managers.all(|node| node.level() >= NodeLevel::V0_4)
    })
}

/// The ID of a one-off's container, if the deployer may enter it.
pub(super) async fn container(
    state: &ApiState,
    grant: &Grant,
    input: &str,
) -> Result<String, ApiError> {
    let found = lookup::container(state, grant, input).await;
    let (id, task) = match found {
        Ok((id, task)) if is_attached(&task) => (id, task),
        Err(error) if error.class == Class::Unavailable => return Err(error),
        _ => return Err(Denial::Route.into()),
    };
    lookup::rules(state, grant).await?.check_task(&task)?;
    Ok(id)
}
