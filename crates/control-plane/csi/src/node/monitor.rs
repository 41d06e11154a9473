//! Finds out which of the node's plugins speak CSI, and what they say about the node.
//!
//! A socket is asked until it has answered, and again when it is replaced. Sockets of other kinds of plugins are left
//! alone after a few attempts.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_proto::v1::NodeCsiInfo;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::convert::topology;
use crate::discovery::{Location, Plugins};
use crate::error::Error;
use crate::plugin::{Plugin, QUESTION_TIMEOUT, call};
use crate::retries::Retries;
use crate::spec::Empty;

/// How often the plugins are listed. That reads one small directory, which may not exist yet.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A CSI plugin may drop a connection too, so one answer that is not gRPC does not decide.
const FOREIGN_ANSWERS_MAX: u32 = 3;

/// A plugin's name, and the inode and change time of its socket.
type Instance = (String, u64, i64, i64);

#[derive(Default)]
struct Inquiry {
    is_asking: bool,
    is_settled: bool,
    foreign_answers: u32,
}

/// Keeps `infos` up to date until the future is dropped.
pub(super) async fn run(plugins: &Plugins, infos: &watch::Sender<Vec<NodeCsiInfo>>) {
    let mut inquiries: BTreeMap<Instance, Inquiry> = BTreeMap::new();
    let mut known: BTreeMap<String, NodeCsiInfo> = BTreeMap::new();
    let mut retries = Retries::new();
    let mut questions = FuturesUnordered::new();
    loop {
        let present: BTreeMap<_, _> = plugins.all().into_iter().filter_map(identify).collect();
        inquiries.retain(|instance, _| present.contains_key(instance));
        retries.retain(|instance| present.contains_key(instance));
        known.retain(|name, _| present.values().any(|location| location.name == *name));
        for (instance, location) in present {
            let inquiry = inquiries.entry(instance.clone()).or_default();
            if !inquiry.is_asking
                && !inquiry.is_settled
                && retries.is_due(&instance, Instant::now())
            {
                inquiry.is_asking = true;
                questions.push(async move { (instance, ask(location).await) });
            }
        }
        let current: Vec<NodeCsiInfo> = known.values().cloned().collect();
        infos.send_if_modified(|infos| std::mem::replace(infos, current) != *infos);
        let (instance, answer) = tokio::select! {
            () = tokio::time::sleep(SCAN_INTERVAL) => continue,
            Some(answered) = questions.next() => answered,
        };
        let Some(inquiry) = inquiries.get_mut(&instance) else { continue };
        inquiry.is_asking = false;
        match answer {
            Ok(info) => {
                info!(plugin = ?instance.0, "found a CSI plugin");
                inquiry.is_settled = true;
                known.insert(instance.0, info);
            }
            Err(error) => {
                inquiry.foreign_answers += u32::from(error.is_foreign());
                inquiry.is_settled = inquiry.foreign_answers >= FOREIGN_ANSWERS_MAX;
                if error.is_foreign() || retries.due(&instance).is_some() {
                    debug!(plugin = ?instance.0, ?error, "a plugin does not answer as a CSI plugin");
                } else {
                    warn!(plugin = ?instance.0, error = ?error.to_string(), "a plugin does not answer");
                }
                retries.failed(instance, Instant::now());
            }
        }
    }
}

fn identify(location: Location) -> Option<(Instance, Location)> {
    let socket = std::fs::metadata(&location.socket).ok()?;
    Some(((location.name.clone(), socket.ino(), socket.ctime(), socket.ctime_nsec()), location))
}

async fn ask(location: Location) -> Result<NodeCsiInfo, Error> {
    let plugin = Plugin::connect(location).await?;
    let mut node = plugin.node();
    let info = call("NodeGetInfo", QUESTION_TIMEOUT, Empty {}, |it| node.node_get_info(it)).await?;
    if info.node_id.is_empty() {
        return Err(Error::NoId("NodeGetInfo"));
    }
    Ok(NodeCsiInfo {
        plugin_name: plugin.location.name,
        node_id: info.node_id,
        max_volumes_per_node: info.max_volumes_per_node,
        accessible_topology: info.accessible_topology.map(topology),
    })
}
