//! A small swarm in steps of one report: what its managers and nodes do, as far as the API shows it.

use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, from_value, json};
use swarm_base::log::rfc3339;
use swarm_status::{Lists, Snapshot};

pub(super) const STEP: u64 = 15;
/// The first three are managers.
pub(super) const NODES: usize = 4;
const EPOCH: u64 = 1_800_000_000;
const SHUT_DOWN: &str = "the machine was shut down";
/// The tasks that a slot keeps.
const HISTORY: usize = 5;

pub(super) enum Chore {
    Deploy,
    Scale(usize),
    Reboot { node: usize, seconds: u64 },
    Drain { node: usize, seconds: u64 },
    Elect,
}

#[derive(Default, Clone, Copy)]
struct Node {
    down_until: Option<u64>,
    drained_until: Option<u64>,
    updated: u64,
}

#[derive(Default)]
struct Service {
    name: &'static str,
    replicas: usize,
    is_pinned: bool,
    /// The seconds until a task is ready, and until it exits with 0.
    start: u64,
    run: Option<u64>,
    deployed: u64,
    job: Option<Job>,
    /// By slot, the newest last.
    slots: [Vec<Task>; 4],
}

#[derive(Default)]
struct Job {
    period: u64,
    concurrency: &'static str,
    iteration: u64,
    began: u64,
    skipped: Option<u64>,
    ticks_without_success: u64,
}

#[derive(Default)]
struct Task {
    node: Option<usize>,
    state: &'static str,
    error: &'static str,
    iteration: u64,
    created: u64,
    updated: u64,
}

impl Task {
    fn is_live(&self) -> bool {
        matches!(self.state, "pending" | "starting" | "running")
    }

    fn enter(&mut self, now: u64, state: &'static str, error: &'static str) {
        (self.state, self.error, self.updated) = (state, error, now);
    }
}

pub(super) struct Swarm {
    now: u64,
    nodes: [Node; NODES],
    leader: usize,
    elected: u64,
    services: Vec<Service>,
}

impl Swarm {
    pub(super) fn new() -> Self {
        let service =
            |name, replicas, start| Service { name, replicas, start, ..Service::default() };
        let job = |name, period, concurrency, run| Service {
            is_pinned: true,
            run: Some(run),
            job: Some(Job { period, concurrency, ..Job::default() }),
            ..service(name, 1, 0)
        };
        let services = vec![
            service("shop", 2, 45),
            Service { is_pinned: true, ..service("db", 1, 105) },
            Service { run: Some(3600), ..service("queue", 1, 0) },
            job("dump", 24 * 3600, "forbid", 1800),
            job("mails", 120, "forbid", 75),
            job("feeds", 300, "replace", 210),
        ];
        Self { now: 0, nodes: Default::default(), leader: 0, elected: 0, services }
    }

    pub(super) fn let_run_for(&mut self, name: &str, seconds: u64) {
        self.services.iter_mut().filter(|it| it.name == name).for_each(|it| it.run = Some(seconds));
    }

    pub(super) fn begin(&mut self, chore: Chore) {
        let now = self.now;
        match chore {
            Chore::Deploy => self.services.iter_mut().for_each(|it| it.deployed = now),
            Chore::Scale(replicas) => self.services[0].replicas = replicas,
            Chore::Reboot { node, seconds } => {
                self.nodes[node].down_until = Some(now + seconds);
                self.nodes[node].updated = now;
                if node == self.leader {
                    self.begin(Chore::Elect);
                }
            }
            Chore::Drain { node, seconds } => self.nodes[node].drained_until = Some(now + seconds),
            Chore::Elect => {
                self.leader = (self.leader + 1) % 3;
                self.elected = now + STEP;
                self.nodes.iter_mut().for_each(|node| node.updated = now);
            }
        }
    }

