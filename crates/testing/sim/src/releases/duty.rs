//! What a leader does about releases: it runs the real service `Releases`, and advances the running release like
//! `swarm_manager`, without waiting.

use std::cell::RefCell;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use swarm_ca::{Identity, Role};
use swarm_manager::Control;
use swarm_orchestrator::release::{self, Leader, Refusal, Rerun, name_of};
use swarm_proto::id::IdSource;
use swarm_proto::releases::Submission;
use swarm_proto::releases::release::State;
use swarm_proto::releases::releases_client::ReleasesClient;
use swarm_proto::reports::NodeReport;
use swarm_proto::v1::{Service, ServiceSpec};
use swarm_store::{Commit, Error, Store, Tables, Transaction, releases};
use tokio::sync::oneshot;

use super::STACK;
use crate::authority::{CLUSTER, is_pending};
use crate::env::Env;
use crate::membership::{machine_of, node_id};

/// How often a running release is looked at.
const PAUSE: Duration = Duration::from_millis(200);

/// The state of one term.
pub(crate) struct ReleaseDuty {
    leader: SeededLeader,
    began: Duration,
    identity: Identity,
    /// The requests that wait for their commits. Each ends with its outcome, for the trace.
    requests: Vec<LocalBoxFuture<'static, String>>,
    /// The number of the release that runs.
    running: Option<u64>,
    due: Duration,
    written: Option<oneshot::Receiver<Result<(), Error>>>,
}

/// The real leader, except that the seed decides the IDs of new services.
struct SeededLeader {
    control: Control,
    ids: RefCell<IdSource>,
    time_in_office: Duration,
}

impl ReleaseDuty {
    pub(crate) fn begin(env: &mut Env, manager: u64, store: &Store) -> Self {
        let control = Control::new(store.clone(), CLUSTER, None);
        let node_id = node_id(machine_of(manager));
        Self {
            leader: SeededLeader {
                control,
                ids: RefCell::new(env.random.ids()),
                time_in_office: Duration::ZERO,
            },
            began: env.now,
            identity: Identity { node_id, role: Role::Manager, organization: CLUSTER.into() },
            requests: Vec::new(),
            running: running(&store.view()),
            due: env.now,
            written: None,
        }
    }

    pub(crate) fn submit(&mut self, submission: Submission) {
        let channel = self.leader.control.local_releases(self.identity.clone());
        let request = async move {
            match ReleasesClient::new(channel).submit(submission).await {
                Ok(release) => format!("it is release {}", release.get_ref().number),
                Err(status) => format!("it is refused: {}", status.message()),
            }
        };
        self.requests.push(request.boxed_local());
    }

    pub(crate) fn observe(&mut self, commit: &Commit) {
        if commit.resync || commit.changes.iter().any(releases::is_changed_by) {
            self.running = running(&commit.tables);
        }
    }

    /// Does everything that is possible now. Returns whether something may have been proposed.
    pub(crate) fn work(&mut self, env: &mut Env, store: &Store) -> bool {
        self.requests.retain_mut(|request| {
            let outcome = request.now_or_never();
            outcome.inspect(|outcome| env.note(format_args!("{outcome}"))).is_none()
        });
        let Some(number) = self.running else { return false };
        if is_pending(&mut self.written) || env.now < self.due {
            return false;
        }
        self.due = env.now + PAUSE;
        self.leader.time_in_office = env.now - self.began;
        let advanced = store.propose(|it| release::advance(it, &self.leader, STACK, number));
        self.written = advanced.ok().and_then(|(_, committed)| committed);
        self.written.is_some()
    }
}

impl Leader for SeededLeader {
    /// No service of the stack has a port that could be silent.
    fn report(&self, _node_id: &str) -> Option<NodeReport> {
        Some(NodeReport::default())
    }

    fn time_in_office(&self) -> Duration {
        self.time_in_office
    }

    fn put_service(
        &self,
        transaction: &mut Transaction<'_>,
        spec: ServiceSpec,
        rerun: Rerun,
    ) -> Result<Vec<String>, Refusal> {
        let name = name_of(&spec).to_owned();
        let is_new = transaction.by_name::<Service>(&name).is_none();
        let warnings = self.control.put_service(transaction, spec, rerun)?;
        if let Some(created) = transaction.by_name::<Service>(&name).filter(|_| is_new).cloned() {
            let seeded = Service { id: self.ids.borrow_mut()(), ..Service::clone(&created) };
            let deleted = transaction.delete::<Service>(&created.id);
            deleted
                .and_then(|()| transaction.create(seeded))
                .map_err(|it| Refusal(it.to_string()))?;
        }
        Ok(warnings)
    }
}

fn running(tables: &Tables) -> Option<u64> {
    super::last(tables).filter(|it| it.state() == State::Running).map(|release| release.number)
}
