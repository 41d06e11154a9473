//! Gives the project's folders a form that works from any machine: a volume, and secrets with the project's files.
//!
//! What the stack has mounted so far decides before what the checkout has. The first rule that applies chooses the
//! [`Form`]:
//! 1. A folder that the stack binds already stays that bind, unless the label `swarm.deploy.upload` names it.
//! 2. A folder that the label `swarm.deploy.bind` names is a bind. So is one in a printed file, unless it has a volume
//!    already.
//! 3. On the node itself, a folder that has never travelled, and that no label uploads, is a bind if it can't be sent, has
//!    data that git ignores, or only takes the output of a job.
//! 4. A folder that a service writes to, that has a volume already, or that is a single file gets a lasting volume.
//! 5. Each task gets its own copy of any other folder.
//!
//! Under the last two rules, a folder with a [`Problem`] is refused.

mod history;

use std::path::{Path, PathBuf};

use swarm_folder_bundle::{Bundle, CONTENT};
use swarm_task_rules::labels::features::group::{BIND, IGNORE, UPLOAD, UPLOADED};
use swarm_task_rules::labels::folders::{FOLDER, FOLDERS, RIGHTS, part_target};

use super::{Draft, Translation, lifecycle, push_new, stored_files};
use crate::files::{Folder, Obstacle, SECRET_BYTES_LIMIT};
use crate::names;
use crate::project::{FileReference, Mount, MountKind, Named, StoredFile, Volume, VolumeOptions};
use crate::stack::Section;
use history::{binds, check_overlap, earlier_bind, folder_of, had_files};

/// Managers keep the files of every release in memory.
const PACKED_BYTES_MAX: usize = 4 << 20;
/// These many names of a folder's uploaded files are enough to recognise a checkout that lacks them.
const UPLOADED_MAX: usize = 20;

const ADVICE: &str = "put such files into the image, and move a database with its own dump and restore; the label swarm.deploy.ignore leaves files out";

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
    #[error("{0}; {ADVICE}")]
    Obstructed(&'a Obstacle),
    #[error("it has more than {} MiB when compressed; {ADVICE}", PACKED_BYTES_MAX >> 20)]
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
    #[error(
        "this checkout lacks {0}, which the last release has sent; copy it here, or name it in the label {IGNORE} to do without it"
    )]
    MissingUpload(String),
    #[error("{0}")]
    Unready(&'a Obstacle),
}

/// Chooses the form of each folder.
pub(super) fn declare(translation: &mut Translation) {
    let files = translation.files;
    for folder in &files.folders {
        let form = choose(translation, folder);
        if let Form::Volume { key, .. } = &form {
            let name = translation.project.scoped(key);
            // Another checkout must give the same label.
            let rights =
                match translation.earlier_mounts().into_iter().find(|mount| mount.source == name) {
                    Some(mount) => mount.volume_options.labels.get(RIGHTS).cloned(),
                    None => folder.contents.rights.map(|rights| rights.to_string()),
                };
            let mut labels = folder_label(folder);
            labels.extend(rights.map(|rights| (RIGHTS.to_owned(), rights)));
            translation
                .stack
                .volumes
                .insert(key.clone(), Volume { name, labels, ..Volume::default() });
        }
        translation.folders.push((folder, form));
    }
}

/// The mount that takes the place of a bind.
pub(super) fn replace(translation: &mut Translation, draft: &mut Draft, mount: Mount) -> Mount {
    if mount.kind != MountKind::Bind || mount.has_propagation() {
        return mount;
    }
    let found = translation
        .folders
        .iter()
        .find_map(|(folder, form)| Some((*folder, form.clone(), folder.part(&mount.source)?)));
    let Some((folder, form, part)) = found else { return mount };
    let below =
        |base: &Path| PathBuf::from_iter(base.join(part).components()).display().to_string();
    let mut volume = VolumeOptions { nocopy: true, ..VolumeOptions::default() };
    let (source, packed) = match form {
        // A small read-only file is copied, even from a folder that stays.
        Form::Bind(_) if translation.files.is_copied(&mount) => return mount,
        Form::Bind(path) => return Mount { source: below(&path), ..mount },
        Form::Volume { key, packed } => {
            volume.subpath = Some(below(Path::new(CONTENT)));
            (key, packed)
        }
        Form::Copy { packed } => {
            volume.labels = folder_label(folder);
            (String::new(), packed)
        }
    };
    draft.label(FOLDERS, "true");
    record_uploads(draft, folder);
    add_secrets(translation, draft, folder, &packed);
    Mount { kind: MountKind::Volume, source, bind: None, volume, ..mount }
}

