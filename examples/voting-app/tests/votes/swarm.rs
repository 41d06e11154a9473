//! Deploys `voting-app.yml` on a swarm of three hosts and runs the proof, in which nodes fail too.
//!
//! `./dev chaos votes` runs it with 100,000 votes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use swarm_network::netns;
use swarm_testkit::{Cluster, Daemon, Engine, require_command, require_hosts, wait_until};
use swarm_voting_app::crowd::{self, Outcome, Verdict};
use tokio::runtime::Runtime;
use tokio_postgres::Config;

use crate::images::{IMAGES, fill_contexts, get};
use crate::proof::{Application, TIMEOUT, prove};
use crate::stack::{PATIENCE, can_run};

/// With characters that a URL, a shell or Redis's configuration would misread.
const PASSWORDS: [(&str, &str); 2] =
    [("redis", r#"r\n "$e/d@i:s%20"#), ("postgres", "p'g $@/:%20")];
const WORKER_NODE: &str = "worker node";
const LEADER: &str = "leading manager";
/// The number of tasks in the stack.
const TASKS: usize = 7;

/// Three managers. One of them is a worker while it fails as a worker.
struct Swarm {
    cluster: Cluster,
    /// The node that is down.
    lost: Option<usize>,
    /// The container that was killed last.
    killed: String,
    /// How many nodes have failed.
    losses: usize,
}

#[test]
#[ignore = "long: the voting application"]
fn acknowledged_votes_survive_every_part_and_node() {
    let has = ["docker", "busybox", "curl"].iter().all(|name| require_command(name));
    if !(can_run() && require_hosts() && has) {
        return;
    }
    let mut swarm = Swarm::deploy();
    let outside = swarm.cluster.lab().host("voters");
    // Its threads inherit the host's network.
    let runtime = outside.in_network(|| Runtime::new().expect("start a runtime"));
    let address = swarm.cluster[0].host().address();
    let await_page = |port_and_path: &str, text: &str| {
        let url = format!("http://{address}:{port_and_path}");
        wait_until(PATIENCE, &url, || get(&outside, &url).filter(|it| it.contains(text)));
    };
    await_page("5000/health", "Redis accepts writes");
    await_page("5001/health", "Postgres answers");
    swarm.assert_passwords_are_required(&runtime);
    prove(&mut swarm, &runtime);
    await_page("5001/health", "Postgres answers");
}

impl Swarm {
    fn deploy() -> Self {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let cluster = Cluster::swarm_of(3, 0);
        let contexts = fill_contexts(cluster.lab().directory());
        let manager = &cluster[0];
        for image in IMAGES {
            let context = contexts.join(image).display().to_string();
            let name = format!("localhost/voting-app/{image}");
            manager.docker(&["build", "--tag", &name, &context]).ok();
        }
        for (part, password) in PASSWORDS {
            let create = ["secret", "create", &format!("vote-{part}-password"), "-"];
            manager.docker_given(&create, &format!("{password}\n")).ok();
        }
        for (part, node) in [("redis01", "node1"), ("redis02", "node2"), ("pg", "node3")] {
            let label = format!("vote.{part}=true");
            manager.docker(&["node", "update", "--label-add", &label, node]).ok();
        }
        let file = here.join("voting-app.yml").display().to_string();
        manager.docker(&["stack", "deploy", "-c", &file, "vote"]).ok();
        let swarm = Self { cluster, lost: None, killed: String::new(), losses: 0 };
        swarm.await_tasks();
        swarm
    }

    fn assert_passwords_are_required(&self, runtime: &Runtime) {
        let answer = self.beside("redis01", || {
            let mut redis = TcpStream::connect("127.0.0.1:6379").expect("connect to Redis");
            redis.write_all(b"PING\r\n").expect("ask Redis");
            let mut answer = [0; 7];
            redis.read_exact(&mut answer).map(|()| answer).expect("Redis answers")
        });
        assert_eq!(&answer, b"-NOAUTH");
        let connect =
            || runtime.block_on(postgres("pg8675309").connect(tokio_postgres::NoTls)).err();
        let refusal = self.beside("pg", connect).expect("Postgres refuses the default password");
        assert_eq!(refusal.code(), Some(&tokio_postgres::error::SqlState::INVALID_PASSWORD));
    }

    /// Runs a function in the network of a service's container.
    fn beside<T: Send>(&self, service: &str, work: impl FnOnce() -> T + Send) -> T {
        let (node, container) = self.container(service);
        let pid = node.docker(&["inspect", "--format", "{{.State.Pid}}", &container]).ok();
        netns::run_in(format!("/proc/{pid}/ns/net"), work).expect("enter a container's network")
    }

    /// Finds the running container of a service, or of a slot such as `front.1`.
    fn container(&self, part: &str) -> (&Daemon, String) {
        let filter = format!("name=vote_{part}\\.");
        wait_until(PATIENCE, &format!("a container of {part}"), || {
            self.cluster.daemons().iter().find_map(|node| {
                let found =
                    node.docker(&["ps", "--format", "{{.Names}}", "--filter", &filter]).ok();
                Some((node, found.lines().next()?.to_owned()))
            })
        })
    }

    /// Waits until all tasks run, and the container that was killed is not among them.
    fn await_tasks(&self) {
        let format = "{{.CurrentState}} {{.ID}}";
        let ps = ["stack", "ps", "vote", "--filter", "desired-state=running", "--format", format];
        wait_until(TIMEOUT, "all tasks to run", || {
            let tasks = self.cluster[0].docker(&ps).stdout;
            let is_new =
                |task: &&str| task.rsplit(' ').next().is_some_and(|id| !self.killed.contains(id));
            let running = tasks.lines().filter(is_new).filter(|task| task.starts_with("Running"));
            (running.count() == TASKS).then_some(())
        });
    }

    /// Waits until all nodes are ready and this many are managers, and returns the index of the leader.
    fn await_managers(&self, through: usize, count: usize) -> usize {
        let ls = ["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"];
        wait_until(TIMEOUT, &format!("{count} managers"), || {
            let nodes = self.cluster[through].docker(&ls).stdout;
            let nodes: Vec<&str> = nodes.lines().map(str::trim).collect();
            let with = |status: &str| nodes.iter().filter(|node| **node == status).count();
            let is_whole = with("Ready Reachable") == count - 1 && with("Ready") == 3 - count;
            nodes.iter().position(|node| *node == "Ready Leader").filter(|_| is_whole)
        })
    }

    fn lose(&mut self, node: usize) {
        self.cluster[node].kill_machine();
        self.lost = Some(node);
        self.losses += 1;
    }

    /// Waits until another manager has found the node down, so that the swarm has to act on the loss.
    fn await_down(&self, node: usize) {
        let inspect = ["node", "inspect", "--format", "{{.Status.State}}", &name(node)];
        wait_until(TIMEOUT, "the node to be down", || {
            (self.cluster[(node + 1) % 3].docker(&inspect).stdout == "down").then_some(())
        });
    }

    fn change_role(&self, verb: &str, node: usize) {
        wait_until(TIMEOUT, verb, || {
            self.cluster[(node + 1) % 3]
                .docker(&["node", verb, &name(node)])
                .success()
                .then_some(())
        });
    }
}

impl Application for Swarm {
    const PARTS: &[&str] = &[
        "front.1",
        "redis02",
        "worker",
        WORKER_NODE,
        "front.2",
        "redis01",
        "pg",
        LEADER,
        "results",
    ];

    fn entry_points(&self) -> Vec<String> {
        self.cluster
            .daemons()
            .iter()
            .map(|node| format!("{}:5000", node.host().address()))
            .collect()
    }

    fn kill(&mut self, part: &str) {
        match part {
            LEADER => self.lose(self.await_managers(0, 3)),
            WORKER_NODE => {
                let leader = self.await_managers(0, 3);
                let node = (leader + 1 + self.losses / 2 % 2) % 3;
                self.change_role("demote", node);
                self.await_managers(leader, 2);
                self.lose(node);
            }
            _ => {
                let (node, container) = self.container(part);
                node.docker(&["kill", &container]).ok();
                self.killed = container;
            }
        }
    }

    fn restore(&mut self, part: &str) {
        if let Some(node) = self.lost.take() {
            self.await_down(node);
            self.cluster[node].restart();
            if part == WORKER_NODE {
                self.change_role("promote", node);
            }
            self.await_managers((node + 1) % 3, 3);
        }
        self.await_tasks();
    }

    fn check(&self, runtime: &Runtime, outcome: &Outcome) -> Verdict {
        let check = || runtime.block_on(crowd::check(outcome, &postgres(PASSWORDS[1].1), TIMEOUT));
        self.beside("pg", check).expect("Postgres answers")
    }
}

fn name(node: usize) -> String {
    format!("node{}", node + 1)
}

/// Postgres as its own container reaches it. The stack does not publish it.
fn postgres(password: &str) -> Config {
    let mut config = Config::new();
    config.host("127.0.0.1").user("postgres").password(password);
    config
}