    pub(super) fn step(&mut self, now: u64) {
        self.now = now;
        for node in &mut self.nodes {
            let is_back = node.down_until.take_if(|at| now >= *at).is_some();
            if is_back | node.drained_until.take_if(|at| now >= *at).is_some() {
                node.updated = now;
            }
        }
        for service in &mut self.services {
            service.tick(now);
            (0..service.slots.len()).for_each(|slot| service.tend(now, slot, &self.nodes));
        }
    }

    /// Whether no node and no service other than a job has changed lately.
    pub(super) fn is_calm(&self) -> bool {
        let services = self.services.iter().filter(|it| it.job.is_none());
        let mut tasks = services.flat_map(|it| &it.slots).filter_map(|slot| slot.last());
        self.nodes.iter().all(|node| self.now > node.updated + 420)
            && tasks.all(|task| task.state == "running" && self.now > task.updated + STEP)
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let nodes = self.nodes.iter().enumerate().map(|(index, node)| {
            let is_down = node.down_until.is_some();
            let status = match is_down {
                true => json!({ "State": "down", "Message": SHUT_DOWN }),
                false if self.now == self.elected => json!({ "State": "unknown" }),
                false => json!({ "State": "ready" }),
            };
            let reachability = if is_down { "unreachable" } else { "reachable" };
            let manager = json!({ "Leader": index == self.leader, "Reachability": reachability });
            json!({
                "ID": format!("node{index}"), "UpdatedAt": time(node.updated), "Status": status,
                "Spec": { "Availability": if node.drained_until.is_some() { "drain" } else { "active" } },
                "ManagerStatus": (index < 3).then_some(manager),
            })
        });
        // Visitors get errors from a site without tasks.
        let is_failing = self.services[0].replicas == 0;
        let route = json!({ "Name": "shop.test", "ServiceId": "shop", "ServiceName": "shop", "Tls": "off", "IsFailing": is_failing });
        let observations =
            json!({ "ClockMs": (EPOCH + self.now) * 1000, "HasProxy": true, "Routes": [route] });
        let services = self.services.iter().map(|it| it.json(self.now));
        let tasks = self.services.iter().flat_map(Service::tasks_json);
        let lists = Lists {
            nodes: from_value(nodes.collect()).expect("nodes"),
            // A specification keeps its text, which only a parser has.
            services: serde_json::from_str(&services.collect::<Value>().to_string())
                .expect("services"),
            tasks: from_value(tasks.collect()).expect("tasks"),
            networks: Vec::new(),
            volumes: Vec::new(),
            observations: Some(from_value(observations).expect("observations")),
        };
        Snapshot { info: Default::default(), expiry: Default::default(), lists: Some(lists) }
    }
}

impl Service {
    fn tick(&mut self, now: u64) {
        let Some(job) = self.job.as_mut().filter(|job| now.is_multiple_of(job.period)) else {
            return;
        };
        let slot = &mut self.slots[0];
        match slot.last().map(|task| task.state) {
            Some("complete") => job.ticks_without_success = 0,
            Some("running") => job.ticks_without_success += 1,
            _ => {}
        }
        if job.concurrency == "forbid" && slot.iter().any(Task::is_live) {
            job.skipped = Some(now);
        } else {
            slot.retain(|task| !task.is_live());
            job.iteration += 1;
            job.began = now;
        }
    }

