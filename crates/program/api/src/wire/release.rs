//! Requests for releases, which Docker's API lacks. The answers are the leader's records.

use bollard_stubs::models::NetworkCreateRequest;
use swarm_proto::releases::DataGroup;

use super::{ConfigSpec, SecretSpec, ServiceSpec, keep};

wire! {
    /// What a deployment and a rollback have in common.
    struct ReleaseOptions {
        "ID" "keep" id: String,
        "User" "keep" user: String,
        "TimeoutMs" "keep" timeout_ms: u64,
        "DryRun" "keep" is_dry_run: bool,
        "LastNumber" "keep" last_number: Option<u64>,
    }
    struct DeploymentRequest {
        "Options" "keep" options: ReleaseOptions,
        "GitCommit" "keep" git_commit: String,
        "Services" "keep" services: Vec<ReleaseService>,
        "Networks" "keep" networks: Vec<NetworkCreateRequest>,
        "Secrets" "keep" secrets: Vec<SecretSpec>,
        "Configs" "keep" configs: Vec<ConfigSpec>,
        "DataGroups" "keep" data_groups: Vec<DataGroup>,
        "Remove" "keep" removals: Vec<String>,
    }
    struct ReleaseService {
        "Spec" "keep" spec: ServiceSpec,
        "After" "keep" after: Vec<String>,
        "AfterStart" "keep" after_start: Vec<String>,
        "Build" "keep" build: String,
        "Pull" "keep" pull: Pull,
        "RegistryAuth" "keep" registry_auth: String,
    }
    struct RollbackRequest { "Options" "keep" options: ReleaseOptions, "Number" "keep" number: u64, }
}

/// When a registry is asked what the name of an image stands for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Pull {
    Always,
    /// Only if the service has had no image of that name, and no manager has a build of it.
    #[default]
    Missing,
    Never,
}
