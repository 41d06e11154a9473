//! Removes the ignored files from a context that was uploaded as an archive.
//!
//! The client leaves out what `.dockerignore` matches, as far as it can read that file. The rest is done here.

use std::path::{Path, PathBuf};
use std::{fs, io};

use swarm_base::error::{Result, io as io_error};
use swarm_dockerfile::Patterns;
use swarm_files::tree_removal::remove_tree;

use crate::frontend::{IGNORE_FILE, read_patterns, read_small};
use crate::tree::resolve;
use crate::tree::walk::names;

/// `own_patterns` are those of `NAME.dockerignore`, which no client applies to an archive. This blocks.
pub(crate) fn remove(root: &Path, dockerfile: &str, own_patterns: Option<Patterns>) -> Result<()> {
    let failed = |error| io_error("removing the ignored files")(error);
    if let Some(patterns) = own_patterns {
        return remove_matches(root, &patterns).map_err(failed);
    }
    let Some(patterns) = read_patterns(root, IGNORE_FILE)? else { return Ok(()) };
    if read_small(root, IGNORE_FILE)?.is_some_and(|text| is_misread_by_clients(&text)) {
        return remove_matches(root, &patterns).map_err(failed);
    }
    // Clients send these two even if they are ignored, since the daemon needs them.
    for name in [dockerfile, IGNORE_FILE].map(Path::new) {
        if let (Some(directory), Some(last)) = (name.parent(), name.file_name())
            && let Ok(directory) = resolve(root, directory)
            && patterns.matches(&directory.join(last))
        {
            let _ = fs::remove_file(root.join(directory).join(last));
        }
    }
    Ok(())
}

/// No client reads UTF-16, docker-py takes the byte order mark of UTF-8 for a part of the first pattern, and the
/// command line ends lines at line feeds only.
fn is_misread_by_clients(text: &[u8]) -> bool {
    let marks: [&[u8]; 3] = [b"\xff\xfe", b"\xfe\xff", b"\xef\xbb\xbf"];
    marks.iter().any(|mark| text.starts_with(mark))
        || (text.contains(&b'\r') && !text.contains(&b'\n'))
}

/// Follows no link.
fn remove_matches(root: &Path, patterns: &Patterns) -> io::Result<()> {
    let mut unread = vec![PathBuf::new()];
    // The directories that match, but may contain an exception. Each comes after its parent.
    let mut matching = Vec::new();
    while let Some(directory) = unread.pop() {
        for name in names(&root.join(&directory))? {
            let relative = directory.join(name);
            let path = root.join(&relative);
            let is_match = patterns.matches(&relative);
            if !fs::symlink_metadata(&path)?.is_dir() {
                if is_match {
                    fs::remove_file(path)?;
                }
            } else if is_match && !patterns.has_exceptions() {
                remove_tree(&path)?;
            } else {
                matching.extend(is_match.then_some(path));
                unread.push(relative);
            }
        }
    }
    for directory in matching.iter().rev() {
        if fs::read_dir(directory)?.next().is_none() {
            fs::remove_dir(directory)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 5] = ["Dockerfile", "secret", "logs/a", "logs/old/b", "logs/keep"];

    /// The files that stay.
    fn left(ignore_file: &[u8], own_patterns: Option<Patterns>) -> Vec<&'static str> {
        let root = tempfile::tempdir().expect("a directory");
        let root = root.path();
        fs::create_dir_all(root.join("logs/old")).expect("created");
        for name in FILES {
            fs::write(root.join(name), "").expect("written");
        }
        fs::write(root.join(IGNORE_FILE), ignore_file).expect("written");
        remove(root, "Dockerfile", own_patterns).expect("removed");
        assert_eq!(root.join("logs/old").exists(), root.join("logs/old/b").exists());
        FILES.into_iter().filter(|name| root.join(name).exists()).collect()
    }

    #[test]
    fn what_the_client_could_not_leave_out_is_removed() {
        let text = "\u{feff}secret\r\nlogs\r\n!logs/keep\r\n";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for file in [&little[..], &big[..], text.as_bytes(), b"secret\rlogs\r!logs/keep"] {
            assert_eq!(left(file, None), ["Dockerfile", "logs/keep"]);
        }
        let own = Patterns::from_ignore_file(b"logs").ok();
        assert_eq!(left(b"secret", own), ["Dockerfile", "secret"]);
    }

    #[test]
    fn an_archive_keeps_what_its_maker_has_put_in() {
        assert_eq!(left(b"secret\nDockerfile\n", None), FILES[1..]);
    }
}
