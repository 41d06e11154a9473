//! Gives the project's folders a form that works from any machine: a volume, and secrets with the project's files.

use std::path::{Path, PathBuf};

use serde_json::json;
use swarm_folders::{Bundle, CONTENT};
use swarm_task_rules::labels::features::group::{BIND, IGNORE, UPLOAD};
use swarm_task_rules::labels::folders::{FOLDER, FOLDERS, part_target};

use super::{Draft, Translation, stored_files};
use crate::files::{Folder, Obstacle, SECRET_BYTES_LIMIT};
use crate::names;
use crate::project::{Mount, MountKind};
use crate::stack::Section;
use crate::survey::EarlierMount;

/// Managers keep the files of every release in memory.
const PACKED_BYTES_MAX: usize = 4 << 20;

/// What becomes of a folder.
#[derive(Clone)]
pub(super) enum Form {
    /// It stays a bind of this path on one node.
    Bind(PathBuf),
    /// One volume with this key, which gets the project's files and keeps what services write.
    Volume { key: String, packed: Vec<u8> },
    /// Each task gets its own read-only copy.
    Copy { packed: Vec<u8> },
}

/// Why a folder can't travel, with the ways out.
#[derive(Debug, thiserror::Error)]
enum Problem<'a> {
    #[error(
        "{0}; commit it or name it in the label {UPLOAD} to send it, or name it in the label {IGNORE} to start without it"
    )]
    MayBeData(String),
    #[error("{0}; put the files into the image, or leave some out with the label {IGNORE}")]
    Obstructed(&'a Obstacle),
    #[error("it has more than {} MiB when compressed; put the files into the image, or leave some out with the label {IGNORE}", PACKED_BYTES_MAX >> 20)]
    TooLarge,
    #[error(
        "git ignores {0}, which the service may need; name it in the label {UPLOAD} to send it, or in the label {IGNORE} to do without it"
    )]
    Ignored(&'a str),
    #[error(
        "it is missing here, but the last release had its files; bring them back, or create it empty"
    )]
    Vanished,
    #[error("it is missing here, but the label {UPLOAD} names it")]
    NothingToUpload,
}

/// Chooses the form of each folder.
pub(super) fn declare(it: &mut Translation) {
    let files = it.files;
    for folder in &files.folders {
        let form = choose(it, folder);
        if let Form::Volume { key, .. } = &form {
            let definition =
                json!({"name": it.project.scoped(key), "labels": {FOLDER: folder.name}});
            it.stack.volumes.insert(key.clone(), definition);
        }
        it.folders.push((folder, form));
    }
}

/// The mount that takes the place of a bind.
pub(super) fn replace(it: &mut Translation, draft: &mut Draft, mount: Mount) -> Mount {
    let mut all =
        it.folders.iter().filter(|_| mount.kind == MountKind::Bind && !mount.has_propagation());
    let found =
        all.find_map(|(folder, form)| Some((*folder, form.clone(), folder.part(&mount.source)?)));
    let Some((folder, form, part)) = found else { return mount };
    let below =
        |base: &Path| PathBuf::from_iter(base.join(part).components()).display().to_string();
    let (source, options, packed) = match form {
        // A small read-only file is copied, even from a folder that stays.
        Form::Bind(_) if it.files.is_copied(&mount) => return mount,
        Form::Bind(path) => return Mount { source: below(&path), ..mount },
        Form::Volume { key, packed } => {
            (key, json!({"nocopy": true, "subpath": below(Path::new(CONTENT))}), packed)
        }
        Form::Copy { packed } => {
            (String::new(), json!({"nocopy": true, "labels": {FOLDER: folder.name}}), packed)
        }
    };
    draft.label(FOLDERS, "true");
    // Each service has its own secrets, so that a change reaches it together with its new image.
    for (index, content) in packed.chunks(SECRET_BYTES_LIMIT - 1).enumerate() {
        let key = names::derived(
            &it.project.name,
            &format!("{}/{}/{index}", draft.result.key, folder.name),
        );
        draft.push("secrets", json!({"source": key, "target": part_target(&folder.name, index)}));
        let origin = json!({"file": format!("the files of {}", folder.path.display())});
        stored_files::add(it, Section::Secrets, &key, origin, Some(content));
    }
    let volume = options.as_object().cloned().unwrap_or_default();
    Mount { kind: MountKind::Volume, source, bind: None, volume, ..mount }
}

