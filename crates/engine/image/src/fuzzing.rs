//! Fuzz targets for archives and image names.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{env, fs, process};

use swarm_archive::decompress;
use swarm_archive::layer::{self, split};
use swarm_docker_values::digest::HashingReader;
use swarm_docker_values::pattern::Pattern;
use swarm_docker_values::reference::AnyReference;
use tar::Header;

use crate::outgoing::Hashing;
use crate::progress::Progress;
use crate::store::ImageStore;

/// A property that must hold for any input; panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[
    ("image_archive", image_archive),
    ("image_pattern", image_pattern),
    ("image_reference", image_reference),
    ("layer", unpacked_layer),
    ("layer_split", layer_split),
];

/// `docker load`: after any input, the store can be opened again and has all images that were reported as loaded.
fn image_archive(data: &[u8]) {
    let directory = Directory::make();
    let store = ImageStore::open(&directory.0).expect("an empty store");
    let loaded = store.load_blocking(&*with_valid_checksums(data), &Progress::discard());
    let reopened = ImageStore::open(&directory.0).expect("a store that was written");
    for image in loaded.into_iter().flatten() {
        assert!(reopened.resolve(&image.id.to_string()).is_ok(), "{} is missing", image.id);
    }
}

/// The input's first line is a pattern, the second a name.
fn image_pattern(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let (pattern, name) = text.split_once('\n').unwrap_or((text, text));
    if let Ok(pattern) = Pattern::parse(pattern) {
        let _ = pattern.matches(name);
    }
}

/// The full and the short form of an image name parse to the same reference.
fn image_reference(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(AnyReference::Named(reference)) = AnyReference::parse(text) {
        for again in [reference.to_string(), reference.familiar()] {
            let again = AnyReference::parse(&again);
            assert_eq!(again.ok(), Some(AnyReference::Named(reference.clone())));
        }
    }
}

/// Unpacking a layer, compressed or not, changes nothing outside its directory. Its files and its split data make up
/// the archive again, unless a member replaced another one.
fn unpacked_layer(data: &[u8]) {
    let directory = Directory::make();
    let root = directory.0.join("root");
    let outside = directory.0.join("outside");
    fs::create_dir(&root).expect("a directory");
    fs::write(&outside, "outside").expect("a file");
    let before = fs::metadata(&outside).expect("a file").permissions();
    let data = with_valid_checksums(data);
    let mut split = Vec::new();
    let unpacked = decompress(&*data).and_then(|archive| layer::unpack(archive, &root, &mut split));
    if unpacked.is_ok_and(|unpacked| !unpacked.has_overwritten) {
        let mut joined = Hashing::new(io::sink());
        split::join(&*split, &root, &mut joined).expect("the layer's files");
        let original = decompress(&*data).and_then(|archive| HashingReader::new(archive).finish());
        assert_eq!(original.ok(), Some(joined.finish()));
    }
    assert_eq!(fs::read_dir(&directory.0).expect("a directory").count(), 2, "nothing was added");
    assert_eq!(fs::read(&outside).expect("a file"), b"outside");
    assert_eq!(fs::metadata(&outside).expect("a file").permissions(), before);
}

/// The input is uncompressed split data. What it is joined to has the length that it announces.
fn layer_split(data: &[u8]) {
    let directory = Directory::make();
    fs::write(directory.0.join("file"), "content").expect("a file");
    let mut split = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    let split = split.write_all(data).and_then(|()| split.finish()).expect("in memory");
    let mut joined = Hashing::new(io::sink());
    if split::join(&*split, &directory.0, &mut joined).is_ok() {
        assert_eq!(split::length(&*split).ok(), Some(joined.finish().1));
    }
}

/// Recomputes the checksums of tar headers, since a changed plain archive would be refused for them alone.
fn with_valid_checksums(data: &[u8]) -> Vec<u8> {
    let mut archive = data.to_vec();
    for block in archive.as_chunks_mut::<512>().0 {
        if block[257..].starts_with(b"ustar") {
            let mut header = Header::from_byte_slice(block).clone();
            header.set_cksum();
            *block = *header.as_bytes();
        }
    }
    archive
}

/// A temporary directory, removed on drop.
struct Directory(PathBuf);

impl Directory {
    fn make() -> Self {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = env::temp_dir().join(format!("swarm-fuzz-{}-{number}", process::id()));
        fs::create_dir(&path).expect("a temporary directory");
        Self(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
