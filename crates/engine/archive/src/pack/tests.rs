//! Packs directories that look like the upper directory of an overlay.

use std::fs;
use std::path::Path;

use nix::sys::stat::{SFlag, mknod};
use rustix::fs::{XattrFlags, setxattr};

use super::*;

fn mark(path: &Path, name: &str, value: &[u8]) {
    setxattr(path, name, value, XattrFlags::empty()).expect("an attribute");
}

/// The members with their contents.
fn packed(directory: &Path, source: Source<'_>) -> Vec<String> {
    let mut archive = Vec::new();
    pack_directory(&File::open(directory).expect("a directory"), source, &mut archive)
        .expect("packed");
    let mut archive = tar::Archive::new(&*archive);
    let members = archive.entries().expect("an archive").map(|member| {
        let mut member = member.expect("a member");
        let mut text = format!("{} ", String::from_utf8_lossy(&member.path_bytes()));
        member.read_to_string(&mut text).expect("text");
        text.trim_end().to_owned()
    });
    members.collect()
}

#[test]
fn the_marks_of_overlayfs_become_those_of_images() {
    if !swarm_testkit::require_root() {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let upper = directory.path().join("upper");
    let merged = directory.path().join("merged");
    for path in [upper.join("emptied"), upper.join("renamed"), merged.join("renamed")] {
        fs::create_dir_all(path).expect("a directory");
    }
    mknod(&upper.join("gone"), SFlag::S_IFCHR, Mode::empty(), 0).expect("a whiteout");
    mark(&upper.join("emptied"), "trusted.overlay.opaque", b"y");
    mark(&upper.join("renamed"), "trusted.overlay.redirect", b"before");
    fs::write(merged.join("renamed/file"), "below").expect("a file");
    fs::write(upper.join("chmod"), "\0\0\0\0").expect("a file");
    mark(&upper.join("chmod"), "trusted.overlay.metacopy", b"");
    fs::write(merged.join("chmod"), "real").expect("a file");
    let merged = Root::open(&merged).expect("a directory");
    assert_eq!(
        packed(&upper, Source::Upper(&merged)),
        [
            "chmod real",
            "emptied/",
            "emptied/.wh..wh..opq",
            ".wh.gone",
            "renamed/",
            "renamed/.wh..wh..opq",
            "renamed/file below"
        ]
    );
    assert_eq!(packed(&upper, Source::Files)[1..], ["emptied/", "gone", "renamed/"]);
}

#[test]
fn hard_links_of_every_kind_of_file_stay_links() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = |name: &str| directory.path().join(name);
    mknod(&path("fifo"), SFlag::S_IFIFO, Mode::S_IRUSR, 0).expect("a FIFO");
    std::os::unix::fs::symlink("nowhere", path("link")).expect("a link");
    for name in ["fifo", "link"] {
        fs::hard_link(path(name), path(&format!("{name}2"))).expect("a hard link");
    }
    let mut archive = Vec::new();
    let directory = File::open(directory.path()).expect("a directory");
    pack_directory(&directory, Source::Files, &mut archive).expect("packed");
    let mut archive = tar::Archive::new(&*archive);
    let members = archive.entries().expect("an archive").flatten();
    let kinds: Vec<_> = members.map(|member| member.header().entry_type()).collect();
    assert_eq!(kinds, [EntryType::Fifo, EntryType::Link, EntryType::Symlink, EntryType::Link]);
}

#[test]
fn a_file_that_looks_like_a_deletion_gets_into_no_layer() {
    let directory = tempfile::tempdir().expect("a directory");
    fs::create_dir(directory.path().join("etc")).expect("a directory");
    fs::write(directory.path().join("etc/.wh.passwd"), "").expect("a file");
    assert_eq!(packed(directory.path(), Source::Files), ["etc/", "etc/.wh.passwd"]);
    let upper = File::open(directory.path());
    let merged = Root::open(directory.path());
    let upper = upper.expect("a directory");
    let merged = merged.expect("a directory");
    let error = pack_directory(&upper, Source::Upper(&merged), io::sink()).expect_err("refused");
    assert!(error.to_string().contains("can't hold /etc/.wh.passwd"), "{error}");
}
