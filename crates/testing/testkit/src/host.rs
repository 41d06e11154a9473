//! A simulated machine with its own network, mounts and host name.
//!
//! A sleeping process keeps the namespaces alive as long as the host exists. So a daemon that is killed and restarted
//! finds its mounts and its network unchanged.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use swarm_network::netns;

use crate::rough::Disk;
use crate::{Cgroup, Lab, Output, StuckDisk, processes, wait_until};

/// The nftables table of [`Host::deafen`].
const DEAF: &str = "deaf";
/// The `TMPDIR` of a host's programs, since those that are killed leave their files.
const TEMPORARY: &str = "tmp";

/// A host in a lab. Dropping it kills everything that runs on it.
#[derive(Debug)]
pub struct Host {
    lab: Lab,
    name: String,
    address: Ipv4Addr,
    directory: PathBuf,
    namespace_holder: Child,
    /// Only the hosts of a rough lab have one.
    disk: Option<Arc<Disk>>,
}

impl Host {
    pub(crate) fn start(lab: Lab, name: &str, address: Ipv4Addr) -> Result<Self> {
        let directory = lab.directory().join(name);
        fs::create_dir_all(directory.join(TEMPORARY))?;
        let netns = directory.join("netns");
        netns::create(&netns)?;
        lab.plug_in(&netns, address)?;
        let namespace_holder = Command::new("nsenter")
            .arg(format!("--net={}", netns.display()))
            .args([
                "unshare",
                "--mount",
                "--uts",
                "sh",
                "-c",
                "hostname \"$1\" && exec sleep infinity",
                "sh",
            ])
            .arg(name)
            .stdin(Stdio::null())
            .spawn()
            .context("start the process that keeps a host's namespaces")?;
        let process = PathBuf::from(format!("/proc/{}", namespace_holder.id()));
        wait_until(Duration::from_secs(30), "a host's namespaces", || {
            fs::read_to_string(process.join("comm")).ok().filter(|comm| comm.trim() == "sleep")
        });
        let disk = lab.rough_disk(address, directory.join("exec"));
        Ok(Self { lab, name: name.into(), address, directory, namespace_holder, disk })
    }

    /// The host name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address on the lab's switch.
    pub fn address(&self) -> Ipv4Addr {
        self.address
    }

    /// The directory for the data of daemons; removed with the lab.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// The cgroup for the containers of the host's engine, which no other host shares; removed with the host.
    pub fn cgroup(&self) -> Cgroup {
        Cgroup::of_directory(&self.directory)
    }

    /// Returns a command that runs on the host.
    pub fn command(&self, program: impl AsRef<std::ffi::OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.args([
            "--mount",
            "--uts",
            "--net",
            "--target",
            &self.namespace_holder.id().to_string(),
            "--",
        ]);
        command.arg(program).env("TMPDIR", self.directory.join(TEMPORARY));
        command
    }

    /// Starts a [command](Host::command) that stores data, such as an engine. In a rough lab, its flushes are slow.
    pub fn spawn_on_disk(&self, command: &mut Command) -> std::io::Result<Child> {
        match &self.disk {
            Some(disk) => disk.spawn(command),
            None => command.spawn(),
        }
    }

    /// Makes the host's disk stuck: no flush of its engine ends until the result is dropped. The lab must be rough.
    pub fn hold_flushes(&self) -> StuckDisk {
        self.disk.as_ref().expect("a host of a rough lab").hold()
    }

    /// Runs a program on the host, and waits for it.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Output {
        Output::of(self.command(program).args(arguments))
    }

    /// Runs a shell script on the host. Its status is that of its last command.
    pub fn shell(&self, script: &str) -> Output {
        self.run("sh", &["-c", script])
    }

    /// Like [`Host::shell`], but the script ends at the first command that fails.
    pub fn strict_shell(&self, script: &str) -> Output {
        self.run("sh", &["-ec", script])
    }

    /// The path where the network namespace is mounted, for threads that outlive a call of [`Host::in_network`].
    pub fn netns(&self) -> PathBuf {
        self.directory.join("netns")
    }

    /// Runs a function in the host's network, for example to connect to a port or to listen there.
    pub fn in_network<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        netns::run_in(self.directory.join("netns"), work).expect("enter a host's network")
    }

    /// Kills everything that runs on the host at once, including containers, as in a power failure. The host itself
    /// stays.
    pub fn kill_all(&self) {
        processes::kill_all_of(self.namespace_holder.id());
        // A container whose shim is gone can only be found here.
        self.cgroup().destroy();
    }

    /// Disconnects the host's network cable: no packets get in or out.
    pub fn cut_off(&self) {
        self.lab.unplug(self.address).expect("unplug a host");
    }

    /// Reverts [`Host::cut_off`].
    pub fn reconnect(&self) {
        self.lab.plug_in(&self.directory.join("netns"), self.address).expect("plug a host in");
    }

    /// From now on silently drops all packets from these addresses, and accepts those of all others again. Packets that
    /// this host sends still arrive, so calling this on one host cuts the connection in one direction only.
    pub fn deafen(&self, to: &[Ipv4Addr]) {
        let rules: Vec<String> =
            to.iter().map(|address| format!("ip saddr {address} drop")).collect();
        self.drop_packets(&rules.join("; "));
    }

    /// Applies rules of nftables, such as `udp dport 4789 drop`, to the packets that arrive. They replace earlier ones.
    pub fn drop_packets(&self, rules: &str) {
        // A single transaction, so that no packet gets through in between.
        let mut script = format!("table ip {DEAF} {{}}; delete table ip {DEAF};");
        if !rules.is_empty() {
            let hook = "type filter hook prerouting priority raw;";
            script.push_str(&format!(
                " table ip {DEAF} {{ chain hear {{ {hook} {rules};
}}
}}"
            ));
        }
        Output::of(self.command("nft").arg(script)).ok();
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.kill_all();
        let _ = self.namespace_holder.kill();
        let _ = self.namespace_holder.wait();
        let _ = self.lab.unplug(self.address);
        let _ = netns::remove(self.directory.join("netns"));
    }
}
