//! A host with an engine, ours or Docker's, that can be killed and restarted.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use swarm_testkit::{Daemon, Engine, Host, StockEngine};

/// The address of the engine's metrics, on its own host.
const METRICS: &str = "127.0.0.1:9323";

/// Registries on the lab's hosts have no TLS.
const PLAIN_REGISTRIES: &str = "--insecure-registry=10.77.0.0/24";

const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

/// A machine with either engine.
#[derive(Debug)]
pub(crate) enum Machine {
    /// Our daemon.
    Ours(Daemon),
    /// `dockerd`.
    Stock(StockEngine),
}

impl Machine {
    /// Starts a machine with our daemon.
    pub(crate) fn ours(host: Host) -> Self {
        Self::Ours(Daemon::start(host, &["--metrics-addr", METRICS, PLAIN_REGISTRIES]))
    }

    /// Starts a machine with Docker's daemon. No measurement needs a way out of the host, so dockerd does not change
    /// its firewall.
    pub(crate) fn stock(host: Host) -> Self {
        let firewall = ["--iptables=false", "--ip6tables=false", "--ip-masq=false"];
        // Older versions have metrics only with `--experimental`.
        let metrics = ["--experimental", "--metrics-addr", METRICS];
        Self::Stock(StockEngine::start(
            host,
            &[&firewall[..], &metrics[..], &[PLAIN_REGISTRIES]].concat(),
        ))
    }

    /// Returns the sum of a metric over all its labels; `None` if the engine does not report it.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let answer = self.host().in_network(|| scrape().ok())?;
        let parse_value = |line: &str| -> Option<f64> {
            let rest = line.strip_prefix(name).filter(|rest| rest.starts_with(['{', ' ']))?;
            rest.rsplit(' ').next()?.parse().ok()
        };
        answer.lines().filter_map(parse_value).reduce(|sum, value| sum + value)
    }

    /// Returns the daemon's log.
    pub(crate) fn log(&self) -> String {
        match self {
            Self::Ours(daemon) => daemon.log(),
            Self::Stock(engine) => engine.log(),
        }
    }

    /// Kills the daemon with SIGKILL.
    pub(crate) fn kill(&mut self) {
        match self {
            Self::Ours(daemon) => daemon.kill(),
            Self::Stock(engine) => engine.kill(),
        }
    }

    /// Stops the daemon with SIGTERM and waits for it.
    pub(crate) fn stop(&mut self) {
        match self {
            // The exit status is not measured.
            Self::Ours(daemon) => drop(daemon.stop()),
            Self::Stock(engine) => engine.stop(),
        }
    }

    /// Restarts the daemon.
    pub(crate) fn restart(&mut self) {
        match self {
            Self::Ours(daemon) => daemon.restart(),
            Self::Stock(engine) => engine.restart(),
        }
    }

    /// Kills everything on the host at once, as in a power failure.
    pub(crate) fn kill_machine(&mut self) {
        match self {
            Self::Ours(daemon) => daemon.kill_machine(),
            Self::Stock(engine) => engine.kill_machine(),
        }
    }
}

impl Engine for Machine {
    fn host(&self) -> &Host {
        match self {
            Self::Ours(daemon) => daemon.host(),
            Self::Stock(engine) => engine.host(),
        }
    }
}

fn scrape() -> std::io::Result<String> {
    let mut stream = TcpStream::connect(METRICS)?;
    stream.set_read_timeout(Some(SCRAPE_TIMEOUT))?;
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
