//! Transfers between two real stores, with honest holders and others.

use std::fs;
use std::io::Write as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use serde_json::json;
use swarm_base::error::Result;
use swarm_image::{Digest, Image, ImageStore, Lease};
use swarm_proto::images::{DescribeRequest, Description, Layers, LayersRequest};
use tempfile::TempDir;

use crate::{Expected, Receiver, frame, send};

/// The length of an archive with one short file.
const LAYER_BYTES: u64 = 2048;

fn store() -> (TempDir, ImageStore) {
    let directory = TempDir::new().expect("a directory");
    let store = ImageStore::open(directory.path()).expect("a store");
    (directory, store)
}

/// Adds an image with a layer for each name. The layer has one file of that name.
fn add(store: &ImageStore, files: &[&str]) -> Arc<Image> {
    let mut lease = Lease::new(store);
    let mut top = None;
    let mut diff_ids = Vec::new();
    for name in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(4);
        header.set_mode(0o644);
        header.set_uid(nix::unistd::getuid().as_raw().into());
        header.set_gid(nix::unistd::getgid().as_raw().into());
        header.set_mtime(0);
        let mut archive = tar::Builder::new(Vec::new());
        archive.append_data(&mut header, name, &b"good"[..]).expect("a member");
        let archive = archive.into_inner().expect("an archive");
        diff_ids.push(Digest::of(&archive));
        top = Some(store.add_layer(top.as_ref(), None, &archive[..], &mut lease).expect("a layer"));
    }
    let config = json!({"os": "linux", "rootfs": {"type": "layers", "diff_ids": diff_ids}});
    store.add(config.to_string().as_bytes(), &[], &lease).expect("an image")
}

fn by_id(id: &Digest) -> Expected {
    Expected { id: id.clone(), digest: None, is_trusted: false, names: Vec::new() }
}

/// Returns the number of bytes that the holder announced.
fn receive(
    receiver: &mut Receiver,
    expected: &Expected,
    holder: impl FnOnce(UnixStream) + Send,
) -> Result<u64> {
    let (near, far) = UnixStream::pair().expect("sockets");
    std::thread::scope(|scope| {
        scope.spawn(|| holder(far));
        let mut announced = 0;
        receiver.receive(expected, near, |_, total| announced = total).map(|_| announced)
    })
}

fn serving<'a>(store: &'a ImageStore, id: &'a Digest) -> impl FnOnce(UnixStream) + Send + 'a {
    move |stream| drop(send(store, id, stream))
}

#[test]
fn only_missing_layers_move() {
    let (_a, holder) = store();
    let (_b, reader) = store();
    for (files, expect) in [(["base", "one"], 2), (["base", "two"], 1), (["base", "two"], 0)] {
        let id = add(&holder, &files).id.clone();
        let mut receiver = Receiver::new(&reader.clone().for_swarm());
        let moved = receive(&mut receiver, &by_id(&id), serving(&holder, &id)).expect("arrives");
        assert_eq!(moved, expect * LAYER_BYTES);
        let top = &reader.lower_dirs(id.as_str()).expect("layers")[0];
        assert_eq!(fs::read(top.join(files[1])).expect("a file"), b"good");
        assert!(reader.fetched().contains(&id));
    }
}

#[test]
fn a_wrong_layer_is_refused_and_the_next_holder_sends_only_the_rest() {
    let (_a, damaged) = store();
    let (_b, intact) = store();
    let (_c, reader) = store();
    let id = add(&damaged, &["base", "top"]).id.clone();
    add(&intact, &["base", "top"]);
    let top = &damaged.lower_dirs(id.as_str()).expect("layers")[0];
    fs::write(top.join("top"), "evil").expect("writes");

    let mut receiver = Receiver::new(&reader);
    receive(&mut receiver, &by_id(&id), serving(&damaged, &id)).expect_err("a wrong layer");
    assert!(reader.inventory().is_empty());
    let moved = receive(&mut receiver, &by_id(&id), serving(&intact, &id)).expect("arrives");
    assert_eq!(moved, LAYER_BYTES);
}

#[test]
fn a_digest_needs_manifests_or_a_trusted_holder() {
    let (_a, holder) = store();
    let id = add(&holder, &["base"]).id.clone();
    let manifest = json!({"schemaVersion": 2, "config": {"digest": id}}).to_string().into_bytes();
    let proven = Digest::of(&manifest);
    let claimed = Digest::of(b"another manifest");
    holder.note_manifests(&id, &proven, std::slice::from_ref(&manifest));
    holder.note_manifests(&id, &claimed, &[manifest]);
    for (digest, arrives) in [(proven, true), (claimed, false)] {
        let (_b, reader) = store();
        let expected = Expected { digest: Some(digest.clone()), ..by_id(&id) };
        let outcome = receive(&mut Receiver::new(&reader), &expected, serving(&holder, &id));
        assert_eq!(outcome.is_ok(), arrives, "{outcome:?}");
        assert_eq!(reader.has_manifests(&id, &digest), arrives);
    }
}

#[test]
fn what_a_holder_makes_up_is_refused_and_leaves_nothing() {
    let (_a, holder) = store();
    let id = add(&holder, &["base"]).id.clone();
    let other = add(&holder, &["other"]).id.clone();
    let mut other_archive = Vec::new();
    let held = holder.hold_image(&other).expect("an image");
    holder.original_layer(&held, 0).expect("a layer").write(&mut other_archive).expect("packs");
    for (described, lengths, data, expect) in [
        (&other, vec![LAYER_BYTES], &other_archive[..], "the config is not that of the image"),
        (&id, vec![LAYER_BYTES], &other_archive[..], "invalid layer digest"),
        (&id, vec![LAYER_BYTES], &other_archive[..600], "has ended the transfer"),
        (&id, vec![u64::MAX], &[], "no space left on device"),
        (&id, vec![], &[], "other layers than it was asked for"),
    ] {
        let (_b, reader) = store();
        let config = holder.hold_image(described).expect("an image").config;
        let lie = |mut stream: UnixStream| {
            let _ = frame::read::<DescribeRequest>(&mut stream, 100);
            let _ = frame::write(&mut stream, &Description { config, ..Description::default() });
            let _ = frame::read::<LayersRequest>(&mut stream, 100);
            let _ = frame::write(&mut stream, &Layers { lengths, ..Layers::default() });
            let _ = stream.write_all(data);
        };
        let error = receive(&mut Receiver::new(&reader), &by_id(&id), lie).expect_err(expect);
        assert!(error.to_string().contains(expect), "{error}");
        assert!(reader.inventory().is_empty() && reader.stored_layers().is_empty(), "{expect}");
    }
}

#[test]
fn a_reader_gets_each_layer_once_and_no_other() {
    let (_a, holder) = store();
    let id = add(&holder, &["base", "top"]).id.clone();
    for numbers in [vec![2], vec![0, 0], vec![1, 0]] {
        let (mut near, far) = UnixStream::pair().expect("sockets");
        frame::write(&mut near, &DescribeRequest::default()).expect("sends");
        frame::write(&mut near, &LayersRequest { numbers }).expect("sends");
        send(&holder, &id, far).expect("answers");
        frame::read::<Description>(&mut near, 1000).expect("a description");
        let layers: Layers = frame::read(&mut near, 1000).expect("an answer");
        assert!(layers.lengths.is_empty() && layers.error.contains("names a layer twice"));
    }
}
