//! Removes the services that a release no longer has. Their volumes stay.
//!
//! They go last, so that a failed release leaves them serving. Only one that is in a step's way goes with that step.

use swarm_proto::releases::Release;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{Error, Tables, Transaction};
use swarm_task_rules::endpoints::{fixed_address, loopback};
use swarm_task_rules::labels::http::Claim;

use super::scene::{Scene, container, lasting_mounts};
use super::{Context, guard};
use crate::options::stack;

/// The services that the release has yet to remove.
fn remaining<'a>(tables: &'a Tables, release: &Release) -> Vec<&'a Service> {
    let named = release.removals.iter().filter_map(|name| tables.by_name::<Service>(name));
    named.filter(|it| stack(it.annotations()) == Some(&release.stack)).map(|it| &**it).collect()
}

/// Those of the services to be removed that have a port, an address, a route or data that `spec` needs.
pub fn in_the_way<'a>(
    tables: &'a Tables,
    release: &Release,
    spec: &ServiceSpec,
) -> Vec<&'a Service> {
    let mut services = remaining(tables, release);
    services.retain(|service| service.spec.as_ref().is_some_and(|old| competes(old, spec)));
    services
}

fn competes(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let ports = |spec: &ServiceSpec| -> Vec<u32> {
        let all = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let private =
            loopback::of(spec.annotations.as_ref()).into_iter().map(|it| it.published_port);
        all.map(|port| port.published_port).filter(|port| *port != 0).chain(private).collect()
    };
    let routes = |spec: &ServiceSpec| {
        spec.annotations.as_ref().map(|it| Claim::of(&it.labels).routes).unwrap_or_default()
    };
    let new_routes = routes(new);
    let mounts = container(new).map_or(&[][..], |container| &container.mounts);
    ports(old).iter().any(|port| ports(new).contains(port))
        || fixed_address::of_service(old)
            .any(|it| fixed_address::of_service(new).any(|own| own == it))
        || routes(old).iter().any(|route| new_routes.iter().any(|it| it.is_same(route)))
        || lasting_mounts(old).any(|written| mounts.iter().any(|it| it.source == written.source))
}

/// Removes the services that are left, or none of them. Returns why not.
pub(super) fn remove_rest(
    transaction: &mut Transaction<'_>,
    context: &Context<'_>,
    release: &Release,
) -> Result<Option<String>, Error> {
    let tables = &transaction.tables().clone();
    let services = remaining(tables, release);
    let scene = |service| Scene { tables, leader: context.leader, service, now: transaction.now() };
    if let Some(why) = services.iter().find_map(|it| guard::objection(context, scene(it))) {
        return Ok(Some(format!("no service was removed, since {why}")));
    }
    services.iter().try_for_each(|service| transaction.delete::<Service>(&service.id))?;
    Ok(None)
}
