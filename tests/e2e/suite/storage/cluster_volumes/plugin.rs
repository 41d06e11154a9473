//! A CSI plugin for tests. It runs in the test's process, and mounts directories of a [`Storage`] on its host.
//!
//! The plugin `disk` creates, attaches and stages volumes, and each node is a zone of its own. Any other plugin has no
//! controller, and only publishes directories that exist.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use swarm_csi::spec::capabilities::{Capability, capability};
use swarm_csi::spec::controller_server::{Controller, ControllerServer};
use swarm_csi::spec::identity_server::{Identity, IdentityServer};
use swarm_csi::spec::node_server::{Node, NodeServer};
use swarm_csi::spec::volume_capability::AccessType;
use swarm_csi::spec::volume_capability::access_mode::Mode;
use swarm_csi::spec::*;
use swarm_testkit::{Host, Output};
use tokio::runtime::{Builder, Runtime};
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status};

use super::storage::{self, Storage, require};

type Answer<T> = Result<Response<T>, Status>;

/// A running plugin. Dropping it ends it as a crash does: its socket stays.
pub(super) struct Plugin {
    _runtime: Runtime,
}

#[derive(Clone)]
struct Service {
    storage: Storage,
    node: String,
    is_disk: bool,
    /// Whether the daemon runs the plugin, which then makes its own directories.
    is_managed: bool,
    /// The arguments of `nsenter` for the plugin's mounts.
    host: Vec<OsString>,
}

/// The path for a plugin's socket on a host, where no file is.
pub(super) fn socket(host: &Host, name: &str) -> PathBuf {
    let directory = host.directory().join("plugins");
    std::fs::create_dir_all(&directory).expect("the plugin directory");
    let socket = directory.join(format!("{name}.sock"));
    let _ = std::fs::remove_file(&socket);
    socket
}

impl Plugin {
    pub(super) fn start(storage: &Storage, host: &Host, name: &str) -> Self {
        let service = Service {
            storage: storage.clone(),
            node: host.name().to_owned(),
            is_disk: name == "disk",
            is_managed: false,
            host: host.command("env").get_args().map(ToOwned::to_owned).collect(),
        };
        Self::serve(service, &socket(host, name))
    }

    /// Answers as `disk` for the managed plugin with this process, in whose mounts it works.
    pub(super) fn start_managed(storage: &Storage, host: &Host, pid: &str) -> Self {
        let service = Service {
            storage: storage.clone(),
            node: host.name().to_owned(),
            is_disk: true,
            is_managed: true,
            host: ["--mount", "--target", pid, "--"].map(Into::into).into(),
        };
        Self::serve(service, Path::new(&format!("/proc/{pid}/root/run/docker/plugins/csi.sock")))
    }

    fn serve(service: Service, socket: &Path) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener = runtime.block_on(async { tokio::net::UnixListener::bind(socket) });
        let server = tonic::transport::Server::builder()
            .add_service(IdentityServer::new(service.clone()))
            .add_optional_service(service.is_disk.then(|| ControllerServer::new(service.clone())))
            .add_service(NodeServer::new(service));
        runtime.spawn(
            server.serve_with_incoming(UnixListenerStream::new(listener.expect("a socket"))),
        );
        Self { _runtime: runtime }
    }
}

