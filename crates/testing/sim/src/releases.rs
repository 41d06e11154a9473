//! Simulates `swarm deploy` and `swarm rollback`, through any manager, and changes by hand between them.
//!
//! The client's manager drafts a release from its own tables, which may be old, and passes it to the leader's real service
//! `Releases`. A client that gets no answer sends the same request again.

pub(crate) mod duty;
mod stack;

use std::time::Duration;

use swarm_proto::releases::release::State;
use swarm_proto::releases::{Release, Submission};
use swarm_store::{Tables, releases};

use crate::checks::releases::{Stack, Version};
use crate::options::Bug;
use crate::violation::{Violation, violation};
use crate::world::{Event, World};
pub(crate) use stack::{BROKEN, JOB, STACK};

/// The value of `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The client that deploys the stack.
#[derive(Debug, Default)]
pub(crate) struct Deployer {
    /// What its project builds now.
    project: Stack,
    /// The last request, which it may repeat.
    sent: Option<Submission>,
    /// Makes builds and requests unique.
    serial: u64,
}

impl World {
    /// Lets the deployer act.
    pub(crate) fn use_releases(&mut self) {
        if !self.env.has_faults || self.is_night {
            return;
        }
        let pause = self.env.random.millis(200, 3000);
        self.after(pause, Event::Deployer);
        let managers: Vec<u64> = self.managers.keys().copied().collect();
        let Some(via) = self.env.random.pick(&managers) else { return };
        let Some(tables) = self.process(via).map(|process| process.tables()) else { return };
        let is_running = last(&tables).is_some_and(|release| release.state() == State::Running);
        let mut deployed = releases::of_stack(&tables, STACK);
        deployed.retain(|release| release.state() == State::Deployed);
        match self.env.random.below(20) {
            0 => self.set_build_by_hand(),
            1..4 => self.forward_release(via, self.deployer.sent.clone()),
            // A second release is refused, unless the first one has just ended.
            5.. if is_running => {}
            4..12 if !deployed.is_empty() => {
                let target = &deployed[self.env.random.below(deployed.len())];
                self.roll_back(via, &tables, target);
            }
            _ => {
                self.edit_project();
                self.deploy(via, &tables);
            }
        }
    }

    /// Deploys good builds, again and again, until a release of them has succeeded.
    pub(crate) fn deploy_finally(&mut self, until: Duration) -> Result<(), Violation> {
        self.deployer.project = stack::first();
        self.deployer.project.values_mut().for_each(|it| it.build = stack::build(u64::MAX, false));
        let mut own_ids = Vec::new();
        let mut newest = None;
        while self.env.now < until {
            let leader = self.leader();
            let tables = leader.and_then(|id| self.process(id)).map(|process| process.tables());
            if let Some((leader, tables)) = leader.zip(tables) {
                newest = last(&tables);
                match newest.as_ref().map(|it| (it.state(), own_ids.contains(&it.id))) {
                    Some((State::Deployed, true)) => return Ok(()),
                    Some((State::Running, _)) => {}
                    _ => own_ids.push(self.deploy(leader, &tables)),
                }
                self.execute_effects();
            }
            self.run(self.env.now + Duration::from_secs(1))?;
        }
        Err(violation!("a good release is deployed after the faults: the last one is {newest:#?}"))
    }

    fn edit_project(&mut self) {
        if self.deployer.project.is_empty() {
            self.deployer.project = stack::first();
        }
        for (name, version) in &mut self.deployer.project {
            if version.build.starts_with(BROKEN) || self.env.random.chance(350) {
                self.deployer.serial += 1;
                version.build = stack::build(self.deployer.serial, self.env.random.chance(150));
            }
            if *name == stack::WEB && self.env.random.chance(300) {
                version.replicas = 1 + self.env.random.below(3) as u64;
            }
        }
    }

    /// Returns the ID of the request.
    fn deploy(&mut self, via: u64, tables: &Tables) -> String {
        let mut sent = self.deployer.project.clone();
        if self.env.options.bug == Some(Bug::FindBuildByName) {
            for (name, version) in &mut sent {
                if let Some(build) = stack::present_build(tables, name) {
                    version.build = build;
                }
            }
        }
        let submission = Submission { services: stack::services(&sent), ..Submission::default() };
        self.submit(via, tables, submission, self.deployer.project.clone())
    }

    fn roll_back(&mut self, via: u64, tables: &Tables, target: &Release) {
        let Some(meant) = self.env.checks.releases.meant_by(&target.id).cloned() else { return };
        let content = releases::content(tables, STACK, target.number).unwrap_or_default();
        let submission = Submission {
            release: Some(Release { rollback_to: target.number, ..Release::default() }),
            services: content.services,
            ..Submission::default()
        };
        self.submit(via, tables, submission, meant);
    }

    /// Completes a release with what the client's manager knows, and sends it. Returns the ID of the request.
    fn submit(
        &mut self,
        via: u64,
        tables: &Tables,
        mut submission: Submission,
        meant: Stack,
    ) -> String {
        self.deployer.serial += 1;
        let id = format!("request-{}", self.deployer.serial);
        let release = submission.release.get_or_insert_default();
        STACK.clone_into(&mut release.stack);
        release.id.clone_from(&id);
        release.timeout_ms = TIMEOUT.as_secs() * 1000;
        submission.last_number = last(tables).map_or(0, |release| release.number);
        submission.services.iter_mut().for_each(|service| stack::judge(tables, service));
        let builds: Vec<_> = meant.values().map(Version::describe).collect();
        self.env.note(format_args!("{id} (back to {}) means {builds:?}", release.rollback_to));
        self.env.checks.releases.request(&id, meant);
        self.deployer.sent = Some(submission.clone());
        self.forward_release(via, Some(submission));
        id
    }

    /// Passes a request to the manager that `via` takes for the leader.
    fn forward_release(&mut self, via: u64, submission: Option<Submission>) {
        let leader = self.process(via).and_then(|process| process.known_leader());
        let Some((leader, submission)) = leader.zip(submission) else { return };
        let id = submission.release.as_ref().map_or("", |release| &release.id);
        self.env.note(format_args!("manager {via} passes {id} to manager {leader}"));
        if let Some(process) = self.process(leader) {
            process.submit(submission);
            self.run_manager(leader, false);
        }
    }

    /// `docker service update --image ID`.
    fn set_build_by_hand(&mut self) {
        let Some(leader) = self.leader() else { return };
        self.deployer.serial += 1;
        let build = stack::build(self.deployer.serial, false);
        self.env.note(format_args!("{} gets {build} by hand", stack::WEB));
        let Some(machine) = self.managers.get_mut(&leader) else { return };
        crate::clock::set(self.env.now, machine.ahead_ms);
        if let Some(process) = &mut machine.process {
            process.request(&mut self.env, 0, |it| stack::set_build(it, stack::WEB, build));
            self.run_manager(leader, false);
        }
    }
}

fn last(tables: &Tables) -> Option<Release> {
    releases::of_stack(tables, STACK).pop()
}
