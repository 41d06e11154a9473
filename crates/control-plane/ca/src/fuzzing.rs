//! Fuzz targets for data from other nodes, and for a node's key file.

use std::sync::LazyLock;

use rustls_pki_types::CertificateDer;
use swarm_tls::certificate_expiry;

use crate::grace::{GRACE_MAX, remaining_time};
use crate::key_file::KeyFile;
use crate::{Identity, JoinToken, Role, RootCa, normalize_pem, pem};

/// Panics if an invariant does not hold for these bytes.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] = &[
    ("certificate", certificate),
    ("certificate_chain", certificate_chain),
    ("certificate_request", certificate_request),
    ("join_token", join_token),
    ("key_file", key_file),
];

/// A peer's certificate, in DER.
fn certificate(der: &[u8]) {
    if let Ok(identity) = Identity::from_certificate(der) {
        assert!(!identity.node_id.is_empty(), "it names a node");
        let _ = remaining_time(&CertificateDer::from(der));
    }
}

/// PEM certificates: normalising twice changes nothing, and a root can be loaded.
fn certificate_chain(text: &[u8]) {
    let _ = certificate_expiry(text);
    if let Ok(normal) = normalize_pem(text) {
        assert_eq!(normalize_pem(&normal).ok(), Some(normal));
    }
    if let Ok(root) = RootCa::from_pem(text) {
        assert!(!root.can_sign() && root.certificates() > 0);
    }
}

/// Whatever a request contains, the issued certificate names the identity that the CA chose.
fn certificate_request(text: &[u8]) {
    static ROOT: LazyLock<RootCa> = LazyLock::new(|| RootCa::create().expect("a root"));
    let node_id = "node1".to_owned();
    let organization = "cluster1".to_owned();
    let identity = Identity { node_id, role: Role::Worker, organization };
    if let Ok(chain) = ROOT.sign(text, &identity, GRACE_MAX) {
        let issued = pem::certificates(&chain).expect("a chain");
        assert_eq!(Identity::from_certificate(&issued[0]).ok(), Some(identity));
    }
}

/// A parsed join token survives a round trip through text.
fn join_token(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(token) = JoinToken::parse(text) {
        let again = JoinToken::parse(&token.to_string()).expect("a token that was read");
        assert!(again.digest() == token.digest() && again.fips() == token.fips());
        assert!(again.matches(&token.to_string()));
    }
}

/// An unlocked key file survives a round trip through text.
fn key_file(text: &[u8]) {
    if let Ok(file) = KeyFile::decode(text, None) {
        let written = file.encode().expect("a key that was read");
        let again = KeyFile::decode(&written, None).expect("a file that was written");
        assert!(
            again.key_pem == file.key_pem && again.lock == file.lock && again.raft == file.raft
        );
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
