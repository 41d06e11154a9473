//! Examines the swarm as `swarm status` does, for alerts and metrics. Without either, it does nothing.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use swarm_access::{Caller, Reception, Visitor};
use swarm_alerts::{Notifier, Origin, Round};
use swarm_client::Client;
use swarm_manager::alert_receivers;
use swarm_node::Node;
use swarm_proto::reports::ObservedRoute;
use swarm_status::{Kind, Report, Severity, Snapshot};
use tokio::sync::{oneshot, watch};
use tracing::warn;

const INTERVAL: Duration = Duration::from_secs(15);
/// In a large swarm, each thousand tasks get this much of the interval, so that the share of time stays small.
const INTERVAL_PER_THOUSAND_TASKS: Duration = Duration::from_secs(1);
/// How often a node without work looks whether it has some.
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
            if self.interval().is_some() {
                self.follow_swarm().await;
                self.findings.send_replace(Examined::default());
            }
            tokio::time::sleep(IDLE_INTERVAL).await;
        }
    }

    /// `None` if the node is no manager, or nobody wants its findings.
    fn interval(&self) -> Option<Duration> {
        let tables = self.reception.tables()?;
        let thousands = tables.len::<swarm_proto::v1::Task>() as f64 / 1000.0;
        let is_wanted = !self.findings.is_closed() || !alert_receivers(&tables).is_empty();
        is_wanted.then(|| INTERVAL.max(INTERVAL_PER_THOUSAND_TASKS.mul_f64(thousands)))
    }

    async fn follow_swarm(&self) {
        let mut notifier = Notifier::open(self.data_root.join("open-alerts")).await;
        while let Some(interval) = self.interval() {
            let at = Instant::now();
            match self.examine(at).await {
                Ok((round, routes)) => {
                    let findings =
                        round.report.findings.iter().map(|it| (it.kind, it.severity)).collect();
                    self.findings.send_replace(Examined { findings, routes });
                    notifier.notify(&round).await;
                }
                Err(error) => {
                    warn!("failed to examine the swarm for alerts and metrics: {error:#}")
                }
            }

            tokio::time::sleep_until((at + interval).into()).await;
        }
    }

    async fn examine(&self, at: Instant) -> anyhow::Result<(Round, Vec<ObservedRoute>)> {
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
            let has_older_leader =
                snapshot.lists.as_ref().is_some_and(|lists| lists.observations.is_none());
            let report = Report::of(&snapshot);
            let routes = snapshot.lists.and_then(|it| it.observations).unwrap_or_default().routes;
            anyhow::Ok((report, has_older_leader, routes))
        });
        let (report, has_older_leader, routes) = examination.await??;
        let is_leading = self.node.figures().await.1.is_some_and(|view| view.is_leading);
        let round = Round {
            at,
            report,
            receivers: self.reception.tables().iter().flat_map(alert_receivers).collect(),
            origin: origin(&self.reception),
            // A stock or older leader sends nothing, and an alert from each of our managers is better than none.
            leader: self.node.control().ok().filter(|_| is_leading || has_older_leader),
        };
        Ok((round, routes))
    }
}

pub(crate) fn origin(reception: &Reception) -> Origin {
    Origin {
        swarm: reception
            .tables()
            .and_then(|tables| Some(tables.cluster()?.id.clone()))
            .unwrap_or_default(),
        manager: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    }
}
