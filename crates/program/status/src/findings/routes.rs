//! Routes of the HTTP proxy that don't work, or whose certificates are about to end.

use swarm_client::objects::Service;
use swarm_proto::reports::ObservedRoute;
use swarm_task_rules::labels::http::{Http, PORT, ROUTES};

use super::scene::Scene;
use super::slots::is_never_healthy;
use crate::RouteState;
use crate::finding::{Finding, Kind, quoted};

/// Nothing renews the certificate in a secret, so its owner hears of its end two weeks ahead.
const NOTICE_MS: i64 = 14 * 24 * 3600 * 1000;

pub(super) fn examine(scene: &Scene, service: &Service) -> Vec<Finding> {
    let observations = scene.lists.observations.as_ref();
    let Some(observations) = observations.filter(|_| service.spec.labels.contains_key(ROUTES))
    else {
        return Vec::new();
    };
    let routes = scene.lists.routes_of(&service.spec.name).into_iter();
    routes
        .filter_map(|(route, state)| of_route(route, state, observations.clock_ms))
        .chain(dead_port(scene, service))
        .collect()
}

fn of_route(route: &ObservedRoute, state: RouteState, now_ms: i64) -> Option<Finding> {
    let service = &route.service_name;
    if !route.error.is_empty() {
        let finding = Finding::new(
            Kind::RouteFailing,
            service,
            format!("service {service} is not served at {:?}", route.name),
        );
        return Some(
            finding
                .because(&route.error)
                .critical_if(!route.name.is_empty())
                .update("if it needs no routes", &format!("--label-rm {ROUTES}")),
        );
    }
    let host = route.name.split('/').next().unwrap_or_default();
    let secret = route.tls.strip_prefix("secret:");
    let finding = |problem| {
        Finding::new(Kind::SiteCertificate, service, format!("the site {} {problem}", route.name))
    };
    let finding = match state {
        RouteState::Secure(end) if secret.is_some() && route.expires_ms < now_ms + NOTICE_MS => {
            finding("needs a new certificate soon")
                .because(format!("the present one expires at {end}"))
        }
        RouteState::Failing => {
            let finding = finding("answers with errors")
                .critical()
                .because(state.to_string())
                .remedy("to see the answers", "docker service logs --tail 20 swarm-proxy");
            return Some(Finding { kind: Kind::RouteFailing, ..finding });
        }
        RouteState::Plain | RouteState::Secure(_) => return None,
        RouteState::Ordering => finding("has no certificate yet")
            .because("the order is not finished")
            .tentative_if(true),
        RouteState::Endangered(reason) => finding("can't renew its certificate").because(reason),
        RouteState::Broken(reason) => {
            finding("has no valid certificate").because(reason).critical()
        }
    };
    Some(if secret.is_some() {
        finding
            .remedy(
                "to store a new certificate",
                "cat fullchain.pem privkey.pem | docker secret create NAME -",
            )
            .update("to use it", "--label-add swarm.http.tls=secret:NAME")
    } else if route.retry_ms == 0 {
        finding.remedy("to see all routes", "swarm proxy ls")
    } else {
        finding
            .remedy("to see the name's addresses; each must lead to port 80 of a node, and one of IPv6 needs an ingress network with IPv6", format!("getent ahosts {}", quoted(host)))
            .remedy("if the authority itself has a private root", "swarm proxy enable --acme-ca FILE").remedy("once the cause is gone", format!("swarm proxy retry {}", quoted(host)))
    })
}

fn dead_port(scene: &Scene, service: &Service) -> Option<Finding> {
    let name = &service.spec.name;
    let target = Http::read(&service.spec.labels.clone().into_iter().collect()).ok()??.target;
    let is_routed = |port| target.ports().any(|it| it == port);
    // A task that has not started has any other error only after it has passed its health check.
    let tasks =
        scene.tasks(service).iter().filter(|task| task.is_wanted() && !is_never_healthy(task));
    let (task, seen) =
        tasks.filter(|task| task.runs() || !task.status.err.is_empty()).find_map(|task| {
            let all = scene.dead_ports.get((&task.node_id.0, &task.id.0));
            Some((*task, all.iter().find(|it| it.protocol == "tcp" && is_routed(it.target_port))?))
        })?;
    let port = seen.target_port;
    let scope = if port == target.port { "" } else { "@SCOPE" };
    let listeners =
        if seen.listeners.is_empty() { "no port".to_owned() } else { seen.listeners.join(", ") };
    let finding = Finding::new(
        Kind::DeadPort,
        name,
        format!("the proxy can't reach service {name}{}", scene.places(&[task])),
    )
    .critical()
    .tentative_if(seen.listeners.is_empty() && scene.are_young(&[task]))
    .because(format!("the program must listen on 0.0.0.0:{port}, but listens on {listeners}"))
    .update("to name the program's port", &format!("--label-add {PORT}{scope}=PORT"));
    Some(finding)
}
