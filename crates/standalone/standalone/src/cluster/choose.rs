//! Chooses an engine for a container, and reserves its resources there during creation.

use std::borrow::Borrow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Cluster, ClusterState, CreateError, Creation};
use crate::engine::{Engine, SchedulingView};
use crate::scheduler::{Container, Node, PlacementError, Request};

/// A container that is being created on an engine, and already counts towards its load.
#[derive(Debug)]
pub(super) struct Pending {
    addr: String,
    name: String,
    container: Arc<Container>,
}

/// The reservation for a container that is being created. It is released on drop.
#[derive(Debug)]
pub(crate) struct Reservation<'c> {
    cluster: &'c Cluster,
    number: u64,
    pub(crate) engine: Arc<Engine>,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.cluster.state.lock().pending.remove(&self.number);
    }
}

/// An engine at the time of the choice.
struct Candidate<'s> {
    engine: &'s Arc<Engine>,
    view: Arc<SchedulingView>,
    /// The engine's load, including containers being created.
    node: Arc<Node>,
}

impl Borrow<Node> for Candidate<'_> {
    fn borrow(&self) -> &Node {
        &self.node
    }
}

impl Cluster {
    /// Chooses an engine for a request that any engine can serve.
    pub(crate) fn any_engine(&self) -> Result<Arc<Engine>, PlacementError> {
        self.choose(&Request::default())
    }

    /// Chooses the best engine for the request.
    pub(crate) fn choose(&self, request: &Request) -> Result<Arc<Engine>, PlacementError> {
        let state = self.state.lock();
        let candidates = candidates(&state);
        let best = self.scheduler.select(&candidates, request)?.next();
        best.map(|best| best.engine.clone()).ok_or(PlacementError::NoNodes)
    }

    /// All engines that suit the request, the best first.
    pub(crate) fn candidates(&self, request: &Request) -> Result<Vec<Arc<Engine>>, PlacementError> {
        let state = self.state.lock();
        let candidates = candidates(&state);
        let ranked = self.scheduler.select(&candidates, request)?;
        Ok(ranked.map(|candidate| candidate.engine.clone()).collect())
    }

    /// Chooses an engine for a container, and reserves its resources there. Engines in `without` are used only if there
    /// is no other.
    pub(crate) fn reserve(
        &self,
        request: &Request,
        creation: &Creation,
        without: &[String],
    ) -> Result<Reservation<'_>, CreateError> {
        let name = &creation.name;
        let mut state = self.state.lock();
        let candidates = candidates(&state);
        if !name.is_empty() && is_taken(&state, &candidates, creation) {
            return Err(CreateError::NameTaken(name.clone()));
        }
        let mut ranked = self.scheduler.select(&candidates, request)?.peekable();
        let first = ranked.peek().map(|candidate| candidate.engine);
        let is_untried = |engine: &&Arc<Engine>| !without.iter().any(|addr| addr == engine.addr());
        let untried = ranked.map(|candidate| candidate.engine).find(is_untried);
        // If all have been tried, retry the first, so that it reports its error again.
        let engine = untried.or(first).ok_or(PlacementError::NoNodes)?.clone();
        let container = Arc::new(Container {
            id: String::new(),
            names: if name.is_empty() { Vec::new() } else { vec![format!("/{name}")] },
            labels: request.labels.clone(),
            memory: request.memory,
            cpus: request.cpus,
            is_host_network: request.is_host_network,
            exposed_ports: request.exposed_ports.clone(),
            bindings: request.bindings.clone(),
        });
        let number = self.next_pending.fetch_add(1, Ordering::Relaxed);
        let addr = engine.addr().to_owned();
        drop(candidates);
        state.pending.insert(number, Pending { addr, name: name.clone(), container });
        Ok(Reservation { cluster: self, number, engine })
    }
}

/// The engines that were reached, including the containers being created on them.
fn candidates(state: &ClusterState) -> Vec<Candidate<'_>> {
    let mut pending: HashMap<&str, Vec<&Pending>> = HashMap::new();
    for one in state.pending.values() {
        pending.entry(&one.addr).or_default().push(one);
    }
    let look = |engine: &Engine| {
        let view = engine.view()?;
        let pending = pending.get(engine.addr()).into_iter().flatten();
        let node = with_pending(&view.node, pending.map(|pending| &pending.container));
        Some((view, node))
    };
    let engines = state.engines.values().map(|watched| &watched.engine);
    let reached = engines.filter_map(|engine| look(engine).map(|seen| (engine, seen)));
    reached.map(|(engine, (view, node))| Candidate { engine, view, node }).collect()
}

/// The engine's load, including containers being created. A container that the engine already reports counts once.
fn with_pending<'p>(
    node: &Arc<Node>,
    pending: impl Iterator<Item = &'p Arc<Container>>,
) -> Arc<Node> {
    let mut counted = node.clone();
    let mut pending = pending.peekable();
    if pending.peek().is_none() {
        return counted;
    }
    let told: HashSet<&str> =
        node.containers.iter().map(|container| container.swarm_id()).collect();
    for container in pending.filter(|container| !told.contains(container.swarm_id())) {
        let counted = Arc::make_mut(&mut counted);
        counted.used_memory += container.memory;
        counted.used_cpus += container.cpus;
        counted.containers.push(container.clone());
    }
    counted
}

fn is_taken(state: &ClusterState, candidates: &[Candidate<'_>], creation: &Creation) -> bool {
    let slashed = format!("/{}", creation.name);
    let mut others = candidates
        .iter()
        .filter(|candidate| creation.successor_to.as_deref() != Some(candidate.engine.addr()));
    state.pending.values().any(|pending| pending.name == creation.name)
        || others.any(|candidate| candidate.view.names.contains(&slashed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container_config::ID_LABEL;

    #[test]
    fn a_container_that_its_engine_has_told_of_counts_once() {
        let container = |swarm_id: &str| {
            let labels = [(ID_LABEL.to_owned(), swarm_id.to_owned())].into();
            Arc::new(Container { labels, memory: 5, cpus: 1, ..Container::default() })
        };
        let containers = vec![container("a"), Arc::new(Container::default())];
        let node = Node { used_memory: 5, used_cpus: 1, containers, ..Node::default() };
        let node = Arc::new(node);
        for (pending, expect) in [
            (&[][..], (2, 5, 1)),
            (&["a"], (2, 5, 1)),
            (&["a", "b"], (3, 10, 2)),
            (&["b", "c"], (4, 15, 3)),
        ] {
            let pending: Vec<_> = pending.iter().map(|id| container(id)).collect();
            let node = with_pending(&node, pending.iter());
            assert_eq!((node.containers.len(), node.used_memory, node.used_cpus), expect);
        }
    }
}
