//! Reads and writes PEM certificates and private keys, including the two forms in which Go programs write EC keys.

use ::pem::{EncodeConfig, LineEnding, Pem};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer};
use swarm_tls::der;
use x509_parser::asn1_rs::Tag;
use x509_parser::oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384};
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::CaError;

/// Writes one PEM block.
pub(crate) fn encode(label: &str, der: &[u8]) -> Vec<u8> {
    encode_with_headers(label, &[], der)
}

/// Writes one PEM block with the headers of RFC 1421.
pub(crate) fn encode_with_headers(label: &str, headers: &[(&str, String)], der: &[u8]) -> Vec<u8> {
    let mut block = Pem::new(label, der);
    for (name, value) in headers {
        block.headers_mut().add(name, value).expect("our headers have no colons or line breaks");
    }
    ::pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF)).into_bytes()
}

/// Writes certificates as one PEM bundle, without headers or stray whitespace.
pub(crate) fn encode_certificates(certificates: &[CertificateDer<'_>]) -> Vec<u8> {
    certificates.iter().flat_map(|certificate| encode("CERTIFICATE", certificate)).collect()
}

/// All certificates of a bundle, in order. There is at least one.
pub(crate) fn certificates(bundle: &[u8]) -> Result<Vec<CertificateDer<'static>>, CaError> {
    let found = CertificateDer::pem_slice_iter(without_mark(bundle))
        .collect::<Result<Vec<_>, _>>()
        .map_err(|e| CaError::MalformedCertificate(e.to_string()))?;
    if found.is_empty() {
        return Err(CaError::NoRootCertificates);
    }
    Ok(found)
}

/// Parses one certificate.
pub(crate) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, CaError> {
    X509Certificate::from_der(der)
        .map(|(_, certificate)| certificate)
        .map_err(|e| CaError::MalformedCertificate(e.to_string()))
}

/// The private key of a PEM text, as PKCS#8.
pub(crate) fn private_key(text: &[u8]) -> Result<PrivatePkcs8KeyDer<'static>, CaError> {
    let bare = without_headers(without_mark(text));
    match PrivateKeyDer::from_pem_slice(&bare).map_err(|_| CaError::MalformedKey)? {
        PrivateKeyDer::Pkcs8(key) => Ok(key),
        PrivateKeyDer::Sec1(key) => pkcs8_of_sec1(&key),
        _ => Err(CaError::MalformedKey),
    }
}

/// Strips the byte order mark that some Windows editors add.
fn without_mark(text: &[u8]) -> &[u8] {
    text.trim_prefix(b"\xef\xbb\xbf")
}

/// Strips RFC 1421 headers, such as SwarmKit's `kek-version` in a manager's key file, which the parser doesn't support.
fn without_headers(text: &[u8]) -> Vec<u8> {
    text.split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !line.contains(&b':'))
        .flatten()
        .copied()
        .collect()
}

/// Wraps an RFC 5915 EC key, as older SwarmKit roots have, in the PKCS#8 that our libraries read.
fn pkcs8_of_sec1(key: &PrivateSec1KeyDer<'_>) -> Result<PrivatePkcs8KeyDer<'static>, CaError> {
    let sec1 = key.secret_sec1_der();
    // The key contains the curve's OID as an explicit parameter.
    let curve = [OID_EC_P256, OID_NIST_EC_P384]
        .map(|curve| der::primitive(Tag::Oid, curve.as_bytes()))
        .into_iter()
        .find(|curve| contains(sec1, curve))
        .ok_or(CaError::MalformedKey)?;
    let key_type = der::primitive(Tag::Oid, OID_KEY_TYPE_EC_PUBLIC_KEY.as_bytes());
    let version = der::primitive(Tag::Integer, &[0]);
    let algorithm = der::sequence(&[key_type, curve].concat());
    let key = der::primitive(Tag::OctetString, sec1);
    Ok(PrivatePkcs8KeyDer::from(der::sequence(&[version, algorithm, key].concat())))
}

fn contains(haystack: &[u8], needle: &[u8]) -> bool {
    haystack.windows(needle.len()).any(|window| window == needle)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_keys_as_go_writes_them() {
        // Made by `openssl ecparam -name prime256v1 -genkey -noout`.
        let sec1 = include_bytes!("../testdata/ec-sec1.key");
        let key = private_key(sec1).expect("a SEC 1 key is read");
        rcgen::KeyPair::try_from(key.secret_pkcs8_der()).expect("the wrapped key is usable");
        // A stock manager's key, with headers.
        let pkcs8 = private_key(include_bytes!("../testdata/stock-manager.key"))
            .expect("headers are skipped");
        rcgen::KeyPair::try_from(pkcs8.secret_pkcs8_der()).expect("the key is usable");
        std::assert_matches!(private_key(b"nothing"), Err(CaError::MalformedKey));
    }
}
