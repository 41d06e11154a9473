//! Networks of all engines, and how names resolve to them: `net`, `node-1/net`, an ID or an ID prefix.
//!
//! Mirrors docker/swarm's `cluster/network.go`, which assumed that only the first engine with a network has it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;

use super::Cluster;
use crate::engine::{Engine, Verbatim, read_networks};

/// How long a command waits for engines to list their networks, before it goes on with what the manager knows. Our
/// engines wait a second for their store.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

/// A network, and the engines that have it.
#[derive(Debug, Clone)]
pub(crate) struct Network {
    /// Never empty. Engines that answer come first.
    pub(crate) engines: Vec<Arc<Engine>>,
    /// The details as the first engine lists them, with the network's containers on all engines.
    pub(crate) details: Value,
    /// The original JSON text from the first engine.
    pub(crate) text: String,
}

impl Network {
    pub(crate) fn text(&self, field: &str) -> &str {
        self.details[field].as_str().unwrap_or_default()
    }

    /// Whether the network is local to one engine.
    pub(crate) fn is_local(&self) -> bool {
        self.details["Scope"] == "local"
    }
}

/// The networks of one engine.
struct Listed {
    engine: Arc<Engine>,
    name: String,
    id: String,
    networks: Arc<Vec<Verbatim>>,
}

/// Ways to match a network, the most specific first.
const MEANINGS: [fn(&Listed, &Value, &str) -> bool; 3] = [has_id, is_named, begins];

impl Cluster {
    /// All networks, each listed once.
    pub(crate) fn networks(&self) -> Vec<Network> {
        merged(&self.listed(), |_| true)
    }

    /// The networks that match. Local networks of several engines may share a name.
    pub(crate) fn networks_called(&self, wanted: &str) -> Vec<Network> {
        if wanted.is_empty() {
            return Vec::new();
        }
        let listed = self.listed();
        for means in MEANINGS {
            let mut ids = BTreeSet::new();
            for one in &listed {
                let meant = one.networks.iter().filter(|network| means(one, network, wanted));
                ids.extend(meant.map(|network| id_of(network)));
            }
            if !ids.is_empty() {
                return merged(&listed, |id| ids.contains(id));
            }
        }
        Vec::new()
    }

    /// Learns of networks that span engines and were created or removed without the manager. Only the engine that got
    /// such a request sends an event, and it need not be in the pool.
    pub(crate) async fn catch_up_on_networks(&self) {
        // Engines with a common store list the same networks, so one of them can speak for the others.
        let mut groups: BTreeMap<_, Vec<Arc<Engine>>> = BTreeMap::new();
        for engine in self.engines().into_iter().filter(|engine| engine.is_healthy()) {
            let store = engine.picture().specs.cluster_store.clone();
            groups.entry((store, global_ids(&engine))).or_default().push(engine);
        }
        let reads = groups.iter().map(|((_, known), engines)| catch_up(known, engines));
        let _ = tokio::time::timeout(CATCH_UP_MAX, join_all(reads)).await;
    }

    fn listed(&self) -> Vec<Listed> {
        let mut engines = self.engines();
        engines.sort_by_key(|engine| !engine.is_healthy());
        let list = |engine: Arc<Engine>| Listed {
            name: engine.name(),
            id: engine.id(),
            networks: engine.picture().networks,
            engine,
        };
        engines.into_iter().map(list).collect()
    }
}

/// Reads the networks of the first engine that answers, and those of the others if they are not the `known` ones.
async fn catch_up(known: &BTreeSet<String>, engines: &[Arc<Engine>]) {
    let mut rest = engines.iter();
    for engine in rest.by_ref() {
        if read_networks(engine).await.is_err() {
            continue;
        }
        if global_ids(engine) == *known {
            return;
        }
        break;
    }
    join_all(rest.map(|engine| read_networks(engine))).await;
}

/// The IDs of an engine's networks that are in a cluster store.
fn global_ids(engine: &Engine) -> BTreeSet<String> {
    let networks = engine.picture().networks;
    let global = networks.iter().filter(|network| network["Scope"] == "global");
    global.map(|network| id_of(network).to_owned()).collect()
}

fn merged(listed: &[Listed], is_wanted: impl Fn(&str) -> bool) -> Vec<Network> {
    let mut merged: BTreeMap<&str, Network> = BTreeMap::new();
    for Listed { engine, networks, .. } in listed {
        for details in networks.iter().filter(|network| is_wanted(id_of(network))) {
            let Some(known) = merged.get_mut(id_of(details)) else {
                let network = Network {
                    engines: vec![engine.clone()],
                    details: Value::clone(details),
                    text: details.text().to_owned(),
                };
                merged.insert(id_of(details), network);
                continue;
            };
            known.engines.push(engine.clone());
            for (container, endpoint) in details["Containers"].as_object().into_iter().flatten() {
                known.details["Containers"][container] = endpoint.clone();
            }
        }
    }
    merged.into_values().collect()
}

fn id_of(network: &Value) -> &str {
    network["Id"].as_str().unwrap_or_default()
}

fn has_id(_: &Listed, network: &Value, wanted: &str) -> bool {
    let id = id_of(network);
    id == wanted || id.get(..12) == Some(wanted)
}

fn is_named(listed: &Listed, network: &Value, wanted: &str) -> bool {
    let on_engine = |(node, name): (&str, &str)| {
        network["Name"] == name && !node.is_empty() && (listed.name == node || listed.id == node)
    };
    network["Name"] == wanted || wanted.split_once('/').is_some_and(on_engine)
}

fn begins(_: &Listed, network: &Value, wanted: &str) -> bool {
    id_of(network).starts_with(wanted)
}
