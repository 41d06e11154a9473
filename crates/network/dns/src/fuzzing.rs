//! Fuzz targets for what containers send to the DNS server.

use crate::answer::{Decision, Transport, decide, is_response};
use crate::directory::Directory;
use crate::protocol::{Endpoint, Sandbox};

/// Runs on arbitrary bytes and panics if an invariant does not hold.
pub type Target = fn(&[u8]);

/// The targets with their names.
pub const TARGETS: &[(&str, Target)] = &[("dns-query", query)];

/// A response has the query's ID.
fn query(data: &[u8]) {
    let endpoint = Endpoint {
        network: "front".into(),
        zone: String::new(),
        names: vec!["web".into()],
        addresses: vec![[10, 0, 0, 2].into()],
        ..Endpoint::default()
    };
    let sandbox = Sandbox { endpoints: vec![endpoint], ..Sandbox::default() };
    let mut directory = Directory::default();
    directory.set("web".into(), sandbox.clone());
    if let Decision::Respond(response) = decide(&directory, &sandbox, data, Transport::Udp, 0) {
        assert!(is_response(&response) && response[..2] == data[..2]);
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
