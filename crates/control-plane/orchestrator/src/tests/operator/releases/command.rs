//! What the operator does, and what happens to the cluster.

use std::time::SystemTime;

use proptest::prelude::*;
use proptest::sample::select;
use swarm_proto::releases::release::State;
use swarm_proto::releases::{Release, ReleaseRef, ServiceContent, Submission};
use swarm_proto::v1::{
    ImageLookup, LocalImage, RemoveServiceRequest, Secret, ServiceSpec, UpdateSecretRequest,
    UpdateServiceRequest, Version,
};
use swarm_store::{Object as _, releases};

use super::nodes::Quality;
use super::project::{Definition, Name, SECRET, STACK, container_mut, secret_spec};
use super::rules::Intent;
use super::{Model, TIMEOUT, service};
use crate::options::scale::set_replicas;
use crate::release::{history, name_of};
use crate::tests::properties::NODES;

#[derive(Debug, Clone)]
pub(super) enum Command {
    /// `swarm deploy`, also while another release runs.
    Deploy(Deployment),
    /// `swarm rollback`, to the previous version or to one of the deployed releases.
    RollBack(Option<usize>),
    /// Ctrl-C.
    Stop,
    /// `docker build`, under the name of a service's image.
    Build(Name),
    /// `docker service update --image ID`.
    SetImage(Name, Quality),
    /// `docker service update --env-add`.
    SetVariable(Name),
    Scale(Name, u64),
    Remove(Name),
    /// New data for the secret, outside of a release.
    ReplaceSecret,
    Lose(usize),
    Return(usize),
    Reboot(usize),
    ChangeLeader,
    /// One step of each agent and of the release, without any time passing.
    Step,
    Wait(u64),
    /// Waits for the end of the running release.
    Finish,
}

/// The edits of the project before a deployment, and its flags.
#[derive(Debug, Clone, Default)]
pub(super) struct Deployment {
    pub(super) builds: Vec<(Name, Quality)>,
    pub(super) changes_secret: bool,
    pub(super) changes_health_check: bool,
    /// Adds the worker, or takes it out.
    pub(super) toggles_worker: bool,
    pub(super) only: Option<Name>,
    pub(super) prunes: bool,
}

pub(super) fn commands() -> impl Strategy<Value = Command> {
    let node = || 0..NODES.len();
    let scaled = select(vec![Name::Db, Name::Web, Name::Web, Name::Worker]);
    prop_oneof![
        10 => deployments().prop_map(Command::Deploy),
        3 => prop::option::of(0..8_usize).prop_map(Command::RollBack),
        1 => Just(Command::Stop),
        1 => names().prop_map(Command::Build),
        1 => (names(), qualities()).prop_map(|(name, it)| Command::SetImage(name, it)),
        1 => names().prop_map(Command::SetVariable),
        1 => (scaled, 0..4_u64).prop_map(|(name, count)| Command::Scale(name, count)),
        1 => names().prop_map(Command::Remove),
        1 => Just(Command::ReplaceSecret),
        2 => node().prop_map(Command::Lose),
        1 => node().prop_map(Command::Return),
        1 => node().prop_map(Command::Reboot),
        2 => Just(Command::ChangeLeader),
        2 => Just(Command::Step),
        8 => select(vec![1, 2, 3, 5, 8, 13, 36]).prop_map(Command::Wait),
        8 => Just(Command::Finish),
    ]
}

fn deployments() -> impl Strategy<Value = Deployment> {
    let builds = prop::collection::vec((names(), qualities()), 0..4);
    let rarely = || prop::bool::weighted(0.25);
    let only = prop::option::weighted(0.2, names());
    (builds, rarely(), rarely(), rarely(), only, any::<bool>()).prop_map(|drawn| {
        let (builds, changes_secret, changes_health_check, toggles_worker, only, prunes) = drawn;
        Deployment { builds, changes_secret, changes_health_check, toggles_worker, only, prunes }
    })
}

fn names() -> impl Strategy<Value = Name> {
    select(vec![Name::Db, Name::Migrate, Name::Web, Name::Worker])
}

fn qualities() -> impl Strategy<Value = Quality> {
    use Quality::{Crashing, Good, Silent, Slow};
    select(vec![Good, Good, Good, Good, Crashing, Slow, Silent])
}

