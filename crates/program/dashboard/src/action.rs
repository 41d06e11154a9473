//! The changes that the pages offer. Each sends the same requests as its command.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_client::objects::{NodeId, ServiceId, Version};
use swarm_client::{Client, Endpoint};
use swarm_deploy::history::begin_rollback;
use swarm_http::percent::encoded;
use swarm_proto::releases::Release;
use swarm_proto::repository::{StartRequest, run};
use swarm_status::{Lists, quoted};

use crate::mirror::Mirror;
use crate::view::Request;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Action {
    Scale(ServiceId),
    Restart(ServiceId),
    RollBack(ServiceId),
    Drain(NodeId),
    Activate(NodeId),
    /// Runs a job.
    Run(ServiceId),
    /// Backs up a service, or else all services and the swarm's state.
    BackUp(Option<ServiceId>),
    /// Returns a stack to a release, unless it has had one after `last`, which is the newest that the user has seen.
    Return {
        stack: String,
        number: u64,
        last: u64,
    },
}

impl Action {
    /// Whether the user's role may do this. The daemon checks each request itself.
    pub(crate) fn is_allowed(&self, mirror: &Mirror) -> bool {
        match self {
            Self::Scale(_)
            | Self::Restart(_)
            | Self::RollBack(_)
            | Self::Run(_)
            | Self::Return { .. } => mirror.may_deploy(),
            Self::Drain(_) | Self::Activate(_) | Self::BackUp(_) => mirror.is_admin(),
        }
    }
}

