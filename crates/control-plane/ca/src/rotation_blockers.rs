//! Finds nodes that hold up a root rotation because they are down and cannot renew their certificates.

use swarm_proto::v1::{Node, RootCa};

use crate::Issuer;

/// The nodes that are down and have no certificate of the new root yet, as `name (ID)`, in the given order.
pub fn awaited_nodes<'a>(root: &RootCa, nodes: impl IntoIterator<Item = &'a Node>) -> Vec<String> {
    let issuer = root.root_rotation.as_ref().and_then(|_| Issuer::wanted(root).ok());
    let Some(issuer) = issuer else { return Vec::new() };
    let is_down = |node: &&Node| node.is_down();
    let name = |node: &Node| {
        let hostname = node.hostname();
        format!("{hostname} ({})", node.id).trim_start().to_owned()
    };
    nodes.into_iter().filter(is_down).filter(|node| !issuer.is_of(node)).map(name).collect()
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::node_status::State;
    use swarm_proto::v1::{NodeDescription, NodeStatus, NodeTlsInfo, RootRotation};

    use super::*;

    #[test]
    fn lists_only_nodes_that_are_down_and_have_not_renewed() {
        let ca_cert = crate::RootCa::create().expect("a root").certificates_pem().to_vec();
        let rotation = RootRotation { ca_cert: ca_cert.clone(), ..Default::default() };
        let root = RootCa { ca_cert, root_rotation: Some(rotation), ..Default::default() };
        let issuer = Issuer::wanted(&root).expect("has one");
        let renewed = NodeTlsInfo {
            cert_issuer_subject: issuer.subject,
            cert_issuer_public_key: issuer.public_key,
            ..Default::default()
        };
        let node = |id: &str, state: State, tls_info| Node {
            id: id.to_owned(),
            description: Some(NodeDescription {
                hostname: format!("host-{id}"),
                tls_info,
                ..Default::default()
            }),
            status: Some(NodeStatus { state: state as i32, ..Default::default() }),
            ..Default::default()
        };
        let nodes = [
            node("a", State::Down, None),
            node("b", State::Ready, None),
            node("c", State::Down, Some(renewed)),
            node("d", State::Down, None),
        ];
        assert_eq!(awaited_nodes(&root, &nodes), ["host-a (a)", "host-d (d)"]);
        let without_rotation = RootCa { root_rotation: None, ..root };
        assert_eq!(awaited_nodes(&without_rotation, &nodes), [""; 0]);
    }
}
