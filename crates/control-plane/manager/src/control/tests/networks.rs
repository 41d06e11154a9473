//! Overlay networks, the ingress network, and the managers that they need.

use super::*;
use crate::bootstrap::PREDEFINED_LABEL;
use crate::ingress;

type Client = ControlClient<Channel>;

fn overlay(name: &str) -> NetworkSpec {
    NetworkSpec { annotations: annotations(name), ..Default::default() }
}

fn ingress(name: &str) -> NetworkSpec {
    NetworkSpec { ingress: true, ..overlay(name) }
}

fn with_subnet(name: &str, subnet: &str) -> NetworkSpec {
    let configs = vec![IpamConfig { subnet: subnet.into(), ..Default::default() }];
    NetworkSpec { ipam: Some(IpamOptions { driver: None, configs }), ..overlay(name) }
}

fn with_ipv6(name: &str) -> NetworkSpec {
    NetworkSpec { ipv6_enabled: true, ..overlay(name) }
}

fn with_driver(spec: NetworkSpec, name: &str) -> NetworkSpec {
    NetworkSpec { driver_config: Some(Driver { name: name.into(), ..Default::default() }), ..spec }
}

fn attached(mut spec: ServiceSpec, networks: &[&str]) -> ServiceSpec {
    let config = |id: &&str| NetworkAttachmentConfig { target: (*id).into(), ..Default::default() };
    spec.task.get_or_insert_default().networks = networks.iter().map(config).collect();
    spec
}

fn published(name: &str, number: u32) -> ServiceSpec {
    with_ports(name, vec![port(number, PublishMode::Ingress)])
}

async fn add(client: &mut Client, spec: NetworkSpec) -> Result<Network, Status> {
    let answer = client.create_network(CreateNetworkRequest { spec: Some(spec) }).await?;
    Ok(answer.into_inner().network.expect("a network"))
}

async fn remove(client: &mut Client, id: &str) -> Result<(), Status> {
    let request = RemoveNetworkRequest { network_id: id.into(), ..Default::default() };
    client.remove_network(request).await.map(drop)
}

async fn remove_service(client: &mut Client, service: &Service) {
    let request = RemoveServiceRequest { service_id: service.id.clone() };
    client.remove_service(request).await.expect("removed");
}

/// Makes a node a "stock" engine, an "older" version without overlay networks, a "current" one, or one "without ESP".
pub(super) async fn describe(store: &Store, id: &str, kind: &str) {
    let mut node = Node::clone(store.view().get(id).expect("exists"));
    let description = node.description.insert(NodeDescription::default());
    if kind == "current" || kind == "without ESP" {
        let esp_error = if kind == "current" { String::new() } else { "no ESP".into() };
        description.data_path = Some(DataPath { esp_error, ..Default::default() }.into());
        description.state_level();
    }
    node.status.get_or_insert_default().swift = kind != "stock";
    store.update(|tx| tx.update(node)).await.expect("written");
}

pub(super) async fn set_role(
    store: &Store,
    client: &mut Client,
    role: NodeRole,
) -> Result<(), Status> {
    let index = store.view().get::<Node>("worker").expect("exists").version();
    let request = UpdateNodeRequest {
        node_id: "worker".into(),
        node_version: Some(Version { index }),
        spec: Some(NodeSpec { desired_role: role.into(), ..Default::default() }),
    };
    client.update_node(request).await.map(drop)
}

#[tokio::test]
async fn a_network_is_allocated_or_refused_at_once() {
    let (store, mut client) = cluster().await;
    let first = add(&mut client, overlay("first")).await.expect("created");
    assert_eq!(first.ipam.expect("allocated").configs[0].subnet, "10.0.0.0/24");
    let present = add(&mut client, ingress("in")).await.expect("created").id;
    for (spec, expect) in [
        (overlay("first"), "AlreadyExists desc = network with name first already exists"),
        (
            ingress("x"),
            &format!("AlreadyExists desc = ingress network ({present}) is already present"),
        ),
        (
            NetworkSpec { attachable: true, ..ingress("x") },
            "InvalidArgument desc = ingress network cannot be attachable",
        ),
        (
            with_driver(ingress("x"), "bridge"),
            "Unimplemented desc = only overlay driver is currently supported for ingress network",
        ),
        (
            with_driver(overlay("x"), "weave"),
            "Unimplemented desc = the network driver \"weave\" is not supported in a swarm",
        ),
        (
            with_subnet("x", "nope"),
            "InvalidArgument desc = ipam configuration: invalid subnet nope",
        ),
        (
            with_subnet("x", "10.0.0.0/25"),
            "PermissionDenied desc = Pool overlaps with other one on this address space: \
             10.0.0.0/25 overlaps 10.0.0.0/24 of network first",
        ),
    ] {
        refused(add(&mut client, spec).await, expect);
    }
    assert_eq!(store.view().len::<Network>(), 2);
}