/// An action as the user is asked about it.
#[derive(Clone)]
pub(crate) struct Proposal {
    pub(crate) action: Action,
    /// What a command calls the service, node or stack.
    pub(crate) name: String,
    /// For `Scale`: the number in the dialog, if it is one.
    pub(crate) replicas: Option<usize>,
    /// For `RollBack`: the version that the user has agreed to.
    pub(crate) previous_spec: Value,
    /// For `Return`: what the leader says that it would change.
    pub(crate) plan: Request<Release>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ActionError {
    #[error(transparent)]
    Client(#[from] swarm_client::Error),
    #[error("the number of replicas must be a whole number, 0 or more")]
    Replicas,
    #[error("the service has changed since this dialog opened; close it, and look again")]
    Changed,
    #[error("the daemon's answer lacks {0}")]
    Missing(&'static str),
}

/// A service or node, with all fields of its specification, since an update replaces the whole.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Stored {
    version: Version,
    spec: Value,
    #[serde(default)]
    previous_spec: Value,
    rollback: Option<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Updated {
    warnings: Option<Vec<String>>,
}

impl Proposal {
    /// `None` if the service or node is gone.
    pub(crate) fn new(action: Action, lists: &Lists) -> Option<Self> {
        match &action {
            Action::Scale(id)
            | Action::Restart(id)
            | Action::RollBack(id)
            | Action::Run(id)
            | Action::BackUp(Some(id)) => {
                let service = lists.services.iter().find(|it| it.id == *id)?;
                Some(Self {
                    replicas: service.spec.mode.replicated.as_ref().map(|mode| mode.replicas),
                    previous_spec: service.rollback_spec().map_or_default(|it| it.json()),
                    ..Self::plain(action, &service.spec.name)
                })
            }
            Action::Drain(id) | Action::Activate(id) => {
                // A node chooses its own host name.
                let name = lists.nodes.iter().find(|it| it.id == *id)?.name();
                let is_unique =
                    lists.nodes.iter().filter(|it| it.name() == name || it.id.0 == name).count()
                        == 1;
                let is_plain = quoted(name) == name && !name.starts_with('-');
                let name = if is_unique && is_plain { name } else { &id.0 };
                Some(Self::plain(action.clone(), name))
            }
            Action::BackUp(None) => Some(Self::plain(action, "everything")),
            Action::Return { stack, .. } => {
                Some(Self { plan: Request::Sent, ..Self::plain(action.clone(), stack) })
            }
        }
    }

    fn plain(action: Action, name: &str) -> Self {
        let name = name.to_owned();
        Self { action, name, replicas: None, previous_spec: Value::Null, plan: Request::NotSent }
    }

    /// Whether the dialog shows all that the user must know to agree.
    pub(crate) fn is_explained(&self) -> bool {
        matches!(self.plan, Request::NotSent | Request::Answered(_))
    }

    /// Asks the leader for the `plan`.
    pub(crate) async fn ask_for_plan(&self, endpoint: &Endpoint) -> Request<Release> {
        let Action::Return { stack, number, last } = &self.action else { return Request::NotSent };
        let plan = async {
            begin_rollback(&mut Client::connect(endpoint).await?, stack, *number, *last, true).await
        };
        plan.await.into()
    }

    pub(crate) fn command(&self) -> String {
        let name = quoted(&self.name);
        match (&self.action, self.replicas) {
            (Action::Scale(_), Some(replicas)) => format!("docker service scale {name}={replicas}"),
            (Action::Scale(_), None) => format!("docker service scale {name}=REPLICAS"),
            (Action::Restart(_) | Action::Run(_), _) => {
                format!("docker service update --force {name}")
            }
            (Action::RollBack(_), _) => format!("docker service rollback {name}"),
            (Action::Drain(_), _) => format!("docker node update --availability drain {name}"),
            (Action::Activate(_), _) => format!("docker node update --availability active {name}"),
            (Action::BackUp(Some(_)), _) => format!("swarm volume backup {name}"),
            (Action::BackUp(None), _) => "swarm volume backup".to_owned(),
            (Action::Return { number, .. }, _) => format!("swarm rollback -p {name} {number}"),
        }
    }

    /// Returns the daemon's warnings.
    pub(crate) async fn carry_out(&self, endpoint: &Endpoint) -> Result<Vec<String>, ActionError> {
        let mut client = Client::connect(endpoint).await?;
        let (kind, id, parameters) = match &self.action {
            // The leader carries these two out, and the pages show their progress.
            Action::Return { stack, number, last } => {
                return Ok(begin_rollback(&mut client, stack, *number, *last, false)
                    .await?
                    .warnings);
            }
            Action::BackUp(service) => {
                let subject = service.as_ref().map_or_default(|_| self.name.clone());
                let kind = run::Kind::BackUp.into();
                let request = json!(StartRequest { kind, subject, ..StartRequest::default() });
                client.post::<Value>("/swarm/repository/runs", Some(&request)).await?;
                return Ok(Vec::new());
            }
            Action::Scale(id) | Action::Restart(id) | Action::Run(id) => ("services", &id.0, ""),
            Action::RollBack(id) => ("services", &id.0, "&rollback=previous"),
            Action::Drain(id) | Action::Activate(id) => ("nodes", &id.0, ""),
        };
        let path = format!("/{kind}/{}", encoded(id));
        let stored: Stored = client.get(&path).await?;
        let update = format!("{path}/update?version={}{parameters}", stored.version.index);
        let updated: Option<Updated> = client.post(&update, Some(&self.new_spec(stored)?)).await?;
        Ok(updated.and_then(|it| it.warnings).unwrap_or_default())
    }

    fn new_spec(
        &self,
        Stored { mut spec, previous_spec, rollback, .. }: Stored,
    ) -> Result<Value, ActionError> {
        let previous_spec = rollback.map_or(previous_spec, |rollback| rollback["Spec"].clone());
        let forced = spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
        let (field, value) = match self.action {
            Action::Scale(_) => {
                ("/Mode/Replicated/Replicas", json!(self.replicas.ok_or(ActionError::Replicas)?))
            }
            Action::Restart(_) | Action::Run(_) => {
                ("/TaskTemplate/ForceUpdate", json!(forced.wrapping_add(1)))
            }
            // A second rollback would undo the first.
            Action::RollBack(_) if previous_spec != self.previous_spec => {
                return Err(ActionError::Changed);
            }
            Action::RollBack(_) | Action::BackUp(_) | Action::Return { .. } => return Ok(spec),
            Action::Drain(_) => ("/Availability", json!("drain")),
            Action::Activate(_) => ("/Availability", json!("active")),
        };
        *spec.pointer_mut(field).ok_or(ActionError::Missing(field))? = value;
        Ok(spec)
    }
}