fn choose(it: &mut Translation, folder: &Folder) -> Form {
    let path = shown(&folder.name);
    let earlier = it.earlier_mounts();
    let key = names::derived(&it.project.name, &format!("folder/{}", folder.name));
    let has_volume = earlier.iter().any(|mount| mount.source == it.project.scoped(&key));
    check_overlap(it, folder, &earlier);
    let has_travelled =
        has_volume || earlier.iter().any(|mount| folder_of(mount) == Some(&folder.name));
    let here = Form::Bind(folder.path.clone());

    if let Some(bound) =
        earlier_bind(it, folder, &earlier).filter(|_| !has_travelled && !folder.contents.has_upload)
    {
        if bound != folder.path || !it.is_local() {
            let text = format!(
                "the stack goes on using {} on its node, and not the files here; to send these instead, name the folder in the label {UPLOAD}",
                bound.display()
            );
            it.notes.warn(&path, text);
        }
        return Form::Bind(bound);
    }
    if it.project.paths_in_label(BIND).contains(&folder.name) {
        if has_volume {
            it.notes.warn(
                &path,
                format!(
                    "the services no longer see their data in the volume {}",
                    it.project.scoped(&key)
                ),
            );
        }
        return here;
    }
    if it.files.is_for_print && !has_volume {
        it.notes.warn(
            &path,
            "a stack file can only bind this path; without --print, it would work on any node",
        );
        return here;
    }
    let is_lasting = folder.is_written || has_volume || folder.contents.is_file;
    let packed = pack(it, folder, &key);
    let has_local_data = folder.is_written && folder.contents.ignored.is_some();
    // On the node itself, a bind gives the service what Compose would, without sending anything.
    if it.is_local()
        && !has_travelled
        && !folder.contents.has_upload
        && (packed.is_err() || has_local_data)
    {
        return here;
    }
    if let Some(ignored) =
        folder.contents.ignored.as_ref().filter(|_| has_local_data && !has_volume && packed.is_ok())
    {
        let text = format!(
            "the service starts without {}, which git ignores; the label {UPLOAD} would send it with the first release",
            shown(ignored)
        );
        it.notes.warn(&path, text);
    }
    if folder.is_written && !has_volume && it.is_local() {
        let text = format!(
            "what services write goes to a volume, and not to this path; the label {BIND} would change that"
        );
        it.notes.warn(&path, text);
    }
    let packed = packed
        .inspect_err(|problem| it.notes.refuse(&path, problem.to_string()))
        .unwrap_or_default();
    if is_lasting { Form::Volume { key, packed } } else { Form::Copy { packed } }
}

/// The files to send; empty if there are none.
fn pack<'a>(it: &mut Translation, folder: &'a Folder, key: &str) -> Result<Vec<u8>, Problem<'a>> {
    let contents = &folder.contents;
    let is_seeded = folder.is_written && it.runs_on_volume(&it.project.scoped(key));
    match (&contents.obstacle, &contents.ignored, &contents.untracked) {
        (Some(data @ Obstacle::LooksLikeData(_)), ..) => {
            return Err(Problem::MayBeData(data.to_string()));
        }
        (Some(obstacle), ..) => return Err(Problem::Obstructed(obstacle)),
        (_, Some(path), _) if !folder.is_written || contents.is_file => {
            return Err(Problem::Ignored(path));
        }
        (_, _, Some(path)) if is_image_volume(it, folder) => {
            return Err(Problem::MayBeData(format!("{path} is where the image keeps its data")));
        }
        _ if contents.exists => {}
        _ if contents.has_upload && !is_seeded => return Err(Problem::NothingToUpload),
        _ if !contents.has_upload && had_files(it, folder) => return Err(Problem::Vanished),
        _ => {}
    }
    let mut bundle: Bundle = contents.bundle.clone();
    if is_seeded && !std::mem::take(&mut bundle.seeds).is_empty() {
        let text = format!("its volume is in use, so the label {UPLOAD} sends nothing any more");
        it.notes.warn(&shown(&folder.name), text);
    }
    if bundle.is_empty() {
        return Ok(Vec::new());
    }
    bundle.pack().ok().filter(|packed| packed.len() <= PACKED_BYTES_MAX).ok_or(Problem::TooLarge)
}

