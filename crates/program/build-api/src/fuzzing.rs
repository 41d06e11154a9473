//! Fuzz targets for input from build clients.

use std::fs;

use prost::Message as _;

use crate::fsutil::Packet;
use crate::fsutil::receive::receive;
use crate::grpc::options;

/// A check that must hold for any bytes, and panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] =
    &[("build_directory", build_directory), ("build_options", build_options)];

/// Packets with their lengths in front never change anything beside the copy, even when they come twice.
fn build_directory(data: &[u8]) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let copy = directory.path().join("copy");
    fs::create_dir(&copy).expect("a new directory");
    for _ in 0..2 {
        let mut rest = data;
        let packets =
            std::iter::from_fn(|| Packet::decode_length_delimited(&mut rest).ok().map(Ok));
        let _ = receive(&copy, packets, drop);
        assert_eq!(fs::read_dir(directory.path()).expect("a readable directory").count(), 1);
    }
}

/// Lines of `key=value` are accepted or refused.
fn build_options(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let _ = options::request("dockerfile.v0", &pairs, |_| None);
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
