//! Standalone Swarm with stock Docker Engines: its commands, its scheduling, and the loss of an engine.

use std::process::{Child, Command, Stdio};

use swarm_testkit::{
    Engine, Host, Lab, Output, StockEngine, busybox_image_tar, require_command, swarm_binary,
    wait_until,
};

use crate::standalone::FIRST_NAME;
use swarm_e2e::{IMAGE, PATIENCE, await_output, can_run};

/// A `swarm manage` on its own host.
pub(crate) struct Manager {
    host: Host,
    arguments: Vec<String>,
    child: Child,
}

impl Engine for Manager {
    fn host(&self) -> &Host {
        &self.host
    }
}

impl Manager {
    pub(crate) fn start(host: Host, flags: &[&str], discovery: &str) -> Self {
        let socket = format!("unix://{}", host.directory().join("docker.sock").display());
        let arguments = [&["manage", "-H", &socket], flags, &[discovery]].concat();
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let child = Self::launch(&host, &arguments);
        let manager = Self { host, arguments, child };
        manager.await_answer();
        manager
    }

    fn launch(host: &Host, arguments: &[String]) -> Child {
        let mut command = host.command(swarm_binary());
        command.args(arguments).stdout(Stdio::null()).spawn().expect("start the manager")
    }

    /// The process ID.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    fn await_answer(&self) {
        wait_until(PATIENCE, "the manager to answer", || {
            self.docker(&["version"]).success().then_some(())
        });
    }

    /// Kills and restarts the manager, which loses its state.
    pub(crate) fn restart(&mut self) {
        self.child.kill().expect("kill the manager");
        self.child.wait().expect("wait for the manager");
        self.child = Self::launch(&self.host, &self.arguments);
        self.await_answer();
    }

    /// The status of each engine, as `docker info` shows it.
    pub(crate) fn status(&self) -> Vec<String> {
        let info = self.docker(&["info"]).ok();
        let status = info.lines().filter_map(|line| line.trim().strip_prefix("└ Status: "));
        status.map(str::to_owned).collect()
    }

    pub(crate) fn await_status(&self, expect: &[&str]) {
        wait_until(PATIENCE, &format!("engines to be {expect:?}"), || {
            (self.status() == expect).then_some(())
        });
    }

    pub(crate) fn run_sleeper(&self, flags: &[&str]) -> Output {
        self.docker(&[&["run", "--detach"], flags, &[IMAGE, "sleep", "1000"]].concat())
    }

    /// The name of the node that has a container.
    pub(crate) fn node_of(&self, name: &str) -> String {
        self.inspect(name, "{{.Node.Name}}")
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A manager with healthy engines; `None` if this machine lacks a requirement.
pub(crate) fn pool(count: usize) -> Option<(Lab, Vec<StockEngine>, Manager)> {
    if !(can_run() && require_command("dockerd")) {
        return None;
    }
    let lab = Lab::new();
    let (engines, list) = engines(&lab, count);
    let manager = Manager::start(lab.host("manager"), &[], &list);
    manager.await_status(&vec!["Healthy"; count]);
    Some((lab, engines, manager))
}

/// Starts engines that a manager can reach, and returns them with the list of their addresses.
pub(crate) fn engines(lab: &Lab, count: usize) -> (Vec<StockEngine>, String) {
    let (engines, addresses) = empty_engines(lab, count, &[]);
    load(lab, &engines);
    (engines, addresses)
}

/// Loads the image into the engines.
pub(crate) fn load(lab: &Lab, engines: &[StockEngine]) {
    let tar = lab.directory().join("image.tar");
    std::fs::write(&tar, busybox_image_tar(IMAGE)).expect("write the image");
    for engine in engines {
        engine.docker(&["load", "--input", &tar.display().to_string()]).ok();
    }
}

/// Like [`engines`], but without images.
pub(crate) fn empty_engines(lab: &Lab, count: usize, flags: &[&str]) -> (Vec<StockEngine>, String) {
    let engines: Vec<StockEngine> = (1..=count)
        .map(|number| {
            let host = lab.host(&format!("node{number}"));
            let listen = format!("tcp://{}:2375", host.address());
            let flags = [&["--tls=false", "--host", &listen], flags].concat();
            StockEngine::start(host, &flags)
        })
        .collect();
    let addresses: Vec<String> =
        engines.iter().map(|engine| format!("{}:2375", engine.host().address())).collect();
    (engines, addresses.join(","))
}

#[test]
fn a_pool_of_engines_looks_like_one() {
    let Some((_lab, engines, manager)) = pool(3) else { return };
    let info = manager.docker(&["info"]).ok();
    for line in
        ["Role: primary", "Strategy: spread", "Nodes: 3", "Reserved CPUs: 0 / ", "Images: 3"]
    {
        assert!(info.contains(line), "{line} is missing: {info}");
    }

    for name in ["one", "two", "three"] {
        manager.run_sleeper(&["--name", name]).ok();
    }
    let mut nodes = ["one", "two", "three"].map(|name| manager.node_of(name));
    let on_one = nodes[0].clone();
    nodes.sort();
    assert_eq!(nodes, ["node1", "node2", "node3"]);
    for filter in ["name=one", "name=^one$", "name=^/one$"] {
        let names = manager.docker(&["ps", "--no-trunc", FIRST_NAME, "--filter", filter]).ok();
        assert_eq!(names, format!("{on_one}/one"), "{filter}");
    }
    assert_eq!(manager.docker(&["exec", &format!("{on_one}/one"), "hostname"]).ok().len(), 12);

    // The options decide where a container runs. If no node satisfies them, the error says why.
    let placed = |flags: &[&str]| manager.run_sleeper(&[&["--name", "extra"], flags].concat());
    for (flags, node) in [
        (&["--env", "constraint:node==node2"][..], "node2"),
        (&["--env", "affinity:container==one"], &on_one),
        (&["--label", "com.docker.swarm.constraints=[\"node==/3$/\"]"], "node3"),
        // With a backslash that the shell left in place.
        (&["--label", r#"com.docker.swarm.constraints=["node\!=node1","node\!=node3"]"#], "node2"),
        // The CLI rejects `--device` if the manager does not report its operating system.
        (&["--device", "/dev/zero", "--env", "constraint:node==node1"], "node1"),
    ] {
        placed(flags).ok();
        assert_eq!(manager.node_of("extra"), node, "{flags:?}");
        manager.docker(&["rm", "--force", "extra"]).ok();
    }
    let head = "Unable to find a node that satisfies the following conditions";
    for (flags, expect) in [
        (&["--env", "constraint:node==node9"][..], "[node==node9]"),
        (&["--env", "constraint:node=node9"], "One of operator ==, != is expected"),
        (&["--env", "constraint:node==/"], "[node==/]"),
    ] {
        let refused = placed(flags);
        assert!(!refused.success());
        assert!(refused.stderr.contains(head) && refused.stderr.contains(expect), "{refused:?}");
    }
    let taken = manager.run_sleeper(&["--name", "one"]);
    assert!(taken.stderr.contains("The name one is already assigned"), "{taken:?}");
    let full = placed(&["--memory", "1000g"]);
    assert!(full.stderr.contains("no resources available to schedule container"), "{full:?}");

    // Streams work in both directions.
    let echoed =
        manager.docker_given(&["run", "--rm", "--interactive", IMAGE, "cat"], "to and fro");
    assert_eq!(echoed.stdout, "to and fro");
    manager.docker(&["volume", "create", "node1/own"]).ok();
    let volumes = manager.docker(&["volume", "ls", "--quiet"]).ok();
    assert_eq!(volumes, "node1/own");
    // A volume that was created on all engines can be inspected by its plain name.
    manager.docker(&["volume", "create", "--label", "of=all", "wide"]).ok();
    let format = "{{.Name}} {{.Labels.of}}";
    let volume = manager.docker(&["volume", "inspect", "--format", format, "wide"]);
    assert_eq!(volume.ok(), "wide all");
    assert_eq!(manager.docker(&["network", "ls", "--quiet"]).ok().lines().count(), 9);
    drop(engines);
}

#[test]
#[ignore = "long: it starts several Docker Engines for a rare case"]
fn networks_of_one_name_on_several_engines_are_told_apart() {
    let Some((_lab, engines, manager)) = pool(3) else { return };
    let create = |name: &str| manager.docker(&["network", "create", "--driver", "bridge", name]);
    let ids = ["node1/app", "node2/app"].map(|name| create(name).ok());
    let nodes = |network: &str, count: usize| {
        let ids = (0..count).map(|_| manager.run_sleeper(&["--network", network]).ok());
        let mut nodes: Vec<String> = ids.map(|id| manager.node_of(&id)).collect();
        nodes.sort();
        nodes
    };
    assert_eq!(nodes("app", 4), ["node1", "node1", "node2", "node2"]);
    assert_eq!(nodes("node1/app", 2), ["node1"; 2]);
    assert_eq!(nodes(&ids[0], 1), ["node1"]);
    assert_eq!(nodes(&ids[0][..12], 1), ["node1"]);
    assert_eq!(nodes(&ids[1], 1), ["node2"]);

    let inspect = |name: &str| manager.docker(&["network", "inspect", "--format", "{{.Id}}", name]);
    let refused = inspect("app").refused();
    assert!(refused.contains("app is ambiguous: it may be node1/app, node2/app"), "{refused}");
    assert_eq!(inspect("node2/app").ok(), ids[1]);
    engines[1].host().cut_off();
    manager.await_status(&["Healthy", "Unhealthy", "Healthy"]);
    assert_eq!(inspect("node2/app").ok(), ids[1]);
    assert_eq!(nodes("app", 1), ["node1"]);
}

#[test]
fn what_engines_can_t_do_in_a_pool_is_told_in_its_words() {
    let Some((_lab, engines, manager)) = pool(2) else { return };
    // Compose creates its default network like this, without naming a driver.
    let refused = manager.docker(&["network", "create", "--driver", "overlay", "shop"]).refused();
    assert!(refused.contains("can't make a network across engines"), "{refused}");
    assert!(!refused.contains("docker swarm"), "{refused}");

    // Two containers get the same name because they are created directly on the engines.
    let ids = [&engines[0], &engines[1]].map(|engine| {
        engine.docker(&["run", "--detach", "--name", "twice", IMAGE, "sleep", "1000"]).ok()
    });
    await_output(&manager, &["ps", "--quiet"], |ids| ids.lines().count() == 2);
    for line in ["stop twice", "rm --force twice", "logs twice", "ps --filter before=twice"] {
        let refused = manager.docker_line(line).refused();
        let expect = "twice is ambiguous: it may be node1/twice, node2/twice";
        assert!(refused.contains(expect), "{line}: {refused}");
    }
    for id in ids {
        assert_eq!(manager.inspect(&id[..12], "{{.Id}}"), id);
    }
    assert!(manager.docker(&["stop", "thrice"]).refused().contains("No such container: thrice"));
}

#[test]
fn a_lost_engine_s_containers_run_elsewhere_if_they_asked_for_it() {
    let Some((_lab, engines, manager)) = pool(2) else { return };
    let on_second = ["--env", "constraint:node==~node2"];
    manager.run_sleeper(&[&on_second[..], &["--name", "stays"]].concat()).ok();
    let moves = ["--name", "moves", "--env", "reschedule:on-node-failure"];
    manager.run_sleeper(&[&on_second[..], &moves].concat()).ok();
    let id_format = "{{index .Config.Labels \"com.docker.swarm.id\"}}";
    let id = manager.inspect("moves", id_format);
    assert_eq!(id.len(), 64);

    engines[1].host().cut_off();
    // A container that is created before the loss is detected goes to the remaining engine.
    manager.run_sleeper(&["--name", "new"]).ok();
    assert_eq!(manager.node_of("new"), "node1");
    manager.await_status(&["Healthy", "Unhealthy"]);
    await_output(&manager, &["ps", "--no-trunc", FIRST_NAME, "--filter", "name=moves"], |names| {
        names == "node1/moves"
    });
    assert_eq!(manager.inspect("moves", id_format), id);
    let lost = manager.docker(&["inspect", "stays"]);
    assert!(lost.stderr.contains("Container stays running on unhealthy node node2"), "{lost:?}");

    engines[1].host().reconnect();
    manager.await_status(&["Healthy"; 2]);
    // The container kept running on its engine, so the copy is removed.
    await_output(&engines[0], &["ps", "--all", "--no-trunc", FIRST_NAME], |names| names == "new");
    assert_eq!(manager.node_of("stays"), "node2");
    assert_eq!(manager.node_of("moves"), "node2");
}

#[test]
fn command_lines_are_the_originals() {
    let swarm = |line: &str| {
        let mut command = Command::new(swarm_binary());
        command.args(line.split_whitespace()).env_remove("SWARM_DISCOVERY");
        Output::of(&mut command)
    };
    let listed = swarm("list nodes://10.0.0.[1:3]:2375");
    assert_eq!(listed.ok(), "10.0.0.1:2375\n10.0.0.2:2375\n10.0.0.3:2375");
    let join = "join --advertise 1.1.1.1:1 --heartbeat";
    for (line, expect) in [
        ("list", "discovery required to list a cluster. See 'swarm list --help'."),
        ("list --timeout -10s a:1", "--timeout should be a positive number"),
        ("list 1.1.1.1", "address 1.1.1.1: missing port in address: engines are named host:port"),
        ("list nodes://10.88.0.[1:3]", "address 10.88.0.1: missing port in address: engines are"),
        ("list token://x", "token:// is served no more"),
        ("create x", "the `create` command takes no arguments. See 'swarm create --help'."),
        ("join", "discovery required to join a cluster. See 'swarm join --help'."),
        ("join consul://a:1", "missing mandatory --advertise flag"),
        ("join --addr 1.1.1.1 consul://a:1", "--advertise should be of the form ip:port"),
        ("join --token SWMTKN-1-x 10.0.0.1:2377", "docker swarm join --token"),
        (&format!("{join} 100ms a:1"), "--heartbeat should be at least one second"),
        (&format!("{join} 10s --ttl 10s a:1"), "--ttl must be strictly superior"),
        (&format!("{join} 10s --delay -1s a:1"), "--delay should not be a negative number"),
        ("manage", "discovery required to manage a cluster. See 'swarm manage --help'."),
        ("manage --strategy x a:1", "strategy not supported"),
        ("manage -f x a:1", "filter not supported"),
        ("manage --x a:1", "flag provided but not defined: -x"),
        ("manage --tls a:1", "--tlscert and --tlskey must be provided when using --tls"),
        (
            "manage --tls --tlscert /x --tlskey /y a:1",
            "Couldn't load X509 key pair (/x, /y): /x: No such file",
        ),
        (
            "manage --tlsverify --tlscert /x --tlskey /y a:1",
            "--tlscacert must be provided when using --tlsverify",
        ),
        ("manage --tlscert x a:1", "require the use of either --tls or --tlsverify"),
        ("manage --engine-failure-retry 0 a:1", "invalid failure retry count"),
        ("manage --engine-refresh-retry 5 a:1", "--engine-refresh-retry is deprecated."),
        ("manage --cluster-driver mesos a:1", "unsupported cluster"),
        ("manage --cluster-opt swarm.overcommit=-2 a:1", "-2.000000 is invalid"),
        ("manage --cluster-opt swarm.createretry=-1 a:1", "can not be negative, -1 is invalid"),
        ("manage --replication a:1", "--advertise address must be provided"),
        ("manage --replication --advertise b:1 a:1", "Leader election is only supported with"),
        ("manage --replication --advertise :1 consul://a", "--advertise should be of the form"),
        ("join --advertise 0.0.0.0:1 consul://a", "ip:port or hostname:port, at which others"),
        ("manage -H udp://:1 a:1", "unsupported protocol:"),
        ("-l x manage a:1", "not a valid logrus Level:"),
    ] {
        let refused = swarm(line);
        assert_eq!(refused.status, 1, "{line}: {refused:?}");
        let said = format!("{}{}", refused.stdout, refused.stderr);
        assert!(said.contains(expect), "{line}: {said}");
    }
    let help = swarm("manage -H :4000 --help").ok();
    assert!(help.starts_with("Usage: swarm manage [OPTIONS] <discovery>"), "{help}");
}
