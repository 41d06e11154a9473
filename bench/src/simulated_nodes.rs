//! Many simulated nodes in a few processes: real agents with their own certificates and real connections, whose tasks
//! start at once and do nothing.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use swarm_agent::{
    Agent, AgentConfig, Connection, Connector, Controller, ControllerError, Dependencies, Executor,
    LogSink, Progress,
};
use swarm_ca::{JoinToken, RootCa, TlsMaterials};
use swarm_network::netns;
use swarm_proto::Channel;
use swarm_proto::id::new_id;
use swarm_proto::v1::{
    Annotations, ContainerStatus, DataPath, EngineDescription, LogSubscriptionOptions, Node,
    NodeDescription, Platform, PluginDescription, PortStatus, Resources, Task,
};
use swarm_testkit::Engine;
use swarm_transport::{CertificateRequest, Credentials, download_root_ca, request_certificate};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::follower::{Arrivals, follow};
use crate::machine::Machine;
use crate::process::Process;

/// The maximum number of nodes that join at the same time.
const JOINING_MAX: usize = 16;

/// The number of nodes per process. Each one has some open files and a thread.
const NODES_PER_PROCESS: usize = 2_500;

/// Agents in separate processes, in the network of the machine whose manager they belong to.
pub(crate) struct SimulatedNodes {
    processes: Vec<Child>,
}

impl SimulatedNodes {
    /// The processor time that the nodes have used so far.
    pub(crate) fn processor_seconds(&self) -> Result<f64> {
        self.processes.iter().map(|child| Process(child.id().into()).processor_seconds()).sum()
    }

    /// Stops the nodes, and returns the arrivals of each one's frames.
    pub(crate) fn finish(mut self) -> Result<Vec<Arrivals>> {
        let mut arrivals = Vec::new();
        while let Some(process) = self.processes.pop() {
            let output = process.wait_with_output()?.stdout;
            arrivals.extend(serde_json::from_slice::<Vec<Arrivals>>(&output)?);
        }
        Ok(arrivals)
    }

    /// Joins `count` nodes to a swarm as workers, which follow the endpoints of their overlay networks. The machines are
    /// its managers; the first one leads.
    pub(crate) fn start(managers: &[Machine], count: usize) -> Result<Self> {
        let machine = managers.first().context("no managers")?;
        let token = machine.docker(&["swarm", "join-token", "--quiet", "worker"]).ok();
        let address = |manager: &Machine| format!("{}:2377", manager.host().address());
        let managers: Vec<String> = managers.iter().map(address).collect();
        let mut simulated_nodes = Self { processes: Vec::new() };
        for first in (0..count).step_by(NODES_PER_PROCESS) {
            let part = Part {
                first,
                count: NODES_PER_PROCESS.min(count - first),
                network: machine.host().netns(),
                managers: managers.clone(),
                token: token.clone(),
            };
            let process = Command::new(std::env::current_exe()?)
                .arg("--simulated-nodes")
                .arg(serde_json::to_string(&part)?)
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .spawn();
            simulated_nodes.processes.push(process.context("start a process for simulated nodes")?);
        }
        Ok(simulated_nodes)
    }
}

impl Drop for SimulatedNodes {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // The process exits when its standard input is closed.
            drop((process.stdin.take(), process.stdout.take()));
            let _ = process.wait();
        }
    }
}

/// The nodes that one process simulates.
#[derive(Debug, Serialize, Deserialize)]
struct Part {
    first: usize,
    count: usize,
    network: PathBuf,
    managers: Vec<String>,
    token: String,
}

/// Runs such a process until its standard input is closed. Then prints the arrivals of its followers' frames.
pub(crate) fn run(part: &str) -> Result<()> {
    let part: Part = serde_json::from_str(part)?;
    // `RUST_LOG=swarm_agent=info` shows why sessions end.
    let filter = tracing_subscriber::EnvFilter::from_default_env();
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    // In memory, because real nodes have a disk each.
    let directory = tempfile::tempdir_in("/dev/shm")?;
    netns::run_in(part.network.clone(), || {
        let runtime = tokio::runtime::Runtime::new()?;
        let end = CancellationToken::new();
        let ended = end.clone();
        std::thread::spawn(move || {
            // Any end of the input, including an error, stops the nodes.
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            ended.cancel();
        });
        runtime.block_on(simulate(part, directory.path(), end))
    })?
}

async fn simulate(part: Part, directory: &Path, stop: CancellationToken) -> Result<()> {
    let root = download_root_ca(&part.managers[0], JoinToken::parse(&part.token)?.digest()).await?;
    let join_permits = Arc::new(Semaphore::new(JOINING_MAX));
    let mut followers = Vec::new();
    for number in part.first..part.first + part.count {
        let arrivals = Arc::<Mutex<Arrivals>>::default();
        followers.push(arrivals.clone());
        let node = SimulatedNode {
            number,
            managers: part.managers.clone(),
            directory: directory.join(number.to_string()),
            root: root.clone(),
            token: part.token.clone(),
            join_permits: join_permits.clone(),
            arrivals,
        };
        let stop = stop.clone();
        tokio::spawn(stop.run_until_cancelled_owned(async move {
            if let Err(error) = node.run().await {
                crate::table::progress(&format!("node {number} failed: {error:#}"));
            }
        }));
    }
    stop.cancelled().await;
    let arrivals: Vec<_> = followers.iter().map(|it| it.lock().clone()).collect();
    // A parent that needs no arrivals has closed the pipe.
    let _ = serde_json::to_writer(std::io::stdout(), &arrivals);
    Ok(())
}

