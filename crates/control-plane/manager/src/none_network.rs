//! Makes the predefined network `none` harmless to stock managers, whose swarms have no such network.
//!
//! A stock leader takes its driver `null` for a plugin. It waits 15 s for that plugin again and again, and allocates
//! nothing meanwhile. Nodes of both kinds find a predefined network by its name, so any driver that the leader knows
//! will do.

use swarm_proto::v1::{Network, Node};
use swarm_store::{Change, Kind, Store, Tables};
use tracing::warn;

/// The leader's duty. Returns when nothing is left to do.
pub(crate) async fn run(store: Store) {
    let (tables, mut watch) = store.view_and_watch(&[Kind::Node]);
    if with_known_driver(&tables).is_none() {
        return;
    }
    let mut is_needed = has_stock_manager(&tables);
    drop(tables);
    while !is_needed {
        let commit = watch.next().await;
        is_needed = if commit.resync {
            has_stock_manager(&commit.tables)
        } else {
            commit.changes.iter().any(brings_stock_manager)
        };
    }
    let changed = store.update(|tx| with_known_driver(tx).map_or(Ok(()), |it| tx.update(it)));
    if let Err(error) = changed.await {
        warn!(%error, "failed to prepare the network none for a manager with Docker Engine");
    }
}

fn has_stock_manager(tables: &Tables) -> bool {
    tables.iter::<Node>().any(|node| node.is_stock_manager())
}

fn brings_stock_manager(change: &Change) -> bool {
    matches!(change, Change::Node(delta) if delta.new.as_ref().is_some_and(|node| node.is_stock_manager()))
}

/// The changed network, unless it needs no change.
fn with_known_driver(tables: &Tables) -> Option<Network> {
    let mut network = Network::clone(tables.by_name::<Network>("none")?);
    let driver = network.spec.as_mut()?.driver_config.as_mut().filter(|it| it.name == "null")?;
    driver.name = "bridge".to_owned();
    Some(network)
}