    fn tend(&mut self, now: u64, number: usize, nodes: &[Node; NODES]) {
        let mut earlier = self.slots[..number].iter().filter_map(|slot| slot.last());
        let is_turn = earlier.all(|it| it.created >= self.deployed && it.state == "running");
        let slot = &mut self.slots[number];
        if number >= self.replicas {
            return slot.clear();
        }
        let iteration = self.job.as_ref().map_or(0, |job| job.iteration);
        if let Some(task) = slot.last_mut().filter(|task| task.is_live()) {
            let node = task.node.map_or_default(|index| nodes[index]);
            let is_outdated = self.job.is_none() && task.created < self.deployed && is_turn;
            if node.down_until.is_some() {
                task.enter(now, "failed", SHUT_DOWN);
            } else if node.drained_until.is_some() || is_outdated {
                task.enter(now, "shutdown", "");
            } else if task.state == "starting" && now >= task.updated + self.start {
                task.enter(now, "running", "");
            } else if task.state == "running"
                && let Some(end) = self.run.map(|run| task.updated + run).filter(|end| now >= *end)
            {
                task.enter(end, "complete", "");
            }
        }
        let is_done =
            |it: &Task| iteration > 0 && it.iteration == iteration && it.state == "complete";
        if !slot.last().is_some_and(|task| task.is_live() || is_done(task)) {
            slot.drain(..slot.len().saturating_sub(HISTORY - 1));
            let mut task = Task { iteration, created: now, ..Task::default() };
            task.enter(now, "pending", "no suitable node (1 node not available for new tasks)");
            slot.push(task);
        }
        let mut suitable = (0..NODES).map(|step| (number + step) % NODES).filter(|index| {
            nodes[*index].down_until.or(nodes[*index].drained_until).is_none()
                && (!self.is_pinned || *index == NODES - 1)
        });
        if let Some(task) = slot.last_mut().filter(|task| task.state == "pending")
            && let Some(node) = suitable.next()
        {
            task.node = Some(node);
            match self.start {
                0 => task.enter(now, "running", ""),
                _ => task.enter(now, "starting", "not ready: status 503 from port 80"),
            }
        }
    }

    fn json(&self, now: u64) -> Value {
        let constraints =
            Vec::from_iter(self.is_pinned.then(|| format!("node.id==node{}", NODES - 1)));
        let mut service = json!({
            "ID": self.name, "UpdatedAt": time(self.deployed),
            "Spec": { "Name": self.name, "TaskTemplate": { "Placement": { "Constraints": constraints } } },
        });
        if let Some(job) = &self.job {
            service["Spec"]["Labels"] = json!({ "swarm.cron.concurrency": job.concurrency });
            service["JobStatus"] = json!({
                "JobIteration": { "Index": job.iteration }, "LastExecution": time(job.began),
                "LastSkippedTick": job.skipped.map(time), "NextTick": time((now + 1).next_multiple_of(job.period)),
                "TicksWithoutSuccess": job.ticks_without_success,
            });
            return service;
        }
        let mut tasks = self.slots.iter().filter_map(|slot| slot.last());
        let is_updating = self.deployed > 0 && tasks.any(|it| it.created < self.deployed);
        let state = if is_updating { "updating" } else { "completed" };
        service["UpdateStatus"] = json!({ "State": state, "StartedAt": time(self.deployed) });
        service["Spec"]["Mode"] = json!({ "Replicated": { "Replicas": self.replicas } });
        if self.name == "shop" {
            service["Spec"]["Labels"] =
                json!({ "swarm.http": "shop.test", "swarm.http.tls": "off" });
        }
        service
    }

    fn tasks_json(&self) -> impl Iterator<Item = Value> {
        let tasks = self.slots.iter().enumerate();
        tasks.flat_map(|(slot, tasks)| tasks.iter().map(move |it| (slot, it))).map(|(slot, task)| {
            let desired = match task.state {
                "pending" | "starting" | "running" | "complete" if self.job.is_some() => "complete",
                _ if task.is_live() => "running",
                _ => "shutdown",
            };
            json!({
                "ServiceID": self.name, "Slot": slot, "NodeID": task.node.map(|it| format!("node{it}")),
                "CreatedAt": time(task.created), "UpdatedAt": time(task.updated), "DesiredState": desired,
                "JobIteration": { "Index": task.iteration }, "Status": { "State": task.state, "Err": task.error },
            })
        })
    }
}

fn time(seconds: u64) -> String {
    rfc3339(UNIX_EPOCH + Duration::from_secs(EPOCH + seconds))
}