/// A node that is to join.
struct SimulatedNode {
    number: usize,
    managers: Vec<String>,
    directory: PathBuf,
    root: RootCa,
    token: String,
    join_permits: Arc<Semaphore>,
    arrivals: Arc<Mutex<Arrivals>>,
}

impl SimulatedNode {
    async fn run(self) -> Result<()> {
        let materials = {
            let _permit = self.join_permits.acquire().await?;
            let channel = swarm_transport::connect(
                &self.managers[0],
                Credentials::Joining(self.root.clone()),
            )?;
            let request = CertificateRequest { token: self.token, availability: 0 };
            let issued = request_certificate(channel, &self.root, &request).await?;
            TlsMaterials::new(self.root, issued.certificate)?
        };
        std::fs::create_dir_all(&self.directory)?;
        let (messages, mut received) = mpsc::channel(1);
        tokio::spawn(async move { while received.recv().await.is_some() {} });
        let executor =
            IdleExecutor { hostname: format!("simulated{}", self.number), arrivals: self.arrivals };
        let agent = Agent::open(AgentConfig {
            backup_error: watch::channel(String::new()).1,
            node_id: materials.identity().node_id.into(),
            directory: self.directory,
            executor: Arc::new(executor),
            connector: Arc::new(Managers {
                managers: self.managers,
                chosen: AtomicUsize::new(0),
                materials: materials.clone(),
            }),
            // The node's certificate does not change.
            tls_info: watch::channel(materials.info()).1,
            data_path_addr: watch::channel(swarm_agent::TunnelAddress::default()).1,
            messages,
        });
        agent.await.context("open an agent")?.run().await;
        Ok(())
    }
}

/// The managers, with the one that is believed to lead.
struct Managers {
    managers: Vec<String>,
    chosen: AtomicUsize,
    materials: TlsMaterials,
}

impl Connector for Managers {
    fn connections(&self) -> Vec<Connection> {
        let chosen = self.chosen.load(Ordering::Relaxed) % self.managers.len();
        let (later, first) = self.managers.split_at(chosen);
        let connect = |address: &String| {
            let credentials = Credentials::Member(self.materials.clone());
            let channel = swarm_transport::connect(address, credentials).ok()?;
            Some(Connection { address: address.clone(), channel })
        };
        first.iter().chain(later).filter_map(connect).collect()
    }

    fn observe(&self, address: &str, is_ok: bool) {
        let position = self.managers.iter().position(|manager| manager == address);
        if let Some(position) = position.filter(|_| is_ok) {
            self.chosen.store(position, Ordering::Relaxed);
        }
    }

    fn changes(&self) -> watch::Receiver<()> {
        // The list of managers does not change.
        watch::channel(()).1
    }
}

/// An executor whose tasks run without doing anything.
struct IdleExecutor {
    hostname: String,
    arrivals: Arc<Mutex<Arrivals>>,
}

#[swarm_base::boxed]
impl Executor for IdleExecutor {
    async fn describe(&self) -> NodeDescription {
        let overlay = PluginDescription { r#type: "Network".into(), name: "overlay".into() };
        NodeDescription {
            data_path: Some(DataPath::default().into()),
            hostname: self.hostname.clone(),
            platform: Some(Platform { architecture: "x86_64".into(), os: "linux".into() }),
            resources: Some(Resources {
                nano_cpus: 8_000_000_000,
                memory_bytes: 16 << 30,
                ..Resources::default()
            }),
            engine: Some(EngineDescription {
                engine_version: "20.10.24".into(),
                plugins: vec![overlay],
                ..EngineDescription::default()
            }),
            ..NodeDescription::default()
        }
    }

    async fn configure(&self, _node: &Node) {}

    async fn follow_networks(&self, channel: Channel, session_id: &str) -> Result<(), Status> {
        follow(channel, session_id, &self.arrivals).await
    }

    async fn leave(&self) {}

    fn controller(&self, task: &Task, _dependencies: Arc<Dependencies>) -> Arc<dyn Controller> {
        // As long as a container ID.
        let id = format!("{0}{0}{0}", new_id())[..64].to_owned();
        let name = task.service_annotations.as_ref().filter(|_| !task.networks.is_empty());
        let names = |service: &Annotations| {
            vec![format!("{}.{}.{}", service.name, task.slot, task.id), id[..12].to_owned()]
        };
        let dns_names = name.map_or_default(names);
        Arc::new(IdleTask { id, dns_names, stopped: CancellationToken::new() })
    }
}

struct IdleTask {
    id: String,
    dns_names: Vec<String>,
    stopped: CancellationToken,
}

#[swarm_base::boxed]
impl Controller for IdleTask {
    async fn prepare(&self) -> std::result::Result<Progress, ControllerError> {
        Ok(Progress::Done)
    }

    async fn start(&self) -> std::result::Result<Progress, ControllerError> {
        Ok(Progress::Done)
    }

    async fn wait(&self) -> std::result::Result<Progress, ControllerError> {
        self.stopped.cancelled().await;
        Ok(Progress::Done)
    }

    async fn shutdown(&self) -> std::result::Result<(), ControllerError> {
        self.stopped.cancel();
        Ok(())
    }

    async fn remove(&self) -> std::result::Result<(), ControllerError> {
        Ok(())
    }

    async fn container_status(&self) -> Option<ContainerStatus> {
        Some(ContainerStatus { container_id: self.id.clone(), pid: 1000, exit_code: 0 })
    }

    async fn port_status(&self) -> Option<PortStatus> {
        None
    }

    async fn dns_names(&self) -> Vec<String> {
        self.dns_names.clone()
    }

    async fn logs(
        &self,
        _options: LogSubscriptionOptions,
        _sink: LogSink,
    ) -> std::result::Result<(), ControllerError> {
        Ok(())
    }
}
