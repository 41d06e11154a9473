//! Compiles the `.proto` files with protox, so that no `protoc` is needed on a fresh machine.

use std::error::Error;

const FILES: &[&str] = &[
    "swarmkit/types.proto",
    "swarmkit/specs.proto",
    "swarmkit/objects.proto",
    "swarmkit/control.proto",
    "swarmkit/dispatcher.proto",
    "swarmkit/ca.proto",
    "swarmkit/raft.proto",
    "swarmkit/logbroker.proto",
    "swarmkit/resource.proto",
    "swarmkit/health.proto",
    "swarmkit/snapshot.proto",
    "swarmkit/watch.proto",
    "swarm/absences.proto",
    "swarm/alerts.proto",
    "swarm/copies.proto",
    "swarm/endpoints.proto",
    "swarm/history.proto",
    "swarm/images.proto",
    "swarm/liveness.proto",
    "swarm/load.proto",
    "swarm/proxy.proto",
    "swarm/releases.proto",
    "swarm/reports.proto",
    "swarm/repository.proto",
    "swarm/resources.proto",
    "swarm/standby.proto",
    "swarm/tunnels.proto",
    "swarm/users.proto",
];

const AS_JSON: &str = r#"#[derive(serde::Serialize, serde::Deserialize)] #[serde(default, rename_all = "PascalCase")]"#;

/// The messages of `reports.proto` that the Docker API shows.
const OBSERVATIONS: &[&str] = &[
    "Observations",
    "ObservedBackup",
    "ObservedNode",
    "NodeReport",
    "SilentPeer",
    "ReadableLink",
    "Port",
    "DeadPort",
    "MismatchedVolume",
    "Volume",
    "Usage",
    "SlotVolumes",
    "ReceiverFault",
    "ObservedRoute",
    "RouteTraffic",
    "SiteTrouble",
    "TaskOutcomes",
    "Outcomes",
    "NameServerFault",
    "NameServer",
    "NarrowLink",
    "OutdatedCopy",
    "ReturnedCopy",
    "ObservedRepository",
    "ObservedStandby",
];

/// The messages of `copies.proto` that the Docker API shows or takes, or that a backup holds.
const COPIES: &[&str] = &[
    "Listing",
    "SlotCopies",
    "Sharer",
    "Copy",
    "UseRequest",
    "UseResponse",
    "RemoveRequest",
    "TrialRequest",
    "Trial",
    "Manifest",
];

/// The messages of `releases.proto` that the Docker API shows or takes.
const RELEASES: [&str; 7] =
    ["Release", "NetworkChange", "Step", "TaskFailure", "DataGroup", "DataUser", "DataPlacement"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let builder = OBSERVATIONS.iter().fold(tonic_prost_build::configure(), |builder, name| {
        builder.type_attribute(format!(".swarm.reports.v1.{name}"), AS_JSON)
    });
    let builder = RELEASES.iter().fold(builder, |builder, name| {
        builder.message_attribute(format!("swarm.releases.v1.{name}"), AS_JSON)
    });
    let builder = COPIES.iter().fold(builder, |builder, name| {
        builder.message_attribute(format!(".swarm.copies.v1.{name}"), AS_JSON)
    });
    builder
        .message_attribute(".swarm.history.v1", AS_JSON)
        .message_attribute(".swarm.repository.v1", AS_JSON)
        .message_attribute(".swarm.resources.v1", AS_JSON)
        .field_attribute(
            ".swarm.resources.v1.Strain.resource",
            r#"#[serde(with = "crate::release_json::strain_resource")]"#,
        )
        .field_attribute(
            ".swarm.resources.v1.Strain.condition",
            r#"#[serde(with = "crate::release_json::strain_condition")]"#,
        )
        .field_attribute(
            ".swarm.resources.v1.User.kind",
            r#"#[serde(with = "crate::release_json::user_kind")]"#,
        )
        .field_attribute(
            ".swarm.repository.v1.Run.kind",
            r#"#[serde(with = "crate::release_json::run_kind")]"#,
        )
        .field_attribute(
            ".swarm.repository.v1.StartRequest.kind",
            r#"#[serde(with = "crate::release_json::run_kind")]"#,
        )
        .field_attribute(
            ".swarm.repository.v1.Run.state",
            r#"#[serde(with = "crate::release_json::run_state")]"#,
        )
        .message_attribute(".docker.swarmkit.v1.VolumeSize", AS_JSON)
        .message_attribute(".swarm.standby.v1.Failover", AS_JSON)
        .field_attribute(
            ".swarm.copies.v1.Copy.kind",
            r#"#[serde(with = "crate::release_json::copy_kind")]"#,
        )
        .field_attribute(".swarm.reports.v1.NodeReport.marked_volumes", "#[serde(skip)]")
        .field_attribute(".swarm.reports.v1.NodeReport.trial_volumes", "#[serde(skip)]")
        .boxed(".swarm.tunnels.v1.Offer.errand")
        .field_attribute(
            ".swarm.releases.v1.Release.state",
            r#"#[serde(with = "crate::release_json::release_state")]"#,
        )
        .field_attribute(
            ".swarm.releases.v1.Step.state",
            r#"#[serde(with = "crate::release_json::step_state")]"#,
        )
        // The tasks of a service share one specification: copies would take most of a manager's memory.
        .extern_path(
            ".docker.swarmkit.v1.SharedTaskSpec",
            "crate::shared::SharedMessage<crate::v1::TaskSpec>",
        )
        // So do the tasks on a network, which would each hold 2 KB of it.
        .extern_path(
            ".docker.swarmkit.v1.SharedNetwork",
            "crate::shared::SharedMessage<crate::v1::Network>",
        )
        // There are many tasks, and few have these fields.
        .boxed(".docker.swarmkit.v1.Task.annotations")
        .boxed(".docker.swarmkit.v1.Task.log_driver")
        .boxed(".docker.swarmkit.v1.Task.moved")
        .boxed(".docker.swarmkit.v1.Task.move_failures")
        .boxed(".docker.swarmkit.v1.Task.restart_backoff")
        .boxed(".docker.swarmkit.v1.Task.next_image")
        .boxed(".docker.swarmkit.v1.Task.local_volumes")
        .boxed(".docker.swarmkit.v1.TaskStatus.local_volumes")
        .boxed(".docker.swarmkit.v1.TaskStatus.reason")
        .boxed(".docker.swarmkit.v1.TaskStatus.image")
        .boxed(".docker.swarmkit.v1.TaskStatus.fetched_image")
        .boxed(".docker.swarmkit.v1.NodeDescription.data_path")
        .boxed(".docker.swarmkit.v1.NodeDescription.task_policy")
        .boxed(".docker.swarmkit.v1.NodeDescription.volume_census")
        .boxed(".docker.swarmkit.v1.NodeDescription.disk")
        .boxed(".docker.swarmkit.v1.Service.scale_status")
        .boxed(".docker.swarmkit.v1.Service.first_node")
        .boxed(".docker.swarmkit.v1.ContainerSpec.image_lookup")
        .boxed(".swarm.tunnels.v1.Chunk.peer")
        .bytes(".swarm.tunnels.v1.Chunk.data")
        .type_attribute(".swarm.users.v1.AuditEntry", AS_JSON)
        // This runs before tonic's own `async_trait`, and leaves that nothing to do.
        .trait_attribute(".", "#[swarm_base::boxed]")
        .codec_path("crate::codec::LeanCodec")
        .compile_fds(descriptors)?;
    Ok(())
}
