//! An external CA that signs the nodes' certificates: a client for CFSSL's `sign` request over mutual TLS.
//!
//! Mirrors SwarmKit's `ca/external.go`: it tries the addresses in order, and uses the first good answer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{Request, StatusCode, Uri};
use serde_json::{Value, json};
use swarm_http_client::{Stream, dial, fetch, secure};
use tracing::debug;

use crate::identity::CA_NAME;
use crate::{CaError, Identity, Role, RootCa, TlsMaterials, pem, tls};

/// SwarmKit's `ExternalRequestTimeout`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// SwarmKit's `CertificateMaxSize`: far more than any chain needs.
const ANSWER_BYTES_MAX: usize = 256 << 10;
/// The profile for a certificate that may sign others.
const CROSS_SIGN_PROFILE: &str = "CA";
const HTTPS_PORT: u16 = 443;

/// One external CA, with all of its addresses.
pub struct ExternalCa {
    urls: Vec<String>,
    root: RootCa,
    materials: TlsMaterials,
}

impl ExternalCa {
    /// The external CA at these addresses. `root` verifies the CA's own certificates, and `materials` provide this
    /// node's client certificate.
    pub fn new(urls: Vec<String>, root: RootCa, materials: TlsMaterials) -> Self {
        Self { urls, root, materials }
    }

    /// Whether there is no address.
    pub fn is_empty(&self) -> bool {
        self.urls.is_empty()
    }

    /// Whether a server with a certificate of the root answers at one of the addresses.
    pub async fn is_reachable(&self) -> bool {
        for url in &self.urls {
            let connected = tokio::time::timeout(REQUEST_TIMEOUT, self.dial(url)).await;
            match connected {
                Ok(Ok(_)) => return true,
                Ok(Err(error)) => {
                    debug!(url, why = error.to_string(), "external CA is unreachable or invalid");
                }
                Err(_) => debug!(url, "external CA does not answer"),
            }
        }
        false
    }

    /// Has the key in a request certified for this identity. Returns the chain in PEM.
    ///
    /// # Errors
    /// [`CaError::ExternalUnreachable`] if it is worth trying again; otherwise [`CaError::ExternalRefused`].
    pub async fn sign(&self, csr_pem: &[u8], identity: &Identity) -> Result<Vec<u8>, CaError> {
        let role = identity.role.as_str();
        let authority = (identity.role == Role::Manager).then_some(CA_NAME);
        let hosts: Vec<&str> = [role, &identity.node_id].into_iter().chain(authority).collect();
        let request = json!({
            "hosts": hosts,
            "certificate_request": String::from_utf8_lossy(csr_pem),
            "subject": {
                "CN": identity.node_id,
                "names": [{ "O": identity.organization, "OU": role }],
            },
            "profile": "",
            "crl_override": "",
            "label": "",
        });
        self.ask(&request).await
    }

    /// Has this CA issue a new root's certificate again.
    ///
    /// # Errors
    /// As [`ExternalCa::sign`], and if the answer is not a certificate for the new root.
    pub async fn cross_sign(&self, root: &RootCa) -> Result<Vec<u8>, CaError> {
        let request = json!({
            "hosts": [],
            "certificate_request": String::from_utf8_lossy(&root.signing_request()?),
            "subject": { "CN": CA_NAME, "names": [] },
            "profile": CROSS_SIGN_PROFILE,
            "crl_override": "",
            "label": "",
            // Basic constraints: CFSSL ignores extensions in the request itself.
            "extensions": [{ "id": "2.5.29.19", "critical": true, "value": "30030101ff" }],
        });
        let answer = self.ask(&request).await?;
        let signed = pem::certificates(&answer)?;
        let own = pem::certificates(root.certificates_pem())?;
        let signed = pem::parse(&signed[0])?;
        let own = pem::parse(&own[0])?;
        let is_same = signed.subject().as_raw() == own.subject().as_raw()
            && signed.public_key().raw == own.public_key().raw
            && signed.is_ca();
        if is_same {
            Ok(answer.clone())
        } else {
            Err(CaError::ExternalRefused("it issued another certificate".to_owned()))
        }
    }

    async fn ask(&self, request: &Value) -> Result<Vec<u8>, CaError> {
        let mut failed = CaError::ExternalUnreachable("it has no address".to_owned());
        for url in &self.urls {
            let asked = tokio::time::timeout(REQUEST_TIMEOUT, self.post(url, request)).await;
            failed = match asked {
                Ok(Ok(certificate)) => return Ok(certificate),
                Ok(Err(error)) => error,
                Err(_) => CaError::ExternalUnreachable(format!("{url} does not answer")),
            };
            debug!(url, error = %failed, "no certificate of an external CA");
        }
        Err(failed)
    }