/// The binds of a folder, each with the key of its service.
fn binds<'a>(it: &Translation<'a>, folder: &Folder) -> Vec<(&'a String, &'a Mount)> {
    let services = it.project.services.iter();
    let mounts =
        services.flat_map(|(key, service)| service.volumes.iter().map(move |mount| (key, mount)));
    mounts
        .filter(|(_, it)| it.kind == MountKind::Bind && folder.part(&it.source).is_some())
        .collect()
}

/// Where the stack has the folder on its node, perhaps in another checkout.
fn earlier_bind(it: &Translation, folder: &Folder, earlier: &[&EarlierMount]) -> Option<PathBuf> {
    let name = PathBuf::from_iter(folder.name.split('/').filter(|it| ![".", ".."].contains(it)));
    binds(it, folder).into_iter().find_map(|(_, bind)| {
        let part = folder.part(&bind.source)?;
        let is_same = |old: &&&EarlierMount| {
            old.source == bind.source
                || (old.target == bind.target && Path::new(&old.source).ends_with(name.join(part)))
        };
        let old = earlier.iter().filter(|old| old.kind == "bind").find(is_same)?;
        Path::new(&old.source).ancestors().nth(part.components().count()).map(Path::to_owned)
    })
}

/// Refuses a folder that would get a new volume, although its data is in the volume of a folder around it or inside it.
fn check_overlap(it: &mut Translation, folder: &Folder, earlier: &[&EarlierMount]) {
    let whole = |name: &str| Path::new("/project").join(name);
    let own = whole(&folder.name);
    let lasting = earlier.iter().filter(|mount| !mount.source.is_empty());
    for (mount, other) in lasting.filter_map(|mount| Some((mount, folder_of(mount)?))) {
        let is_beside = other.starts_with("../") != folder.name.starts_with("../");
        if *other != folder.name
            && !is_beside
            && (own.starts_with(whole(other)) || whole(other).starts_with(&own))
        {
            let text = format!(
                "the stack has data for {} in the volume {}, which this bind would not find; bind that folder as before, or choose another name",
                shown(other),
                mount.source
            );
            it.notes.refuse(&shown(&folder.name), text);
        }
    }
}

fn is_image_volume(it: &Translation, folder: &Folder) -> bool {
    binds(it, folder).into_iter().any(|(key, bind)| {
        let declared = it
            .findings(key)
            .and_then(|it| it.image.as_ref())
            .into_iter()
            .flat_map(|it| &it.volumes);
        !bind.read_only
            && declared.into_iter().any(|path| Path::new(path) == Path::new(&bind.target))
    })
}

/// Whether a present service has got files of the folder, or the copy of a file at one of its targets.
fn had_files(it: &Translation, folder: &Folder) -> bool {
    binds(it, folder).into_iter().any(|(key, bind)| {
        let Some(service) = it.present(key) else { return false };
        let container = &service.spec.json()["TaskTemplate"]["ContainerSpec"];
        let mut references =
            ["Secrets", "Configs"].into_iter().filter_map(|it| container[it].as_array()).flatten();
        references.any(|it| {
            it["File"]["Name"] == bind.target || it["File"]["Name"] == part_target(&folder.name, 0)
        })
    })
}

fn folder_of(mount: &EarlierMount) -> Option<&String> {
    mount.volume_options.labels.get(FOLDER)
}

/// A path as users write it in a Compose file.
fn shown(name: &str) -> String {
    if name == "." || name.starts_with("../") { name.to_owned() } else { format!("./{name}") }
}
