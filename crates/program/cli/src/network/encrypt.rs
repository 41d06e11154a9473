//! `swarm network encrypt`: chooses the links between nodes that are encrypted, and waits until the nodes have switched.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use hyper::body::Bytes;
use swarm_base::terminal;
use swarm_client::Client;
use swarm_proto::reports::Observations;
use swarm_proto::v1::LinkEncryption;
use swarm_status::{Kind, Report, Snapshot, readable_links_to_stock_engines};

use crate::daemon::Daemon;

/// A switch takes about a second, or two handshakes of 5 s if the first ones are lost.
const SWITCH_MAX: Duration = Duration::from_secs(20);
/// A node switches this many links in a second.
const LINKS_PER_SECOND: u64 = 40;
const PAUSE: Duration = Duration::from_millis(500);

/// `swarm network encrypt`.
#[derive(Debug, Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    daemon: Daemon,
    /// The links to encrypt; without this argument, the command shows the present setting
    links: Option<Links>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Links {
    /// Those that leave a private network, as in a new swarm
    Public,
    /// All links between nodes
    All,
    /// None, except for the networks that ask for encryption
    None,
}

impl From<Links> for LinkEncryption {
    fn from(links: Links) -> Self {
        match links {
            Links::Public => Self::Public,
            Links::All => Self::All,
            Links::None => Self::None,
        }
    }
}

/// Fails if a link is readable that the user could encrypt, or if a node has not followed.
pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    if let Some(links) = flags.links {
        let path = format!("/swarm/networks/encrypt?links={}", LinkEncryption::from(links).name());
        flags.daemon.post(&path, None, Bytes::new())?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let snapshot = runtime.block_on(observe(flags))?;
    let lists =
        snapshot.lists.as_ref().context("this node is no manager, or the swarm has no leader")?;
    let observations = lists.observations.as_ref().filter(|it| !it.link_encryption.is_empty());
    let observations = observations.context("the leader is a Docker Engine or an older version")?;
    terminal::line(sentence(observations.link_encryption.parse().unwrap_or_default()));
    if let Some(note) = readable_links_to_stock_engines(lists) {
        terminal::line(&format!("Note: {note}"));
    }
    let behind = nodes_behind(observations);
    if behind > 0 {
        let nodes = swarm_status::counted(behind, "node");
        terminal::line(&format!(
            "The setting has not reached {nodes} yet; \"swarm network check\" names the cause."
        ));
    }
    let mut findings = Report::of(&snapshot).findings;
    findings.retain(|finding| finding.kind == Kind::ReadableTraffic);
    findings.iter().for_each(|finding| terminal::text(&format!("\n{finding}")));
    Ok(if findings.is_empty() && behind == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The swarm once its nodes have followed a new setting, or as it is when the time is over.
async fn observe(flags: &Flags) -> anyhow::Result<Snapshot> {
    let mut client = Client::connect(&flags.daemon.endpoint()?).await?;
    let start = Instant::now();
    loop {
        let snapshot = Snapshot::read_without_tasks(&mut client).await?;
        let observations = snapshot.lists.iter().find_map(|lists| lists.observations.as_ref());
        let is_worth_waiting = |it: &Observations| {
            let time_max =
                SWITCH_MAX + Duration::from_secs(it.nodes.len() as u64 / LINKS_PER_SECOND);
            (nodes_behind(it) > 0 || is_switching(it)) && start.elapsed() < time_max
        };
        if flags.links.is_none() || !observations.is_some_and(is_worth_waiting) {
            return Ok(snapshot);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// How many nodes with networks apply another setting.
fn nodes_behind(observations: &Observations) -> usize {
    let reports = observations.nodes.iter().flat_map(|node| &node.report);
    reports
        .filter(|it| !["", &observations.link_encryption].contains(&&*it.link_encryption))
        .count()
}

fn is_switching(observations: &Observations) -> bool {
    let reports = observations.nodes.iter().flat_map(|node| &node.report);
    reports.flat_map(|report| &report.readable_links).any(|link| link.awaited_port != 0)
}

fn sentence(setting: LinkEncryption) -> &'static str {
    match setting {
        LinkEncryption::Public => "The swarm encrypts the links that leave a private network.",
        LinkEncryption::All => "The swarm encrypts all links between nodes.",
        LinkEncryption::None | LinkEncryption::Unset => {
            "The swarm encrypts only the networks that ask for it."
        }
    }
}
