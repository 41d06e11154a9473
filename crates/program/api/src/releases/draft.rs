//! A release before it goes to the leader.

use std::collections::HashMap;

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::releases::{
    DataNeeds, File, History, NetworkContent, Release, ServiceContent, Submission,
};
use swarm_proto::v1::container_spec::PullOptions;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{self, ContainerSpec, LocalImage};

use crate::convert::network_resource::network_spec;
use crate::convert::service::service_spec;
use crate::convert::stored::{config_spec, secret_spec};
use crate::error::ApiError;
use crate::wire;

/// What a stack has before a release.
pub(super) struct Present {
    pub(super) history: History,
    /// The services with the stack's label, by name.
    pub(super) services: HashMap<String, v1::ServiceSpec>,
}

#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) release: Release,
    pub(crate) services: Vec<DraftService>,
    pub(crate) networks: Vec<NetworkCreateRequest>,
    pub(crate) secrets: Vec<wire::SecretSpec>,
    pub(crate) configs: Vec<wire::ConfigSpec>,
    /// The versions of secrets and configs to which a rollback returns.
    pub(crate) files: Vec<File>,
    /// Who has made the release to which a rollback returns.
    pub(crate) earlier_user: Option<String>,
    pub(crate) data: DataNeeds,
}

#[derive(Default)]
pub(crate) struct DraftService {
    pub(crate) spec: wire::ServiceSpec,
    /// The parts of the specification that its JSON lacks.
    pub(crate) build: Option<LocalImage>,
    pub(crate) pull_options: Option<PullOptions>,
    pub(crate) after: Vec<String>,
    /// These four are as in `ServiceContent`.
    pub(crate) after_start: Vec<String>,
    pub(crate) is_left_alone: bool,
    pub(crate) is_pinned: bool,
    pub(crate) keeps_placement: bool,
    /// What the service has now.
    pub(crate) present: Option<v1::ServiceSpec>,
}

impl Draft {
    pub(super) fn into_submission(self) -> Result<Submission, ApiError> {
        let network = |it| NetworkContent { id: String::new(), spec: Some(network_spec(it)) };
        Ok(Submission {
            release: Some(self.release),
            services: self
                .services
                .into_iter()
                .map(DraftService::into_content)
                .collect::<Result<_, _>>()?,
            networks: self.networks.into_iter().map(network).collect(),
            secrets: self.secrets.iter().map(secret_spec).collect::<Result<_, _>>()?,
            configs: self.configs.iter().map(config_spec).collect::<Result<_, _>>()?,
            files: self.files,
            data: Some(self.data),
            ..Submission::default()
        })
    }
}

impl DraftService {
    fn into_content(self) -> Result<ServiceContent, ApiError> {
        let mut spec = service_spec(&self.spec)
            .map_err(|error| ApiError::new(error.class, format!("{}: {error}", self.spec.name)))?;
        if let Some(Runtime::Container(container)) = &mut spec.task.get_or_insert_default().runtime
        {
            container.local_image = self.build;
            container.pull_options = self.pull_options;
        }
        Ok(ServiceContent {
            spec: Some(spec),
            after: self.after,
            after_start: self.after_start,
            judged_spec: self.present,
            is_left_alone: self.is_left_alone,
            is_pinned: self.is_pinned,
            keeps_placement: self.keeps_placement,
            ..ServiceContent::default()
        })
    }
}

pub(crate) fn container(spec: &v1::ServiceSpec) -> Option<&ContainerSpec> {
    match spec.task.as_ref()?.runtime.as_ref()? {
        Runtime::Container(container) => Some(container),
        _ => None,
    }
}
