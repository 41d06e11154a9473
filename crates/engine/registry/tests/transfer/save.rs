//! `docker save`, and loading what it wrote.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::process::Command;

use futures::TryStreamExt;
use serde_json::{Value, json};
use swarm_image::{ImportOptions, Platform};

use super::support::xattr;
use super::*;

async fn save(host: &Host, names: &[&str]) -> Result<Vec<u8>> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    Ok(host.images.save(&names, None)?.try_collect::<Vec<_>>().await?.concat())
}

fn files(archive: &[u8]) -> BTreeMap<String, Vec<u8>> {
    let mut archive = tar::Archive::new(archive);
    let files = archive.entries().expect("an archive").map(|entry| {
        let mut entry = entry.expect("an entry");
        let mut content = Vec::new();
        entry.read_to_end(&mut content).expect("content");
        (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), content)
    });
    files.collect()
}

fn blob(content: &[u8]) -> String {
    format!("blobs/sha256/{}", Digest::of(content).hex())
}

#[tokio::test]
async fn layers_leave_as_they_came() {
    if !require_root() {
        return;
    }
    let host = Host::with(&layers(), &["app:1", "app:2", "apple:1"]).await;
    host.load(docker_archive(&layers()[..1], &["base:1"])).await.expect("loaded");
    let saved = save(&host, &["app", host.id("base:1").short(), "app:1"]).await.expect("saved");
    let mut files = files(&saved);
    for layer in layers() {
        assert!(files[&blob(&layer.tar())] == layer.tar());
    }
    let manifest: Value = serde_json::from_slice(&files["manifest.json"]).expect("JSON");
    let tags = manifest.as_array().expect("a list").iter().map(|image| image["RepoTags"].clone());
    assert_eq!(tags.collect::<Value>(), json!([["app:1", "app:2"], null]));

    // Without Docker's manifest, it is a plain OCI layout.
    files.retain(|name, _| name != "manifest.json" && !name.ends_with('/'));
    let mut plain = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        plain.append_data(&mut header, name, &*content).expect("in memory");
    }
    for archive in [saved, plain.into_inner().expect("in memory")] {
        let other = Host::new();
        let foreign = Platform::parse("linux/s390x").ok();
        let refused = other.images.load_for(
            swarm_image::LoadOptions { platform: foreign, check_names: None },
            Cursor::new(archive.clone()),
            Progress::discard(),
        );
        assert_eq!(
            refused.await.expect_err("none").to_string(),
            "no image for linux/s390x in the archive"
        );
        other.load(archive).await.expect("loaded");
        assert_eq!(other.id("app:2"), host.id("app:2"));
        assert!(other.images.resolve(host.id("base:1").as_str()).is_ok());
    }
    let missing = save(&host, &["app:1", "app:3"]).await.expect_err("no such tag");
    assert_eq!(missing.to_string(), "No such image: app:3");
}

#[tokio::test]
async fn sparse_files_leave_as_they_came() {
    if !require_root() {
        return;
    }
    let host = Host::new();
    let directory = TempDir::new().expect("a directory");
    let file = fs::File::create(directory.path().join("holes")).expect("a file");
    for offset in [1 << 20, 5 << 20] {
        file.write_all_at(b"data", offset).expect("written");
    }
    for format in ["--format=gnu", "--format=posix"] {
        let mut tar = Command::new("tar");
        let tar = tar
            .args(["-cS", format, "holes"])
            .current_dir(&directory)
            .output()
            .expect("tar")
            .stdout;
        let image = host.images.import(Cursor::new(tar.clone()), ImportOptions::default()).await;
        let saved = save(&host, &[image.expect("imported").id.as_str()]).await.expect("saved");
        assert!(files(&saved)[&blob(&tar)] == tar, "{format}");
    }
}

#[tokio::test]
async fn layers_without_split_data_are_packed_again() {
    if !require_root() {
        return;
    }
    let [lower, upper] = layers();
    let twice = Layer::new().file("twice", b"old").file("twice", b"new");
    let host = Host::with(&[lower, upper, twice], &["app:1"]).await;
    for layer in &host.layers("app:1")[1..] {
        fs::remove_file(layer.join("tar-split.json.gz")).expect("split data");
    }
    let saved = save(&host, &["app:1"]).await.expect("saved");
    let other = Host::new();
    assert!(saved == save(&host, &["app:1"]).await.expect("saved"), "the same each time");
    other.load(saved).await.expect("a valid image");
    assert_ne!(other.id("app:1"), host.id("app:1"));
    let [twice, upper, lower] = &other.images.lower_dirs("app:1").expect("layers")[..] else {
        panic!("three layers");
    };
    assert_eq!(fs::read(twice.join("twice")).expect("a file"), b"new");
    assert_eq!(fs::metadata(upper.join("pipe")).expect("a whiteout").rdev(), 0);
    assert_eq!(xattr(&upper.join("usr"), c"trusted.overlay.opaque").as_deref(), Some(&b"y"[..]));
    assert_eq!(xattr(&lower.join("marked"), c"user.note").as_deref(), Some(&b"kept"[..]));
    assert_eq!(fs::metadata(lower.join("usr/same")).expect("a link").nlink(), 2);
    assert_eq!(fs::metadata(lower.join("usr")).expect("a directory").mode() & 0o777, 0o750);
}

#[tokio::test]
async fn a_damaged_layer_is_not_saved() {
    if !require_root() {
        return;
    }
    let host = Host::with(&layers(), &["app:1"]).await;
    fs::write(host.layers("app:1")[1].join("diff/usr/a"), "FIRST").expect("damaged");
    let error = save(&host, &["app:1"]).await.expect_err("damaged").to_string();
    assert!(error.contains("is damaged: the files in"), "{error}");
}

#[tokio::test]
async fn an_image_may_be_removed_while_it_is_saved() {
    if !require_root() {
        return;
    }
    let large = Layer::new().file("large", &vec![1; 2 << 20]);
    let host = Host::with(&[large, Layer::new().file("last", b"x")], &["app:1"]).await;
    let archive = host.images.save(&["app:1".to_owned()], None).expect("begun");
    host.images.remove("app:1", Default::default(), &|_| Vec::new()).expect("removed");
    let archive = archive.try_collect::<Vec<_>>().await.expect("saved").concat();
    assert_eq!(fs::read_dir(host.root.path().join("layers")).expect("a directory").count(), 0);
    host.load(archive).await.expect("complete");
}
