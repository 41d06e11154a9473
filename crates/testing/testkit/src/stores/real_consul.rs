//! A real Consul with one or more servers. Debian has no package of it, so tests use it only where it is installed.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::{KeyStore, START_TIMEOUT};
use crate::{Host, optional_tool, wait_until};

const PORT: u16 = 8500;

/// A Consul with each server on its own host. Its data stays on the hosts.
#[derive(Debug)]
pub struct RealConsul {
    servers: Vec<Server>,
}

#[derive(Debug)]
struct Server {
    host: Host,
    child: Option<Child>,
}

impl RealConsul {
    /// Whether Consul is installed. If not, reports that the test is skipped.
    #[must_use]
    pub fn is_available() -> bool {
        optional_tool(
            executable().is_some(),
            "needs Consul: `consul` on the PATH, or its path in CONSUL",
        )
    }

    /// Starts a server on each host, and waits until they have a leader. `settings` is an object with further entries
    /// for their configuration files.
    pub fn start(hosts: Vec<Host>, settings: &Value) -> Self {
        let addresses: Vec<String> = hosts.iter().map(|host| host.address().to_string()).collect();
        for host in &hosts {
            let mut config = json!({
                // Consul must ask no outside host. It sends telemetry only to sinks that are configured.
                "disable_update_check": true,
                "disable_anonymous_signature": true,
                "server": true,
                "bootstrap_expect": hosts.len(),
                "node_name": host.name(),
                "data_dir": host.directory().join("consul"),
                "bind_addr": host.address(),
                "client_addr": "0.0.0.0",
                "retry_join": addresses,
                "retry_interval": "1s",
                "session_ttl_min": "1s",
            });
            for (name, value) in settings.as_object().expect("an object") {
                config[name] = value.clone();
            }
            fs::write(host.directory().join("consul.json"), config.to_string())
                .expect("write a file");
        }
        let servers = hosts.into_iter().map(|host| Server { host, child: None }).collect();
        let mut consul = Self { servers };
        consul.restart();
        consul
    }

    /// Returns a server's host.
    pub fn host(&self, number: usize) -> &Host {
        &self.servers[number].host
    }

    /// Returns the `consul` command on the first server's host.
    pub fn command(&self) -> Command {
        self.servers[0].command()
    }

    /// The number of the server that leads.
    pub fn leader(&self) -> usize {
        let leads = |server: &Server| {
            let own = format!("\"{}:", server.host.address());
            server.get("/v1/status/leader").is_some_and(|answer| answer.contains(&own))
        };
        wait_until(START_TIMEOUT, "a leader of Consul", || self.servers.iter().position(leads))
    }

    /// Kills one server.
    pub fn kill_server(&mut self, number: usize) {
        self.servers[number].kill();
    }
}

impl KeyStore for RealConsul {
    fn url(&self) -> String {
        let hosts = self.servers.iter().map(|server| format!("{}:{PORT}", server.host.address()));
        format!("consul://{}", hosts.collect::<Vec<_>>().join(","))
    }

    fn kill(&mut self) {
        self.servers.iter_mut().for_each(Server::kill);
    }

    fn wipe(&mut self) {
        for server in &self.servers {
            fs::remove_dir_all(server.host.directory().join("consul"))
                .expect("remove Consul's data");
        }
    }

    fn restart(&mut self) {
        for server in self.servers.iter_mut().filter(|server| server.child.is_none()) {
            server.launch();
        }
        self.leader();
    }
}

impl Server {
    fn command(&self) -> Command {
        let mut command = self.host.command(executable().expect("Consul is installed"));
        command.env("CHECKPOINT_DISABLE", "1").stdin(Stdio::null());
        command
    }

    fn launch(&mut self) {
        let directory = self.host.directory();
        let log = File::options().create(true).append(true).open(directory.join("consul.log"));
        let log = log.expect("a log file");
        let mut command = self.command();
        command.args(["agent", "-config-file"]).arg(directory.join("consul.json"));
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        self.child = Some(command.spawn().expect("start Consul"));
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Sends a GET request to the server; `None` if it does not answer.
    fn get(&self, path: &str) -> Option<String> {
        let address = (self.host.address(), PORT);
        self.host.in_network(move || {
            let mut stream = TcpStream::connect(address).ok()?;
            stream.set_read_timeout(Some(Duration::from_secs(3))).ok()?;
            write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).ok()?;
            Some(answer)
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.host.directory().join("consul.log"));
            crate::print_log(self.host.name(), &log.unwrap_or_default());
        }
    }
}

fn executable() -> Option<PathBuf> {
    if let Some(named) = std::env::var_os("CONSUL") {
        return Some(PathBuf::from(named)).filter(|path| path.is_file());
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|directory| directory.join("consul"))
        .find(|path| path.is_file())
}
