//! Images end to end on a real disk: loads archives, checks layers and API answers, and rejects invalid input.
//!
//! Needs root for devices, owners and `trusted.*` attributes, as the engine itself does.

#[path = "support/compression.rs"]
mod compression;
#[path = "support/small_disk.rs"]
mod small_disk;
#[path = "support/support.rs"]
mod support;

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use support::archive::{Layer, docker_archive, oci_archive};
use support::{load, store_files};
use swarm_base::ErrorClass;
use swarm_image::{
    Digest, ImageStore, ImageUser, ImportOptions, ListOptions, Platform, Reference, RemoveOptions,
};
use tempfile::TempDir;

fn store() -> (TempDir, ImageStore) {
    let root = TempDir::new().expect("temporary directory");
    let store = ImageStore::open(root.path()).expect("open");
    (root, store)
}

fn no_users(_: &Digest) -> Vec<ImageUser> {
    Vec::new()
}

#[test]
fn docker_and_oci_archives_load_in_every_compression() {
    let layers = [Layer::new().file("a", b"one"), Layer::new().file("b", b"two")];
    for (archive, what) in [
        (docker_archive(&layers, &["app:v1", "other/app:v2"]), "docker"),
        (
            support::archive::gzip(&docker_archive(&layers, &["app:v1", "other/app:v2"])),
            "docker gzip",
        ),
    ] {
        let (_root, store) = store();
        let lines = load(&store, &archive).expect(what);
        assert_eq!(lines, ["Loaded image: app:v1\n", "Loaded image: other/app:v2\n"], "{what}");
    }
    for (compression, what) in compression::COMPRESSIONS {
        let (_root, store) = store();
        let lines = load(&store, &oci_archive(&layers, Some("app:v1"), compression)).expect(what);
        assert_eq!(lines, ["Loaded image: app:v1\n"], "{what}");
        let dirs = store.lower_dirs("app:v1").expect("image");
        assert_eq!(std::fs::read(dirs[0].join("b")).expect("top layer first"), b"two");
        assert_eq!(std::fs::read(dirs[1].join("a")).expect("lower layer"), b"one");
    }
}

#[test]
fn loads_older_archives_with_symlinked_layers() {
    let (_root, store) = store();
    let archive = support::archive::with_linked_layer(Layer::new().file("a", b"one"));
    assert_eq!(load(&store, &archive).expect("load"), ["Loaded image: app:1\n"]);
    let dirs = store.lower_dirs("app:1").expect("image");
    assert_eq!(std::fs::read(dirs[0].join("a")).expect("content"), b"one");
}

#[test]
fn an_unnamed_image_is_reported_by_id() {
    let (_root, store) = store();
    let lines = load(&store, &docker_archive(&[Layer::new().file("a", b"1")], &[])).expect("load");
    let id = store.list(&ListOptions::default()).expect("list")[0].id.clone();
    assert_eq!(lines, [format!("Loaded image ID: {id}\n")]);
}

#[test]
fn layers_keep_file_types_and_metadata() {
    let (_root, store) = store();
    let layer = Layer::new()
        .directory("etc", 0o750)
        .owned_file("etc/secret", b"x", 0o4640, 12, 34)
        .hard_link("etc/same", "etc/secret")
        .symlink("abs", "/etc/secret")
        .device("null", 1, 3)
        .fifo("pipe")
        .xattr_file("capable", "user.note", b"hello");
    load(&store, &docker_archive(&[layer], &["full:1"])).expect("load");
    let root = store.lower_dirs("full:1").expect("image").remove(0);
    let status = |path: &str| std::fs::symlink_metadata(root.join(path)).expect(path);
    assert_eq!(status("etc").mode() & 0o7777, 0o750);
    let secret = status("etc/secret");
    assert_eq!(
        (secret.mode() & 0o7777, secret.uid(), secret.gid(), secret.mtime()),
        (0o4640, 12, 34, support::MTIME)
    );
    assert_eq!(status("etc/same").ino(), secret.ino());
    assert_eq!(status("etc").mtime(), support::MTIME);
    assert_eq!(std::fs::read_link(root.join("abs")).expect("symlink"), Path::new("/etc/secret"));
    assert!(status("null").file_type().is_char_device());
    assert_eq!(status("null").rdev(), nix::sys::stat::makedev(1, 3));
    assert!(status("pipe").file_type().is_fifo());
    assert_eq!(
        support::xattr(&root.join("capable"), c"user.note").as_deref(),
        Some(b"hello".as_slice())
    );
}

