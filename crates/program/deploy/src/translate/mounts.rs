//! Volumes, binds and tmpfs, and what they ask of a task's node.
//!
//! The rules:
//! - If several mounts have one target, the first counts.
//! - The swarm tracks and moves a plain local volume. One that is external, in memory or on a device ties the service
//!   to a node.
//! - A volume of another driver, or on NFS or CIFS, asks nothing of the node.
//! - A small read-only file of the project becomes a config or a secret, and `folders` decides about its other paths.
//! - Any other bind ties the service to a node, unless its source is a system path or Docker's socket.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::needs::Tie;
use super::{
    Draft, Translation, anonymous_volumes, cluster_volumes, folders, replaced_data, stored_files,
    tmpfs, unread_keys,
};
use crate::project::{BindOptions, Bytes, Mount, MountKind, TmpfsOptions};

/// Every node has these paths, and none of them holds a program's data.
const SYSTEM_PATHS: [&str; 6] =
    ["/etc/localtime", "/etc/timezone", "/lib/modules", "/proc", "/sys", "/usr/share/zoneinfo"];
const SOCKETS: [&str; 3] = ["/var/run/docker.sock", "/run/docker.sock", "/run/swarm.sock"];

pub(super) fn translate(translation: &mut Translation, draft: &mut Draft) {
    let path = draft.key("volumes");
    let key = draft.result.key.clone();
    let mut targets = BTreeSet::new();
    draft.result.definition.volumes.clear();
    for mount in all(translation, &key)
        .into_iter()
        .filter(|mount| targets.insert(PathBuf::from(&mount.target)))
    {
        let written = mount.source.clone();
        let mount = folders::replace(translation, draft, mount);
        replaced_data::check(translation, &key, &written, &mount);
        let mount = cluster_volumes::recognise(translation, draft, mount);
        if let Some(problem) = problem(translation, &mount) {
            translation.notes.refuse(&path, problem);
        }
        let result = translate_one(translation, draft, mount);
        draft.result.definition.volumes.extend(result);
    }
}

fn problem(
    translation: &Translation,
    Mount { kind, source, target, .. }: &Mount,
) -> Option<String> {
    let needs_declaration = !source.is_empty() && !source.starts_with("group:");
    Some(match kind {
        _ if !target.starts_with('/') => format!("the target {target} must be an absolute path"),
        MountKind::Other => format!("{target} must be a volume, a bind or a tmpfs"),
        MountKind::Bind | MountKind::Cluster if source.is_empty() => {
            format!("{target} needs a source")
        }
        MountKind::Tmpfs if !source.is_empty() => format!("the tmpfs {target} can't have a source"),
        MountKind::Volume | MountKind::Cluster
            if needs_declaration && !translation.stack.volumes.contains_key(source) =>
        {
            format!("the file has no volume {source}")
        }
        _ => return None,
    })
}

/// Leaves the mount only the options of its own type, since Compose writes others too. `None` if a copy of a file takes
/// its place.
fn translate_one(translation: &mut Translation, draft: &mut Draft, mount: Mount) -> Option<Mount> {
    let mut result = Mount {
        kind: mount.kind,
        source: mount.source.clone(),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..Mount::default()
    };
    match mount.kind {
        MountKind::Volume => {
            volume(translation, draft, &mount);
            result.volume = mount.volume;
        }
        MountKind::Bind => {
            let options = bind(translation, draft, &mount)?;
            result.bind = mount.has_propagation().then_some(options);
        }
        MountKind::Tmpfs => {
            tmpfs::check(&mut translation.notes, &draft.key("tmpfs"), &mount.tmpfs);
            result.tmpfs = mount.tmpfs;
        }
        MountKind::Cluster => draft.needs.writes |= !mount.read_only,
        MountKind::Other => {}
    }
    Some(result)
}

