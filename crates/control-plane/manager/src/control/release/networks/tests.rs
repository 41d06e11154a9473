//! What a release refuses of its networks.

use swarm_proto::v1::{Annotations, DataPath, Driver, IpamOptions, Node, NodeDescription};

use super::*;

/// From a stack's name, followed by words such as `internal`.
fn network(words: &str) -> NetworkSpec {
    let stack = words.split(' ').next().unwrap_or_default();
    let labels = [(STACK_LABEL.to_owned(), stack.to_owned())].into();
    let options = ["encrypted", "mtu"].into_iter().filter(|key| words.contains(key));
    let ipam = Driver { name: "other".into(), ..Driver::default() };
    NetworkSpec {
        annotations: Some(Annotations { labels, ..Annotations::default() }),
        driver_config: Some(Driver {
            name: "overlay".into(),
            options: options.map(|key| (key.to_owned(), String::new())).collect(),
        }),
        internal: words.contains("internal"),
        attachable: words.contains("attachable"),
        ipv6_enabled: words.contains("ipv6"),
        ipam: words
            .contains("ipam")
            .then(|| IpamOptions { driver: Some(ipam), configs: Vec::new() }),
        ..NetworkSpec::default()
    }
}

#[test]
fn a_network_must_have_all_that_a_stack_asks_for_and_cannot_change() {
    for (present, wanted, expected) in [
        ("shop", "blog", ""),
        ("shop encrypted attachable", "blog", ""),
        ("shop", "blog encrypted", "differs in its driver option \"encrypted\""),
        ("shop", "blog internal", "differs in its setting"),
        ("shop internal", "blog", "differs in its setting"),
        ("shop encrypted", "shop", ""),
        ("shop", "shop encrypted", ""),
        ("shop", "shop encrypted mtu", "can't change its driver option \"mtu\""),
        ("shop", "shop ipam", "can't change its IPAM driver"),
        ("shop", "shop ipv6", "can't change its setting \"enable_ipv6\""),
        ("shop ipv6", "shop", ""),
    ] {
        let refusal = check("net", &network(present), &network(wanted)).err();
        let text = refusal.as_ref().map_or("", Status::message);
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{text}");
    }
}

#[test]
fn a_node_that_cannot_follow_keeps_the_encryption_as_it_is() {
    let path = |link_version| Some(Box::new(DataPath { link_version, ..DataPath::default() }));
    for (data_path, expected) in [
        (path(1), Ok(true)),
        (path(0), Err("node n runs an older version")),
        (None, Err("node n is a Docker Engine")),
    ] {
        let description = NodeDescription { data_path, ..NodeDescription::default() };
        let node = Node { id: "n".into(), description: Some(description), ..Node::default() };
        let mut tables = Tables::default();
        tables.create(node).expect("a node");
        let present = Network { spec: Some(network("shop")), ..Network::default() };
        match (encryption::switched(&tables, &present, Some(&String::new())), expected) {
            (Err(refusal), Err(text)) => assert!(refusal.message().contains(text), "{refusal}"),
            (result, _) => assert_eq!(result.ok().map(|it| it.is_encrypted()), expected.ok()),
        }
    }
}
