//! Volumes, binds and tmpfs, and what they ask of a task's node.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};
use swarm_docker_values::parse_size;

use super::needs::Tie;
use super::notes::{Notes, Sieve};
use super::{Draft, Translation, stored_files};
use crate::project::{Keys, Mount, MountKind, Service, text_of};

/// Every node has its own, and none holds a program's data.
const SYSTEM_PATHS: [&str; 6] =
    ["/etc/localtime", "/etc/timezone", "/lib/modules", "/proc", "/sys", "/usr/share/zoneinfo"];
const SOCKETS: [&str; 3] = ["/var/run/docker.sock", "/run/docker.sock", "/run/swarm.sock"];

pub(super) fn declare(it: &mut Translation) {
    for (key, volume) in &it.project.volumes {
        let sieve = Sieve { kept: &["driver", "driver_opts", "labels"], ..Sieve::default() };
        let mut definition = it.notes.sift(&format!("volumes.{key}"), &volume.rest, sieve);
        definition["name"] = json!(volume.name);
        if volume.external {
            definition["external"] = true.into();
        }
        it.stack.volumes.insert(key.clone(), definition);
    }
}

pub(super) fn translate(it: &mut Translation, draft: &mut Draft) {
    let source = draft.source;
    let path = draft.key("volumes");
    let mut mounts: Vec<Mount> = source.tmpfs.iter().map(|it| short_tmpfs(it)).collect();
    mounts.extend(with_inherited(it, &draft.key("volumes_from"), source));
    mounts.extend(
        source.shm_size.iter().map(|size| short_tmpfs(&format!("/dev/shm:size={}", text_of(size)))),
    );
    let mut targets = BTreeSet::new();
    for mount in mounts.iter().filter(|mount| targets.insert(Path::new(&mount.target))) {
        it.notes.sift(
            &path,
            &mount.rest,
            Sieve { spent: &["consistency", "image"], ..Sieve::default() },
        );
        if !mount.target.starts_with('/') {
            it.notes.refuse(&path, format!("the target {} must be an absolute path", mount.target));
        }
        let options = match mount.kind {
            MountKind::Volume => Some(volume(it, draft, mount)),
            MountKind::Bind => bind(it, draft, mount),
            MountKind::Tmpfs => Some(tmpfs(&mut it.notes, &draft.key("tmpfs"), &mount.tmpfs)),
            MountKind::Cluster => Some(json!({})),
            MountKind::Other => {
                it.notes
                    .refuse(&path, format!("{} must be a volume, a bind or a tmpfs", mount.target));
                None
            }
        };
        if let Some(options) = options {
            draft.push("volumes", long_form(mount, options));
        }
    }
}

fn long_form(mount: &Mount, options: Value) -> Value {
    let mut entry = json!({"type": mount.kind, "target": mount.target});
    if !mount.source.is_empty() {
        entry["source"] = json!(mount.source);
    }
    if mount.read_only {
        entry["read_only"] = true.into();
    }
    if options != json!({}) {
        entry[text_of(&json!(mount.kind))] = options;
    }
    entry
}

/// A service's own mounts, followed by those of `volumes_from`. Compose has refused cycles.
fn with_inherited(it: &mut Translation, path: &str, service: &Service) -> Vec<Mount> {
    let mut mounts = service.volumes.clone();
    for entry in &service.volumes_from {
        let (key, mode) = entry.split_once(':').unwrap_or((entry, ""));
        let project = it.project;
        let mut inherited = project
            .services
            .get(key)
            .map(|other| with_inherited(it, path, other))
            .unwrap_or_default();
        inherited.retain(|mount| mount.kind != MountKind::Tmpfs);
        if inherited.is_empty() || inherited.iter().any(|mount| mount.source.is_empty()) {
            it.notes.refuse(
                path,
                format!(
                    "{entry}: services can share only the named volumes and binds of this file"
                ),
            );
        }
        mounts.extend(
            inherited
                .into_iter()
                .map(|mount| Mount { read_only: mount.read_only || mode == "ro", ..mount }),
        );
    }
    mounts
}

