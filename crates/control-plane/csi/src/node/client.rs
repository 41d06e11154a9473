//! Mounts and unmounts a volume through a plugin's node service.
//!
//! A volume is published once per node, and containers get bind mounts of that path.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use swarm_proto::v1::VolumeAssignment;
use swarm_proto::v1::volume_access_mode::Sharing;

use super::records::create_directory;
use crate::convert::{SecretTexts, capability};
use crate::discovery::Location;
use crate::error::Error;
use crate::plugin::{Plugin, QUESTION_TIMEOUT, WORK_TIMEOUT, call, unless_gone};
use crate::spec::{
    Empty, NodeCapability, NodePublishVolumeRequest, NodeStageVolumeRequest, VolumePath,
};

/// Where Docker has plugins in containers stage and publish volumes.
const CONTAINED_ROOT: &str = "/data";
const STAGED: &str = "staged";
const PUBLISHED: &str = "published";

/// A plugin's node service.
pub(super) struct Client {
    plugin: Plugin,
    stages: bool,
    /// The parent of [`STAGED`] and [`PUBLISHED`], as the plugin sees it.
    root: PathBuf,
}

impl Client {
    /// `directory` is the node's directory for cluster volumes.
    pub(super) async fn connect(location: Location, directory: &Path) -> Result<Self, Error> {
        let root =
            if location.published_dir.is_some() { Path::new(CONTAINED_ROOT) } else { directory };
        let plugin = Plugin::connect(location).await?;
        let mut node = plugin.node();
        let methods = call("NodeGetCapabilities", QUESTION_TIMEOUT, Empty {}, |it| {
            node.node_get_capabilities(it)
        })
        .await?;
        let stages = methods.has(NodeCapability::StageUnstageVolume);
        Ok(Self { plugin, stages, root: root.to_owned() })
    }

    /// Returns the volume's path on the host.
    pub(super) async fn mount(
        &self,
        volume: &VolumeAssignment,
        secrets: SecretTexts,
    ) -> Result<PathBuf, Error> {
        let (staged, published) = self.paths(volume);
        if self.plugin.location.published_dir.is_none() {
            create_directory(&staged)?;
            create_directory(&self.root.join(PUBLISHED))?;
        }
        let mut node = self.plugin.node();
        let stage = NodeStageVolumeRequest {
            volume_id: volume.volume_id.clone(),
            publish_context: volume.publish_context.clone(),
            staging_target_path: if self.stages { text(&staged) } else { String::new() },
            volume_capability: Some(capability(volume.access_mode.as_ref())),
            secrets,
            volume_context: volume.volume_context.clone(),
        };
        if self.stages {
            call("NodeStageVolume", WORK_TIMEOUT, stage.clone(), |it| node.node_stage_volume(it))
                .await?;
        }
        let publish = NodePublishVolumeRequest {
            volume_id: stage.volume_id,
            publish_context: stage.publish_context,
            staging_target_path: stage.staging_target_path,
            target_path: text(&published),
            volume_capability: stage.volume_capability,
            readonly: volume
                .access_mode
                .as_ref()
                .is_some_and(|it| it.sharing() == Sharing::ReadOnly),
            secrets: stage.secrets,
            volume_context: stage.volume_context,
        };
        call("NodePublishVolume", WORK_TIMEOUT, publish, |it| node.node_publish_volume(it)).await?;
        let on_host = self.plugin.location.published_dir.as_ref();
        Ok(on_host.map_or(published, |directory| directory.join(&volume.id)))
    }

    pub(super) async fn unmount(&self, volume: &VolumeAssignment) -> Result<(), Error> {
        let (staged, published) = self.paths(volume);
        let at = |path: &Path| VolumePath { volume_id: volume.volume_id.clone(), path: text(path) };
        let mut node = self.plugin.node();
        unless_gone(
            call("NodeUnpublishVolume", WORK_TIMEOUT, at(&published), |it| {
                node.node_unpublish_volume(it)
            })
            .await,
        )?;
        self.remove_mount_point(&published)?;
        if self.stages {
            unless_gone(
                call("NodeUnstageVolume", WORK_TIMEOUT, at(&staged), |it| {
                    node.node_unstage_volume(it)
                })
                .await,
            )?;
        }
        self.remove_mount_point(&staged)
    }

    fn paths(&self, volume: &VolumeAssignment) -> (PathBuf, PathBuf) {
        (self.root.join(STAGED).join(&volume.id), self.root.join(PUBLISHED).join(&volume.id))
    }

    /// Removes an empty directory, and never its content. Fails only if something is still mounted there.
    fn remove_mount_point(&self, path: &Path) -> Result<(), Error> {
        if self.plugin.location.published_dir.is_some() {
            return Ok(());
        }
        match fs::remove_dir(path) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => {
                Err(Error::of_file(path, &error))
            }
            _ => Ok(()),
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}
