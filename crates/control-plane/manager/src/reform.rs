//! The changes to the store after `--force-new-cluster`: this node becomes the only manager.
//!
//! SwarmKit keeps the roles of the lost managers. Here they are demoted, so one that comes back is a worker with its
//! tasks. It must not become a voter again automatically, because the quorum would then depend on a machine that was
//! just given up. `docker node promote` makes it a manager again.

use swarm_proto::v1::node_spec::{Availability, Membership};
use swarm_proto::v1::{Cluster, Node, NodeRole, NodeSpec, Resource};
use swarm_slot_copies::leader;
use swarm_store::{Error, Tables, Transaction};

use crate::bootstrap::manager;

/// Makes the node `own` the only manager, and notes that the store may lack the latest changes.
pub(crate) fn reform(transaction: &mut Transaction<'_>, own: &str) -> Result<(), Error> {
    let managers: Vec<Node> = transaction
        .tables()
        .iter::<Node>()
        .filter(|node| node.id != own && desired(node) == NodeRole::Manager)
        .map(|node| Node::clone(node))
        .collect();
    for lost in managers {
        transaction.update(with_role(lost, NodeRole::Worker))?;
    }
    match transaction.tables().get::<Node>(own).map(|node| Node::clone(node)) {
        None => {
            transaction.create(manager(own, Availability::Active, data_path_port(transaction)))?
        }
        Some(node) if desired(&node) != NodeRole::Manager || !is_accepted(&node) => {
            transaction.update(with_role(node, NodeRole::Manager))?;
        }
        Some(_) => {}
    }
    if let Some(cluster) = transaction.cluster() {
        let mut cluster = Cluster::clone(cluster);
        // The node may have been removed while its daemon was down. Now it is the only one left.
        cluster.blacklisted_certificates.remove(own);
        cluster.restore_count = cluster.restore_count.max(noted_restores(transaction.tables())) + 1;
        transaction.update(cluster)?;
    }
    let suspensions = swarm_access::users::suspend_all(transaction.tables());
    suspensions.into_iter().try_for_each(|write| transaction.write(write))
}

/// The highest count of restores that a node or a slot has noted. A stock leader drops the cluster's own count, and a
/// record that has the new count already would pass as confirmed.
fn noted_restores(tables: &Tables) -> u64 {
    let statuses = tables.iter::<Node>().filter_map(|node| node.status.as_ref());
    let records = tables.iter::<Resource>().filter_map(|resource| leader::read(resource));
    let counts = statuses.map(|it| it.restore_count).chain(records.map(|it| it.restore_count));
    counts.max().unwrap_or_default()
}

fn data_path_port(transaction: &Transaction<'_>) -> u32 {
    transaction.cluster().map_or(0, |cluster| cluster.vxlanudp_port)
}

fn with_role(mut node: Node, role: NodeRole) -> Node {
    let spec = node.spec.get_or_insert_with(NodeSpec::default);
    spec.desired_role = role.into();
    if role == NodeRole::Manager {
        spec.membership = Membership::Accepted.into();
    }
    node
}

fn desired(node: &Node) -> NodeRole {
    node.spec.as_ref().map_or(node.role(), NodeSpec::desired_role)
}

fn is_accepted(node: &Node) -> bool {
    node.spec.as_ref().is_some_and(|spec| spec.membership() == Membership::Accepted)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use swarm_proto::v1::{BlacklistedCertificate, SlotData};
    use swarm_store::{DEFAULT_CLUSTER_NAME, ImmediateProposer, ResourceKind, Store};

    use super::*;

    fn node(id: &str, desired: NodeRole) -> Node {
        with_role(Node { id: id.into(), role: desired.into(), ..Node::default() }, desired)
    }

    async fn store(nodes: &[(&str, NodeRole)]) -> Store {
        let store = ImmediateProposer::store();
        let made = store.update(|transaction| {
            let mut cluster = Cluster { id: "c".into(), ..Cluster::default() };
            let spec = cluster.spec.get_or_insert_default();
            spec.annotations.get_or_insert_default().name = DEFAULT_CLUSTER_NAME.into();
            let removed = BlacklistedCertificate::default();
            cluster.blacklisted_certificates.insert("me".into(), removed);
            cluster.blacklisted_certificates.insert("gone".into(), removed);
            transaction.create(cluster)?;
            nodes.iter().try_for_each(|(id, role)| transaction.create(node(id, *role)))
        });
        made.await.expect("made");
        store
    }

    /// Checks the desired roles afterwards.
    async fn check(nodes: &[(&str, NodeRole)], expect: &[(&str, NodeRole)]) {
        let store = store(nodes).await;
        for count in 1..=2 {
            store.update(|transaction| reform(transaction, "me")).await.expect("done");
            let tables = store.view();
            let mut found: Vec<_> =
                tables.iter::<Node>().map(|node| (node.id.clone(), desired(node))).collect();
            found.sort();
            let expect: Vec<_> =
                expect.iter().map(|(id, role)| ((*id).to_owned(), *role)).collect();
            assert_eq!(found, expect);
            let cluster = tables.cluster().expect("there");
            let removed: Vec<_> = cluster.blacklisted_certificates.keys().collect();
            assert_eq!(removed, ["gone"]);
            assert_eq!(cluster.restore_count, count);
        }
    }

    #[tokio::test]
    async fn counts_on_from_the_slots_if_a_stock_leader_has_dropped_the_count() {
        let store = store(&[("me", NodeRole::Manager)]).await;
        let kind = ResourceKind { name: "swarm-slot-data", type_name: "", description: "" };
        let data = SlotData { slot: "db.1".into(), restore_count: 2, ..SlotData::default() };
        let writes = kind.put_all(&store.view(), &BTreeMap::from([(data.slot.clone(), data)]));
        let written =
            store.update(|transaction| writes.into_iter().try_for_each(|it| transaction.write(it)));
        written.await.expect("written");
        store.update(|transaction| reform(transaction, "me")).await.expect("done");
        assert_eq!(store.view().cluster().expect("there").restore_count, 3);
    }

    #[tokio::test]
    async fn leaves_one_manager() {
        use NodeRole::{Manager, Worker};
        check(
            &[("a", Manager), ("b", Worker), ("me", Manager)],
            &[("a", Worker), ("b", Worker), ("me", Manager)],
        )
        .await;
        // The node was being demoted, or was removed.
        check(&[("a", Manager), ("me", Worker)], &[("a", Worker), ("me", Manager)]).await;
        check(&[("a", Manager)], &[("a", Worker), ("me", Manager)]).await;
    }
}