    async fn post(&self, url: &str, request: &Value) -> Result<Vec<u8>, CaError> {
        let unreachable = |e: &dyn std::fmt::Display| CaError::ExternalUnreachable(e.to_string());
        let (stream, target) = self.dial(url).await.map_err(|e| unreachable(&e))?;
        let message = Request::post(target.path)
            .header(HOST, target.authority)
            .header(CONTENT_TYPE, "application/json")
            .body(Bytes::from(request.to_string()))
            .map_err(|e| unreachable(&e))?;
        let answer = fetch(stream, message, ANSWER_BYTES_MAX).await.map_err(|e| unreachable(&e))?;
        certificate_in(answer.status(), answer.body())
    }

    async fn dial(&self, url: &str) -> Result<(impl Stream + use<>, Target), DialError> {
        let target = Target::parse(url)?;
        let config = tls::external_client(&self.root, &self.materials.certificate())?;
        let stream = dial((target.host.as_str(), target.port)).await?;
        let stream = secure(stream, Arc::new(config), &target.host).await?;
        Ok((stream, target))
    }
}

/// Whether this is a valid address of an external CA: HTTPS, with a host.
pub fn is_external_url(url: &str) -> bool {
    Target::parse(url).is_ok()
}

/// There is no connection to one address of an external CA.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("invalid URL")]
    Url,
    #[error("invalid HTTP scheme")]
    Scheme,
    #[error(transparent)]
    Config(#[from] CaError),
    #[error(transparent)]
    Connect(#[from] std::io::Error),
}

struct Target {
    host: String,
    port: u16,
    authority: String,
    path: String,
}

impl Target {
    fn parse(url: &str) -> Result<Self, DialError> {
        let uri: Uri = url.parse().map_err(|_| DialError::Url)?;
        if uri.scheme_str() != Some("https") {
            return Err(DialError::Scheme);
        }
        let authority = uri.authority().ok_or(DialError::Url)?;
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        let path = uri.path_and_query().map_or("/", |path| path.as_str()).to_owned();
        let port = authority.port_u16().unwrap_or(HTTPS_PORT);
        Ok(Self { host, port, authority: authority.to_string(), path })
    }
}

/// The certificate in an answer from CFSSL.
fn certificate_in(status: StatusCode, body: &[u8]) -> Result<Vec<u8>, CaError> {
    if status != StatusCode::OK {
        return Err(CaError::ExternalUnreachable(format!("unexpected status code {status}")));
    }
    let answer: Value = serde_json::from_slice(body)
        .map_err(|_| CaError::ExternalUnreachable("unable to parse JSON response".to_owned()))?;
    match answer.pointer("/result/certificate").and_then(Value::as_str) {
        Some(certificate) if answer["success"] == json!(true) => {
            Ok(certificate.as_bytes().to_vec())
        }
        _ if answer["errors"].as_array().is_some_and(|errors| !errors.is_empty()) => {
            Err(CaError::ExternalRefused(format!("response errors: {}", answer["errors"])))
        }
        _ => Err(CaError::ExternalRefused("certificate signing request failed".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_must_be_https() {
        for (url, expect) in [
            ("https://ca.example.org/api/v1/cfssl/sign", Some(("ca.example.org", 443))),
            ("https://10.0.0.9:12381/sign", Some(("10.0.0.9", 12381))),
            ("https://[::1]:1/", Some(("::1", 1))),
            ("http://10.0.0.9/", None),
            ("10.0.0.9:1", None),
            ("https://", None),
            ("", None),
        ] {
            let target = Target::parse(url).ok();
            assert_eq!(
                target.map(|t| (t.host, t.port)),
                expect.map(|(h, p)| (h.to_owned(), p)),
                "{url}"
            );
            assert_eq!(is_external_url(url), expect.is_some());
        }
    }

    #[test]
    fn only_explicit_refusals_are_final() {
        let good = br#"{"success":true,"result":{"certificate":"PEM"},"errors":[],"messages":[]}"#;
        assert_eq!(certificate_in(StatusCode::OK, good).expect("a certificate"), b"PEM");
        for (status, body, is_final) in [
            (StatusCode::BAD_GATEWAY, &good[..], false),
            (StatusCode::OK, b"rubbish", false),
            (StatusCode::OK, br#"{"success":false,"errors":[{"code":1,"message":"no"}]}"#, true),
            (StatusCode::OK, br#"{"success":true,"result":{}}"#, true),
            (StatusCode::OK, b"[]", true),
        ] {
            let refused = certificate_in(status, body).expect_err("refused");
            assert_eq!(matches!(refused, CaError::ExternalRefused(_)), is_final, "{refused}");
        }
    }
}
