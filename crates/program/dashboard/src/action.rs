//! The changes that the pages offer. Each sends the same requests as its `docker` command.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use swarm_client::objects::{NodeId, ServiceId, Version};
use swarm_client::{Client, Endpoint};
use swarm_http::percent::encoded;
use swarm_status::{Lists, quoted};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Action {
    Scale(ServiceId),
    Restart(ServiceId),
    RollBack(ServiceId),
    Drain(NodeId),
    Activate(NodeId),
}

/// An action as the user is asked about it.
#[derive(Clone)]
pub(crate) struct Proposal {
    pub(crate) action: Action,
    /// What a command calls the service or node.
    pub(crate) name: String,
    /// For `Scale`: the number in the dialog, if it is one.
    pub(crate) replicas: Option<usize>,
    /// For `RollBack`: the version that the user has agreed to.
    pub(crate) previous_spec: Value,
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
            Action::Scale(id) | Action::Restart(id) | Action::RollBack(id) => {
                let service = lists.services.iter().find(|it| it.id == *id)?;
                Some(Self {
                    action,
                    name: service.spec.name.clone(),
                    replicas: service.spec.mode.replicated.as_ref().map(|mode| mode.replicas),
                    previous_spec: service.rollback_spec().map(|it| it.json()).unwrap_or_default(),
                })
            }
            Action::Drain(id) | Action::Activate(id) => {
                // A node chooses its own host name.
                let name = lists.nodes.iter().find(|it| it.id == *id)?.name();
                let is_unique =
                    lists.nodes.iter().filter(|it| it.name() == name || it.id.0 == name).count()
                        == 1;
                let is_plain = quoted(name) == name && !name.starts_with('-');
                let name = if is_unique && is_plain { name } else { &id.0 }.to_owned();
                Some(Self { action, name, replicas: None, previous_spec: Value::Null })
            }
        }
    }

    pub(crate) fn command(&self) -> String {
        let name = quoted(&self.name);
        match (&self.action, self.replicas) {
            (Action::Scale(_), Some(replicas)) => format!("docker service scale {name}={replicas}"),
            (Action::Scale(_), None) => format!("docker service scale {name}=REPLICAS"),
            (Action::Restart(_), _) => format!("docker service update --force {name}"),
            (Action::RollBack(_), _) => format!("docker service rollback {name}"),
            (Action::Drain(_), _) => format!("docker node update --availability drain {name}"),
            (Action::Activate(_), _) => format!("docker node update --availability active {name}"),
        }
    }

    /// Returns the daemon's warnings.
    pub(crate) async fn carry_out(&self, endpoint: &Endpoint) -> Result<Vec<String>, ActionError> {
        let (kind, id, parameters) = match &self.action {
            Action::Scale(id) | Action::Restart(id) => ("services", &id.0, ""),
            Action::RollBack(id) => ("services", &id.0, "&rollback=previous"),
            Action::Drain(id) | Action::Activate(id) => ("nodes", &id.0, ""),
        };
        let path = format!("/{kind}/{}", encoded(id));
        let mut client = Client::connect(endpoint).await?;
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
            Action::Restart(_) => ("/TaskTemplate/ForceUpdate", json!(forced.wrapping_add(1))),
            // A second rollback would undo the first.
            Action::RollBack(_) if previous_spec != self.previous_spec => {
                return Err(ActionError::Changed);
            }
            Action::RollBack(_) => return Ok(spec),
            Action::Drain(_) => ("/Availability", json!("drain")),
            Action::Activate(_) => ("/Availability", json!("active")),
        };
        *spec.pointer_mut(field).ok_or(ActionError::Missing(field))? = value;
        Ok(spec)
    }
}
