//! Creates the swarm, and has machines join it. A token travels only in the body of a request.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use serde_json::json;
use swarm_client::objects::{Info, Membership, NodeRole};
use tokio::time::{sleep, timeout};

use super::address::NodeAddress;
use super::plan::PlannedNode;
use super::refusal::MANAGER_PORT;
use super::survey::Swarm;
use crate::machine::Machine;

/// A part of Docker's answer to a join that takes long, as on a small and busy server.
const JOIN_CONTINUES: &str = "will continue in the background";
const JOIN_TIME_MAX: Duration = Duration::from_mins(2);
const PAUSE: Duration = Duration::from_millis(500);

/// The manager through which machines join.
pub(super) struct Entrance {
    addresses: Vec<SocketAddr>,
    swarm: Swarm,
}

pub(super) async fn create(machine: &Machine, address: &NodeAddress) -> anyhow::Result<()> {
    let init = async |advertised: String| {
        let request = json!({ "ListenAddr": listen_address(address), "AdvertiseAddr": advertised });
        machine.post("/swarm/init", &request).await
    };
    let mut outcome = init(advertised(address)).await;
    if outcome.is_err() && address.public.is_some() {
        // A machine with several addresses can't choose one by itself.
        outcome = init(address.own.to_string()).await;
    }
    outcome.map(drop).context("can't create the swarm")
}

impl Entrance {
    pub(super) async fn at(manager: &Machine, address: &NodeAddress) -> anyhow::Result<Self> {
        let info: Info = manager.get("/info").await?;
        let listed = info.swarm.remote_managers.iter().filter_map(|peer| peer.addr.parse().ok());
        let own = listed.into_iter().find(|it: &SocketAddr| it.ip() == address.own);
        let port = own.map_or(MANAGER_PORT, |it| it.port());
        let addresses = address.all().map(|it| SocketAddr::new(it, port)).collect();
        Ok(Self { addresses, swarm: Swarm::of(manager).await? })
    }

    pub(super) async fn join(&self, machine: &Machine, node: &PlannedNode) -> anyhow::Result<()> {
        let tokens = &self.swarm.join_tokens;
        let request = json!({
            "ListenAddr": listen_address(&node.address),
            "AdvertiseAddr": advertised(&node.address),
            "RemoteAddrs": self.addresses,
            "JoinToken": if node.role == NodeRole::Manager { &tokens.manager } else { &tokens.worker },
        });
        let answer = machine.post("/swarm/join", &request).await.map(drop);
        let membership =
            async || Some(machine.get::<Info>("/info").await.ok()?.swarm.local_node_state);
        await_join(answer, membership).await.map_err(|error| {
            anyhow!(
                "can't join through {}: {error:#}\n    The nodes must reach each other on TCP port {MANAGER_PORT}, also in your provider's firewall.",
                self.addresses[0]
            )
        })
    }
}

/// The outcome of a join, which may go on after its answer. `membership` returns `None` if the daemon does not answer.
async fn await_join(
    answer: anyhow::Result<()>,
    mut membership: impl AsyncFnMut() -> Option<Membership>,
) -> anyhow::Result<()> {
    if !answer.as_ref().is_err_and(|error| format!("{error:#}").contains(JOIN_CONTINUES)) {
        return answer;
    }
    let outcome = async {
        loop {
            match membership().await {
                None | Some(Membership::Pending) => sleep(PAUSE).await,
                Some(state) => return state,
            }
        }
    };
    match timeout(JOIN_TIME_MAX, outcome).await {
        Ok(Membership::Active) => Ok(()),
        Ok(_) => Err(anyhow!("the attempt has failed, and the daemon's log says why")),
        Err(_) => answer,
    }
}

/// A node that is given an address is called only there. So one behind a NAT gets none, and the swarm finds both.
fn advertised(address: &NodeAddress) -> String {
    if address.public.is_some() { String::new() } else { address.own.to_string() }
}

fn listen_address(address: &NodeAddress) -> String {
    format!("{}:{MANAGER_PORT}", if address.own.is_ipv4() { "0.0.0.0" } else { "[::]" })
}

#[cfg(test)]
mod tests {
    use Membership::{Active, Inactive, Pending};

    use super::*;

    #[tokio::test]
    async fn only_a_join_that_continues_is_waited_for() {
        let late = "The attempt to join the swarm will continue in the background.";
        for (error, states, has_joined) in [
            (late, &[Some(Pending), None, Some(Active)][..], true),
            (late, &[Some(Pending), Some(Inactive)], false),
            ("This node is already part of a swarm.", &[Some(Active)], false),
        ] {
            let mut rest = states.iter();
            let outcome =
                await_join(Err(anyhow!(error)), async || *rest.next().expect("a state")).await;
            assert_eq!(outcome.is_ok(), has_joined, "{error} {states:?}");
        }
    }
}
