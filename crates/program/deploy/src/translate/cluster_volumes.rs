//! Recognises cluster volumes in all their spellings. As plain volumes, they would be empty local ones on each node.
//!
//! A mount is of a cluster volume if it has `type: cluster`, if the swarm has a cluster volume of that name, or if its
//! driver is a CSI plugin. A missing volume is created if the file names such a driver and does not call the volume
//! external.

use serde_json::json;
use swarm_proto::stack::STACK_LABEL;

use super::{Draft, Translation};
use crate::project::{Mount, MountKind};

/// Gives the mount of a cluster volume its type. Any other mount stays as it is.
pub(super) fn recognise(translation: &mut Translation, draft: &Draft, mount: Mount) -> Mount {
    let (Some(target_swarm), Some(volume)) =
        (translation.target_swarm, translation.project.volumes.get(&mount.source))
    else {
        return mount;
    };
    let name = &volume.name;
    let driver = volume.driver().filter(|driver| target_swarm.csi_drivers.contains(*driver));
    let exists = target_swarm.cluster_volumes.contains(name);
    let is_cluster = match mount.kind {
        MountKind::Volume => exists || driver.is_some(),
        kind => kind == MountKind::Cluster,
    };
    if !is_cluster {
        return mount;
    }
    let path = draft.key("volumes");
    let was_local =
        translation.earlier_mounts().iter().any(|old| old.kind == "volume" && old.source == *name);
    if was_local && mount.kind == MountKind::Volume {
        let text = format!(
            "{name} is a cluster volume, but the stack has used a local volume of that name; copy its data, and then write \"type: cluster\""
        );
        translation.notes.refuse(&path, text);
    }
    if mount.volume.subpath.is_some() {
        translation.notes.refuse(&path, format!("the cluster volume {name} can't have a subpath"));
    }
    match driver {
        _ if exists => {}
        Some(driver) if !volume.external => {
            let mut labels = volume.labels.clone();
            labels.insert(STACK_LABEL.to_owned(), translation.project.name.clone());
            // As on Compose's one machine, several containers may mount it.
            let access = json!({"Scope": "single", "Sharing": "all", "MountVolume": {}});
            let request = json!({
                "Name": name,
                "Driver": driver,
                "DriverOpts": volume.driver_opts,
                "Labels": labels,
                "ClusterVolumeSpec": {"AccessMode": access, "Availability": "active"},
            });
            translation.stack.new_cluster_volumes.insert(name.clone(), request);
        }
        _ => translation.notes.refuse(
            &path,
            format!("the swarm has no cluster volume {name}; \"docker volume create\" makes one"),
        ),
    }
    Mount { kind: MountKind::Cluster, ..mount }
}
