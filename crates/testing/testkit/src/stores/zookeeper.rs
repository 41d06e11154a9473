//! A real ZooKeeper with one or more servers (Debian's package `zookeeper`).

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::Duration;

use super::{KeyStore, START_TIMEOUT};
use crate::{Host, wait_until};

const PORT: u16 = 2181;
/// The ports for replication and for leader elections.
const PEER_PORTS: &str = "2888:3888";
/// The path of Debian's package.
const JAR: &str = "/usr/share/java/zookeeper.jar";
/// Shorter than the default of two seconds, because ZooKeeper's minimum session timeout depends on it, and tests use
/// short locks.
const TICK_MILLISECONDS: u32 = 500;

/// A ZooKeeper with each server on its own host. Its data stays on the hosts.
#[derive(Debug)]
pub struct ZooKeeper {
    servers: Vec<Server>,
}

#[derive(Debug)]
struct Server {
    host: Host,
    child: Option<Child>,
}

impl ZooKeeper {
    /// Whether ZooKeeper is installed.
    #[must_use]
    pub fn is_installed() -> bool {
        Path::new(JAR).is_file()
    }

    /// Starts a single server, and waits until it answers.
    pub fn start(host: Host) -> Self {
        Self::start_on(vec![host])
    }

    /// Starts a server on each host, and waits until all of them answer.
    pub fn start_on(hosts: Vec<Host>) -> Self {
        let servers = hosts.into_iter().map(|host| Server { host, child: None }).collect();
        let mut zookeeper = Self { servers };
        zookeeper.restart();
        zookeeper
    }

    /// Kills the leader and returns its number.
    pub fn kill_leader(&mut self) -> usize {
        let leads = |server: &Server| {
            server.child.is_some() && server.status().is_some_and(|text| text.contains("leader"))
        };
        let leader = wait_until(START_TIMEOUT, "a leader of ZooKeeper", || {
            self.servers.iter().position(leads)
        });
        self.servers[leader].kill();
        leader
    }

    /// Returns a server's host.
    pub fn host(&self, number: usize) -> &Host {
        &self.servers[number].host
    }

    /// The servers' lines in the configuration; a single server has none.
    fn ensemble(&self) -> String {
        let line = |(number, server): (usize, &Server)| {
            format!("server.{number}={}:{PEER_PORTS}\n", server.host.address())
        };
        match self.servers.as_slice() {
            [_] => String::new(),
            servers => servers.iter().enumerate().map(line).collect(),
        }
    }
}

impl KeyStore for ZooKeeper {
    fn url(&self) -> String {
        let address = |server: &Server| format!("{}:{PORT}", server.host.address());
        format!("zk://{}", self.servers.iter().map(address).collect::<Vec<_>>().join(","))
    }

    fn kill(&mut self) {
        self.servers.iter_mut().for_each(Server::kill);
    }

    fn wipe(&mut self) {
        for server in &self.servers {
            let data = server.host.directory().join("zookeeper");
            fs::remove_dir_all(data).expect("remove ZooKeeper's data");
        }
    }

    fn restart(&mut self) {
        let ensemble = self.ensemble();
        for (number, server) in self.servers.iter_mut().enumerate() {
            if server.child.is_none() {
                server.launch(number, &ensemble);
            }
        }
        for server in &self.servers {
            let is_ready = || server.status().filter(|text| text.contains("Mode: "));
            wait_until(START_TIMEOUT, "ZooKeeper to answer", is_ready);
        }
    }
}

impl Server {
    fn launch(&mut self, number: usize, ensemble: &str) {
        let directory = self.host.directory();
        let settings = directory.join("zoo.cfg");
        let data = directory.join("zookeeper");
        let text = format!(
            "tickTime={TICK_MILLISECONDS}\ninitLimit=20\nsyncLimit=4\ndataDir={}\n\
             clientPortAddress={}\nclientPort={PORT}\nadmin.enableServer=false\n\
             4lw.commands.whitelist=srvr\n{ensemble}",
            data.display(),
            self.host.address()
        );
        fs::write(&settings, text).expect("write ZooKeeper's settings");
        fs::create_dir_all(&data).expect("create a directory for ZooKeeper's data");
        fs::write(data.join("myid"), number.to_string()).expect("write the server's number");
        let log = File::options().create(true).append(true).open(directory.join("zookeeper.log"));
        let log = log.expect("a log file");
        let mut command = self.host.command("java");
        command
            .args(["-Xmx96m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp"])
            .arg(format!("/etc/zookeeper/conf:{JAR}"))
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(&settings)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log);
        self.child = Some(command.spawn().expect("start ZooKeeper"));
    }

    fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Returns the server's status; `None` if it does not answer.
    fn status(&self) -> Option<String> {
        let address = (self.host.address(), PORT);
        self.host.in_network(move || {
            let mut stream = TcpStream::connect(address).ok()?;
            stream.set_read_timeout(Some(Duration::from_secs(3))).ok()?;
            stream.write_all(b"srvr").ok()?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).ok()?;
            Some(answer)
        })
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}
