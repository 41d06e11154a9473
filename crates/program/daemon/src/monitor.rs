//! Examines the swarm as `swarm status` does, for alerts, metrics and the history.

mod chronicle;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use swarm_access::{Caller, Reception, Visitor};
use swarm_alerts::{Notifier, Origin, Round};
use swarm_client::Client;
use swarm_manager::alert_receivers;
use swarm_node::Node;
use swarm_proto::reports::{Observations, ObservedRoute};
use swarm_status::{Kind, Report, Severity, Snapshot};
use swarm_store::Tables;
use tokio::sync::{oneshot, watch};
use tracing::warn;

use chronicle::Chronicle;

const INTERVAL: Duration = Duration::from_secs(15);
/// In a large swarm, each thousand tasks get this much of the interval, so that the share of time stays small.
const INTERVAL_PER_THOUSAND_TASKS: Duration = Duration::from_secs(1);
/// A follower whose findings nobody wants examines a healthy swarm only in case the leader's history is lost.
const SPARE_INTERVAL: Duration = Duration::from_mins(1);
/// How often a node looks whether it is a manager, and a manager whether its store has news.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
const STREAM_BYTES: usize = 64 << 10;

pub(crate) struct Monitor {
    pub(crate) node: Node,
    pub(crate) data_root: PathBuf,
    pub(crate) reception: Reception,
    /// The findings of the last report. It is closed unless the daemon serves metrics.
    pub(crate) findings: watch::Sender<Examined>,
}

/// What the metrics take from a report.
#[derive(Default)]
pub(crate) struct Examined {
    pub(crate) findings: Vec<(Kind, Severity)>,
    pub(crate) routes: Vec<ObservedRoute>,
}

impl Monitor {
    pub(crate) async fn run(self) {
        loop {
            if let Some(swarm_id) = self.reception.tables().as_ref().and_then(swarm_id) {
                self.follow_swarm(swarm_id).await;
                self.findings.send_replace(Examined::default());
            }
            tokio::time::sleep(IDLE_INTERVAL).await;
        }
    }

    fn interval(&self, tables: &Tables, has_troubles: bool) -> Duration {
        let is_wanted = has_troubles
            || self.reception.is_leading()
            || !self.findings.is_closed()
            || !alert_receivers(tables).is_empty();
        let thousands = tables.len::<swarm_proto::v1::Task>() as f64 / 1000.0;
        let least = if is_wanted { INTERVAL } else { SPARE_INTERVAL };
        least.max(INTERVAL_PER_THOUSAND_TASKS.mul_f64(thousands))
    }

    /// Returns when the node is no longer a manager of this swarm.
    async fn follow_swarm(&self, id: String) {
        let mut notifier = Notifier::open(self.data_root.join("open-alerts")).await;
        let mut chronicle = Chronicle::open(self.reception.history.clone(), id.clone()).await;
        let mut examined_at: Option<Instant> = None;
        while let Some(tables) =
            self.reception.tables().filter(|it| swarm_id(it).as_ref() == Some(&id))
        {
            chronicle.look(&tables);
            let now = Instant::now();
            let due =
                examined_at.map_or(now, |at| at + self.interval(&tables, chronicle.has_troubles()));
            if now < due {
                drop(tables);
                tokio::time::sleep_until(due.min(now + IDLE_INTERVAL).into()).await;
                continue;
            }
            examined_at = Some(now);
            match self.examine(now).await {
                Ok((round, observations)) => {
                    chronicle.note(&tables, &round.report, observations.as_ref());
                    drop(tables);
                    let findings =
                        round.report.findings.iter().map(|it| (it.kind, it.severity)).collect();
                    let routes = observations.unwrap_or_default().routes;
                    self.findings.send_replace(Examined { findings, routes });
                    notifier.notify(&round).await;
                }
                Err(error) => warn!("failed to examine the swarm: {error:#}"),
            }
        }
    }

    async fn examine(&self, at: Instant) -> anyhow::Result<(Round, Option<Observations>)> {
        let (stream, own_end) = tokio::io::duplex(STREAM_BYTES);
        let visitor = Visitor {
            stream,
            caller: Caller::Root,
            addr: (Ipv4Addr::LOCALHOST, 0).into(),
            last_state: None,
            is_routine: true,
        };
        self.reception.visitors.send(visitor).await.map_err(|_| anyhow!("the API has stopped"))?;
        let mut client = Client::within_daemon(own_end).await?;
        // Parsing the lists of a large swarm takes seconds, which no worker of the runtime can spare.
        let runtime = tokio::runtime::Handle::current();
        let (_is_awaited, abandoned) = oneshot::channel::<()>();
        let examination = tokio::task::spawn_blocking(move || {
            let snapshot = runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = abandoned => Err(anyhow!("the daemon has stopped")),
                    read = Snapshot::read(&mut client) => Ok(read?),
                }
            })?;
            let has_stock_leader =
                snapshot.lists.as_ref().is_some_and(|lists| lists.observations.is_none());
            let report = Report::of(&snapshot);
            anyhow::Ok((report, has_stock_leader, snapshot.lists.and_then(|it| it.observations)))
        });
        let (report, has_stock_leader, observations) = examination.await??;
        let is_leading = self.node.figures().await.1.is_some_and(|view| view.is_leading);
        let round = Round {
            at,
            report,
            receivers: self.reception.tables().iter().flat_map(alert_receivers).collect(),
            origin: origin(&self.reception),
            // A stock leader sends nothing, and an alert from each of our managers is better than none.
            leader: self.node.control().ok().filter(|_| is_leading || has_stock_leader),
        };
        Ok((round, observations))
    }
}

fn swarm_id(tables: &Tables) -> Option<String> {
    tables.cluster().map(|cluster| cluster.id.clone())
}

pub(crate) fn origin(reception: &Reception) -> Origin {
    let tables = reception.tables();
    let nodes = tables.iter().flat_map(|tables| tables.iter::<swarm_proto::v1::Node>());
    let managers = nodes.filter(|node| node.role() == swarm_proto::v1::NodeRole::Manager);
    let names = managers.filter_map(|node| Some(&*node.description.as_ref()?.hostname));
    Origin {
        name: format!("the swarm of {}", swarm_status::listed(names)),
        swarm: reception
            .tables()
            .and_then(|tables| Some(tables.cluster()?.id.clone()))
            .unwrap_or_default(),
        manager: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    }
}
