//! Published ports that lead nowhere, or that take the traffic of a program on a node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use swarm_client::objects::{Port, Service, Task};
use swarm_proto::reports::DeadPort;

use super::ignoring;
use super::scene::Scene;
use crate::finding::{Finding, Kind, listed};

pub(super) fn examine(scene: &Scene, service: &Service) -> Vec<Finding> {
    let ports = &service.endpoint.ports;
    let mut by_target = BTreeMap::<(&str, u32), (&DeadPort, Vec<&Task>)>::new();
    for task in scene.tasks(service).iter().filter(|task| task.runs()) {
        for seen in scene.dead_ports.get((&task.node_id.0, &task.id.0)) {
            by_target
                .entry((&seen.protocol, seen.target_port))
                .or_insert((seen, Vec::new()))
                .1
                .push(task);
        }
    }
    let is_shut = ports.iter().all(|port| by_target.contains_key(&(&*port.protocol, port.target)));
    let mut findings: Vec<_> =
        ports.iter().filter_map(|port| hidden(scene, service, port)).collect();
    for port in ports {
        if let Some((seen, tasks)) = by_target.get(&(&*port.protocol, port.target)) {
            findings.push(
                dead(service, port, seen, &scene.places(tasks))
                    .critical_if(is_shut)
                    .tentative_if(seen.listeners.is_empty() && scene.are_young(tasks)),
            );
        }
    }
    findings
}

fn dead(service: &Service, port: &Port, seen: &DeadPort, places: &str) -> Finding {
    let name = &service.spec.name;
    let Port { published, target, protocol, .. } = port;
    let number = if *published == 0 { target } else { published };
    let finding = Finding::new(
        Kind::DeadPort,
        name,
        format!("the published port {number}/{protocol} of service {name} does not answer{places}"),
    );
    let listeners: Vec<SocketAddr> =
        seen.listeners.iter().filter_map(|it| it.parse().ok()).collect();
    let is_unpublished =
        |number: &u32| service.endpoint.ports.iter().all(|it| it.target != *number);
    let open =
        listeners.iter().filter(|it| it.ip().is_unspecified()).map(|it| u32::from(it.port()));
    let spare = Vec::from_iter(open.filter(is_unpublished).collect::<BTreeSet<_>>());
    let leading_to = |new: &str| {
        republishing(service, port, |it| Some(format!("published={},target={new}", it.published)))
    };
    let finding = if let Some(own) = listeners.iter().find(|it| u32::from(it.port()) == *target) {
        let loopback = if own.ip().is_loopback() { "the loopback address " } else { "" };
        finding
            .because(format!(
                "the program listens only on {loopback}{own}, and must listen on 0.0.0.0"
            ))
            .update(
                "if the program takes its address from a variable",
                "--env-add VARIABLE=0.0.0.0",
            )
    } else if listeners.is_empty() {
        finding
            .because(format!("it leads to port {target}, and the program listens on no port"))
            .remedy(
                "to read its output",
                format!("docker service logs --tail 20 {}", crate::quoted(name)),
            )
    } else {
        let finding = finding.because(format!(
            "it leads to port {target}, but the program listens only on {}",
            seen.listeners.join(", ")
        ));
        match spare[..] {
            [] => {
                finding.update("if you don't need the port", &republishing(service, port, |_| None))
            }
            [only] => finding.update(
                format!("if you meant to publish port {only}"),
                &leading_to(&only.to_string()),
            ),
            _ => finding.update("to lead it to one of these ports", &leading_to("PORT")),
        }
    };
    finding.update("if the port is meant to be silent", &ignoring(service, &[Kind::DeadPort]))
}

fn hidden(scene: &Scene, service: &Service, port: &Port) -> Option<Finding> {
    let Port { published, protocol, .. } = port;
    let nodes = scene.hidden_ports.get((protocol, *published));
    if nodes.is_empty() || port.mode == "host" {
        return None;
    }
    let name = &service.spec.name;
    let renumber = |it: &Port| {
        let number =
            if it.published == *published { "PORT".to_owned() } else { it.published.to_string() };
        Some(format!("published={number},target={}", it.target))
    };
    let nodes = listed(nodes.iter().map(|id| scene.node_name(id)));
    let finding = Finding::new(
        Kind::HiddenPort,
        name,
        format!(
            "the published port {published}/{protocol} of service {name} hides a program on {nodes}"
        ),
    )
    .because("that program listens on the same port, and the service now gets its traffic")
    .update("to give the service another port", &republishing(service, port, renumber))
    .remedy(
        format!("on {nodes}, to see the program"),
        format!("ss -lnp --{protocol} sport = :{published}"),
    );
    Some(finding)
}

/// The flags that change a port. The client removes all ports with its target, so `numbers` says what becomes of each.
fn republishing(
    service: &Service,
    port: &Port,
    numbers: impl Fn(&Port) -> Option<String>,
) -> String {
    let Port { target, protocol, mode, .. } = port;
    let rest = format!("protocol={protocol},mode={mode}");
    let removed = service
        .endpoint
        .ports
        .iter()
        .filter(|it| (&it.target, &it.protocol, &it.mode) == (target, protocol, mode));
    let added: Vec<_> = removed
        .filter_map(numbers)
        .map(|numbers| format!(" --publish-add {numbers},{rest}"))
        .collect();
    format!("--publish-rm target={target},{rest}{}", added.concat())
}
