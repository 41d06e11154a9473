//! Exports, saves, pushes, imports from a URL and installations of plugins when the daemon is killed halfway or the disk is full.
//!
//! Each transfer is held up by its reader or by a relay, so the daemon dies at a known point.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use sha2::{Digest, Sha256};
use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image};
use swarm_network::netns;
use swarm_testkit::{
    Daemon, Engine, Host, Lab, require_command, start_registry, wait_until, write_large_image,
};

use crate::storage::plugin_layers::{layer, publish};

/// Names behind the relay.
const LARGE: &str = "127.0.0.1:5001/large:1";
const PLUGIN: &str = "127.0.0.1:5001/plugin:1";
/// More than pipes and sockets hold.
const LAYER_BYTES: usize = 4 << 20;

/// Passes port 5001 on to the registry for as long as a budget of bytes lasts, and discards the rest.
struct Relay(Arc<AtomicI64>);

impl Relay {
    fn start(host: &Host) -> Self {
        let listener = host.in_network(|| TcpListener::bind((Ipv4Addr::LOCALHOST, 5001)));
        let listener = listener.expect("listen");
        let network = host.netns();
        let budget = Arc::new(AtomicI64::new(i64::MAX));
        let shared = budget.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let server =
                    netns::run_in(&network, || TcpStream::connect((Ipv4Addr::LOCALHOST, 5000)));
                let Ok(Ok(server)) = server else { return };
                let copy = |stream: &TcpStream| stream.try_clone().expect("a second handle");
                for (from, to) in [(copy(&client), copy(&server)), (server, client)] {
                    let budget = shared.clone();
                    std::thread::spawn(move || pass(from, to, &budget));
                }
            }
        });
        Self(budget)
    }

    /// Kills the daemon when a command has moved a part of a layer.
    fn kill_during(&self, daemon: &mut Daemon, arguments: &[&str]) {
        self.0.store(LAYER_BYTES as i64 / 4, Ordering::SeqCst);
        let client = start(daemon, arguments);
        wait_until(PATIENCE, "the transfer", || (self.0.load(Ordering::SeqCst) < 0).then_some(()));
        kill_under(daemon, client);
        self.0.store(i64::MAX, Ordering::SeqCst);
    }
}

fn pass(mut from: TcpStream, mut to: TcpStream, budget: &AtomicI64) {
    let mut buffer = vec![0; 64 << 10];
    let mut is_open = true;
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        is_open = is_open
            && budget.fetch_sub(count as i64, Ordering::SeqCst) >= count as i64
            && to.write_all(&buffer[..count]).is_ok();
    }
    let _ = to.shutdown(Shutdown::Both);
}

fn start(daemon: &Daemon, arguments: &[&str]) -> Child {
    let mut command = daemon.docker_command(arguments);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("docker")
}

/// Kills the daemon and starts the next. The client must report the failure.
fn kill_under(daemon: &mut Daemon, client: Child) {
    daemon.kill();
    let output = client.wait_with_output().expect("the client ends");
    assert!(!output.status.success() && !output.stderr.is_empty(), "{:?}", output.status);
    daemon.restart();
}

#[test]
#[ignore = "long: several faults in a row"]
fn a_transfer_that_breaks_off_fails_and_leaves_nothing() {
    if !(can_run() && require_command("docker-registry")) {
        return;
    }
    let lab = Lab::new();
    let host = lab.host("node");
    let data = host.directory().join("data").display().to_string();
    host.shell(&format!("mkdir {data} && mount -t tmpfs -o size=64m tmpfs {data}")).ok();
    let sh = |daemon: &Daemon, script: &str| daemon.host().shell(&format!("cd {data}; {script}"));
    let registry = start_registry(&host, 5000, None);
    let relay = Relay::start(&host);
    let mut daemon = Daemon::start(host, &[]);
    load_image(&daemon);
    let archive = lab.directory().join("large.tar");
    write_large_image(&archive, LARGE, 2, LAYER_BYTES);
    daemon.docker_line(&format!("load --input {}", archive.display())).ok();
    daemon.docker_line(&format!("create --name stopped --network none {LARGE} none")).ok();
    daemon.docker_line(&format!("run -d --name running --network none {IMAGE} sleep 1000")).ok();

    let archives = |daemon: &Daemon| {
        [["export", "stopped"], ["save", LARGE]].map(|arguments| {
            let output = start(daemon, &arguments).wait_with_output().expect("docker");
            assert!(output.status.success(), "{arguments:?}");
            output.stdout.len()
        })
    };
    let whole = archives(&daemon);
    let mounts = sh(&daemon, "grep -c $PWD /proc/mounts").ok();
    for arguments in [["export", "stopped"], ["save", LARGE]] {
        let mut client = start(&daemon, &arguments);
        client.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 512]).expect("the beginning");
        kill_under(&mut daemon, client);
    }
    assert_eq!(sh(&daemon, "grep -c $PWD /proc/mounts").ok(), mounts);
    assert_eq!(archives(&daemon), whole);

    let tag = registry.join("docker/registry/v2/repositories/large/_manifests/tags/1");
    relay.kill_during(&mut daemon, &["push", "--quiet", LARGE]);
    assert!(!tag.exists());
    daemon.docker_line(&format!("push {LARGE}")).ok();
    assert!(tag.exists());

    let files = layer(&[("large", &"x".repeat(LAYER_BYTES))]);
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(&files)));
    publish(&registry, "plugin", &[files]);
    let path = format!("127.0.0.1:5001/v2/plugin/blobs/{digest}");
    let url = format!("http://me:secret@{path}");
    let images = daemon.docker_line("images -aq").ok();
    relay.kill_during(&mut daemon, &["import", &url, "imported"]);
    let refusal = daemon.docker_line("import http://127.0.0.1:5001/nothing").refused();
    assert!(refusal.contains("404"), "{refusal}");
    assert_eq!(daemon.docker_line("images -aq").ok(), images);
    daemon.docker_line(&format!("import {url} imported")).ok();
    let shown = daemon.docker_line("inspect -f {{.RootFS.Layers}}{{.Comment}} imported").ok();
    assert_eq!(shown, format!("[{digest}]Imported from http://xxxxx@{path}"));

    let install = ["plugin", "install", "--disable", "--grant-all-permissions", PLUGIN];
    let has_no_plugin = |daemon: &Daemon| {
        assert_eq!(daemon.docker_line("plugin ls -q").ok(), "");
        wait_until(PATIENCE, "the plugin's files to be gone", || {
            sh(daemon, "find plugins -type f").ok().is_empty().then_some(())
        });
    };
    relay.kill_during(&mut daemon, &install);
    has_no_plugin(&daemon);

    // The disk fills up while the layer is downloaded, and then while it is unpacked.
    sh(&daemon, "cat /dev/zero > filler").refused();
    for line in ["pause running", "unpause running"] {
        daemon.docker_line(line).ok();
    }
    assert_eq!(archives(&daemon), whole, "nothing needs space to leave");
    for _ in 0..2 {
        sh(&daemon, "truncate -s -3M filler").ok();
        let refusal = daemon.docker(&install).refused();
        assert!(refusal.to_lowercase().contains("no space left on device"), "{refusal}");
        has_no_plugin(&daemon);
    }
    sh(&daemon, "rm filler").ok();
    daemon.docker(&install).ok();
    for line in ["exec running true", "rm stopped", &format!("rmi {LARGE}")] {
        daemon.docker_line(line).ok();
    }
}
