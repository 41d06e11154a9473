//! Deploys each service once those that it depends on serve, and reports the outcome.
//!
//! So a migration ends before the new version starts, and if the migration fails, the old version keeps serving.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use swarm_client::objects::TaskState;
use swarm_status::{Report, RouteState, Snapshot};

use crate::course::{Course, Intervention};
use crate::daemon::Daemon;
use crate::docker::Docker;
use crate::progress::{Verdict, Watch};
use crate::site::Swarm;
use crate::stack::{Lookup, Service, Stack};
use crate::{connectivity, outcome, say, warn};

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// Longer than an election, and than the restart of a manager.
const SILENCE_MAX: Duration = Duration::from_secs(90);

/// A node confirms or drops a suspicion within this time.
const DOUBT_MAX: Duration = Duration::from_secs(30);
/// An authority usually answers within seconds.
const ORDER_MAX: Duration = Duration::from_mins(3);

pub(crate) struct Rollout<'a> {
    daemon: Daemon,
    docker: Docker,
    stack: &'a Stack,
    snapshot: Snapshot,
    timeout: Duration,
    /// By the services' keys.
    deployed: BTreeMap<&'a str, Deployed<'a>>,
}

struct Deployed<'a> {
    name: &'a str,
    at: Instant,
    course: Course,
    watch: Watch,
    verdict: Verdict,
    said: BTreeSet<String>,
}

impl<'a> Rollout<'a> {
    pub(crate) fn new(
        daemon: Daemon,
        docker: Docker,
        stack: &'a Stack,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Self {
        Self { daemon, docker, stack, snapshot, timeout, deployed: BTreeMap::new() }
    }

    pub(crate) fn run(mut self) -> anyhow::Result<()> {
        let mut refusal = Ok(());
        loop {
            let pause = self.refresh()?;
            self.judge()?;
            let has =
                |test: fn(&Verdict) -> bool| self.deployed.values().any(|it| test(&it.verdict));
            let is_waiting = has(|it| matches!(it, Verdict::Waiting(_) | Verdict::Stopped));
            let due = self.due();
            if !due.is_empty() && refusal.is_ok() && !has(|it| matches!(it, Verdict::Failed(_))) {
                refusal = self.start(&due);
            } else if is_waiting {
                sleep(pause);
            } else {
                break;
            }
        }
        self.wait_while("Checking the network", DOUBT_MAX, |it| {
            connectivity::is_in_doubt(Swarm::of(&it.snapshot))
        })?;
        self.wait_while("Waiting for certificates", ORDER_MAX, Self::lacks_certificates)?;
        let failed: Vec<_> =
            self.deployed.values().filter(|it| matches!(it.verdict, Verdict::Failed(_))).collect();
        let verdicts = self.deployed.iter().map(|(key, it)| (*key, &it.verdict)).collect();
        outcome::show_findings(self.stack, &self.snapshot, &verdicts);
        for service in &failed {
            outcome::show_output(
                &self.docker,
                &self.snapshot,
                service.name,
                service.watch.failure.as_ref(),
            );
        }
        outcome::show_services(self.stack, &self.snapshot, &verdicts);
        let released = self.release();
        refusal.context("the deployment has stopped")?;
        if !failed.is_empty() {
            bail!(
                "the deployment has failed at {}",
                Vec::from_iter(failed.iter().map(|it| it.name)).join(", ")
            );
        }
        released?;
        if let Some([one, other]) = connectivity::cut(Swarm::of(&self.snapshot)) {
            bail!("the stack is deployed, but its tasks on {one} can't reach those on {other}");
        }
        outcome::check_sites(self.stack, &self.snapshot)?;
        say(&format!("The stack {} is deployed.", self.stack.name));
        Ok(())
    }

    /// Reads the swarm's state. Returns the pause until the next time, which is longer for a large or distant swarm.
    fn refresh(&mut self) -> anyhow::Result<Duration> {
        let start = Instant::now();
        let mut has_warned = false;
        loop {
            let attempt = Instant::now();
            match self.daemon.snapshot(&self.stack.name) {
                Ok(snapshot) => {
                    self.snapshot = snapshot;
                    return Ok(attempt.elapsed().max(PAUSE_MIN));
                }
                Err(error) if start.elapsed() > SILENCE_MAX.min(self.timeout) => {
                    return Err(
                        error.context("the outcome is unknown; run the command again to continue")
                    );
                }
                Err(error) if !std::mem::replace(&mut has_warned, true) => {
                    warn(&format!("{error:#}; trying again"))
                }
                Err(_) => sleep(4 * PAUSE_MIN),
            }
        }
    }

