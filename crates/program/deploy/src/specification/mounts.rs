//! A container's mounts. Each carries the settings of its volume, which a node creates on first use.

use serde_json::{Value, json};

use super::with_stack_label;
use crate::project::{Mount, MountKind, TmpfsOptions, Volume, is_default};
use crate::stack::Stack;

pub(super) fn specification(stack: &Stack, mount: &Mount) -> Value {
    // Binds, anonymous volumes and groups of cluster volumes have no declaration.
    let volume = stack.volumes.get(&mount.source).filter(|_| mount.kind != MountKind::Bind);
    let source = volume.map_or(&mount.source, |volume| &volume.name);
    let bind = mount.bind.as_ref();
    json!({
        "Type": mount.kind,
        "Source": (!source.is_empty()).then_some(source),
        "Target": mount.target,
        "ReadOnly": mount.read_only,
        "BindOptions": bind.map(|bind| json!({"Propagation": bind.propagation, "CreateMountpoint": bind.create_host_path})),
        "TmpfsOptions": (!is_default(&mount.tmpfs)).then(|| tmpfs_options(&mount.tmpfs)),
        "VolumeOptions": (mount.kind == MountKind::Volume).then(|| volume_options(stack, mount, volume)),
        "ClusterOptions": (mount.kind == MountKind::Cluster).then(|| json!({})),
    })
}

fn tmpfs_options(TmpfsOptions { size, mode, options }: &TmpfsOptions) -> Value {
    json!({"SizeBytes": size, "Mode": mode, "Options": (!options.is_empty()).then_some(options)})
}

fn volume_options(stack: &Stack, mount: &Mount, volume: Option<&Volume>) -> Option<Value> {
    let own = &mount.volume;
    let Some(volume) = volume else {
        return (!own.labels.is_empty())
            .then(|| json!({"NoCopy": own.nocopy, "Labels": own.labels}));
    };
    let mut options = json!({"NoCopy": own.nocopy, "Subpath": own.subpath});
    if !volume.external {
        options["Labels"] = json!(with_stack_label(stack, &volume.labels));
        if volume.driver.is_some() || volume.driver_opts.is_some() {
            options["DriverConfig"] = json!({"Name": volume.driver, "Options": volume.driver_opts});
        }
    }
    Some(options)
}
