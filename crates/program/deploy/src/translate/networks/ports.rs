//! Published ports.
//!
//! A port on all addresses is published as usual, and one on a loopback address through a label. A port on any other
//! address is refused, since the swarm would publish it on all of them.

use std::net::{IpAddr, SocketAddr};

use swarm_task_rules::endpoints::loopback;

use crate::project::Port;
use crate::translate::{Draft, Translation, push_new};

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let path = draft.key("ports");
    let mut private = Vec::new();
    for port in &draft.source.ports {
        match (port.host_ip.map(|address| address.to_canonical()), port.published) {
            (Some(address), Some(number)) if address.is_loopback() => {
                private.push(loopback_entry(address, number, port));
            }
            // Nothing can rely on a number that Compose would choose at random.
            (Some(address), None) if address.is_loopback() => translation.notes.warn(
                &path,
                format!("the port {} is not published on {address}, since it has no number there", port.target),
            ),
            (Some(address), _) if !address.is_unspecified() => translation.notes.refuse(
                &path,
                format!(
                    "a swarm publishes a port on all addresses or on a loopback address, and not only on {address}; \
                     remove the address if the port may be public"
                ),
            ),
            _ => publish(draft, port),
        }
    }
    if !private.is_empty() {
        publish_on_loopback(translation, draft, private);
    }
}

fn publish(draft: &mut Draft, port: &Port) {
    let mode = port.mode.clone().filter(|_| port.is_in_host_mode());
    // A file may name a port once for IPv4 and once for IPv6.
    push_new(&mut draft.result.definition.ports, Port { host_ip: None, mode, ..*port });
}

fn loopback_entry(address: IpAddr, number: u16, port: &Port) -> String {
    format!("{}:{}/{}", SocketAddr::new(address, number), port.target, port.protocol)
}

fn publish_on_loopback(translation: &mut Translation, draft: &mut Draft, mut entries: Vec<String>) {
    let path = draft.key("ports");
    entries.extend(draft.source.deploy.labels.get(loopback::LABEL).cloned());
    // Another order in the file must not replace the tasks.
    entries.sort();
    entries.dedup();
    let label = entries.join(",");
    if let Err(problem) = loopback::parse(&label) {
        translation.notes.refuse(&path, problem.to_string());
    }
    if super::has_older_leader(translation) {
        translation.notes.refuse(
            &path,
            "the managers run an older version, which can't publish a port on a loopback address; upgrade them",
        );
    }
    draft.replace_label(loopback::LABEL, label);
}
