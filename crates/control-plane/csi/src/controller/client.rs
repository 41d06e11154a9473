//! Makes a [`Call`] on a plugin. A plugin without the capability for it is not called: its volumes exist already under
//! their names, or need no attaching.

use std::collections::HashMap;

use swarm_proto::v1::{Volume, VolumeInfo, VolumeSpec};

use super::{Answer, Call};
use crate::convert::{self, SecretTexts};
use crate::discovery::Location;
use crate::error::Error;
use crate::plugin::{Plugin, QUESTION_TIMEOUT, WORK_TIMEOUT, call, unless_gone};
use crate::spec::{
    Capabilities, ControllerCapability, ControllerPublishVolumeRequest,
    ControllerUnpublishVolumeRequest, DeleteVolumeRequest, Empty, PluginCapability,
    ValidateVolumeCapabilitiesRequest, VolumeCapability,
};

/// A plugin's controller service.
pub(super) struct Client {
    plugin: Plugin,
    has_topologies: bool,
    creates: bool,
    attaches: bool,
}

/// What the calls for an existing volume have in common.
struct Disk {
    id: String,
    context: HashMap<String, String>,
    capability: VolumeCapability,
    secrets: SecretTexts,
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

    /// Whether this call attaches or detaches a volume. A disk that is only forgotten needs no check.
    pub(super) fn attaches_for(&self, wanted: &Call) -> bool {
        self.attaches && (self.creates || *wanted != Call::Delete)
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
        let disk = Disk {
            id: volume_id,
            context: volume_context,
            capability: convert::capability(spec.access_mode.as_ref()),
            secrets,
        };
        let mut attachments = volume.publish_status.iter().filter(|it| !it.csi_node_id.is_empty());
        let csi_node_id = match wanted {
            Call::Attach(id) | Call::Detach(id) => attachments.find(|it| it.node_id == *id),
            Call::Create | Call::Discard | Call::Delete => attachments.next(),
        };
        match (wanted, csi_node_id.map(|status| status.csi_node_id.as_str())) {
            (Call::Create | Call::Discard, _) => {
                self.create(&spec, disk.secrets).await.map(Answer::Created)
            }
            (Call::Delete, witness) => self.delete(disk, witness).await.map(|()| Answer::Done),
            (Call::Attach(_), Some(node)) => self.attach(&disk, node).await.map(Answer::Attached),
            (Call::Attach(_), None) => Ok(Answer::Attached(HashMap::new())),
            (Call::Detach(_), Some(node)) => self.detach(&disk, node).await.map(|()| Answer::Done),
            (Call::Detach(_), None) => Ok(Answer::Done),
        }
    }

    async fn attach(&self, disk: &Disk, node_id: &str) -> Result<HashMap<String, String>, Error> {
        let request = ControllerPublishVolumeRequest {
            volume_id: disk.id.clone(),
            node_id: node_id.to_owned(),
            volume_capability: Some(disk.capability.clone()),
            secrets: disk.secrets.clone(),
            volume_context: disk.context.clone(),
        };
        let mut controller = self.plugin.controller();
        let answer = call("ControllerPublishVolume", WORK_TIMEOUT, request, |it| {
            controller.controller_publish_volume(it)
        });
        Ok(answer.await?.publish_context)
    }

    /// NOT_FOUND is a failure here: by it, a plugin says that the volume may still be attached.
    async fn detach(&self, disk: &Disk, node_id: &str) -> Result<(), Error> {
        let request = ControllerUnpublishVolumeRequest {
            volume_id: disk.id.clone(),
            node_id: node_id.to_owned(),
            secrets: disk.secrets.clone(),
        };
        let mut controller = self.plugin.controller();
        let answer = call("ControllerUnpublishVolume", WORK_TIMEOUT, request, |it| {
            controller.controller_unpublish_volume(it)
        });
        answer.await.map(drop)
    }

    async fn delete(&self, disk: Disk, witness: Option<&str>) -> Result<(), Error> {
        if let Some(node_id) = witness {
            match self.attach(&disk, node_id).await {
                Ok(_) => self.detach(&disk, node_id).await?,
                // The plugin answers like this also if it does not know the node.
                Err(error) if error.is_not_found() && !self.exists(&disk).await? => return Ok(()),
                Err(error) => return Err(error.before_deletion()),
            }
        }
        if !self.creates {
            return Ok(());
        }
        let request = DeleteVolumeRequest { volume_id: disk.id, secrets: disk.secrets };
        let mut controller = self.plugin.controller();
        let answer = call("DeleteVolume", WORK_TIMEOUT, request, |it| controller.delete_volume(it));
        unless_gone(answer.await)
    }

    /// Any refusal counts as a no, since Hetzner's plugin reports a missing disk as an internal error.
    async fn exists(&self, disk: &Disk) -> Result<bool, Error> {
        let request = ValidateVolumeCapabilitiesRequest {
            volume_id: disk.id.clone(),
            volume_context: disk.context.clone(),
            volume_capabilities: vec![disk.capability.clone()],
            secrets: disk.secrets.clone(),
        };
        let mut controller = self.plugin.controller();
        let answer = call("ValidateVolumeCapabilities", WORK_TIMEOUT, request, |it| {
            controller.validate_volume_capabilities(it)
        });
        match answer.await {
            Err(error) if error.is_undecided() => Err(error),
            answer => Ok(answer.is_ok()),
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
