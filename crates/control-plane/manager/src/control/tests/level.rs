//! A feature and a manager below its level exclude each other, whichever comes first.

use swarm_proto::NodeLevel;
use swarm_store::ResourceKind;

use super::networks::{describe, set_role};
use super::*;

fn labelled(label: &str, value: &str) -> ServiceSpec {
    let mut spec = spec("db");
    spec.annotations.get_or_insert_default().labels.insert(label.into(), value.into());
    if label == "swarm.api" {
        spec.mode = Some(Mode::ReplicatedJob(ReplicatedJob::default()));
    }
    spec
}

async fn assert_only_ours_is_promoted(
    store: &Store,
    client: &mut ControlClient<Channel>,
    cause: &str,
) {
    describe(store, "worker", "stock").await;
    let status = set_role(store, client, NodeRole::Manager).await.expect_err(cause);
    let expected = format!("node worker cannot become a manager while {cause}: if it leads");
    assert!(status.message().starts_with(&expected), "{status}");
    describe(store, "worker", "current").await;
    set_role(store, client, NodeRole::Manager).await.expect("promoted");
}

#[tokio::test]
async fn labels_and_stock_managers_exclude_each_other() {
    for (label, value, cause) in [
        ("swarm.primary.command", "true", "service db selects a primary"),
        ("swarm.api", "backup", "service db backs up or restores data"),
    ] {
        let (store, mut client) = cluster().await;
        describe(&store, "manager", "stock").await;
        let status = create(&mut client, labelled(label, value)).await.expect_err(label);
        assert!(status.message().contains("manager manager is a Docker Engine"), "{status}");
        describe(&store, "manager", "current").await;
        create(&mut client, labelled(label, value)).await.expect(label);
        assert_only_ours_is_promoted(&store, &mut client, cause).await;
    }
}

#[tokio::test]
async fn the_proxy_prevents_the_promotion_of_stock_engines() {
    let (store, mut client) = cluster().await;
    let spec = Some(swarm_sites::service::spec(Vec::new()));
    let proxy = Service { id: "proxy".into(), spec, ..Service::default() };
    store.update(|tx| tx.create(proxy)).await.expect("written");
    assert_only_ours_is_promoted(&store, &mut client, "the HTTP proxy is enabled").await;
}

#[tokio::test]
async fn the_repository_prevents_the_promotion_of_stock_engines() {
    let (store, mut client) = cluster().await;
    let record = swarm_proto::repository::Record {
        settings: Some(Default::default()),
        ..Default::default()
    };
    let kind = ResourceKind { name: "swarm-repository", type_name: "", description: "" };
    let writes = kind.put_all(&store.view(), &[("record".to_owned(), record)].into());
    let written = store.update(|tx| writes.into_iter().try_for_each(|write| tx.write(write)));
    written.await.expect("written");
    assert_only_ours_is_promoted(&store, &mut client, "the swarm has a repository of backups")
        .await;
}

#[tokio::test]
async fn only_links_that_are_encrypted_keep_stock_managers_out() {
    use LinkEncryption::{All, None, Public, Unset};
    for (setting, addresses, is_refused) in [
        (Public, ["10.0.0.1", "192.168.0.1"], false),
        (Public, ["10.0.0.1", "1.2.3.4"], true),
        (Public, ["1.2.3.4", "1.2.3.5"], true),
        (All, ["10.0.0.1", "10.0.0.2"], true),
        (None, ["1.2.3.4", "1.2.3.5"], false),
        (Unset, ["1.2.3.4", "1.2.3.5"], false),
    ] {
        let (store, _) = cluster().await;
        let mut tables = store.view();
        let mut cluster = Cluster::clone(tables.cluster().expect("exists"));
        cluster.set_link_encryption(setting);
        tables.update(cluster).expect("updated");
        for address in addresses {
            let data_path = Some(DataPath { address: address.into(), ..Default::default() }.into());
            let description = Some(NodeDescription { data_path, ..Default::default() });
            let node = Node { id: address.into(), description, ..Node::default() };
            tables.create(node).expect("created");
        }
        let check = |level| crate::level::check_manager(&tables, "it", level);
        assert_eq!(check(NodeLevel::DOCKER).is_err(), is_refused, "{setting:?} {addresses:?}");
        assert!(check(NodeLevel::V0_4).is_ok());
    }
}
