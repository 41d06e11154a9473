//! Removes the Raft log of a node that is no longer a manager, together with its encryption keys.
//!
//! ```text
//!   rename raft to raft.gone ──> remove the keys ──> remove raft.gone
//! ```
//!
//! If there are keys but no log, the log was lost and the manager refuses to start. So `raft.gone` stays until the keys
//! are removed too, and the next start finishes the removal.

use std::fs;
use std::io;
use std::path::Path;

use swarm_ca::{CertificateFiles, RaftKeys};

/// Removes the log at `raft` and its keys.
pub(crate) fn remove(raft: &Path, files: &CertificateFiles) -> io::Result<()> {
    let gone = raft.with_extension("gone");
    ignore_missing(fs::remove_dir_all(&gone))?;
    ignore_missing(fs::rename(raft, &gone))?;
    remove_keys(files)?;
    ignore_missing(fs::remove_dir_all(&gone))
}

/// Finishes a removal that a crash interrupted. If there is a log, it is newer and the keys belong to it.
pub(crate) fn finish(raft: &Path, files: &CertificateFiles) -> io::Result<()> {
    let gone = raft.with_extension("gone");
    if !gone.exists() {
        return Ok(());
    }
    if !raft.exists() {
        remove_keys(files)?;
    }
    ignore_missing(fs::remove_dir_all(&gone))
}

fn remove_keys(files: &CertificateFiles) -> io::Result<()> {
    if files.raft_keys() == RaftKeys::default() {
        return Ok(());
    }
    files.set_raft_keys(RaftKeys::default()).map_err(io::Error::other)
}

/// Ignores the error if the file does not exist.
fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| match error.kind() {
        io::ErrorKind::NotFound => Ok(()),
        _ => Err(error),
    })
}

#[cfg(test)]
mod tests {
    use swarm_ca::{Identity, Role, RootCa, SecretKey};

    use super::*;

    #[test]
    fn a_crash_at_any_point_leaves_no_keys_without_a_log() {
        let root = RootCa::create().expect("a root");
        let identity =
            Identity { node_id: "n".into(), role: Role::Manager, organization: "c".into() };
        let (key, chain) = root.issue(&identity).expect("issued");
        // The state on disk after each step (`raft`, `raft.gone`, keys), and the expected log and keys after the next
        // start.
        for (raft_exists, gone_exists, has_keys, expect) in [
            (true, false, true, (true, true)),
            (false, true, true, (false, false)),
            (false, true, false, (false, false)),
            (false, false, false, (false, false)),
            // The node is a manager again, and its former log could not be removed.
            (true, true, true, (true, true)),
        ] {
            let directory = tempfile::tempdir().expect("a directory");
            let raft = directory.path().join("raft");
            let files = CertificateFiles::in_state(directory.path());
            files.save_root(&root).expect("saved");
            files.save_node(&chain, &key).expect("saved");
            if has_keys {
                let current = Some(SecretKey::generate());
                files.set_raft_keys(RaftKeys { current, ..RaftKeys::default() }).expect("saved");
            }
            for (path, exists) in
                [(raft.clone(), raft_exists), (raft.with_extension("gone"), gone_exists)]
            {
                if exists {
                    fs::create_dir(&path).expect("made");
                    fs::write(path.join("00000001.wal"), b"entries").expect("written");
                }
            }
            let again = CertificateFiles::in_state(directory.path());
            again.load().expect("loaded");
            finish(&raft, &again).expect("finished");
            let found = (raft.exists(), again.raft_keys() != RaftKeys::default());
            assert_eq!(found, expect, "{raft_exists} {gone_exists} {has_keys}");
            assert!(!raft.with_extension("gone").exists());
            remove(&raft, &again).expect("removed");
            assert!(!raft.exists() && again.raft_keys() == RaftKeys::default());
        }
    }
}