    /// A service that serves is judged again too, so that all serve at the same time in the end.
    fn judge(&mut self) -> anyhow::Result<()> {
        let swarm = Swarm::of(&self.snapshot);
        let findings = Report::of(&self.snapshot).findings;
        for (key, it) in
            self.deployed.iter_mut().filter(|(_, it)| !matches!(it.verdict, Verdict::Failed(_)))
        {
            let own: Vec<_> =
                findings.iter().filter(|finding| finding.subject == it.name).collect();
            let Some(service) = swarm.service(it.name) else {
                it.verdict = Verdict::Failed("the service was removed".to_owned());
                continue;
            };
            let now = it.at.elapsed();
            let verdict = it.watch.judge(now, swarm, service, &own);
            let (verdict, intervention) =
                it.course.step(now, verdict, it.watch.needs_rollback(service));
            it.verdict = verdict;
            let line = format!("{key}: {}", it.verdict);
            if it.said.insert(line.clone()) {
                say(&line);
            }
            match intervention {
                Some(Intervention::Restart) => {
                    self.docker.run(&["service", "update", "--detach", "--force", it.name])?;
                }
                Some(Intervention::Rollback) => {
                    // The rollback ends the findings.
                    for finding in own {
                        say(&format!("{key}: {}: {}", finding.problem, finding.reason));
                    }
                    let failure = it.watch.failure.take();
                    outcome::show_output(&self.docker, &self.snapshot, it.name, failure.as_ref());
                    self.docker.run(&["service", "rollback", "--detach", it.name])?;
                }
                None => {}
            }
        }
        Ok(())
    }

    /// The services whose turn has come.
    fn due(&self) -> Vec<&'a Service> {
        let is_due = |service: &&Service| {
            !self.deployed.contains_key(service.key.as_str())
                && service.after.iter().all(|key| self.serves(key))
        };
        self.stack.services.iter().filter(is_due).collect()
    }

    fn start(&mut self, services: &[&'a Service]) -> anyhow::Result<()> {
        for service in services {
            let watch = self.watch(&service.name);
            // One at a time, so that it is known after a refusal which services have changed.
            self.docker.deploy(self.stack, service)?;
            let deployed = Deployed {
                name: &service.name,
                at: Instant::now(),
                course: Course::new(self.timeout),
                watch,
                verdict: Verdict::Waiting(String::new()),
                said: BTreeSet::new(),
            };
            self.deployed.insert(&service.key, deployed);
        }
        Ok(())
    }

    fn wait_while(
        &mut self,
        text: &str,
        limit: Duration,
        condition: fn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        if condition(self) {
            say(text);
        }
        while condition(self) && began.elapsed() < self.timeout.min(limit) {
            sleep(self.refresh()?);
        }
        Ok(())
    }

    fn lacks_certificates(&self) -> bool {
        let mut routes =
            self.deployed.values().flat_map(|it| Swarm::of(&self.snapshot).0.routes_of(it.name));
        routes.any(|(_, state)| state == RouteState::Ordering)
    }

    fn watch(&mut self, name: &str) -> Watch {
        let swarm = Swarm::of(&self.snapshot);
        let mut watch = Watch::new(swarm, name);
        let service = swarm.service(name).filter(|it| it.job_status.is_none());
        for task in service.iter().flat_map(|it| swarm.tasks(it)) {
            if task.status.state == TaskState::Complete
                && swarm.node(&task.node_id).is_some_and(|node| !node.is_down())
            {
                watch.note_exit(&task.id, self.daemon.run_time(&task.status.container.id.0));
            }
        }
        watch
    }

    fn serves(&self, key: &str) -> bool {
        self.deployed.get(key).is_some_and(|it| matches!(it.verdict, Verdict::Serves(_)))
    }

    /// Removes the constraints that have led the first tasks to their data. That replaces no task.
    fn release(&self) -> anyhow::Result<()> {
        for service in self
            .stack
            .services
            .iter()
            .filter(|it| it.first_constraint.is_some() && self.serves(&it.key))
        {
            let lookup =
                if service.lookup == Lookup::Always { Lookup::Changed } else { service.lookup };
            self.docker.deploy(
                self.stack,
                &Service { first_constraint: None, lookup, ..service.clone() },
            )?;
        }
        Ok(())
    }
}
