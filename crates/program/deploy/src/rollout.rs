//! Deploys each service once those that it depends on serve, and reports the outcome.
//!
//! So a migration ends before the new version starts, and if the migration fails, the old version keeps serving.

use std::collections::{BTreeMap, BTreeSet};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use swarm_status::{Report, Snapshot};

use crate::daemon::Daemon;
use crate::docker::Docker;
use crate::progress::{Verdict, Watch};
use crate::site::Swarm;
use crate::stack::{Lookup, Service, Stack};
use crate::{outcome, say, warn};

const PAUSE_MIN: Duration = Duration::from_millis(500);
/// Longer than an election, and than the restart of a manager.
const SILENCE_MAX: Duration = Duration::from_secs(90);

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
    /// When the service last served, or else was deployed.
    waits_since: Instant,
    watch: Watch,
    verdict: Verdict,
    said: BTreeSet<String>,
    /// Whether this command has asked for a rollback.
    is_rolled_back: bool,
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
        refusal.context("the deployment has stopped")?;
        if !failed.is_empty() {
            bail!(
                "the deployment has failed at {}",
                Vec::from_iter(failed.iter().map(|it| it.name)).join(", ")
            );
        }
        self.release()?;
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
            let verdict = swarm
                .service(it.name)
                .map(|service| it.watch.judge(it.at.elapsed(), swarm, service, &own));
            let is_late = it.waits_since.elapsed() > self.timeout;
            it.verdict = match verdict {
                None => Verdict::Failed("the service was removed".to_owned()),
                Some(Verdict::Waiting(text)) if is_late => {
                    Verdict::Failed(format!("--timeout has passed ({text})"))
                }
                Some(Verdict::Stopped) if is_late => {
                    Verdict::Failed("its tasks don't start again".to_owned())
                }
                Some(Verdict::Failed(text))
                    if !it.is_rolled_back
                        && swarm
                            .service(it.name)
                            .is_some_and(|service| it.watch.needs_rollback(service)) =>
                {
                    // The rollback ends the findings.
                    own.iter().for_each(|finding| {
                        say(&format!("{key}: {}: {}", finding.problem, finding.reason))
                    });
                    outcome::show_output(
                        &self.docker,
                        &self.snapshot,
                        it.name,
                        it.watch.failure.take().as_ref(),
                    );
                    self.docker.run(&["service", "rollback", "--detach", it.name])?;
                    it.is_rolled_back = true;
                    it.waits_since = Instant::now();
                    Verdict::Waiting(text)
                }
                Some(Verdict::Serves(_)) if it.is_rolled_back => {
                    Verdict::Failed("the update was rolled back".to_owned())
                }
                Some(verdict) => verdict,
            };
            if matches!(it.verdict, Verdict::Serves(_)) {
                it.waits_since = Instant::now();
            }
            let line = format!("{key}: {}", it.verdict);
            if it.said.insert(line.clone()) {
                say(&line);
                // `docker compose up` starts stopped containers too.
                if it.verdict == Verdict::Stopped {
                    self.docker.run(&["service", "update", "--detach", "--force", it.name])?;
                }
            }
        }
        Ok(())
    }

    /// The services whose turn has come.
    fn due(&self) -> Vec<&'a Service> {
        let serves = |key: &String| {
            self.deployed
                .get(key.as_str())
                .is_some_and(|it| matches!(it.verdict, Verdict::Serves(_)))
        };
        let is_due = |service: &&Service| {
            !self.deployed.contains_key(service.key.as_str()) && service.after.iter().all(serves)
        };
        self.stack.services.iter().filter(is_due).collect()
    }

    fn start(&mut self, services: &[&'a Service]) -> anyhow::Result<()> {
        for service in services {
            // One at a time, so that it is known after a refusal which services have changed.
            self.docker.deploy(self.stack, service)?;
            let now = Instant::now();
            let deployed = Deployed {
                name: &service.name,
                at: now,
                waits_since: now,
                watch: Watch::new(Swarm::of(&self.snapshot), &service.name),
                verdict: Verdict::Waiting(String::new()),
                said: BTreeSet::new(),
                is_rolled_back: false,
            };
            self.deployed.insert(&service.key, deployed);
        }
        Ok(())
    }

    /// Removes the constraints that have led the first tasks to their data. That replaces no task.
    fn release(&self) -> anyhow::Result<()> {
        for service in self.stack.services.iter().filter(|it| it.first_constraint.is_some()) {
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
