//! The requests that concern stolen keys.
//!
//! The library `instant-acme` can't make these. It changes to a key of its own making, which a crash would lose. And it
//! revokes only with the account's key, which does not make the authority block the certificate's key.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName, LOCATION};
use http::{Request, Response};
use instant_acme::{Error, Problem};
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use swarm_proto::proxy::{Issued, Settings};

use super::transport::Transport;
use super::{AcmeError, detail};

const NONCE: HeaderName = HeaderName::from_static("replay-nonce");
const NONCES_MAX: usize = 5;
/// The reason that a revocation gives (RFC 5280, section 5.3.1).
const KEY_COMPROMISE: u8 = 1;

/// A new key for a site's certificate. It is of P-256, since a [`Signer`] needs it to revoke the certificate.
pub(super) fn site_key() -> Result<rcgen::KeyPair, rcgen::Error> {
    rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

/// A key of P-256.
pub(crate) struct Signer(EcdsaKeyPair);

impl Signer {
    pub(crate) fn new(pkcs8: &[u8]) -> Result<Self, Error> {
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, pkcs8, &SystemRandom::new())
            .map(Self)
            .map_err(|_| Error::KeyRejected)
    }

    /// The hash that stands for the public key (RFC 7638).
    pub(crate) fn thumbprint(&self) -> String {
        let [x, y] = self.point();
        encode(digest(
            &SHA256,
            format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#).as_bytes(),
        ))
    }

    /// The coordinates of the public key. Its first byte only names the format.
    fn point(&self) -> [String; 2] {
        let point = self.0.public_key().as_ref();
        [&point[1..33], &point[33..]].map(encode)
    }

    fn jwk(&self) -> Value {
        let [x, y] = self.point();
        json!({"crv": "P-256", "kty": "EC", "x": x, "y": y})
    }

    /// Makes a JSON Web Signature. If the header names no account, it gets the public key.
    fn sign(&self, mut header: Value, payload: &Value) -> Result<Value, Error> {
        header["alg"] = "ES256".into();
        if header.get("kid").is_none() {
            header["jwk"] = self.jwk();
        }
        let [header, payload] = [&header, payload].map(|part| encode(part.to_string()));
        let signature = self.0.sign(&SystemRandom::new(), format!("{header}.{payload}").as_bytes());
        let signature = encode(signature.map_err(|_| Error::Crypto)?);
        Ok(json!({"protected": header, "payload": payload, "signature": signature}))
    }
}

/// Leaves no account that a former key opens (RFC 8555, section 7.3.5). It can be repeated after any interruption.
pub(crate) async fn change_key(settings: &Settings) -> Result<(), AcmeError> {
    let server = Server::connect(settings, &settings.acme_directory).await?;
    let new = Signer::new(&settings.account_key)?;
    for old in settings.former_keys.iter().rev() {
        let old = Signer::new(old)?;
        // A former key that has no account needs no change.
        let lookup = json!({"onlyReturnExisting": true});
        let Ok(found) = server.post(server.url("newAccount")?, &old, None, &lookup).await? else {
            continue;
        };
        let account = header(&found, &LOCATION)?;
        if let Ok(url) = server.url("keyChange") {
            let inner = json!({"account": account, "oldKey": old.jwk()});
            let inner = new.sign(json!({"url": url}), &inner)?;
            if server.post(url, &old, Some(account), &inner).await?.is_ok() {
                continue;
            }
        }
        // The authority can't change keys, or the new key has an account of its own.
        let closing = json!({"status": "deactivated"});
        if let Err(problem) = server.post(account, &old, Some(account), &closing).await? {
            tracing::warn!(error = detail(&problem), "failed to close the account of a former key");
        }
    }
    Ok(())
}

/// Revokes a certificate with its own key (RFC 8555, section 7.6). `Rejected` is final.
pub(crate) async fn revoke(settings: &Settings, issued: &Issued) -> Result<(), AcmeError> {
    let pem = issued.pem.as_bytes();
    let (Ok(certificate), Ok(key)) =
        (CertificateDer::from_pem_slice(pem), PrivatePkcs8KeyDer::from_pem_slice(pem))
    else {
        return Err(AcmeError::Rejected("the certificate can't be read".to_owned()));
    };
    let key = Signer::new(key.secret_pkcs8_der())?;
    let server = Server::connect(settings, &issued.directory).await?;
    let request = json!({"certificate": encode(certificate), "reason": KEY_COMPROMISE});
    match server.post(server.url("revokeCert")?, &key, None, &request).await? {
        Err(problem) if !is_of_kind(&problem, "alreadyRevoked") => {
            Err(AcmeError::Rejected(detail(&problem)))
        }
        _ => Ok(()),
    }
}

struct Server {
    transport: Transport,
    directory: Value,
}

impl Server {
    async fn connect(settings: &Settings, directory: &str) -> Result<Self, Error> {
        let transport = Transport::new(settings)?;
        let response = transport.send(Request::get(directory).body(Bytes::new())?).await?;
        if !response.status().is_success() {
            return Err(Error::Api(serde_json::from_slice(response.body())?));
        }
        Ok(Self { directory: serde_json::from_slice(response.body())?, transport })
    }

    fn url(&self, name: &str) -> Result<&str, Error> {
        let url = self.directory[name].as_str();
        url.ok_or_else(|| Error::Other(format!("its directory lacks {name}").into()))
    }

    /// The inner error is a refusal that no repetition would change.
    async fn post(
        &self,
        url: &str,
        key: &Signer,
        account: Option<&str>,
        payload: &Value,
    ) -> Result<Result<Response<Bytes>, Problem>, Error> {
        for _ in 0..NONCES_MAX {
            let request = Request::head(self.url("newNonce")?).body(Bytes::new())?;
            let fresh = self.transport.send(request).await?;
            let mut protected = json!({"url": url, "nonce": header(&fresh, &NONCE)?});
            if let Some(account) = account {
                protected["kid"] = account.into();
            }
            let body = key.sign(protected, payload)?.to_string();
            let request = Request::post(url).header(CONTENT_TYPE, "application/jose+json");
            let response = self.transport.send(request.body(body.into())?).await?;
            if response.status().is_success() {
                return Ok(Ok(response));
            }
            let problem = serde_json::from_slice(response.body())?;
            match response.status().as_u16() {
                _ if is_of_kind(&problem, "badNonce") => {}
                400..=428 => return Ok(Err(problem)),
                _ => return Err(Error::Api(problem)),
            }
        }
        Err(Error::Str("it accepts none of its nonces"))
    }
}

fn header<'a>(response: &'a Response<Bytes>, name: &HeaderName) -> Result<&'a str, Error> {
    let value = response.headers().get(name).and_then(|value| value.to_str().ok());
    value.ok_or_else(|| Error::Other(format!("its answer lacks the header {name}").into()))
}

fn is_of_kind(problem: &Problem, kind: &str) -> bool {
    problem.r#type.as_deref().and_then(|urn| urn.rsplit(':').next()) == Some(kind)
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_site_can_sign_its_revocation() {
        Signer::new(&site_key().expect("a key").serialize_der()).expect("a signer");
    }
}
