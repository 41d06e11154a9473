//! Options of `--mount`: which mount types accept them, and what they mean for a bind or a tmpfs.
//!
//! Mirrors moby's `daemon/volume/mounts` (validate.go, linux_parser.go) and its messages.

use std::path::Path;

use bollard_stubs::models::{Mount, MountBindOptions, MountTmpfsOptions, MountType};
use swarm_base::error::{Error, Result};

use crate::container::Record;

/// The options of a tmpfs besides its size and mode. Docker accepts no others.
const TMPFS_OPTIONS: [&str; 2] = ["exec", "noexec"];

/// Rejects options that don't belong to the mount's type, or that contradict each other.
pub(super) fn check(mount: &Mount) -> Result<()> {
    let Some(kind) = mount.typ else { return Ok(()) };
    let invalid =
        |why: &str| Err(Error::invalid(format!("invalid mount config for type \"{kind}\": {why}")));

    for (given, owner, field) in [
        (mount.bind_options.is_some(), MountType::BIND, "BindOptions"),
        (mount.volume_options.is_some(), MountType::VOLUME, "VolumeOptions"),
        (mount.image_options.is_some(), MountType::IMAGE, "ImageOptions"),
        (mount.tmpfs_options.is_some(), MountType::TMPFS, "TmpfsOptions"),
    ] {
        if given && kind != owner {
            return invalid(&format!("field {field} must not be specified"));
        }
    }

    if let Some(subpath) = subpath_of(mount) {
        if kind == MountType::VOLUME && mount.source.as_deref().is_none_or(str::is_empty) {
            return invalid("must not set Subpath when using anonymous volumes");
        }
        if !crate::mounts::subpath::is_local(subpath) {
            return invalid("subpath must be a relative path within the volume");
        }
    }

    if let Some(options) = &mount.bind_options {
        let set = |flag: Option<bool>| flag == Some(true);
        if set(options.read_only_non_recursive) && set(options.read_only_force_recursive) {
            let why = "mount options conflict: ReadOnlyNonRecursive && ReadOnlyForceRecursive";
            return Err(Error::invalid(why));
        }
    }

    let options = mount.tmpfs_options.iter().flat_map(|options| options.options.iter().flatten());
    for option in options {
        match option.as_slice() {
            [name] | [name, _] if TMPFS_OPTIONS.contains(&name.as_str()) => {}
            [name] | [name, _] => return invalid(&format!("invalid option: {name}")),
            _ => return invalid("invalid option array length"),
        }
    }
    Ok(())
}

/// How a bind treats the mounts below its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Submounts {
    /// Whether they are mounted too.
    pub(crate) included: bool,
    /// Whether they are read-only if the bind is.
    pub(crate) read_only: bool,
}

/// How a bind's options treat the mounts below its source.
pub(crate) fn submounts(record: &Record, target: &Path) -> Submounts {
    let options = mount_at(record, target).and_then(|mount| mount.bind_options.clone());
    let options: MountBindOptions = options.unwrap_or_default();
    Submounts {
        included: options.non_recursive != Some(true),
        read_only: options.read_only_non_recursive != Some(true),
    }
}

/// The options of a tmpfs in the format of mount(8).
pub(super) fn tmpfs(record: &Record, target: &Path) -> Vec<String> {
    let options = mount_at(record, target).and_then(|mount| mount.tmpfs_options.clone());
    let options: MountTmpfsOptions = options.unwrap_or_default();
    let mut all = Vec::new();
    if let Some(size) = options.size_bytes.filter(|size| *size > 0) {
        all.push(format!("size={size}"));
    }
    if let Some(mode) = options.mode.filter(|mode| *mode > 0) {
        all.push(format!("mode={mode:o}"));
    }
    all.extend(options.options.iter().flatten().map(|option| option.join("=")));
    all
}

/// The part of its volume or image that the mount at `target` asks for, unless that is all of it.
pub(crate) fn subpath<'a>(record: &'a Record, target: &Path) -> Option<&'a Path> {
    subpath_of(mount_at(record, target)?)
}

fn subpath_of(mount: &Mount) -> Option<&Path> {
    let of_volume = mount.volume_options.as_ref().and_then(|options| options.subpath.as_deref());
    let subpath = of_volume.or_else(|| mount.image_options.as_ref()?.subpath.as_deref())?;
    (!subpath.is_empty()).then(|| Path::new(subpath))
}

/// `target` is clean, and the mount's own may not be.
pub(super) fn mount_at<'a>(record: &'a Record, target: &Path) -> Option<&'a Mount> {
    let mut mounts = record.mount_specs();
    mounts.find(|mount| {
        let clean = crate::mounts::destination(mount.target.as_deref().unwrap_or_default());
        clean.is_ok_and(|clean| Path::new(&clean) == target)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn checks_options() {
        let refusal = |text: serde_json::Value| {
            let mount: Mount = serde_json::from_value(text).expect("a mount");
            check(&mount).err().map_or_default(|error| error.to_string())
        };
        let of = |kind: &str, why: &str| format!("invalid mount config for type \"{kind}\": {why}");
        for (mount, expect) in [
            (json!({ "Type": "bind", "BindOptions": { "NonRecursive": true } }), String::new()),
            (
                json!({ "Type": "volume", "BindOptions": {} }),
                of("volume", "field BindOptions must not be specified"),
            ),
            (
                json!({ "Type": "tmpfs", "VolumeOptions": {} }),
                of("tmpfs", "field VolumeOptions must not be specified"),
            ),
            (
                json!({ "Type": "bind", "TmpfsOptions": {} }),
                of("bind", "field TmpfsOptions must not be specified"),
            ),
            (
                json!({ "Type": "volume", "VolumeOptions": { "Subpath": "a" } }),
                of("volume", "must not set Subpath when using anonymous volumes"),
            ),
            (
                json!({ "Type": "volume", "Source": "v", "VolumeOptions": { "Subpath": "../a" } }),
                of("volume", "subpath must be a relative path within the volume"),
            ),
            (
                json!({ "Type": "bind", "BindOptions":
                    { "ReadOnlyNonRecursive": true, "ReadOnlyForceRecursive": true } }),
                "mount options conflict: ReadOnlyNonRecursive && ReadOnlyForceRecursive".into(),
            ),
            (json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["exec"]] } }), String::new()),
            (
                json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [["uid", "1"]] } }),
                of("tmpfs", "invalid option: uid"),
            ),
            (
                json!({ "Type": "tmpfs", "TmpfsOptions": { "Options": [[]] } }),
                of("tmpfs", "invalid option array length"),
            ),
        ] {
            assert_eq!(refusal(mount.clone()), expect, "{mount}");
        }
    }
}
