//! `swarm demo`: runs a manager and its workers on this machine, each on a host of its own, with two services on an
//! overlay network.
//!
//! The hosts are network namespaces that a switch connects. Their daemons are this same executable, controlled through
//! the Docker API only. All processes are in one PID namespace ([`init`]) and all files in one directory
//! ([`workspace`]), so that nothing is left behind, however the demonstration ends.

mod api;
mod cgroups;
mod cluster;
mod elf;
pub mod hello;
mod host;
pub mod image;
pub mod init;
mod network;
mod preflight;
mod screen;
mod sys;
mod view;
mod workspace;

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use clap::Args;
use tokio::signal::unix::{Signal, SignalKind, signal};

use cluster::{BACKEND, NETWORK, PUBLISHED_PORT, WEB};
use host::Host;
use init::InitProcess;
use network::Network;
use screen::Screen;
use swarm_base::terminal;
use view::ClusterView;
use workspace::Workspace;

use crate::api::HostApi;

/// How often the table is refreshed.
const REFRESH: Duration = Duration::from_millis(250);
/// How long `--once` waits until all tasks are running.
const ONCE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long it then waits for a host's answer. A task that runs may not listen yet.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// `swarm demo`.
#[derive(Debug, Clone, Args)]
pub struct Flags {
    /// Number of workers in addition to the manager
    #[arg(long, value_name = "number", default_value_t = 2, value_parser = clap::value_parser!(u8).range(0..=20))]
    workers: u8,
    /// Exit successfully as soon as all tasks are running and every host answers
    #[arg(long)]
    once: bool,
}

/// Runs the demonstration until Ctrl-C.
pub fn run(flags: &Flags) -> anyhow::Result<()> {
    preflight::check()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut signals = Signals::new()?;
        workspace::remove_leftovers()?;
        network::remove_leftover()?;
        let mut resources = Resources::create()?;
        let result = tokio::select! {
                    result = start(&mut resources, flags) => result,
                    () = signals.wait() => if flags.once {Err(anyhow::anyhow!("interrupted"))
        } else {Ok(())
        },
                };
        terminal::line("removing the demonstration's containers, daemons and networks");
        drop(resources);
        result
    })
}

/// Everything that has to be removed again, in the order of removal: hosts before the init process, since the first
/// process of a namespace is the last one to end, and the directory once nothing uses it.
#[derive(Debug)]
struct Resources {
    hosts: Vec<Host>,
    init: InitProcess,
    network: Network,
    workspace: Workspace,
}

impl Resources {
    fn create() -> anyhow::Result<Self> {
        let workspace = Workspace::create()?;
        let network = Network::create()?;
        let init = InitProcess::start()?;
        Ok(Self { hosts: Vec::new(), init, network, workspace })
    }
}

impl Drop for Resources {
    fn drop(&mut self) {
        // Kill all processes at once, so that the manager does not restart tasks elsewhere.
        self.init.kill();
    }
}

async fn start(resources: &mut Resources, flags: &Flags) -> anyhow::Result<()> {
    for number in 1..=flags.workers + 1 {
        let host = Host::start(&resources.workspace, &resources.network, &resources.init, number)?;
        terminal::line(&format!(
            "host {} at {}: daemon {}",
            host.name(),
            host.address(),
            host.pid()
        ));
        resources.hosts.push(host);
    }
    for host in &mut resources.hosts {
        host.wait_ready().await?;
    }
    cluster::form(&resources.hosts).await.context("forming the swarm")?;
    cluster::load_image(&resources.hosts).await?;
    let manager = resources.hosts.first().context("no manager")?;
    cluster::create_services(manager).await.context("creating the services")?;
    terminal::line(&format!(
        "{WEB} is published on port {PUBLISHED_PORT} of every host, and calls {BACKEND} on the network {NETWORK}\n"
    ));
    if flags.once {
        watch_until_complete(resources).await?;
        return show_answers(&resources.hosts).await;
    }
    let endpoint = swarm_client::Endpoint::unix(manager.socket())?;
    let link = swarm_dashboard::start(endpoint, None).await?;
    terminal::line(&format!("The dashboard is at {link}\n"));
    terminal::line(&next_steps(&resources.hosts));
    watch(manager).await
}

/// Shows the cluster until the demonstration is interrupted.
async fn watch(manager: &Host) -> anyhow::Result<()> {
    let mut screen = Screen::new();
    loop {
        // A killed manager is not an error: the user killed it to see what happens.
        if let Ok(view) = read_view(&manager.client()).await {
            screen.show(&view);
        }
        tokio::time::sleep(REFRESH).await;
    }
}

async fn watch_until_complete(resources: &mut Resources) -> anyhow::Result<()> {
    let mut screen = Screen::new();
    let deadline = Instant::now() + ONCE_TIMEOUT;
    loop {
        for host in &mut resources.hosts {
            host.check()?;
        }
        let manager = resources.hosts.first().context("no manager")?.client();
        let view = read_view(&manager).await?;
        screen.show(&view);
        if view.is_complete(resources.hosts.len()) {
            screen.finish(&view);
            return Ok(());
        }
        if Instant::now() > deadline {
            screen.finish(&view);
            bail!("not all tasks are running after {} s", ONCE_TIMEOUT.as_secs());
        }
        tokio::time::sleep(REFRESH).await;
    }
}

/// Requests the published port of each host, and prints the answers.
async fn show_answers(hosts: &[Host]) -> anyhow::Result<()> {
    for host in hosts {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let text = loop {
            match hello::get((host.address(), PUBLISHED_PORT), ANSWER_TIMEOUT).await {
                Err(_) if Instant::now() < deadline => tokio::time::sleep(REFRESH).await,
                answer => break answer.with_context(|| format!("requesting {}", url(host)))?,
            }
        };
        terminal::text(&format!("\n$ curl {}\n{text}", url(host)));
    }
    Ok(())
}

fn url(host: &Host) -> String {
    format!("http://{}:{PUBLISHED_PORT}", host.address())
}

async fn read_view(manager: &HostApi) -> anyhow::Result<ClusterView> {
    let nodes = manager.get("/nodes").await?;
    let services = manager.get("/services").await?;
    let tasks = manager.get("/tasks").await?;
    Ok(ClusterView::read(&nodes, &services, &tasks))
}

/// Commands for the user to try.
fn next_steps(hosts: &[Host]) -> String {
    let socket = hosts.first().map_or_default(|host| host.socket().display().to_string());
    let program = std::env::current_exe().unwrap_or_else(|_| "swarm".into());
    let urls: Vec<String> = hosts.iter().take(3).map(url).collect();
    let mut lines = vec![
        "In another terminal, as root:".to_owned(),
        format!("  curl {}", urls.join(" ")),
        format!("  export DOCKER_HOST=unix://{socket}"),
        format!("  docker service scale {BACKEND}=6"),
        format!("  docker network inspect --verbose {NETWORK}"),
        format!("  {} network check", program.display()),
    ];
    if let [_, .., worker] = hosts {
        let name = worker.name();
        let pid = worker.pid();
        lines.push("  docker node update --availability drain demo2".to_owned());
        lines.push(format!(
            "  kill -9 {pid}    # the daemon of {name}; its tasks restart on other nodes"
        ));
    }
    lines.push("Press Ctrl-C here to remove everything.\n".to_owned());
    lines.join("\n")
}

/// The signals that end the demonstration.
struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
}

impl Signals {
    fn new() -> anyhow::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hangup.recv() => {}
        }
    }
}