/// A service's own mounts, those of `volumes_from`, and those of its image. The first for a target counts.
fn all(translation: &mut Translation, key: &str) -> Vec<Mount> {
    let project = translation.project;
    let service = &project.services[key];
    let path = format!("services.{key}.tmpfs");
    let mut mounts: Vec<Mount> = service
        .tmpfs
        .iter()
        .map(|entry| tmpfs::short_form(&mut translation.notes, &path, entry))
        .collect();
    mounts.extend(
        service.volumes.iter().map(|own| anonymous_volumes::name(translation, key, own.clone())),
    );
    // Compose has refused cycles.
    for entry in &service.volumes_from {
        let (other, mode) = entry.split_once(':').unwrap_or((entry, ""));
        if !project.services.contains_key(other) {
            let text =
                format!("{entry}: services can share only the mounts of this file's services");
            translation.notes.refuse(&format!("services.{key}.volumes_from"), text);
            continue;
        }
        let inherited =
            all(translation, other).into_iter().filter(|mount| mount.kind != MountKind::Tmpfs);
        mounts.extend(
            inherited.map(|mount| Mount { read_only: mount.read_only || mode == "ro", ..mount }),
        );
    }
    if let Some(Bytes(size)) = service.shm_size {
        let tmpfs = TmpfsOptions { size: Some(size), ..TmpfsOptions::default() };
        mounts.push(Mount {
            kind: MountKind::Tmpfs,
            target: "/dev/shm".to_owned(),
            tmpfs,
            ..Mount::default()
        });
    }
    anonymous_volumes::add_declared(translation, key, &mut mounts);
    mounts
}

/// Notes what the volume asks of the node.
fn volume(translation: &mut Translation, draft: &mut Draft, mount: &Mount) {
    let path = draft.key("volumes");
    draft.needs.writes |= !mount.read_only && !mount.source.is_empty();
    if let Some(volume) = translation.stack.volumes.get(&mount.source) {
        let option = |name: &str| volume.driver_opts.as_ref()?.get(name).map(String::as_str);
        let device = option("device").unwrap_or_default();
        let name = volume.name.clone();
        if volume.driver().is_some() {
            // The driver decides where the data is.
        } else if volume.external {
            draft.needs.ties.push(Tie::ExternalVolume(name));
        } else if volume.driver_opts.is_none() {
            draft.needs.volumes.insert(name);
        } else if option("type") == Some("tmpfs") {
            draft.needs.ties.push(Tie::MemoryVolume(name));
        } else if !device.contains(':') && !device.starts_with("//") {
            // The devices of NFS and CIFS are the same on all nodes.
            draft.needs.ties.push(Tie::HostPath(device.to_owned()));
        }
    } else if mount.volume.subpath.is_some() {
        translation.notes.refuse(
            &path,
            format!("the volume at {} needs a name to have a subpath", mount.target),
        );
    }
    // As with `docker stack deploy`, a named volume has the labels of its declaration, and another has options only with
    // labels.
    let has_labels = !mount.volume.labels.is_empty();
    if !mount.source.is_empty() && has_labels {
        translation.notes.warn(
            &path,
            format!(
                "the labels of the mount at {} are ignored; declare a volume with them",
                mount.target
            ),
        );
    } else if mount.source.is_empty() && !has_labels && mount.volume.nocopy {
        translation.notes.warn(
            &path,
            format!("nocopy is ignored at {}, since the volume has no name", mount.target),
        );
    }
}

/// Notes what the bind asks of the node, and returns its options. `None` if a copy of the file takes its place.
fn bind(translation: &mut Translation, draft: &mut Draft, mount: &Mount) -> Option<BindOptions> {
    let source = mount.source.clone();
    let files = translation.files;
    let tie = match files.bound.get(&source).map(|path| (&path.relative, &path.file)) {
        Some((relative, Some(file))) if mount.read_only => {
            stored_files::copy(translation, draft, mount, relative, file);
            return None;
        }
        Some(_) => Some(Tie::HostPath(source)),
        None if SOCKETS.contains(&source.as_str()) => {
            draft.needs.has_socket = true;
            None
        }
        None if SYSTEM_PATHS.iter().any(|path| Path::new(&source).starts_with(path)) => None,
        None => Some(Tie::HostPath(source)),
    };
    if tie.is_some() && creates_source(mount) {
        draft.needs.directories.push(mount.source.clone().into());
    }
    draft.needs.writes |= tie.is_some() && !mount.read_only;
    draft.needs.ties.extend(tie);
    let options = mount.bind.clone().unwrap_or_default();
    if options.selinux.is_some() {
        translation.notes.ignore(&draft.key("volumes.selinux"));
    }
    if options.recursive.is_some() {
        translation.notes.refuse_key(&draft.key("volumes.recursive"), unread_keys::REMOVE);
    }
    Some(BindOptions { propagation: options.propagation, ..BindOptions::default() })
}

/// Whether Compose would create the source of this bind if it is missing.
fn creates_source(mount: &Mount) -> bool {
    let Some(options) = &mount.bind else { return false };
    // Compose 5 leaves the key out when it is true.
    options.create_host_path.unwrap_or(true)
}