impl Service {
    fn run_on_node(&self, command: &[&str]) -> Result<(), &'static str> {
        let output = Output::of(Command::new("nsenter").args(&self.host).args(command));
        require(output.success(), "the path is not usable")
    }

    fn capabilities(&self, of_disk: &[i32]) -> Response<Capabilities> {
        let capability =
            |number: &i32| Capability { kind: Some(capability::Kind { r#type: *number }) };
        let capabilities = of_disk.iter().filter(|_| self.is_disk).map(capability).collect();
        Response::new(Capabilities { capabilities })
    }
}

#[tonic::async_trait]
impl Identity for Service {
    async fn get_plugin_capabilities(&self, _: Request<Empty>) -> Answer<Capabilities> {
        use PluginCapability::{ControllerService, VolumeAccessibilityConstraints};
        Ok(self.capabilities(&[ControllerService.into(), VolumeAccessibilityConstraints.into()]))
    }

    async fn probe(&self, _: Request<Empty>) -> Answer<ProbeResponse> {
        Ok(Response::new(ProbeResponse::default()))
    }
}

#[tonic::async_trait]
impl Controller for Service {
    async fn controller_get_capabilities(&self, _: Request<Empty>) -> Answer<Capabilities> {
        use ControllerCapability::{CreateDeleteVolume, PublishUnpublishVolume};
        Ok(self.capabilities(&[CreateDeleteVolume.into(), PublishUnpublishVolume.into()]))
    }

    async fn create_volume(
        &self,
        request: Request<CreateVolumeRequest>,
    ) -> Answer<CreateVolumeResponse> {
        let request = request.into_inner();
        self.storage.enter("CreateVolume", &request.name, &self.node).await?;
        std::fs::create_dir_all(self.storage.data(&request.name))?;
        self.storage.state().volumes.entry(request.name.clone()).or_default();
        self.storage.change(&request.name, |volume| {
            require(request.capacity_range != Some(Default::default()), "an empty capacity")?;
            let topology = &request.accessibility_requirements;
            require(*topology != Some(Default::default()), "an empty topology")?;
            let capability = request.volume_capabilities.first().ok_or("no capability")?;
            let mode = capability.access_mode.ok_or("no access mode")?.mode();
            volume.is_single_node = mode <= Mode::SingleNodeReaderOnly;
            volume.secrets = request.secrets;
            Ok(())
        })?;
        let volume = Volume {
            capacity_bytes: request.capacity_range.map_or(0, |range| range.required_bytes),
            volume_id: request.name,
            volume_context: request.parameters,
            accessible_topology: request.accessibility_requirements.unwrap_or_default().requisite,
        };
        Ok(Response::new(CreateVolumeResponse { volume: Some(volume) }))
    }

    async fn delete_volume(&self, request: Request<DeleteVolumeRequest>) -> Answer<Empty> {
        let DeleteVolumeRequest { volume_id, secrets } = request.into_inner();
        self.storage.enter("DeleteVolume", &volume_id, &self.node).await?;
        if self.storage.state().volumes.contains_key(&volume_id) {
            self.storage.change(&volume_id, |volume| {
                require(volume.secrets == secrets, "wrong secrets")?;
                require(volume.attached.is_empty(), "deleted while attached")
            })?;
        }
        self.storage.state().volumes.remove(&volume_id);
        Ok(Response::new(Empty {}))
    }

    async fn controller_publish_volume(
        &self,
        request: Request<ControllerPublishVolumeRequest>,
    ) -> Answer<ControllerPublishVolumeResponse> {
        let request = request.into_inner();
        self.storage.enter("ControllerPublishVolume", &request.volume_id, &self.node).await?;
        match self.storage.state().volumes.get(&request.volume_id) {
            None => return Err(Status::not_found("no such volume")),
            Some(volume) if volume.attached.contains_key(storage::STRANGER) => {
                return Err(Status::failed_precondition("volume is attached"));
            }
            Some(_) => {}
        }
        let device = self.storage.change(&request.volume_id, |volume| {
            let node = request.node_id.strip_prefix("csi-").ok_or("not the plugin's node ID")?;
            require(volume.secrets == request.secrets, "wrong secrets")?;
            let is_elsewhere = volume.attached.keys().any(|other| other != node);
            require(!(volume.is_single_node && is_elsewhere), "attached twice")?;
            volume.attachments += 1;
            let device = format!("sd{}", volume.attachments);
            Ok(volume.attached.entry(node.to_owned()).or_insert(device).clone())
        })?;
        let publish_context = [("device".to_owned(), device)].into();
        Ok(Response::new(ControllerPublishVolumeResponse { publish_context }))
    }

    async fn validate_volume_capabilities(
        &self,
        request: Request<ValidateVolumeCapabilitiesRequest>,
    ) -> Answer<Empty> {
        let exists = self.storage.state().volumes.contains_key(&request.get_ref().volume_id);
        exists.then(|| Response::new(Empty {})).ok_or_else(|| Status::not_found("no such volume"))
    }

    async fn controller_unpublish_volume(
        &self,
        request: Request<ControllerUnpublishVolumeRequest>,
    ) -> Answer<Empty> {
        let request = request.into_inner();
        self.storage.enter("ControllerUnpublishVolume", &request.volume_id, &self.node).await?;
        let lost = self.storage.state().lost.clone();
        self.storage.change(&request.volume_id, |volume| {
            let node = request.node_id.strip_prefix("csi-").ok_or("not the plugin's node ID")?;
            require(volume.secrets == request.secrets, "wrong secrets")?;
            require(
                !volume.staged.contains_key(node) || lost.contains(node),
                "detached while staged",
            )?;
            volume.attached.remove(node);
            Ok(Response::new(Empty {}))
        })
    }
}

#[tonic::async_trait]
impl Node for Service {
    async fn node_get_capabilities(&self, _: Request<Empty>) -> Answer<Capabilities> {
        Ok(self.capabilities(&[NodeCapability::StageUnstageVolume.into()]))
    }

    async fn node_get_info(&self, _: Request<Empty>) -> Answer<NodeGetInfoResponse> {
        let zone = Topology { segments: [("zone".to_owned(), self.node.clone())].into() };
        Ok(Response::new(NodeGetInfoResponse {
            node_id: format!("csi-{}", self.node),
            max_volumes_per_node: 16,
            accessible_topology: self.is_disk.then_some(zone),
        }))
    }

    async fn node_stage_volume(&self, request: Request<NodeStageVolumeRequest>) -> Answer<Empty> {
        let request = request.into_inner();
        self.storage.enter("NodeStageVolume", &request.volume_id, &self.node).await?;
        self.storage.change(&request.volume_id, |volume| {
            require(self.is_disk, "staged without the capability")?;
            require(volume.secrets == request.secrets, "wrong secrets")?;
            let staging = Path::new(&request.staging_target_path);
            let is_usable = if self.is_managed {
                staging.starts_with("/data/staged")
            } else {
                staging.is_dir()
            };
            require(is_usable, "no staging directory")?;
            let device = volume.attached.get(&self.node).ok_or("staged while detached")?;
            require(request.publish_context.get("device") == Some(device), "wrong device")?;
            let wanted = (device.clone(), request.staging_target_path);
            let staged = volume.staged.entry(self.node.clone()).or_insert(wanted.clone());
            require(*staged == wanted, "staged twice")?;
            Ok(Response::new(Empty {}))
        })
    }

    async fn node_unstage_volume(&self, request: Request<VolumePath>) -> Answer<Empty> {
        let VolumePath { volume_id, path } = request.into_inner();
        self.storage.enter("NodeUnstageVolume", &volume_id, &self.node).await?;
        self.storage.change(&volume_id, |volume| {
            require(!volume.published.contains_key(&self.node), "unstaged while published")?;
            require(volume.staged.remove(&self.node).is_none_or(|it| it.1 == path), "wrong path")?;
            Ok(Response::new(Empty {}))
        })
    }

    async fn node_publish_volume(
        &self,
        request: Request<NodePublishVolumeRequest>,
    ) -> Answer<Empty> {
        let request = request.into_inner();
        let id = &request.volume_id;
        let target = request.target_path.as_str();
        self.storage.enter("NodePublishVolume", id, &self.node).await?;
        let data = self.storage.data(id);
        if !self.is_disk && data.is_dir() {
            let found = storage::Volume { is_single_node: true, ..Default::default() };
            self.storage.state().volumes.entry(id.clone()).or_insert(found);
        }
        self.storage.change(id, |volume| {
            let staged = volume.staged.get(&self.node).map_or("", |(_, path)| path);
            require(staged.is_empty() != self.is_disk, "published before it is staged")?;
            require(staged == request.staging_target_path, "wrong staging path")?;
            if let Some(path) = volume.published.get(&self.node) {
                return require(path == target, "published at two paths");
            }
            require(self.is_disk || volume.published.is_empty(), "published on two nodes")?;
            match request.volume_capability.as_ref().and_then(|it| it.access_type.as_ref()) {
                None => return Err("no access type"),
                // A number that is set aside for experiments, and has no driver.
                Some(AccessType::Block(_)) => {
                    self.run_on_node(&["mknod", target, "b", "60", "0"])?
                }
                Some(AccessType::Mount(_)) => {
                    self.run_on_node(&["mkdir", target])?;
                    self.run_on_node(&["mount", "--bind", &data.to_string_lossy(), target])?;
                }
            }
            volume.published.insert(self.node.clone(), target.to_owned());
            Ok(())
        })?;
        Ok(Response::new(Empty {}))
    }

    async fn node_unpublish_volume(&self, request: Request<VolumePath>) -> Answer<Empty> {
        let VolumePath { volume_id, path } = request.into_inner();
        self.storage.enter("NodeUnpublishVolume", &volume_id, &self.node).await?;
        self.storage.change(&volume_id, |volume| {
            if let Some(published) = volume.published.remove(&self.node) {
                require(published == path, "wrong path")?;
                if self.run_on_node(&["test", "-d", &path]).is_ok() {
                    self.run_on_node(&["umount", &path])?;
                }
                self.run_on_node(&["rm", "--dir", &path])?;
            }
            Ok(Response::new(Empty {}))
        })
    }
}