fn volume(it: &mut Translation, draft: &mut Draft, mount: &Mount) -> Value {
    let path = draft.key("volumes");
    draft.needs.writes |= !mount.read_only && !mount.source.is_empty();
    if let Some(volume) = it.project.volumes.get(&mount.source) {
        let options = volume.rest.get("driver_opts").unwrap_or(&Value::Null);
        let device = options["device"].as_str().unwrap_or_default();
        let name = volume.name.clone();
        if volume.rest.get("driver").is_some_and(|driver| driver != "local") {
            // The driver decides where the data is.
        } else if volume.external {
            draft.needs.ties.push(Tie::ExternalVolume(name));
        } else if options.is_null() {
            draft.needs.volumes.insert(name);
        } else if options["type"] == "tmpfs" {
            draft.needs.ties.push(Tie::MemoryVolume(name));
        } else if !device.contains(':') && !device.starts_with("//") {
            // The devices of NFS and CIFS are the same on all nodes.
            draft.needs.ties.push(Tie::HostPath(device.to_owned()));
        }
    } else {
        it.notes.warn(
            &path,
            format!(
                "each task gets a new volume for {}; give the volume a name to keep its data",
                mount.target
            ),
        );
    }
    it.notes.sift(
        &path,
        &mount.volume,
        Sieve { kept: &["nocopy"], spent: &[], dispensable: &["labels"] },
    )
}

/// `None` if a copy of the file takes the place of the bind.
fn bind(it: &mut Translation, draft: &mut Draft, mount: &Mount) -> Option<Value> {
    let source = mount.source.clone();
    let files = it.files;
    let tie = match files.bound.get(&source).map(|path| (&path.relative, &path.file)) {
        Some((relative, Some(file))) if mount.read_only => {
            stored_files::copy(it, draft, mount, relative, file);
            return None;
        }
        Some((_, Some(_))) => Some(Tie::ProjectFile(source)),
        Some((_, None)) => Some(Tie::ProjectPath(source)),
        None if SOCKETS.contains(&source.as_str()) => {
            draft.needs.manager = true;
            None
        }
        None if SYSTEM_PATHS.iter().any(|path| Path::new(&source).starts_with(path)) => None,
        None => Some(Tie::HostPath(source)),
    };
    // Compose 5 leaves the key out when it is true.
    if tie.is_some()
        && mount
            .bind
            .as_ref()
            .is_some_and(|keys| keys.get("create_host_path").is_none_or(|it| it == true))
    {
        draft.needs.directories.push(mount.source.clone().into());
    }
    draft.needs.writes |= tie.is_some() && !mount.read_only;
    draft.needs.ties.extend(tie);
    let sieve =
        Sieve { kept: &["propagation"], spent: &["create_host_path"], dispensable: &["selinux"] };
    Some(it.notes.sift(&draft.key("volumes"), mount.bind.as_ref().unwrap_or(&Keys::new()), sieve))
}

/// Reads an entry such as `/run:size=10m,ro`.
fn short_tmpfs(entry: &str) -> Mount {
    let (target, options) = entry.split_once(':').unwrap_or((entry, ""));
    let pairs =
        options.split_terminator(',').map(|option| option.split_once('=').unwrap_or((option, "")));
    let tmpfs: Keys = pairs.map(|(name, value)| (name.to_owned(), value.into())).collect();
    Mount {
        kind: MountKind::Tmpfs,
        target: target.to_owned(),
        read_only: tmpfs.contains_key("ro"),
        tmpfs,
        ..Mount::default()
    }
}

fn tmpfs(notes: &mut Notes, path: &str, options: &Keys) -> Value {
    // The mode is always 1777, which works for every user.
    let sieve = Sieve {
        kept: &["size"],
        spent: &["ro", "rw", "nodev", "noexec", "nosuid"],
        dispensable: &["mode", "uid", "gid", "noatime", "nr_inodes"],
    };
    let mut kept = notes.sift(path, options, sieve);
    if let Some(size) = kept.get_mut("size") {
        match parse_size(&text_of(size)) {
            Some(bytes) => *size = bytes.into(),
            None => notes.refuse(path, format!("the size {size} must be an amount such as 64m")),
        }
    }
    kept
}