impl Model {
    pub(super) fn apply(&mut self, command: &Command) {
        if !matches!(command, Command::Step | Command::Wait(_) | Command::Finish) {
            self.rules.note_disturbance(self.world.now);
        }
        match *command {
            Command::Deploy(ref deployment) => self.deploy(deployment),
            Command::RollBack(choice) => self.roll_back(choice),
            Command::Stop => self.stop(),
            Command::Build(name) => {
                let id = self.build(Quality::Good);
                self.name_build(name, id);
            }
            Command::SetImage(name, quality) => self.set_image(name, quality),
            Command::SetVariable(name) => {
                let variable = format!("SERIAL={}", self.next_serial());
                self.update(name, |spec| container_mut(spec).env = vec![variable]);
            }
            Command::Scale(name, count) => {
                // A second database would share the first one's volume.
                let count = if name == Name::Db { count.min(1) } else { count };
                self.update(name, |spec| set_replicas(spec, count));
            }
            Command::Remove(name) => self.remove(name),
            Command::ReplaceSecret => self.replace_secret(),
            Command::Lose(node) => {
                self.rules.excuse_node(&self.world.tables, NODES[node]);
                self.world.down(NODES[node]);
            }
            Command::Return(node) => self.world.up(NODES[node]),
            Command::Reboot(node) => self.world.reboot(NODES[node]),
            Command::ChangeLeader => {
                self.nodes.elected_at = self.world.now;
                self.world.change_leader();
            }
            Command::Step => drop(self.step()),
            Command::Wait(seconds) => self.wait(seconds),
            Command::Finish => self.finish(),
        }
    }

    fn deploy(&mut self, deployment: &Deployment) {
        // A deployment that is refused leaves the project as it is, so that good versions stay frequent.
        let unedited = self.project.clone();
        self.edit(deployment);
        let (submission, intent) = self.draft(deployment);
        if !self.submit(submission, intent) {
            self.project = unedited;
        }
    }

    pub(super) fn edit(&mut self, deployment: &Deployment) {
        if deployment.toggles_worker && self.project.services.remove(&Name::Worker).is_none() {
            self.project.services.insert(Name::Worker, Definition::first(Name::Worker));
        }
        for (name, quality) in &deployment.builds {
            let build = self.build(*quality);
            self.project.services.entry(*name).and_modify(|it| it.build = build);
        }
        if deployment.changes_secret {
            self.project.token = format!("released {}", self.next_serial());
        }
        if deployment.changes_health_check {
            self.project.services.entry(Name::Db).and_modify(|it| it.health_retries += 1);
        }
    }

    /// What the client and its manager make of the project.
    pub(super) fn draft(&mut self, deployment: &Deployment) -> (Submission, Intent) {
        let mut chosen = self.project.clone();
        chosen.services.retain(|name, _| deployment.only.is_none_or(|only| only == *name));
        let is_surplus = |name: &Name| {
            deployment.prunes
                && !self.project.services.contains_key(name)
                && self.present(*name).is_some()
        };
        let removals: Vec<Name> = Name::ALL.into_iter().filter(is_surplus).collect();
        let content = |name: &Name| chosen.content(*name, self.present(*name));
        let submission = Submission {
            services: chosen.services.keys().map(content).collect(),
            secrets: vec![secret_spec(SECRET, &chosen.token)],
            ..self.submission(0, &removals)
        };
        (submission, Intent::of_deployment(&self.world.tables, &chosen, removals))
    }

    fn roll_back(&mut self, choice: Option<usize>) {
        let all = releases::of_stack(&self.world.tables, STACK);
        let deployed: Vec<&Release> =
            all.iter().filter(|it| it.state() == State::Deployed).collect();
        let target = match choice {
            None => history::previous(&all),
            Some(index) => deployed.get(index % deployed.len().max(1)).copied(),
        };
        let Some(number) = target.map(|release| release.number) else { return };
        let reference = ReleaseRef { stack: STACK.to_owned(), number };
        let content =
            self.manager.releases(&mut self.world, async |it| it.get_content(reference).await);
        let content = content.expect("a listed release has its content").into_inner();
        let intent = self.rules.intent(number).as_rollback(&self.world.tables);
        let judged = |earlier: ServiceContent| ServiceContent {
            judged_spec: self.present(Name::parse(earlier.spec.as_ref().map_or("", name_of))),
            is_left_alone: false,
            ..earlier
        };
        let submission = Submission {
            services: content.services.into_iter().map(judged).collect(),
            files: content.files,
            ..self.submission(number, &intent.removals)
        };
        self.submit(submission, intent);
    }