fn folder_label(folder: &Folder) -> Named<String> {
    [(FOLDER.to_owned(), folder.name.clone())].into()
}

/// Adds the folder's uploaded files to a label, with which the next release notices a checkout that lacks them.
fn record_uploads(draft: &mut Draft, folder: &Folder) {
    // Commas separate the paths in the label.
    let uploaded =
        folder.contents.uploaded.iter().filter(|path| !path.contains(',')).take(UPLOADED_MAX);
    let known = draft.result.definition.deploy.labels.get(UPLOADED).map(String::as_str);
    let uploaded = Vec::from_iter(known.into_iter().chain(uploaded.map(String::as_str))).join(",");
    if !uploaded.is_empty() {
        draft.label(UPLOADED, &uploaded);
    }
}

/// Splits the packed files into secrets. Each service has its own, so that a change reaches it together with its new image.
fn add_secrets(translation: &mut Translation, draft: &mut Draft, folder: &Folder, packed: &[u8]) {
    for (index, content) in packed.chunks(SECRET_BYTES_LIMIT - 1).enumerate() {
        let key = names::derived(
            &translation.project.name,
            &format!("{}/{}/{index}", draft.result.key, folder.name),
        );
        let target = Some(part_target(&folder.name, index));
        let reference = FileReference { source: key.clone(), target, ..FileReference::default() };
        push_new(&mut draft.result.definition.secrets, reference);
        let file = Some(format!("the files of {}", folder.path.display()).into());
        let origin = StoredFile { file, ..StoredFile::default() };
        stored_files::add(translation, Section::Secrets, &key, origin, Some(content));
    }
}

/// Applies the rules at the top of this file.
fn choose(translation: &mut Translation, folder: &Folder) -> Form {
    let path = shown(&folder.name);
    let earlier = translation.earlier_mounts();
    let key = names::derived(&translation.project.name, &format!("folder/{}", folder.name));
    let has_volume = earlier.iter().any(|mount| mount.source == translation.project.scoped(&key));
    check_overlap(translation, folder, &earlier);
    let has_travelled =
        has_volume || earlier.iter().any(|mount| folder_of(mount) == Some(&folder.name));
    let may_stay = !has_travelled && !folder.contents.has_upload;
    let here = Form::Bind(folder.path.clone());

    if may_stay && let Some(bound) = earlier_bind(translation, folder, &earlier) {
        if bound != folder.path || !translation.is_local() {
            let text = format!(
                "the stack goes on using {} on its node, and not the files here; to send these instead, name the folder in the label {UPLOAD}",
                bound.display()
            );
            translation.notes.warn(&path, text);
        }
        return Form::Bind(bound);
    }
    if translation.project.paths_in_label(BIND).contains(&folder.name) {
        return here;
    }
    if translation.files.is_for_print && !has_volume {
        translation.notes.warn(
            &path,
            "a stack file can only bind this path; without --print, it would work on any node",
        );
        return here;
    }
    let is_lasting = folder.is_written || has_volume || folder.contents.is_file;
    let packed = pack(translation, folder, &key);
    let has_local_data = folder.is_written && folder.contents.ignored.is_some();
    let is_better_bound =
        packed.is_err() || has_local_data || is_output_of_job(translation, folder);
    // On the node itself, a bind gives the service what Compose would, without sending anything.
    if translation.is_local() && may_stay && is_better_bound {
        return here;
    }
    let gets_first_volume = folder.is_written && !has_volume;
    if gets_first_volume
        && packed.is_ok()
        && let Some(ignored) = &folder.contents.ignored
    {
        let text = format!(
            "the service starts without {}, which git ignores; only the first release can send it, with the label {UPLOAD}",
            shown(ignored)
        );
        translation.notes.warn(&path, text);
    }
    if gets_first_volume && translation.is_local() {
        let text = format!(
            "what services write goes to a volume, and not to this path; the label {BIND} would change that"
        );
        translation.notes.warn(&path, text);
    }
    let packed = packed
        .inspect_err(|problem| translation.notes.refuse(&path, problem.to_string()))
        .unwrap_or_default();
    if is_lasting { Form::Volume { key, packed } } else { Form::Copy { packed } }
}

