//! Keeps a user's stack `shop` and a stack `shop_eu` from existing together. All names of the second look like names of
//! the first, and volumes, images and events have nothing else that tells them apart.

use std::collections::BTreeSet;

use swarm_proto::reports::ObservationsRequest;
use swarm_proto::reports::observer_client::ObserverClient;
use swarm_proto::stack::{is_within, nested};
use swarm_proto::v1::{Config, Network, Secret, Service};
use tonic::{Code, Response};

use super::handlers::all;
use crate::control::with_timeout;
use crate::error::{ApiError, Class};
use crate::state::ApiState;
use crate::{Filters, wire};

/// The stacks with `_` in their names that have objects in the swarm.
pub(crate) fn stored_stacks(state: &ApiState) -> BTreeSet<String> {
    let Some(tables) = state.cluster.tables() else { return BTreeSet::new() };
    let services = tables.iter::<Service>().filter_map(|it| it.annotations());
    let networks = tables.iter::<Network>().filter_map(|it| it.spec.as_ref()?.annotations.as_ref());
    let secrets = tables.iter::<Secret>().filter_map(|it| it.spec.as_ref()?.annotations.as_ref());
    let configs = tables.iter::<Config>().filter_map(|it| it.spec.as_ref()?.annotations.as_ref());
    let objects = services.chain(networks).chain(secrets).chain(configs);
    objects.filter_map(|it| nested(&it.name, &it.labels)).cloned().collect()
}

/// Those stacks, and the ones of which only volumes are left.
pub(crate) async fn stacks(state: &ApiState) -> Result<BTreeSet<String>, ApiError> {
    let mut stacks = stored_stacks(state);
    let volumes = state.engine.list_volumes(Filters::default()).await?;
    stacks.extend(volumes.iter().filter_map(|it| nested(&it.name, &it.labels)).cloned());
    if state.last_state.is_some() {
        return Ok(stacks);
    }
    let mut leader = ObserverClient::new(state.channel()?)
        .max_decoding_message_size(crate::control::MESSAGE_BYTES_MAX);
    let observed = with_timeout(async {
        match leader.get_observations(ObservationsRequest { only_nested_stacks: true }).await {
            // Nodes report nothing to a stock leader.
            Err(status) if status.code() == Code::Unimplemented => {
                Ok(Response::new(Default::default()))
            }
            answer => answer,
        }
    });
    // This node's report may still name a volume that was just removed.
    let own_id = state.cluster.status().node_id;
    let others = observed.await?.nodes.into_iter().filter(|node| node.node_id != own_id);
    stacks.extend(others.filter_map(|node| node.report).flat_map(|report| report.nested_stacks));
    Ok(stacks)
}

/// Refuses to give a user a stack that has another within its names. A stack that the user has already may stay.
pub(super) async fn check_grant(
    state: &ApiState,
    name: &str,
    grant: &wire::Grant,
) -> Result<(), ApiError> {
    if grant.stacks.is_empty() {
        return Ok(());
    }
    let had =
        all(state).await?.into_iter().find(|user| user.name == name).unwrap_or_default().grant;
    for inner in stacks(state).await? {
        if let Some(outer) = outer_stack(grant, &inner).filter(|outer| !had.stacks.contains(outer))
        {
            let message = format!(
                "a user of the stack {outer} would own all names that begin with {outer}_, and so those of the stack {inner}; \
                 deploy that stack as {} and remove its old volumes, or choose another name than {outer}",
                inner.replace('_', "-")
            );
            return Err(ApiError::new(Class::Conflict, message));
        }
    }
    Ok(())
}

/// Refuses the first object of a stack that lies within the names of a user's.
pub(crate) async fn check_object(
    state: &ApiState,
    name: &str,
    labels: &wire::Map,
) -> Result<(), ApiError> {
    let Some(inner) = nested(name, labels).filter(|_| state.cluster.has_users()) else {
        return Ok(());
    };
    let users = all(state).await?;
    let owner = users.iter().find_map(|user| Some((&user.name, outer_stack(&user.grant, inner)?)));
    match owner {
        Some((user, outer)) if !stacks(state).await?.contains(inner) => {
            let message = format!(
                "the user {user} has the stack {outer} with all names that begin with {outer}_, and so would own those of {inner}; \
                 call the new stack {}",
                inner.replace('_', "-")
            );
            Err(ApiError::new(Class::Forbidden, message))
        }
        _ => Ok(()),
    }
}

/// The warnings about pairs that exist all the same, since a stock or older manager has allowed them.
pub(super) async fn warnings(state: &ApiState, users: &[wire::User]) -> Vec<String> {
    if users.iter().all(|user| user.grant.stacks.is_empty()) {
        return Vec::new();
    }
    let stacks = stacks(state).await.unwrap_or_else(|_| stored_stacks(state));
    let warning = |inner: &String| {
        let (user, outer) =
            users.iter().find_map(|user| Some((&user.name, outer_stack(&user.grant, inner)?)))?;
        Some(format!(
            "WARNING: The names of the stack {inner} begin like those of {outer}, so the user {user} may reach its data.\n         \
             Deploy it as {}, and remove its old volumes.",
            inner.replace('_', "-")
        ))
    };
    stacks.iter().filter_map(warning).collect()
}

fn outer_stack<'a>(grant: &'a wire::Grant, inner: &str) -> Option<&'a String> {
    grant.stacks.iter().find(|outer| is_within(inner, outer))
}
