//! Creates a cluster's ingress network, once: with the cluster, or as soon as all managers of an older cluster serve
//! overlay networks. A network that the user removed stays removed.
//!
//! A label on the predefined network `none` records that it was done. A new field would be lost whenever a stock or
//! older manager writes the object or a snapshot. Clusters that a stock engine founded lack that network, and have had
//! their ingress network from the start.

use ipnet::Ipv4Net;
use swarm_allocator::network::allocate_beside;
use swarm_proto::id::new_id;
use swarm_proto::network::OVERLAY;
use swarm_proto::v1::{Annotations, Driver, Network, NetworkSpec, Node};
use swarm_store::{Error, Kind, Store, Tables, Transaction};
use tracing::warn;

use crate::bootstrap::PREDEFINED_LABEL;

const DONE_LABEL: &str = "swarm.ingress-created";
/// The name of the network, and the one to use if another network has it.
const NAMES: [&str; 2] = ["ingress", "swarm-ingress"];

/// The leader's duty in an older cluster. Returns when nothing is left to do, or leadership is lost.
pub(crate) async fn run(store: Store) {
    let (mut tables, mut watch) = store.view_and_watch(&[Kind::Node]);
    while unmarked(&tables).is_some() {
        if tables.iter::<Node>().all(|node| !node.may_lead() || node.data_path().is_some()) {
            if let Err(error) = store.update(|transaction| create_once(transaction, &[])).await {
                warn!(%error, "failed to create the ingress network");
            }
            return;
        }
        watch.next().await;
        tables = store.view();
    }
}

/// Creates the ingress network, unless the cluster has or had one. It avoids `routes` and those of the nodes.
pub(crate) fn create_once(
    transaction: &mut Transaction<'_>,
    routes: &[Ipv4Net],
) -> Result<(), Error> {
    let Some(mut marked) = unmarked(transaction).cloned() else { return Ok(()) };
    let annotations = marked.spec.get_or_insert_default().annotations.get_or_insert_default();
    annotations.labels.insert(DONE_LABEL.to_owned(), "true".to_owned());
    transaction.update(marked)?;
    if transaction.iter::<Network>().any(|network| network.is_ingress()) {
        return Ok(());
    }
    let id = new_id();
    let name = NAMES.into_iter().find(|name| transaction.by_name::<Network>(name).is_none());
    let spec = NetworkSpec {
        annotations: Some(Annotations { name: name.unwrap_or(&id).into(), ..Default::default() }),
        driver_config: Some(Driver { name: OVERLAY.to_owned(), ..Driver::default() }),
        ingress: true,
        ..NetworkSpec::default()
    };
    let network = Network { id, spec: Some(spec), ..Network::default() };
    match allocate_beside(transaction, &network, routes) {
        Ok(network) => transaction.create(network),
        Err(error) => {
            warn!(%error, "the swarm has no ingress network; create one with docker network create --ingress");
            Ok(())
        }
    }
}

/// The network that takes the label, if it does not have it yet.
fn unmarked(tables: &Tables) -> Option<&Network> {
    let network = tables.by_name::<Network>("none")?;
    let labels = &network.spec.as_ref()?.annotations.as_ref()?.labels;
    (labels.contains_key(PREDEFINED_LABEL) && !labels.contains_key(DONE_LABEL))
        .then_some(&**network)
}