#[tokio::test]
async fn a_network_in_use_stays() {
    let (store, mut client) = cluster().await;
    let id = add(&mut client, overlay("net")).await.expect("created").id;
    let ingress = add(&mut client, ingress("in")).await.expect("created").id;
    let web = create(&mut client, attached(published("web", 80), &[&id])).await.expect("created");
    let in_use = format!("FailedPrecondition desc = network {id} is in use by");
    refused(remove(&mut client, &id).await, &format!("{in_use} service {}", web.id));
    refused(
        remove(&mut client, &ingress).await,
        &format!(
            "FailedPrecondition desc = ingress network cannot be removed because service {} depends on it",
            web.id
        ),
    );
    let mut spec = web.spec.clone().and_then(|spec| spec.task).expect("set");
    let task = Task {
        id: "t".into(),
        service_id: web.id.clone(),
        spec: Some(spec.clone()),
        ..Default::default()
    };
    let container_id = "0123456789abcdef".into();
    spec.runtime = Some(Runtime::Attachment(NetworkAttachmentSpec { container_id }));
    let attachment =
        Task { id: "u".into(), node_id: "worker".into(), spec: Some(spec), ..Default::default() };
    store.update(|tx| tx.create(task).and_then(|()| tx.create(attachment))).await.expect("written");
    remove_service(&mut client, &web).await;
    let expect = format!("{in_use} task u (container 0123456789ab on node worker)");
    refused(remove(&mut client, &id).await, &expect);
    store.update(|tx| tx.delete::<Task>("u")).await.expect("written");
    // The task of the removed service does not count.
    remove(&mut client, &id).await.expect("removed");
    remove(&mut client, &ingress).await.expect("removed");
}

#[tokio::test]
async fn refuses_networks_that_a_service_cannot_have() {
    let (_, mut client) = cluster().await;
    for spec in [overlay("net"), ingress("in"), with_driver(overlay("none"), "bridge")] {
        add(&mut client, spec).await.expect("created");
    }
    let alone = "InvalidArgument desc = a service on the network none cannot have overlay networks or ingress ports";
    for (spec, expect) in [
        (attached(spec("s"), &["gone"]), "NotFound desc = network gone not found"),
        (
            attached(spec("s"), &["in"]),
            "InvalidArgument desc = Service cannot be explicitly attached to the ingress network \"in\"",
        ),
        (attached(spec("s"), &["net", "none"]), alone),
        (attached(published("s", 80), &["none"]), alone),
    ] {
        refused(create(&mut client, spec).await, expect);
    }
}

#[tokio::test]
async fn refuses_a_rollback_to_what_is_gone() {
    let (_, mut client) = cluster().await;
    add(&mut client, ingress("in")).await.expect("created");
    let id = add(&mut client, overlay("net")).await.expect("created").id;
    let web = create(&mut client, attached(published("web", 80), &[&id])).await.expect("created");
    let updated = client.update_service(update_of(&web, spec("web"))).await.expect("updated");
    let mut rollback = update_of(&updated.into_inner().service.expect("set"), spec("web"));
    rollback.set_rollback(Rollback::Previous);
    let other = create(&mut client, published("other", 80)).await.expect("created");
    remove(&mut client, &id).await.expect("removed");
    let taken = client.update_service(rollback.clone()).await.expect_err("the port is taken");
    assert!(taken.message().starts_with("port '80' is already in use by service 'other'"));
    remove_service(&mut client, &other).await;
    refused(
        client.update_service(rollback).await,
        &format!("NotFound desc = network {id} not found"),
    );
}