/// The files to send; empty if there are none.
fn pack<'a>(
    translation: &mut Translation,
    folder: &'a Folder,
    key: &str,
) -> Result<Vec<u8>, Problem<'a>> {
    let contents = &folder.contents;
    let is_seeded =
        folder.is_written && translation.runs_on_volume(&translation.project.scoped(key));
    if let Some(problem) = problem(translation, folder, is_seeded) {
        return Err(problem);
    }
    let mut bundle: Bundle = contents.bundle.clone();
    // Seeds only fill a new volume.
    if is_seeded && contents.has_upload && !bundle.seeds.is_empty() {
        bundle.seeds.clear();
        let text = format!(
            "its volume is in use, so the label {UPLOAD} sends nothing any more; \"docker cp\" copies files into a task"
        );
        translation.notes.warn(&shown(&folder.name), text);
    }
    if bundle.is_empty() {
        return Ok(Vec::new());
    }
    bundle.pack().ok().filter(|packed| packed.len() <= PACKED_BYTES_MAX).ok_or(Problem::TooLarge)
}

/// The first reason why the folder can't travel, apart from its packed size. `is_seeded` says that a task runs on its
/// volume.
fn problem<'a>(
    translation: &Translation,
    folder: &'a Folder,
    is_seeded: bool,
) -> Option<Problem<'a>> {
    let contents = &folder.contents;
    if let Some(obstacle) = &contents.obstacle {
        return Some(match obstacle {
            Obstacle::LooksLikeData(_) => Problem::MayBeData(obstacle.to_string()),
            Obstacle::EmptySubmodule(_) | Obstacle::NoGit | Obstacle::Alias(_) => {
                Problem::Unready(obstacle)
            }
            Obstacle::Unreadable(..) | Obstacle::Special(_) | Obstacle::TooLarge => {
                Problem::Obstructed(obstacle)
            }
        });
    }
    // In a directory that services write to, ignored files only cause a warning.
    if let Some(path) = &contents.ignored
        && (!folder.is_written || contents.is_file)
    {
        return Some(Problem::Ignored(path));
    }
    if let Some(path) = &contents.untracked
        && is_image_volume(translation, folder)
    {
        return Some(Problem::MayBeData(format!("{path} is where the image keeps its data")));
    }
    if !contents.exists {
        if contents.has_upload && !is_seeded {
            return Some(Problem::NothingToUpload);
        }
        if !contents.has_upload && had_files(translation, folder) {
            return Some(Problem::Vanished);
        }
    }
    history::missing_upload(translation, folder).map(Problem::MissingUpload)
}

/// Whether a job writes to the folder, and the project supplies no files for it. Users expect a job's results, such as
/// dumps, in their directory, and a volume would keep the job on one node too.
fn is_output_of_job(translation: &Translation, folder: &Folder) -> bool {
    let mut writers = binds(translation, folder).into_iter().filter(|(_, bind)| !bind.read_only);
    folder.contents.bundle.is_empty()
        && writers.any(|(key, _)| lifecycle::mode(translation.project, key).is_job())
}

/// Whether a service writes to the folder at a path that its image declares as a volume.
fn is_image_volume(translation: &Translation, folder: &Folder) -> bool {
    let mut writers = binds(translation, folder).into_iter().filter(|(_, bind)| !bind.read_only);
    writers.any(|(key, bind)| {
        let image = translation.findings(key).and_then(|findings| findings.image.as_ref());
        let mut declared = image.into_iter().flat_map(|image| &image.volumes);
        declared.any(|path| Path::new(path) == Path::new(&bind.target))
    })
}

/// A path as users write it in a Compose file.
fn shown(name: &str) -> String {
    if name == "." || name.starts_with("../") { name.to_owned() } else { format!("./{name}") }
}
