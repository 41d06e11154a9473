//! Makes a [`Call`] on a plugin. A plugin without the capability for it is not called: its volumes exist already under
//! their names, or need no attaching.

use swarm_proto::v1::{Volume, VolumeInfo, VolumeSpec};

use super::{Answer, Call};
use crate::convert::{self, SecretTexts};
use crate::discovery::Location;
use crate::error::Error;
use crate::plugin::{Plugin, QUESTION_TIMEOUT, WORK_TIMEOUT, call, unless_gone};
use crate::spec::{
    Capabilities, ControllerCapability, ControllerPublishVolumeRequest,
    ControllerUnpublishVolumeRequest, DeleteVolumeRequest, Empty, PluginCapability,
};

/// A plugin's controller service.
pub(super) struct Client {
    plugin: Plugin,
    has_topologies: bool,
    creates: bool,
    pub(super) attaches: bool,
}

impl Client {
    pub(super) async fn connect(location: Location) -> Result<Self, Error> {
        let plugin = Plugin::connect(location).await?;
        let mut identity = plugin.identity();
        let mut controller = plugin.controller();
        let services = call("GetPluginCapabilities", QUESTION_TIMEOUT, Empty {}, |it| {
            identity.get_plugin_capabilities(it)
        })
        .await?;
        let methods = if services.has(PluginCapability::ControllerService) {
            call("ControllerGetCapabilities", QUESTION_TIMEOUT, Empty {}, |it| {
                controller.controller_get_capabilities(it)
            })
            .await?
        } else {
            Capabilities::default()
        };
        Ok(Self {
            plugin,
            has_topologies: services.has(PluginCapability::VolumeAccessibilityConstraints),
            creates: methods.has(ControllerCapability::CreateDeleteVolume),
            attaches: methods.has(ControllerCapability::PublishUnpublishVolume),
        })
    }

    /// Makes a call for a volume as [`super::claim`] returned it.
    pub(super) async fn perform(
        &self,
        wanted: &Call,
        volume: Volume,
        secrets: SecretTexts,
    ) -> Result<Answer, Error> {
        let spec = volume.spec.unwrap_or_default();
        let VolumeInfo { volume_id, volume_context, .. } = volume.volume_info.unwrap_or_default();
        let csi_node_id = |node_id: &str| {
            let status = volume.publish_status.iter().find(|status| status.node_id == node_id);
            status.map(|status| status.csi_node_id.clone()).filter(|id| !id.is_empty())
        };
        let mut controller = self.plugin.controller();
        match wanted {
            Call::Create | Call::Discard => self.create(&spec, secrets).await.map(Answer::Created),
            Call::Delete if !self.creates => Ok(Answer::Done),
            Call::Delete => {
                let request = DeleteVolumeRequest { volume_id, secrets };
                unless_gone(
                    call("DeleteVolume", WORK_TIMEOUT, request, |it| controller.delete_volume(it))
                        .await,
                )?;
                Ok(Answer::Done)
            }
            Call::Attach(node_id) => {
                let Some(node_id) = csi_node_id(node_id) else {
                    return Ok(Answer::Attached(Default::default()));
                };
                let request = ControllerPublishVolumeRequest {
                    volume_id,
                    node_id,
                    volume_capability: Some(convert::capability(spec.access_mode.as_ref())),
                    secrets,
                    volume_context,
                };
                let answer = call("ControllerPublishVolume", WORK_TIMEOUT, request, |it| {
                    controller.controller_publish_volume(it)
                })
                .await?;
                Ok(Answer::Attached(answer.publish_context))
            }
            Call::Detach(node_id) => {
                let Some(node_id) = csi_node_id(node_id) else { return Ok(Answer::Done) };
                let request = ControllerUnpublishVolumeRequest { volume_id, node_id, secrets };
                // NOT_FOUND is a failure here: by it, a plugin says that the volume may still be attached.
                call("ControllerUnpublishVolume", WORK_TIMEOUT, request, |it| {
                    controller.controller_unpublish_volume(it)
                })
                .await?;
                Ok(Answer::Done)
            }
        }
    }

    async fn create(&self, spec: &VolumeSpec, secrets: SecretTexts) -> Result<VolumeInfo, Error> {
        let request = convert::create_request(spec, secrets);
        if request.accessibility_requirements.is_some() && !self.has_topologies {
            return Err(Error::NoTopologies(self.plugin.location.name.clone()));
        }
        if !self.creates {
            let volume_id = request.name;
            let volume_context = request.parameters;
            return Ok(VolumeInfo { volume_id, volume_context, ..VolumeInfo::default() });
        }
        let mut controller = self.plugin.controller();
        let created =
            call("CreateVolume", WORK_TIMEOUT, request, |it| controller.create_volume(it))
                .await?
                .volume;
        let created = created.filter(|volume| !volume.volume_id.is_empty());
        created.map(convert::volume_info).ok_or(Error::NoId("CreateVolume"))
    }
}
