//! The small files of a job: the manifest, the report of its program, and the node's own note. Everything here blocks.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use prost::Message as _;
use swarm_proto::copies::Manifest;
use swarm_proto::v1::VolumeReport;

use crate::container::local_volumes::error::VolumeError;

const MANIFEST_FILE: &str = ".manifest.json";
const OUTPUT_FILE: &str = "report";
/// It lies beside the volume's data, where the container can't see it, and goes with the volume.
const NOTE_FILE: &str = "job-note";
/// The output travels in the task's status, and so in the log of the managers.
const READ_BYTES_MAX: u64 = 256 << 10;

/// Writes a file that any user of the container may read. No other user of the node can enter the data root.
pub(super) fn publish(path: &Path, content: &[u8]) -> io::Result<()> {
    fs::write(path, content)?;
    fs::set_permissions(path, Permissions::from_mode(0o444))
}

pub(super) fn write_manifest(directory: &Path, manifest: &Manifest) -> io::Result<()> {
    publish(&directory.join(MANIFEST_FILE), &serde_json::to_vec_pretty(manifest)?)
}

pub(super) fn read_manifest(directory: &Path) -> Result<Manifest, VolumeError> {
    let read = || Ok(serde_json::from_slice(&read_small(&directory.join(MANIFEST_FILE))?)?);
    read().map_err(VolumeError::Manifest)
}

/// Creates the empty file into which any user of the container may write the report.
pub(super) fn prepare_output(directory: &Path) -> io::Result<()> {
    let path = directory.join(OUTPUT_FILE);
    // The container may have run before, and left a link.
    let _ = fs::remove_file(&path);
    File::create_new(path)?.set_permissions(Permissions::from_mode(0o666))
}

pub(super) fn read_output(directory: &Path) -> Result<Vec<u8>, VolumeError> {
    read_small(&directory.join(OUTPUT_FILE)).map_err(VolumeError::Output)
}

/// Keeps what is known of the task's data for the next daemon.
pub(super) fn write_note(directory: &Path, note: &VolumeReport) -> io::Result<()> {
    let draft = note_path(directory).with_extension("new");
    fs::write(&draft, note.encode_to_vec())?;
    File::open(&draft)?.sync_all()?;
    fs::rename(draft, note_path(directory))
}

pub(super) fn read_note(directory: &Path) -> Option<VolumeReport> {
    VolumeReport::decode(&*fs::read(note_path(directory)).ok()?).ok()
}

pub(super) fn remove_note(directory: &Path) {
    let _ = fs::remove_file(note_path(directory));
}

fn note_path(directory: &Path) -> PathBuf {
    directory.with_file_name(NOTE_FILE)
}

/// Reads a file that a container, which has ended, may have replaced with anything.
fn read_small(path: &Path) -> io::Result<Vec<u8>> {
    if !path.symlink_metadata()?.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let file = File::options().read(true).custom_flags(flags.bits()).open(path)?;
    let mut content = Vec::new();
    if file.take(READ_BYTES_MAX + 1).read_to_end(&mut content)? as u64 > READ_BYTES_MAX {
        return Err(io::Error::other(format!("it has more than {} KiB", READ_BYTES_MAX >> 10)));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_a_small_regular_file() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (directory, path) = (directory.path(), directory.path().join(OUTPUT_FILE));
        let read = || read_output(directory).map_err(|it| it.to_string());
        fs::write(directory.join("other"), "kept")?;
        std::os::unix::fs::symlink("other", &path)?;
        assert!(read().is_err_and(|it| it.contains("no regular file")));
        prepare_output(directory)?;
        assert_eq!((read(), fs::read(directory.join("other"))?), (Ok(Vec::new()), b"kept".into()));
        File::create(path)?.set_len(READ_BYTES_MAX + 1)?;
        assert!(read().is_err_and(|it| it.contains("more than 256 KiB")));
        Ok(())
    }
}
