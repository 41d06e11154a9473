//! Operations on a task's container while an earlier, cancelled operation is still running. Needs root, as the engine
//! does.

use std::io::Cursor;

use futures::FutureExt as _;
use swarm_engine::EngineConfig;
use swarm_image::{ImportOptions, Reference};
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, ContainerSpec, TaskSpec};
use swarm_registry::RegistryConfig;

use super::*;

/// An empty tar archive.
const EMPTY_TAR: [u8; 1024] = [0; 1024];

fn task() -> Task {
    let command = vec!["/never-run".to_owned()];
    let container =
        ContainerSpec { image: "empty:test".to_owned(), command, ..ContainerSpec::default() };
    let spec = TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
    let service_annotations =
        Some(Annotations { name: "web".to_owned(), ..Annotations::default() });
    Task {
        id: "task".to_owned(),
        slot: 1,
        service_annotations,
        spec: Some(spec.into()),
        ..Task::default()
    }
}

async fn controller(directory: &std::path::Path) -> ContainerController {
    let config =
        EngineConfig::new(directory.join("data"), directory.join("exec"), "/bin/false".into());
    let engine = Engine::open(config, None).await.expect("open");
    let name = Some(Reference::parse("empty:test").expect("reference"));
    let options = ImportOptions { name, ..Default::default() };
    engine.images().import(Cursor::new(EMPTY_TAR), options).await.expect("import");
    let images =
        TaskImages::new(&engine, RegistryConfig::default(), Default::default(), Default::default());
    let machine = Machine {
        hostname: "node1".to_owned(),
        os: "linux".to_owned(),
        architecture: "x86_64".to_owned(),
    };
    let volumes = NodeVolumes::open(&engine.config().data_root.join("csi"), Default::default());
    let overlays =
        MixedOverlays::new(engine.networks().overlays().clone(), directory.join("gossip.json"));
    ContainerController::new(engine, overlays, images, task(), &machine, Arc::default(), volumes)
}

fn cancel<T>(work: impl Future<Output = Result<T, ControllerError>>) {
    if let Some(result) = work.now_or_never() {
        result.expect("prepare");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_operation_does_not_disturb_the_next_one() {
    if !swarm_testkit::require_root() {
        return;
    }
    let directory = tempfile::tempdir().expect("temporary directory");
    let controller = controller(directory.path()).await;
    for _ in 0..20 {
        cancel(controller.prepare());
        assert_eq!(
            controller.prepare().await.expect("the cancelled call's container is accepted"),
            Progress::Done
        );

        controller.remove().await.expect("remove");
        cancel(controller.prepare());
        controller.remove().await.expect("remove");
        assert!(controller.inspect().await.is_none(), "cancelled calls leave no container");
    }
}