#[test]
fn converts_deletions_to_overlayfs_whiteouts() {
    let (_root, store) = store();
    let lower = Layer::new().file("gone", b"").directory("dir", 0o755).file("dir/old", b"");
    let upper = Layer::new()
        // Some archives have absolute names.
        .file("/.wh.gone", b"")
        .directory("dir", 0o755)
        .file("dir/.wh..wh..opq", b"")
        .file("dir/new", b"")
        // Deleted and created again in the same layer, in both orders: the new content stays.
        .file(".wh.turned", b"")
        .directory("turned", 0o755)
        .file("kept", b"kept")
        .file(".wh.kept", b"")
        .file(".wh..wh.plnk", b"");
    load(&store, &docker_archive(&[lower, upper], &["white:1"])).expect("load");
    let top = store.lower_dirs("white:1").expect("image").remove(0);
    let gone = std::fs::symlink_metadata(top.join("gone")).expect("whiteout");
    assert!(gone.file_type().is_char_device() && gone.rdev() == 0);
    let opaque = |path: &str| support::xattr(&top.join(path), c"trusted.overlay.opaque");
    assert_eq!(opaque("dir").as_deref(), Some(b"y".as_slice()));
    assert_eq!(opaque("turned").as_deref(), Some(b"y".as_slice()));
    assert_eq!(std::fs::read(top.join("kept")).expect("kept"), b"kept");
    let mut names: Vec<_> =
        std::fs::read_dir(&top).expect("read").map(|e| e.expect("entry").file_name()).collect();
    names.sort();
    assert_eq!(names, ["dir", "gone", "kept", "turned"]);
}

#[test]
fn stacked_layers_show_the_image_s_files() {
    let (root, store) = store();
    let lower = Layer::new()
        .file("gone", b"")
        .directory("dir", 0o755)
        .file("dir/old", b"")
        .directory("turned", 0o755)
        .file("turned/old", b"")
        .file("stays", b"lower");
    let middle = Layer::new().file(".wh.gone", b"").file("dir/.wh.old", b"").file("dir/new", b"");
    let upper =
        Layer::new().file(".wh.turned", b"").directory("turned", 0o755).file("turned/new", b"");
    load(&store, &docker_archive(&[lower, middle, upper], &["stack:1"])).expect("load");
    let directories = store.lower_dirs("stack:1").expect("image");
    let directories: Vec<_> =
        directories.iter().map(|directory| directory.display().to_string()).collect();
    let merged = root.path().join("merged");
    std::fs::create_dir(&merged).expect("mount point");
    let options = format!("lowerdir={}", directories.join(":"));
    let flags = nix::mount::MsFlags::MS_RDONLY;
    nix::mount::mount(Some("overlay"), &merged, Some("overlay"), flags, Some(options.as_str()))
        .expect("mount overlay");
    let names = |directory: &str| -> Vec<String> {
        let entries = std::fs::read_dir(merged.join(directory)).expect("read");
        let mut names: Vec<String> =
            entries.map(|entry| entry.expect("entry").file_name().display().to_string()).collect();
        names.sort();
        names
    };
    let seen = [names(""), names("dir"), names("turned")];
    nix::mount::umount(&merged).expect("unmount");
    assert_eq!(seen[0], ["dir", "stays", "turned"]);
    assert_eq!(
        (seen[1].as_slice(), seen[2].as_slice()),
        (&["new".to_owned()][..], &["new".to_owned()][..])
    );
}

