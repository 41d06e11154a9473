//! The protocol of volume plugins.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use crate::plugin::{Endpoint, Failure};

/// A volume plugin.
pub(super) struct Driver(pub(super) Endpoint);

/// A volume as its plugin describes it.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Reported {
    pub(super) name: String,
    /// On the host; empty if the volume is not mounted.
    pub(super) mountpoint: String,
    pub(super) created_at: Option<String>,
    pub(super) status: Map<String, Value>,
}

/// The fields of all answers.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Answer {
    mountpoint: String,
    volume: Option<Reported>,
    volumes: Vec<Reported>,
    capabilities: Capabilities,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Capabilities {
    scope: String,
}

impl Driver {
    pub(super) async fn create(
        &self,
        name: &str,
        options: &HashMap<String, String>,
    ) -> Result<(), Failure> {
        self.order("VolumeDriver.Create", json!({ "Name": name, "Opts": options })).await
    }

    pub(super) async fn remove(&self, name: &str) -> Result<(), Failure> {
        self.order("VolumeDriver.Remove", json!({ "Name": name })).await
    }

    /// The protocol does not tell a missing volume from other errors, so both are [`Failure::Refused`].
    pub(super) async fn get(&self, name: &str) -> Result<Reported, Failure> {
        let answer: Answer = self.0.call("VolumeDriver.Get", &json!({ "Name": name })).await?;
        let volume = answer.volume.ok_or_else(|| Failure::Refused("no such volume".to_owned()))?;
        Ok(self.on_host(Reported { name: name.to_owned(), ..volume }))
    }

    pub(super) async fn list(&self) -> Result<Vec<Reported>, Failure> {
        let answer: Answer = self.0.call("VolumeDriver.List", &json!({})).await?;
        Ok(answer.volumes.into_iter().map(|volume| self.on_host(volume)).collect())
    }

    /// Returns the directory of the host that has the volume's files.
    pub(super) async fn mount(&self, name: &str, container: &str) -> Result<PathBuf, Failure> {
        let request = json!({ "Name": name, "ID": container });
        let Answer { mountpoint, .. } = self.0.call("VolumeDriver.Mount", &request).await?;
        if !mountpoint.starts_with('/') {
            let why = format!("VolumeDriver.Mount: the mount point {mountpoint:?} is not absolute");
            return Err(Failure::Garbled(why));
        }
        Ok(self.0.host_path(Path::new(&mountpoint)))
    }

    pub(super) async fn unmount(&self, name: &str, container: &str) -> Result<(), Failure> {
        self.order("VolumeDriver.Unmount", json!({ "Name": name, "ID": container })).await
    }

    /// Whether all nodes see the same volumes. The method is optional.
    pub(super) async fn is_global(&self) -> bool {
        let answer = self.0.call::<Answer>("VolumeDriver.Capabilities", &json!({})).await;
        answer.is_ok_and(|answer| answer.capabilities.scope.eq_ignore_ascii_case("global"))
    }

    async fn order(&self, method: &str, request: Value) -> Result<(), Failure> {
        self.0.call::<IgnoredAny>(method, &request).await.map(drop)
    }

    fn on_host(&self, mut volume: Reported) -> Reported {
        if !volume.mountpoint.is_empty() {
            let path = self.0.host_path(Path::new(&volume.mountpoint));
            volume.mountpoint = path.display().to_string();
        }
        volume
    }
}
