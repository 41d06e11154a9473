use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::PathBuf;

use tempfile::TempDir;

use super::*;

struct Volume(TempDir);

/// Reads entries such as `a=text b/ c->target`.
fn entries(text: &str) -> BTreeMap<String, Entry> {
    let entry = |word: &str| match (word.split_once("->"), word.split_once('=')) {
        (Some((path, target)), _) => (path.to_owned(), Entry::Link { target: target.to_owned() }),
        (_, Some((path, text))) => {
            (path.to_owned(), Entry::File { content: text.into(), mode: 0o644, owner: None })
        }
        _ => (word.trim_end_matches('/').to_owned(), Entry::Directory),
    };
    text.split_whitespace().map(entry).collect()
}

impl Volume {
    /// `None` unless the test may change owners.
    fn new() -> Option<Self> {
        let directory = tempfile::tempdir().expect("a directory");
        nix::unistd::geteuid().is_root().then_some(Self(directory))
    }

    fn path(&self, path: &str) -> PathBuf {
        self.0.path().join(CONTENT).join(path)
    }

    /// Returns the paths that were kept.
    fn supply(&self, files: &str, seeds: &str) -> String {
        let bundle = Bundle { files: entries(files), seeds: entries(seeds) };
        self.merge(&bundle, "a", "", None).join(" ")
    }

    fn merge(
        &self,
        bundle: &Bundle,
        service: &str,
        part: &str,
        writer: Option<u32>,
    ) -> Vec<String> {
        let writer = writer.map(|uid| Owner { uid, gid: uid });
        merge(
            self.0.path(),
            bundle,
            &Access { service, parts: &[part.to_owned()], writer, is_open: false },
        )
        .expect("merged")
    }

    fn write(&self, path: &str, text: &str) {
        fs::write(self.path(path), text).expect("written");
    }

    fn listing(&self) -> String {
        let mut words = Vec::new();
        let mut open = vec![String::new()];
        while let Some(directory) = open.pop() {
            for item in fs::read_dir(self.path(&directory)).expect("a directory").flatten() {
                let path = format!("{directory}{}", item.file_name().display());
                words.push(match fs::read_link(item.path()) {
                    Ok(target) => format!("{path}->{}", target.display()),
                    Err(_) if item.path().is_dir() => {
                        open.push(format!("{path}/"));
                        format!("{path}/")
                    }
                    Err(_) => format!("{path}={}", fs::read_to_string(item.path()).expect("text")),
                });
            }
        }
        words.sort();
        words.join(" ")
    }
}

#[test]
fn untouched_files_follow_the_project_in_both_directions() {
    let Some(volume) = Volume::new() else { return };
    let versions = ["a=1 b/ b/c=1 d->a", "a=2 b=1 d->b e/ e/f/ e/f/g=1", "a/ a/x=1 d=1", ""];
    for files in versions.iter().chain(versions.iter().rev()) {
        assert_eq!(volume.supply(files, ""), "");
        assert_eq!(volume.listing(), *files);
    }
}

#[test]
fn what_a_service_has_written_stays() {
    let Some(volume) = Volume::new() else { return };
    volume.supply("changed=1 deleted=1 dropped=1 old/ old/a=1 same=1", "");
    for path in ["changed", "dropped", "new", "old/own"] {
        volume.write(path, "own");
    }
    fs::remove_file(volume.path("deleted")).expect("removed");
    for _ in 0..2 {
        assert_eq!(volume.supply("changed=2 deleted=1 new=2 same=2", ""), "changed new");
        assert_eq!(volume.listing(), "changed=own dropped=own new=own old/ old/own=own same=2");
    }
    // The way to take the project's version is to remove the service's.
    fs::remove_file(volume.path("changed")).expect("removed");
    assert_eq!(volume.supply("changed=2", ""), "");
    assert!(volume.listing().starts_with("changed=2 "));
}

#[test]
fn seeds_fill_only_a_new_volume_and_then_belong_to_the_service() {
    let Some(volume) = Volume::new() else { return };
    for seeds in ["rows=1 table=1", "extra=2 rows=2", ""] {
        assert_eq!(volume.supply("", seeds), "");
        assert_eq!(volume.listing(), "rows=1 table=1");
    }
    let Some(used) = Volume::new() else { return };
    used.supply("", "");
    assert_eq!(used.supply("", "rows=1"), "rows");
    assert_eq!(used.listing(), "");
}

#[test]
fn no_link_of_a_service_is_followed() {
    let Some(volume) = Volume::new() else { return };
    let outside = tempfile::tempdir().expect("a directory");
    let victim = outside.path().join("a");
    fs::write(&victim, "1").expect("written");
    volume.supply("d/ d/a=1 f=1", "");
    fs::remove_dir_all(volume.path("d")).expect("removed");
    fs::remove_file(volume.path("f")).expect("removed");
    symlink(outside.path(), volume.path("d")).expect("a link");
    symlink(&victim, volume.path("f")).expect("a link");
    symlink(&victim, volume.0.path().join(".unfinished")).expect("a link");

    let bundle = Bundle { files: entries("d/ d/a=2 d/b=2 f=2 g=2"), ..Bundle::default() };
    assert_eq!(volume.merge(&bundle, "a", "d/c", Some(7)), ["d/a", "d/b", "f"]);
    volume.supply("", "");
    assert_eq!(fs::read_to_string(&victim).expect("a file"), "1");
    assert_eq!(victim.metadata().expect("a file").uid(), 0);
    assert_eq!(fs::read_dir(outside.path()).expect("a directory").count(), 1);
}

#[test]
fn the_first_writer_other_than_root_owns_the_folder() {
    let Some(volume) = Volume::new() else { return };
    let bundle = Bundle { files: entries("a=1"), ..Bundle::default() };
    for (writer, expected) in [(None, 0), (Some(0), 0), (Some(33), 33), (Some(70), 33)] {
        volume.merge(&bundle, "a", if writer.is_some() { "" } else { "b/c" }, writer);
        let mode = volume.path("").metadata().expect("a path").mode() & 0o777;
        assert_eq!(mode, if writer == Some(70) { 0o777 } else { 0o755 });
        for path in ["", "a", "b", "b/c"] {
            assert_eq!(volume.path(path).metadata().expect("a path").uid(), expected, "{path}");
        }
    }
}

#[test]
fn a_folder_may_be_a_single_file() {
    let Some(volume) = Volume::new() else { return };
    let content = || fs::read_to_string(volume.0.path().join(CONTENT)).expect("a file");
    for text in ["1", "2"] {
        volume.supply(&format!("={text}"), "");
        assert_eq!(content(), text);
    }
    fs::write(volume.0.path().join(CONTENT), "own").expect("written");
    volume.supply("=3", "");
    assert_eq!(content(), "own");
    fs::write(volume.0.path().join(CONTENT), "").expect("emptied");
    volume.supply("=3", "");
    assert_eq!(content(), "3");
}

#[test]
fn a_restart_does_not_undo_what_another_service_has_brought() {
    let Some(volume) = Volume::new() else { return };
    for (service, files, expected) in [
        ("a", "x=1", "x=1"),
        ("b", "x=1", "x=1"),
        ("a", "y=2", "y=2"),
        ("b", "x=1", "y=2"),
        ("a", "x=1", "x=1"),
    ] {
        volume.merge(&Bundle { files: entries(files), ..Bundle::default() }, service, "", None);
        assert_eq!(volume.listing(), expected, "{service} brings {files}");
    }
}