#[test]
fn an_archive_cannot_set_overlayfs_attributes() {
    let (_root, store) = store();
    let layer = Layer::new().xattr_file("x", "trusted.overlay.redirect", b"/etc");
    load(&store, &docker_archive(&[layer], &["steer:1"])).expect("load");
    let root = store.lower_dirs("steer:1").expect("image").remove(0);
    assert_eq!(support::xattr(&root.join("x"), c"trusted.overlay.redirect"), None);
}

#[test]
fn archive_paths_resolve_within_the_layer_s_directory() {
    let outside = TempDir::new().expect("temporary directory");
    let victim = outside.path().join("victim");
    std::fs::write(&victim, "safe").expect("write");
    let absolute = victim.to_str().expect("UTF-8");
    let up = "../".repeat(30);
    let layer = Layer::new()
        .directory("usr/lib", 0o755)
        .symlink("lib", "/usr/lib")
        .file("lib/absolute", b"1")
        .symlink("far", &format!("{up}usr/lib"))
        .file("far/climbing", b"2")
        .symlink("dangling", &format!("{up}no/such"))
        .file(absolute, b"absolute")
        .file(&format!("a/{up}{}.2", &absolute[1..]), b"climbing")
        .hard_link("same", "/usr/lib/absolute")
        .hard_link("too", &format!("{up}lib/absolute"))
        .file("lib/.wh.gone", b"")
        .file("lib/.wh..wh..opq", b"");
    let (_root, store) = store();
    load(&store, &docker_archive(&[layer], &["app:1"])).expect("load");
    let root = store.lower_dirs("app:1").expect("image").remove(0);
    let read = |path: &str| std::fs::read_to_string(root.join(path)).expect(path);
    assert_eq!(read("usr/lib/absolute") + &read("usr/lib/climbing"), "12");
    assert_eq!(read(&absolute[1..]) + &read(&format!("{}.2", &absolute[1..])), "absoluteclimbing");
    let link = std::fs::read_link(root.join("dangling")).expect("symlink");
    assert_eq!(link, Path::new(&format!("{up}no/such")));
    let number = |path: &str| std::fs::metadata(root.join(path)).expect(path).ino();
    assert_eq!([number("same"), number("too")], [number("usr/lib/absolute"); 2]);
    let gone = std::fs::symlink_metadata(root.join("usr/lib/gone")).expect("whiteout");
    assert!(gone.file_type().is_char_device());
    assert!(support::xattr(&root.join("usr/lib"), c"trusted.overlay.opaque").is_some());
    assert_eq!(std::fs::read_to_string(&victim).expect("victim"), "safe");
    assert_eq!(std::fs::read_dir(outside.path()).expect("read").count(), 1);
}

#[test]
fn directories_keep_their_modification_time() {
    let layer = Layer::new()
        .directory("a", 0o755)
        .directory("a/b", 0o755)
        .file("a/b/c", b"")
        .file("a/.wh.d", b"")
        .file("a/new/e", b"")
        .file("a/b", b"instead");
    let (_root, store) = store();
    load(&store, &docker_archive(&[layer], &["app:1"])).expect("load");
    let root = store.lower_dirs("app:1").expect("image").remove(0);
    let time = |path: &str| std::fs::symlink_metadata(root.join(path)).expect(path).mtime();
    assert_eq!([time("a"), time("a/b")], [support::MTIME; 2]);
}