#[tokio::test]
async fn a_stock_manager_prevents_only_networks_and_new_ports_with_ipv6() {
    let (store, mut client) = cluster().await;
    add(&mut client, NetworkSpec { ipv6_enabled: true, ..ingress("in") }).await.expect("created");
    let web = create(&mut client, published("web", 80)).await.expect("created");
    describe(&store, "manager", "stock").await;
    for error in [
        add(&mut client, with_ipv6("net")).await.err(),
        create(&mut client, published("new", 81)).await.err(),
        client.update_service(update_of(&web, published("web", 82))).await.err(),
    ] {
        let status = error.expect("refused");
        assert!(status.message().contains("manager manager is a Docker Engine"), "{status}");
    }
    client.update_service(update_of(&web, published("web", 80))).await.expect("no new port");
    add(&mut client, overlay("plain")).await.expect("stock engines share it");
}

#[tokio::test]
async fn networks_in_use_prevent_the_promotion_of_stock_engines() {
    let (store, mut client) = cluster().await;
    describe(&store, "worker", "stock").await;
    add(&mut client, NetworkSpec { ipv6_enabled: true, ..ingress("in") }).await.expect("created");
    let id = add(&mut client, with_ipv6("net")).await.expect("created").id;
    let status = set_role(&store, &mut client, NodeRole::Manager).await.expect_err("refused");
    let cannot = "node worker cannot become a manager while";
    assert!(
        status.message().starts_with(&format!("{cannot} the swarm has the overlay network net"))
    );
    remove(&mut client, &id).await.expect("removed");
    let web = create(&mut client, published("web", 80)).await.expect("created");
    let status = set_role(&store, &mut client, NodeRole::Manager).await.expect_err("refused");
    assert!(
        status.message().starts_with(&format!("{cannot} service web publishes an ingress port"))
    );
    remove_service(&mut client, &web).await;
    set_role(&store, &mut client, NodeRole::Manager).await.expect("the ingress network is unused");
}

#[tokio::test]
async fn a_task_without_esp_prevents_the_promotion_of_stock_engines() {
    let (store, mut client) = cluster().await;
    describe(&store, "worker", "stock").await;
    describe(&store, "manager", "without ESP").await;
    let mut networks = Vec::new();
    for name in ["idle1", "used", "idle2"] {
        let mut spec = with_driver(overlay(name), "overlay");
        spec.driver_config
            .get_or_insert_default()
            .options
            .insert("encrypted".into(), String::new());
        networks.push(add(&mut client, spec).await.expect("created"));
    }
    let place = swarm_proto::v1::NetworkAttachment {
        network: Some(networks.swap_remove(1).into()),
        addresses: vec!["10.0.1.2/24".into()],
        ..Default::default()
    };
    let task = swarm_proto::v1::Task {
        id: "t".into(),
        node_id: "manager".into(),
        networks: vec![place],
        ..Default::default()
    };
    store.update(|tx| tx.create(task)).await.expect("written");
    let status = set_role(&store, &mut client, NodeRole::Manager).await.expect_err("refused");
    let cause = "the overlay network used: if it leads, tasks on nodes whose kernel has no ESP";
    assert!(status.message().contains(cause), "{status}");
    describe(&store, "manager", "current").await;
    set_role(&store, &mut client, NodeRole::Manager).await.expect("all nodes have ESP");
}

#[tokio::test]
async fn an_older_cluster_gets_its_ingress_network_once() {
    let (store, mut client) = cluster().await;
    let found = || store.view().iter::<Network>().find(|it| it.is_ingress()).cloned();
    ingress::run(store.clone()).await;
    assert_eq!(found(), None, "a Docker Engine founded this cluster");

    let mut none = with_driver(overlay("none"), "null");
    none.annotations.get_or_insert_default().labels.insert(PREDEFINED_LABEL.into(), "true".into());
    let none = Network { id: "n".into(), spec: Some(none), ..Default::default() };
    store.update(|tx| tx.create(none)).await.expect("written");
    add(&mut client, with_driver(overlay("ingress"), "bridge")).await.expect("created");
    describe(&store, "manager", "older").await;
    let duty = tokio::spawn(ingress::run(store.clone()));
    tokio::task::yield_now().await;
    assert_eq!(found(), None, "the manager is not upgraded yet");
    describe(&store, "manager", "current").await;
    duty.await.expect("it ends");
    let created = found().expect("created");
    assert_eq!(created.name(), "swarm-ingress");

    remove(&mut client, &created.id).await.expect("removed");
    ingress::run(store.clone()).await;
    assert_eq!(found(), None, "the user has removed it");
}
