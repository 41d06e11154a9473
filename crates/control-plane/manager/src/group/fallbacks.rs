//! Finds another address for a member that does not answer at its own.
//!
//! A member has one address in the log, but behind a NAT no address may work for everyone: its neighbours know the private
//! one, and all others the public one. So each manager finds out for itself. A candidate is used once the member has answered
//! there with its certificate. Nothing is sent while a member answers, or has no other candidate.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::future::{join_all, select_ok};
use parking_lot::Mutex;
use swarm_dispatcher::seen_address;
use swarm_proto::v1::{Node, RaftMember};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::{Group, health};

/// The pause between two searches.
const INTERVAL: Duration = Duration::from_secs(1);
/// Each candidate is tried this much later than the one before, so that the first of several that work is chosen.
const HEAD_START: Duration = Duration::from_millis(50);
/// A distant or slow member answers within this time. The connection to a wrong address fails sooner.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// What is known of the members' other addresses. Each counts only while the member has the address that it came with.
#[derive(Default)]
pub(super) struct Fallbacks {
    /// Where the connections of a node come from, by its ID.
    sources: Mutex<BTreeMap<String, (String, IpAddr)>>,
    /// Where a member has answered, by its Raft ID.
    found: Mutex<BTreeMap<u64, (String, String)>>,
    news: Notify,
}

impl Fallbacks {
    /// Records that a manager which has the address `own` calls from `source`.
    pub(super) fn note_source(&self, node_id: &str, own: &str, source: IpAddr) {
        let entry = (own.to_owned(), source.to_canonical());
        if self.sources.lock().insert(node_id.to_owned(), entry.clone()) != Some(entry) {
            self.news.notify_one();
        }
    }

    /// The address to dial for a member that has the address `own`.
    pub(super) fn instead_of(&self, raft_id: u64, own: String) -> String {
        match self.found.lock().get(&raft_id) {
            Some((replaced, found)) if *replaced == own => found.clone(),
            _ => own,
        }
    }

    fn source(&self, node_id: &str, own: &str) -> Option<IpAddr> {
        self.sources.lock().get(node_id).filter(|(had, _)| had == own).map(|(_, source)| *source)
    }
}

/// The addresses at which a member may answer, beginning with its `own`.
pub(crate) fn candidates(own: &str, source: Option<IpAddr>, node: Option<&Node>) -> Vec<String> {
    let mut all = vec![own.to_owned()];
    let Ok(own) = own.parse::<SocketAddr>() else { return all };
    let seen = node.and_then(seen_address);
    let private = seen.and(node).and_then(|node| node.tunnel_address().parse().ok());
    for ip in [source, seen, private].into_iter().flatten() {
        let addr = SocketAddr::new(ip, own.port()).to_string();
        if !all.contains(&addr) {
            all.push(addr);
        }
    }
    all
}

/// Searches for the members that do not answer. Never returns.
pub(crate) async fn search(group: Group, own: u64) {
    loop {
        let is_lost = |it: &RaftMember| it.raft_id != own && !group.transport.is_active(it.raft_id);
        let lost = group.members.list().into_iter().filter(is_lost);
        join_all(lost.map(|member| find(&group, member))).await;
        let _ = timeout(INTERVAL, group.transport.fallbacks().news.notified()).await;
    }
}

async fn find(group: &Group, RaftMember { raft_id, node_id, .. }: RaftMember) {
    let fallbacks = group.transport.fallbacks();
    let Some(own) = group.transport.advertised_address(raft_id) else { return };
    let node = group.store.view().get::<Node>(&node_id).cloned();
    let candidates = candidates(&own, fallbacks.source(&node_id, &own), node.as_deref());
    let current = fallbacks.instead_of(raft_id, own.clone());
    if candidates == [current.as_str()] {
        return;
    }
    let node_id = &node_id;
    let attempts = (0..).zip(candidates).map(|(number, addr)| {
        Box::pin(async move {
            sleep(HEAD_START * number).await;
            health::check(&group.materials, &addr, Some(node_id), ANSWER_MAX).await.map(|()| addr)
        })
    });
    if let Ok((addr, _)) = select_ok(attempts).await
        && addr != current
    {
        info!(node.id = node_id, advertised = own, addr, "a manager answers at another address");
        fallbacks.found.lock().insert(raft_id, (own, addr));
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{DataPath, NodeDescription};

    use super::*;

    #[test]
    fn only_a_member_behind_a_nat_has_several_candidates() {
        for (own, source, seen, expect) in [
            ("10.0.0.5:9", "10.0.0.5", "", "10.0.0.5:9"),
            ("10.0.0.5:9", "192.0.2.1", "", "10.0.0.5:9 192.0.2.1:9"),
            ("10.0.0.5:9", "", "192.0.2.1", "10.0.0.5:9 192.0.2.1:9"),
            ("192.0.2.1:9", "192.0.2.2", "192.0.2.1", "192.0.2.1:9 192.0.2.2:9 10.0.0.5:9"),
            ("name:9", "192.0.2.1", "192.0.2.1", "name:9"),
        ] {
            let path = DataPath {
                address: "10.0.0.5".into(),
                is_address_detected: true,
                seen_address: seen.into(),
                ..DataPath::default()
            };
            let description =
                NodeDescription { data_path: Some(path.into()), ..Default::default() };
            let node = Node { description: Some(description), ..Node::default() };
            assert_eq!(candidates(own, source.parse().ok(), Some(&node)).join(" "), expect);
        }
    }

    #[test]
    fn what_was_found_ends_with_the_address_that_it_replaces() {
        let fallbacks = Fallbacks::default();
        fallbacks.found.lock().insert(1, ("old".into(), "found".into()));
        assert_eq!(["old", "new"].map(|own| fallbacks.instead_of(1, own.into())), ["found", "new"]);
    }
}