#[test]
fn bad_archives_leave_nothing_behind() {
    let outside = TempDir::new().expect("temporary directory");
    let victim = outside.path().join("victim");
    std::fs::write(&victim, "safe").expect("write");
    let absolute = victim.to_str().expect("UTF-8");
    let up = "../".repeat(30) + &absolute[1..];
    let directory = outside.path().to_str().expect("UTF-8");
    let good = docker_archive(&[Layer::new().file("a", b"one")], &["good:1"]);
    let one = |layer: Layer| docker_archive(&[layer], &["evil:1"]);
    let cases: Vec<(&str, Vec<u8>)> = vec![
        (
            "through an absolute symlink",
            one(Layer::new().symlink("out", directory).file("out/victim", b"evil")),
        ),
        (
            "through a relative symlink",
            one(Layer::new()
                .symlink("out", &("../".repeat(30) + &directory[1..]))
                .file("out/victim", b"evil")),
        ),
        ("hard link outside", one(Layer::new().hard_link("link", absolute))),
        ("hard link up", one(Layer::new().hard_link("link", &up))),
        (
            "hard link through a symlink",
            one(Layer::new().symlink("out", directory).hard_link("link", "out/victim")),
        ),
        (
            "whiteout outside",
            one(Layer::new().symlink("out", directory).file("out/.wh.victim", b"")),
        ),
        (
            "opaque outside",
            one(Layer::new().symlink("out", directory).file("out/.wh..wh..opq", b"")),
        ),
        ("root as a file", one(Layer::new().file("/", b"evil"))),
        ("truncated", good[..good.len() / 2].to_vec()),
        ("truncated layer", support::archive::with_truncated_layer()),
        ("garbage", b"this is no archive at all, not even close".repeat(40)),
        ("empty", Vec::new()),
        ("missing layer", support::archive::with_missing_layer()),
        ("wrong layer digest", support::archive::with_wrong_digest()),
        ("second image broken", support::archive::with_second_image_broken()),
        ("wrong OCI blob", support::archive::oci_with_wrong_config()),
        ("index and manifest in one", support::archive::oci_with_ambiguous_manifest()),
        (
            "large manifest",
            support::archive::with_manifest(&[&b"[]"[..], &[b' '; 5 << 20]].concat()),
        ),
        (
            "a folder that has become a symlink",
            one(Layer::new()
                .file("out/a", b"")
                .symlink("out", directory)
                .file("out/victim", b"evil")),
        ),
        ("long names", support::archive::with_long_names()),
        ("one large config for many images", support::archive::with_repeated_config()),
        ("one layer many times", support::archive::with_repeated_layer()),
        ("manifest is null", support::archive::with_manifest(b"null")),
        ("manifest is no JSON", support::archive::with_manifest(b"{")),
        (
            "config path outside",
            support::archive::with_manifest(br#"[{"Config":"../../etc/passwd","Layers":[]}]"#),
        ),
        (
            "bad tag",
            support::archive::with_manifest(br#"[{"Config":"c","RepoTags":["Bad:"],"Layers":[]}]"#),
        ),
    ];
    for (what, archive) in cases {
        let (root, store) = store();
        let before = store_files(root.path());
        let error = load(&store, &archive).expect_err(what);
        assert_eq!(error.class(), ErrorClass::InvalidParameter, "{what}: {error}");
        assert!(store.list(&ListOptions::default()).expect("list").is_empty(), "{what}");
        assert_eq!(store_files(root.path()), before, "{what}");
        assert_eq!(std::fs::read_to_string(&victim).expect("victim"), "safe", "{what}");
        assert_eq!(std::fs::read_dir(outside.path()).expect("read").count(), 1, "{what}");
    }
}

#[test]
fn a_hard_link_to_a_symlink_changes_nothing_outside() {
    let outside = tempfile::NamedTempFile::new().expect("temporary file");
    let status =
        || outside.as_file().metadata().map(|it| (it.mode(), it.ctime_nsec())).expect("status");
    let before = status();
    let (_root, store) = store();
    let layer = Layer::new()
        .symlink("out", outside.path().to_str().expect("UTF-8"))
        .hard_link("link", "out");
    load(&store, &docker_archive(&[layer], &["links:1"])).expect("load");
    assert_eq!(status(), before);
}

#[test]
fn an_image_cannot_claim_the_chain_of_another() {
    let (_root, store) = store();
    let layers = [Layer::new().file("lower", b"1"), Layer::new().file("upper", b"2")];
    load(&store, &docker_archive(&layers, &["good:1"])).expect("load");
    let top = store.resolve("good:1").expect("image").chain_ids().pop().expect("a layer");
    let error = load(&store, &support::archive::claiming(top)).expect_err("refused");
    assert!(error.to_string().ends_with("is not the digest of a layer's content"), "{error}");
}

#[test]
fn odd_histories_and_repeated_opaque_markers_do_no_harm() {
    let (_root, store) = store();
    load(&store, &support::archive::with_empty_steps()).expect("load");
    assert_eq!(store.history("app:1").expect("a history").len(), 3);
    let add = |layer: Layer, n| layer.file(&format!("d/{n}"), b"").file("d/.wh..wh..opq", b"");
    load(&store, &docker_archive(&[(0..5000).fold(Layer::new(), add)], &["many:1"])).expect("load");
    let directory = store.lower_dirs("many:1").expect("image").remove(0).join("d");
    assert_eq!(directory.read_dir().expect("read").count(), 5000);
}

#[test]
fn cleans_up_after_a_killed_load_at_the_next_start() {
    let (root, store) = store();
    load(&store, &docker_archive(&[Layer::new().file("a", b"one")], &["good:1"])).expect("load");
    let before = store_files(root.path());
    drop(store);
    let orphan = root.path().join("layers").join("f".repeat(64));
    std::fs::create_dir_all(orphan.join("diff")).expect("orphan layer");
    std::fs::create_dir_all(root.path().join("tmp/half/diff")).expect("scratch");
    std::fs::write(root.path().join("blobs/sha256").join("e".repeat(64)), "{}")
        .expect("orphan blob");
    let store = ImageStore::open(root.path()).expect("open again");
    assert_eq!(store_files(root.path()), before);
    assert_eq!(store.list(&ListOptions::default()).expect("list").len(), 1);
}

#[test]
fn a_damaged_image_is_dropped() {
    let (root, store) = store();
    load(&store, &docker_archive(&[Layer::new().file("a", b"one")], &["good:1"])).expect("load");
    let layer = store.lower_dirs("good:1").expect("image").remove(0);
    drop(store);
    std::fs::remove_dir_all(layer.parent().expect("layer directory")).expect("damage");
    let store = ImageStore::open(root.path()).expect("open again");
    assert_eq!(store.resolve("good:1").expect_err("damaged").to_string(), "No such image: good:1");
}

#[test]
fn a_damaged_index_loses_at_most_names() {
    let archive = |file: &str, name: &str| {
        docker_archive(&[Layer::new().file(file, file.as_bytes())], &[name])
    };
    let (root, store) = store();
    load(&store, &archive("a", "first:1")).expect("load");
    load(&store, &archive("b", "second:1")).expect("load");
    let second = store.resolve("second:1").expect("image").id.clone();
    drop(store);
    let index = root.path().join("index.json");
    std::fs::write(&index, "").expect("damage");
    let store = ImageStore::open(root.path()).expect("open with an empty index");
    assert!(store.resolve("first:1").is_ok(), "the previous version had it");
    assert!(store.resolve(second.as_str()).is_ok(), "an image without its name");
    assert!(root.path().join(".set-aside/index.json").exists());
    drop(store);

    std::fs::write(&index, "{").expect("damage");
    std::fs::write(index.with_extension("spare"), "").expect("damage");
    let store = ImageStore::open(root.path()).expect("open without any index");
    assert_eq!(store.list(&ListOptions::default()).expect("list").len(), 2);
    drop(store);

    std::fs::write(&index, r#"{"version":2}"#).expect("write");
    let refused = ImageStore::open(root.path()).err().expect("an index of a newer version");
    assert!(refused.to_string().contains("written by a newer version"), "{refused}");
    assert_eq!(std::fs::read_to_string(&index).expect("index"), r#"{"version":2}"#);
}

#[test]
fn a_full_disk_leaves_no_partial_image() {
    let disk = small_disk::SmallDisk::new("size=1m,nr_inodes=200");
    let store = ImageStore::open(disk.path()).expect("open");
    let before = store_files(disk.path());
    let error =
        load(&store, &docker_archive(&[Layer::new().file("big", &vec![7; 900_000])], &["big:1"]))
            .expect_err("too big");
    assert!(error.to_string().contains("No space left on device"), "{error}");
    assert_eq!(error.class(), ErrorClass::System);
    assert_eq!(store_files(disk.path()), before);
    load(&store, &docker_archive(&[Layer::new().file("small", b"x")], &["small:1"]))
        .expect("space for a small one");
}

#[test]
fn finds_images_by_name_and_id() {
    let (_root, store) = store();
    load(&store, &docker_archive(&[Layer::new().file("a", b"one")], &["app:latest", "app:v1"]))
        .expect("load");
    let id = store.resolve("app").expect("latest").id.clone();
    for name in [
        "app",
        "app:v1",
        "docker.io/library/app:v1",
        id.as_str(),
        id.hex(),
        id.short(),
        &id.as_str()[..15],
    ] {
        assert_eq!(store.resolve(name).expect(name).id, id, "{name}");
    }
    for (name, message) in [
        ("x", "No such image: x:latest"),
        ("app:v2", "No such image: app:v2"),
        (&"0".repeat(64), &format!("No such image: sha256:{}", "0".repeat(64))),
        ("App", "invalid reference format: repository name (library/App) must be lowercase"),
    ] {
        assert_eq!(store.resolve(name).expect_err(name).to_string(), message);
    }
}

#[test]
fn an_image_is_removed_with_its_last_tag() {
    let (root, store) = store();
    let empty = store_files(root.path());
    let shared = Layer::new().file("base", b"base");
    load(&store, &docker_archive(std::slice::from_ref(&shared), &["base:1"])).expect("load");
    load(&store, &docker_archive(&[shared, Layer::new().file("top", b"top")], &["app:1"]))
        .expect("load");
    let app = store.resolve("app:1").expect("app");
    store.tag("app:1", &Reference::parse("app:2").expect("valid")).expect("tag");

    let by_id =
        store.remove(app.id.short(), RemoveOptions::default(), &no_users).expect_err("two names");
    assert_eq!(
        by_id.to_string(),
        format!(
            "conflict: unable to delete {} (must be forced) - image is referenced in multiple repositories",
            app.id.short()
        )
    );
    let records = store.remove("app:1", RemoveOptions::default(), &no_users).expect("untag");
    assert_eq!(records[0].untagged.as_deref(), Some("app:1"));
    assert_eq!(records.len(), 1);

    let running = |_: &Digest| vec![ImageUser { container: "c".repeat(64), running: true }];
    let in_use = store.remove("app:2", RemoveOptions::default(), &running).expect_err("in use");
    assert_eq!(in_use.class(), ErrorClass::Conflict);
    assert!(
        in_use
            .to_string()
            .contains("(must force) - container cccccccccccc is using its referenced image")
    );

    let records = store.remove("app:2", RemoveOptions::default(), &no_users).expect("remove");
    let deleted: Vec<_> = records.iter().filter_map(|record| record.deleted.clone()).collect();
    assert_eq!(deleted.len(), 2, "the image and its own layer, not the shared one: {records:?}");
    assert_eq!(deleted[0], app.id.to_string());
    store.resolve("base:1").expect("base stays");
    store
        .remove("base", RemoveOptions::default(), &no_users)
        .expect_err("base:latest is no name of it");
    store.remove("base:1", RemoveOptions::default(), &no_users).expect("remove");
    assert_eq!(store_files(root.path()), empty);
}

#[test]
fn each_name_has_a_time_of_its_own() {
    let (_root, store) = store();
    load(&store, &docker_archive(&[Layer::new().file("a", b"1")], &["app:1"])).expect("load");
    let first = store.named_at_nanos("app:1");
    let tag = |name| store.tag("app:1", &Reference::parse(name).expect("a name")).expect("tag");
    tag("app:backup");
    assert_eq!(store.named_at_nanos("app:1"), first);
    assert!(store.named_at_nanos("app:backup") > first);
    tag("app:1");
    assert!(store.named_at_nanos("app:1") > store.named_at_nanos("app:backup"));
}

#[test]
fn prunes_untagged_and_unused_images() {
    let (_root, store) = store();
    load(&store, &docker_archive(&[Layer::new().file("a", b"12345")], &["app:1"])).expect("load");
    load(&store, &docker_archive(&[Layer::new().file("a", b"123")], &["app:1"]))
        .expect("load takes the name over");
    let report = store.prune(&Default::default(), &no_users).expect("prune");
    assert_eq!(report.space_reclaimed, Some(5));
    assert_eq!(store.list(&ListOptions::default()).expect("list").len(), 1);
    let all = [("dangling".to_owned(), vec!["false".to_owned()])].into();
    let used = |_: &Digest| vec![ImageUser { container: "c".repeat(64), running: false }];
    assert_eq!(store.prune(&all, &used).expect("prune").images_deleted, None);
    assert_eq!(store.prune(&all, &no_users).expect("prune").space_reclaimed, Some(3));
}

#[test]
fn an_image_for_another_platform_is_not_found() {
    let (_root, store) = store();
    let platform = |text| Platform::parse(text).expect("valid");
    let options = ImportOptions {
        name: Some(Reference::parse("app").expect("valid")),
        platform: Some(platform("linux/arm64")),
        ..ImportOptions::default()
    };
    store.import_blocking(Layer::new().file("a", b"1").tar().as_slice(), options).expect("import");
    let inspect = store.inspect("app", Some(&platform("linux/arm64/v8"))).expect("the image");
    assert_eq!(inspect.architecture.as_deref(), Some("arm64"));
    for name in ["app", "docker.io/library/app"] {
        let error = store.find(name, Some(&platform("linux/amd64"))).expect_err("another one");
        assert_eq!(
            error.to_string(),
            "image with reference app was found but its platform (linux/arm64) does not match the specified platform \
             (linux/amd64)"
        );
        assert_eq!(error.class(), ErrorClass::NotFound);
    }
}

#[test]
fn filters_lists_and_inspects_images() {
    let (_root, store) = store();
    let options = ImportOptions {
        name: Some(Reference::parse("imported").expect("valid")),
        config: serde_json::from_str(r#"{"Cmd":["/a"],"Labels":{"kind":"test"},"Env":["A=b"]}"#)
            .expect("a config"),
        message: Some("made by hand".into()),
        platform: None,
    };
    store
        .import_blocking(Layer::new().file("a", b"12345").tar().as_slice(), options)
        .expect("import");
    load(&store, &docker_archive(&[Layer::new().file("b", b"1")], &["other/app:v1"]))
        .expect("load");
    let list = |key: &str, value: &str| -> Vec<String> {
        let filters = [(key.to_owned(), vec![value.to_owned()])].into();
        let listed = store.list(&ListOptions { filters, ..ListOptions::default() }).expect(value);
        listed.into_iter().flat_map(|image| image.repo_tags).collect()
    };
    assert_eq!(list("reference", "imp*"), ["imported:latest"]);
    assert_eq!(list("reference", "*/app"), ["other/app:v1"]);
    assert_eq!(list("label", "kind"), ["imported:latest"]);
    assert_eq!(list("label", "kind=other"), [""; 0]);
    assert_eq!(list("dangling", "true"), [""; 0]);
    assert_eq!(list("since", "other/app:v1"), ["imported:latest"]);
    assert_eq!(list("before", "imported"), ["other/app:v1"]);
    let bad = [("color".to_owned(), vec!["red".to_owned()])].into();
    let refused = store
        .list(&ListOptions { filters: bad, ..ListOptions::default() })
        .expect_err("unknown filter");
    assert_eq!(refused.to_string(), "invalid filter 'color'");

    let inspect = store.inspect("imported", None).expect("inspect");
    assert_eq!(inspect.size, Some(5));
    assert_eq!(inspect.comment.as_deref(), Some("made by hand"));
    let config = inspect.config.expect("config");
    assert_eq!(config.cmd, Some(vec!["/a".to_owned()]));
    assert_eq!(config.env, Some(vec!["A=b".to_owned()]));
    let history = store.history("imported").expect("history");
    assert_eq!(
        (history.len(), history[0].size, history[0].comment.as_str()),
        (1, 5, "made by hand")
    );
}
