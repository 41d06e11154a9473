//! Restates certificates that Go accepts in a form that webpki accepts, so that webpki makes all the other checks.
//!
//! | a certificate with | is restated |
//! |---|---|
//! | version 1 or 2, from `openssl x509 -req` without extensions | with version 3 |
//! | `CA:TRUE`, although it is a server's or a client's | without basic constraints |
//! | the purpose `anyExtendedKeyUsage` | without purposes, which means the same |
//! | critical policies, of which nobody here requires one | without policies |
//!
//! The issuer has signed the original, so [`Chain`] checks each signature against that.

use std::cell::Cell;

use rustls::{CertificateError, RootCertStore};
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use crate::der::{self, EXTENSIONS, VERSION, read_sequence};

/// The whole field with the version.
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];
/// The serial number, the algorithm, the issuer, the validity, the subject and the key.
const REQUIRED_FIELDS: usize = 6;
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 19];
const POLICIES: &[u8] = &[0x55, 0x1d, 32];
const PURPOSES: &[u8] = &[0x55, 0x1d, 37];
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 37, 0];
/// webpki handles 64 KiB, and a restated certificate may be a few bytes longer than its original.
const CERTIFICATE_BYTES_MAX: usize = 65_000;

/// The certificates of a peer, restated.
pub(crate) struct Chain {
    pub(crate) end_entity: CertificateDer<'static>,
    pub(crate) intermediates: Vec<CertificateDer<'static>>,
    contents: Vec<Content>,
}

/// The part of a certificate that its issuer signs.
struct Content {
    restated: Vec<u8>,
    original: Vec<u8>,
}

/// What a certificate is needed for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    EndEntity,
    Intermediate,
    Key,
}

/// An algorithm that verifies the original of a restated certificate.
struct OnOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    contents: &'a [Content],
}

/// The certificate without its extensions, for checks that need only its key.
pub(crate) fn key_only(certificate: &CertificateDer<'_>) -> CertificateDer<'static> {
    match restate(certificate, Role::Key) {
        Some((restated, _)) => restated,
        None => certificate.clone().into_owned(),
    }
}

impl Chain {
    pub(crate) fn new(end_entity: &CertificateDer<'_>, others: &[CertificateDer<'_>]) -> Self {
        let mut contents = Vec::new();
        let end_entity = restate_noting(end_entity, Role::EndEntity, &mut contents);
        let mut intermediates = Vec::new();
        for certificate in others {
            intermediates.push(restate_noting(certificate, Role::Intermediate, &mut contents));
        }
        Self { end_entity, intermediates, contents }
    }

    /// Whether it leads to one of `roots`, and is valid now and for this purpose. `listed` has the certificates of the
    /// roots that the user has named. Fails if only an unfit authority is in the way, which webpki would accept.
    pub(crate) fn is_valid(
        &self,
        roots: &RootCertStore,
        listed: &[CertificateDer<'_>],
        purpose: KeyUsage,
        now: UnixTime,
    ) -> Result<bool, CertificateError> {
        let Ok(end_entity) = EndEntityCert::try_from(&self.end_entity) else { return Ok(false) };
        let supported = crate::provider().signature_verification_algorithms.all;
        let wrapped: Vec<OnOriginal<'_>> = supported
            .iter()
            .map(|algorithm| OnOriginal { algorithm: *algorithm, contents: &self.contents })
            .collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            wrapped.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let others = &self.intermediates;
        let refusal = Cell::new(None);
        let check_issuers = |path: &VerifiedPath<'_>| {
            crate::issuers::check(path, listed, now).map_err(|reason| {
                refusal.set(Some(reason));
                // This makes webpki try the other paths.
                webpki::Error::UnknownIssuer
            })
        };
        let is_valid = end_entity
            .verify_for_usage(
                &algorithms,
                &roots.roots,
                others,
                now,
                purpose,
                None,
                Some(&check_issuers),
            )
            .is_ok();
        refusal.take().filter(|_| !is_valid).map_or(Ok(is_valid), Err)
    }
}

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let content = self.contents.iter().find(|content| content.restated == message);
        let signed = content.map_or(message, |content| &content.original);
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

impl std::fmt::Debug for OnOriginal<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.algorithm.fmt(f)
    }
}

/// A malformed certificate stays as it is, and webpki refuses it.
fn restate_noting(
    certificate: &CertificateDer<'_>,
    role: Role,
    contents: &mut Vec<Content>,
) -> CertificateDer<'static> {
    let Some((restated, content)) = restate(certificate, role) else {
        return certificate.clone().into_owned();
    };
    contents.push(content);
    restated
}

fn restate(certificate: &[u8], role: Role) -> Option<(CertificateDer<'static>, Content)> {
    if certificate.len() > CERTIFICATE_BYTES_MAX {
        return None;
    }
    let [content, algorithm, signature] = read_sequence(certificate)?[..] else { return None };
    let mut fields = read_sequence(content.whole)?;
    let is_version_3 = fields.first()?.whole == VERSION_3;
    if fields.first()?.is_field(VERSION) {
        fields.remove(0);
    }
    let (required, optional) = fields.split_at_checked(REQUIRED_FIELDS)?;
    let mut restated = VERSION_3.to_vec();
    for field in required {
        restated.extend(field.whole);
    }
    // The other optional fields are unique IDs, which nobody reads.
    for field in optional.iter().filter(|field| field.is_field(EXTENSIONS)) {
        if !is_version_3 {
            return None;
        }
        restated.extend(extensions(field.value, role)?);
    }
    let restated = der::sequence(&restated);
    let whole = der::sequence(&[&restated, algorithm.whole, signature.whole].concat());
    Some((whole.into(), Content { restated, original: content.whole.to_vec() }))
}

/// The field with the extensions that stay.
fn extensions(list: &[u8], role: Role) -> Option<Vec<u8>> {
    let mut kept = Vec::new();
    for extension in read_sequence(list)? {
        let parts = read_sequence(extension.whole)?;
        let is_dropped = match parts.first()?.value {
            _ if role == Role::Key => true,
            BASIC_CONSTRAINTS => role == Role::EndEntity,
            POLICIES => true,
            PURPOSES => {
                read_sequence(parts.last()?.value)?.iter().any(|it| it.value == ANY_PURPOSE)
            }
            _ => false,
        };
        if !is_dropped {
            kept.extend(extension.whole);
        }
    }
    if kept.is_empty() {
        return Some(Vec::new());
    }
    Some(der::field(EXTENSIONS, &der::sequence(&kept)))
}
