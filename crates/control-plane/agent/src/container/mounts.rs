//! Converts a task's mounts into the engine's types.
//!
//! Mirrors moby's `convertMount` and `validateMounts`, whose messages appear in the task's status. The engine validates
//! the options.

use std::collections::HashMap;

use bollard_stubs::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum, MountTmpfsOptions, MountType,
    MountVolumeOptions, MountVolumeOptionsDriverConfig,
};
use swarm_proto::v1;
use swarm_proto::v1::mount::Type;
use swarm_proto::v1::mount::bind_options::Propagation;

use super::optional::{number, text};

/// Why this node can't make a mount.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MountError {
    #[error("invalid mount target, must be an absolute path: {0}")]
    RelativeTarget(String),
    #[error("invalid bind mount source, must be an absolute path: {0}")]
    RelativeBindSource(String),
    #[error("invalid volume mount source, must not be an absolute path: {0}")]
    AbsoluteVolumeSource(String),
    #[error("invalid tmpfs source, source must be empty")]
    TmpfsWithSource,
    #[error("mounts of type {} are not supported by this node", .0.as_str_name().to_lowercase())]
    UnsupportedType(Type),
}

/// Converts all mounts but those of cluster volumes, whose paths are not known yet.
///
/// # Errors
/// The error for the task's status, if this node does not support a mount.
pub(super) fn local(mounts: &[v1::Mount]) -> Result<Vec<Mount>, MountError> {
    let is_plain = |it: &&v1::Mount| it.r#type() != Type::Cluster && tmpfs_flag(it).is_none();
    mounts.iter().filter(is_plain).map(mount).collect()
}

/// The mounts that only `--tmpfs` can express, in the form of that flag.
pub(super) fn tmpfs_flags(mounts: &[v1::Mount]) -> Option<HashMap<String, String>> {
    let flags = mounts.iter().filter_map(|it| Some((it.target.clone(), tmpfs_flag(it)?)));
    Some(HashMap::from_iter(flags)).filter(|all| !all.is_empty())
}

/// `None` unless this is a tmpfs with an option that `--mount` refuses, such as `uid`.
fn tmpfs_flag(mount: &v1::Mount) -> Option<String> {
    let tmpfs =
        mount.tmpfs_options.as_ref().filter(|_| check(mount).ok() == Some(MountType::TMPFS))?;
    let options: Vec<Vec<String>> = serde_json::from_str(&tmpfs.options).ok()?;
    let mut words = Vec::from_iter(options.iter().map(|option| option.join("=")));
    if words.iter().all(|word| word == "exec" || word == "noexec") {
        return None;
    }
    words.extend((tmpfs.size_bytes > 0).then(|| format!("size={}", tmpfs.size_bytes)));
    words.extend((tmpfs.mode > 0).then(|| format!("mode={:o}", tmpfs.mode)));
    words.extend(mount.readonly.then(|| "ro".to_owned()));
    Some(words.join(","))
}

fn mount(mount: &v1::Mount) -> Result<Mount, MountError> {
    let typ = check(mount)?;
    Ok(Mount {
        target: Some(mount.target.clone()),
        source: text(&mount.source),
        typ: Some(typ),
        read_only: Some(mount.readonly),
        bind_options: mount.bind_options.as_ref().map(bind_options),
        volume_options: mount.volume_options.as_ref().map(volume_options),
        tmpfs_options: mount.tmpfs_options.as_ref().map(|options| MountTmpfsOptions {
            size_bytes: number(options.size_bytes),
            mode: number(options.mode.into()),
            // SwarmKit stores the API's list as JSON.
            options: serde_json::from_str(&options.options).unwrap_or_default(),
        }),
        ..Mount::default()
    })
}

/// Checks that the paths fit the mount's type, and returns the type.
fn check(mount: &v1::Mount) -> Result<MountType, MountError> {
    let source = &mount.source;
    let target = &mount.target;
    if !target.starts_with('/') {
        return Err(MountError::RelativeTarget(target.clone()));
    }
    let is_absolute = source.starts_with('/');
    match mount.r#type() {
        Type::Bind if !is_absolute => Err(MountError::RelativeBindSource(source.clone())),
        Type::Volume if is_absolute => Err(MountError::AbsoluteVolumeSource(source.clone())),
        Type::Tmpfs if !source.is_empty() => Err(MountError::TmpfsWithSource),
        Type::Bind => Ok(MountType::BIND),
        Type::Volume => Ok(MountType::VOLUME),
        Type::Tmpfs => Ok(MountType::TMPFS),
        other => Err(MountError::UnsupportedType(other)),
    }
}

fn bind_options(options: &v1::mount::BindOptions) -> MountBindOptions {
    let propagation = match options.propagation() {
        Propagation::Rprivate => MountBindOptionsPropagationEnum::RPRIVATE,
        Propagation::Private => MountBindOptionsPropagationEnum::PRIVATE,
        Propagation::Rshared => MountBindOptionsPropagationEnum::RSHARED,
        Propagation::Shared => MountBindOptionsPropagationEnum::SHARED,
        Propagation::Rslave => MountBindOptionsPropagationEnum::RSLAVE,
        Propagation::Slave => MountBindOptionsPropagationEnum::SLAVE,
    };
    MountBindOptions {
        propagation: Some(propagation),
        non_recursive: Some(options.nonrecursive),
        create_mountpoint: Some(options.createmountpoint),
        read_only_non_recursive: Some(options.readonlynonrecursive),
        read_only_force_recursive: Some(options.readonlyforcerecursive),
    }
}

fn volume_options(options: &v1::mount::VolumeOptions) -> MountVolumeOptions {
    MountVolumeOptions {
        no_copy: Some(options.nocopy),
        labels: Some(options.labels.clone().into_iter().collect()),
        driver_config: options.driver_config.as_ref().map(|driver| {
            MountVolumeOptionsDriverConfig {
                name: text(&driver.name),
                options: Some(driver.options.clone().into_iter().collect()),
            }
        }),
        subpath: text(&options.subpath),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_paths_that_do_not_fit_the_type() {
        for (kind, source, target, expect) in [
            (Type::Bind, "/a", "/b", None),
            (Type::Volume, "", "/b", None),
            (Type::Volume, "v", "b", Some("invalid mount target, must be an absolute path: b")),
            (Type::Bind, "a", "/b", Some("invalid bind mount source, must be an absolute path: a")),
            (
                Type::Volume,
                "/a",
                "/b",
                Some("invalid volume mount source, must not be an absolute path: /a"),
            ),
            (Type::Tmpfs, "a", "/b", Some("invalid tmpfs source, source must be empty")),
            (Type::Npipe, "a", "/b", Some("mounts of type npipe are not supported by this node")),
        ] {
            let requested = v1::Mount {
                r#type: kind.into(),
                source: source.into(),
                target: target.into(),
                ..v1::Mount::default()
            };
            assert_eq!(mount(&requested).err().map(|error| error.to_string()).as_deref(), expect);
        }
    }
}