    fn submission(&mut self, rollback_to: u64, removals: &[Name]) -> Submission {
        let release = Release {
            stack: STACK.to_owned(),
            id: format!("request {}", self.next_serial()),
            rollback_to,
            timeout_ms: TIMEOUT.as_secs() * 1000,
            removals: removals.iter().map(|name| name.full().to_owned()).collect(),
            ..Release::default()
        };
        let last_number = self.rules.last_number();
        Submission { release: Some(release), last_number, ..Submission::default() }
    }

    /// Returns whether the release is accepted, which it must be unless another one runs.
    pub(super) fn submit(&mut self, submission: Submission, intent: Intent) -> bool {
        let is_free = self.running().is_none();
        let answer = self.manager.releases(&mut self.world, async |it| it.submit(submission).await);
        assert_eq!(answer.is_ok(), is_free, "{answer:?}");
        answer.map(|it| self.rules.note_release(it.get_ref().number, intent)).is_ok()
    }

    fn stop(&mut self) {
        let Some(Release { stack, number, .. }) = self.running() else { return };
        let reference = ReleaseRef { stack, number };
        let answer = self.manager.releases(&mut self.world, async |it| it.stop(reference).await);
        answer.expect("a running release can be stopped");
    }

    fn set_image(&mut self, name: Name, quality: Quality) {
        let id = self.build(quality);
        self.rules.allow_build(name, &id);
        self.update(name, |spec| {
            let container = container_mut(spec);
            let lookup = ImageLookup { is_by_id: true, ..ImageLookup::default() };
            container.image_lookup = Some(Box::new(lookup));
            container.local_image = Some(LocalImage { id, ..LocalImage::default() });
        });
    }

    /// `docker service update`. With every request, the manager offers the build that has the image's name.
    fn update(&mut self, name: Name, change: impl FnOnce(&mut ServiceSpec)) {
        let Some(present) = service(&self.world.tables, name) else { return };
        let mut spec = present.spec.clone().unwrap_or_default();
        container_mut(&mut spec).local_image = self.named_builds.get(&name).cloned();
        change(&mut spec);
        let request = UpdateServiceRequest {
            service_id: present.id.clone(),
            service_version: Some(Version { index: present.version() }),
            spec: Some(spec),
            ..UpdateServiceRequest::default()
        };
        self.rules.excuse_service(name);
        let answer =
            self.manager.control(&mut self.world, async |it| it.update_service(request).await);
        answer.expect("a valid request");
    }

    fn remove(&mut self, name: Name) {
        let Some(present) = service(&self.world.tables, name) else { return };
        let request = RemoveServiceRequest { service_id: present.id.clone() };
        self.rules.excuse_service(name);
        let answer =
            self.manager.control(&mut self.world, async |it| it.remove_service(request).await);
        answer.expect("a valid request");
    }

    fn replace_secret(&mut self) {
        let token = format!("by hand {}", self.next_serial());
        let Some(present) = self.world.tables.by_name::<Secret>(SECRET) else { return };
        let request = UpdateSecretRequest {
            secret_id: present.id.clone(),
            secret_version: Some(Version { index: present.version() }),
            spec: Some(secret_spec(SECRET, &token)),
        };
        self.rules.allow_token(&token);
        let answer =
            self.manager.control(&mut self.world, async |it| it.update_secret(request).await);
        answer.expect("a valid request");
    }

    fn name_build(&mut self, name: Name, id: String) {
        let since_1970 = self.world.now.duration_since(SystemTime::UNIX_EPOCH).expect("later");
        let tagged_at_nanos = u64::try_from(since_1970.as_nanos()).expect("an early time");
        self.named_builds.insert(name, LocalImage { id, tagged_at_nanos, ..LocalImage::default() });
    }

    fn build(&mut self, quality: Quality) -> String {
        quality.build(self.next_serial())
    }

    fn present(&self, name: Name) -> Option<ServiceSpec> {
        service(&self.world.tables, name)?.spec.clone()
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }
}
