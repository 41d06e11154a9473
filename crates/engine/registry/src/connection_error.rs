//! Why a connection failed, in Go's words, which users search for. Where Go would have succeeded, the text also gives
//! the remedy.

use std::error::Error as StdError;
use std::io;

use reqwest::Url;
use rustls::{AlertDescription, CertificateError};
use swarm_web_client::Proxies;

type Cause<'a> = &'a (dyn StdError + 'static);

/// Where a request went. After a redirect or for a token, that is not the registry.
#[derive(Debug, Clone)]
pub(super) struct Destination {
    /// The server, with its port unless that is the default.
    pub(super) host: String,
    /// The proxy's host and port.
    pub(super) proxy: Option<String>,
}

impl Destination {
    pub(super) fn of(url: &Url) -> Self {
        Self { host: host(url), proxy: Proxies::current().for_url(url).as_ref().map(host) }
    }
}

/// Describes the error of a request.
pub(super) fn describe(error: Cause<'_>, route: &Destination) -> String {
    let causes: Vec<Cause<'_>> = std::iter::successors(Some(error), |it| inner(*it)).collect();
    if let Some(error) = causes.iter().find_map(|cause| cause.downcast_ref::<rustls::Error>()) {
        return tls(error);
    }
    let host = &route.host;
    let Some(proxy) = &route.proxy else { return network(&causes, host) };
    // Only the proxy is dialled, and the names of servers are resolved there.
    let cause = network(&causes, proxy);
    if mentions(&causes, "proxy authorization required") {
        format!("proxyconnect tcp: {proxy}: Proxy Authentication Required")
    } else if mentions(&causes, "tunnel error: unsuccessful") {
        format!("proxyconnect tcp: {proxy} refused to connect to {host}, or could not reach it")
    } else if cause.ends_with("i/o timeout") {
        format!("proxyconnect tcp: connecting to {host} through {proxy}: i/o timeout")
    } else if cause.contains(proxy.as_str()) || cause.starts_with("dial tcp") {
        format!("proxyconnect tcp: {cause}")
    } else if mentions(&causes, "SOCKS error") || mentions(&causes, "tunnel error") {
        format!("proxyconnect tcp: {proxy}: {cause}")
    } else {
        format!("through the proxy {proxy}: {cause}")
    }
}

/// Whether a server was reached, and TLS has failed.
pub(super) fn is_tls(error: Cause<'_>) -> bool {
    std::iter::successors(Some(error), |it| inner(*it)).any(|cause| cause.is::<rustls::Error>())
}

/// The next cause. `io::Error` leaves the error that it wraps out of its sources.
fn inner(error: Cause<'_>) -> Option<Cause<'_>> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

fn mentions(causes: &[Cause<'_>], text: &str) -> bool {
    causes.iter().any(|cause| cause.to_string().contains(text))
}

/// Describes an error below TLS.
fn network(causes: &[Cause<'_>], host: &str) -> String {
    let kind =
        causes.iter().rev().find_map(|it| it.downcast_ref::<io::Error>()).map(io::Error::kind);
    let text = causes.last().map_or_default(ToString::to_string);
    if kind == Some(io::ErrorKind::ConnectionRefused) {
        return format!("dial tcp {host}: connect: connection refused");
    }
    if mentions(causes, "failed to lookup address") {
        let name = host.split(':').next().unwrap_or(host);
        let is_temporary = text.contains("Temporary failure");
        let cause = if is_temporary { "no name server gave an answer" } else { "no such host" };
        return format!("dial tcp: lookup {name}: {cause}");
    }
    if kind == Some(io::ErrorKind::TimedOut)
        || text.contains("timed out")
        || text.contains("deadline has elapsed")
    {
        return format!("dial tcp {host}: i/o timeout");
    }
    match text.split_once(" (os error") {
        // The connection had been made.
        Some((text, _))
            if matches!(kind, Some(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)) =>
        {
            format!("tcp {host}: {}", text.to_lowercase())
        }
        Some((text, _)) => format!("dial tcp {host}: connect: {}", text.to_lowercase()),
        None => text,
    }
}

fn tls(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            "http: server gave HTTP response to HTTPS client".to_owned()
        }
        rustls::Error::InvalidCertificate(error) => {
            format!("tls: failed to verify certificate: x509: {}", certificate(error))
        }
        rustls::Error::AlertReceived(alert) => format!("remote error: tls: {}", refusal(*alert)),
        rustls::Error::PeerIncompatible(_) => format!("tls: {error}; {SERVER_NEEDS}"),
        _ => format!("tls: {error}"),
    }
}

const SERVER_NEEDS: &str =
    "the server must offer TLS 1.2 or 1.3, with ECDHE and AES-GCM or ChaCha20";
const CLIENT_NEEDS: &str = "the server wants a client.cert from its authority, with its client.key, in /etc/docker/certs.d/HOST:PORT";

/// Describes why the server ended the handshake.
fn refusal(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::BadCertificate => format!("bad certificate: {CLIENT_NEEDS}"),
        AlertDescription::CertificateRequired => format!("certificate required: {CLIENT_NEEDS}"),
        AlertDescription::UnknownCA => format!("unknown certificate authority: {CLIENT_NEEDS}"),
        AlertDescription::CertificateExpired => "expired certificate".to_owned(),
        AlertDescription::ProtocolVersion => {
            format!("protocol version not supported: {SERVER_NEEDS}")
        }
        AlertDescription::HandshakeFailure => {
            format!("handshake failure: {SERVER_NEEDS}; or it wants a client certificate")
        }
        other => format!("{other:?}"),
    }
}

fn certificate(error: &CertificateError) -> String {
    let text = match error {
        CertificateError::UnknownIssuer => "certificate signed by unknown authority",
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            "certificate has expired or is not yet valid"
        }
        CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
            "certificate relies on legacy Common Name field, use SANs instead"
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<&str> = presented.iter().map(|name| bare_name(name)).collect();
            let expected = expected.to_str();
            return format!("certificate is valid for {}, not {expected}", names.join(", "));
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "certificate specifies an incompatible key usage"
        }
        // ring reports a short key as a wrong signature.
        CertificateError::BadSignature => {
            "a signature is from an unknown authority with the name of a trusted one, or from an RSA key of \
             fewer than 2048 bits; trust the right authority, or issue the certificates again with longer keys"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "a signature has an insecure or unsupported algorithm, such as SHA-1; issue the certificate again \
             with SHA-256, and with RSA, ECDSA on P-256, P-384 or P-521, or Ed25519"
        }
        CertificateError::Other(other) => {
            return format!("invalid certificate ({other}); issue it again without this fault");
        }
        other => return other.to_string(),
    };
    text.to_owned()
}

/// The name in webpki's `DnsName("a.example")` or `IpAddress(192.0.2.1)`.
fn bare_name(shown: &str) -> &str {
    shown.split_once('(').map_or(shown, |(_, name)| name.trim_matches([')', '"']))
}

fn host(url: &Url) -> String {
    url.authority().rsplit('@').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("error sending request")]
    struct Outer(#[source] io::Error);

    fn check(cause: io::Error, proxy: Option<&str>, expect: &str) {
        let route = Destination { host: "r.example:5000".into(), proxy: proxy.map(str::to_owned) };
        assert_eq!(describe(&Outer(cause), &route), expect);
    }

    const NO_NAME: &str = "failed to lookup address information: Name or service not known";

    #[test]
    fn connection_errors_match_gos() {
        let plain = rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType);
        for (cause, expect) in [
            (
                io::ErrorKind::ConnectionRefused.into(),
                "dial tcp r.example:5000: connect: connection refused",
            ),
            (
                io::Error::from_raw_os_error(libc::ENETUNREACH),
                "dial tcp r.example:5000: connect: network is unreachable",
            ),
            (io::Error::other("operation timed out"), "dial tcp r.example:5000: i/o timeout"),
            (io::Error::other(NO_NAME), "dial tcp: lookup r.example: no such host"),
            (
                io::Error::other(io::Error::other(plain)),
                "http: server gave HTTP response to HTTPS client",
            ),
        ] {
            check(cause, None, expect);
        }
    }

    #[test]
    fn a_proxy_that_fails_is_named() {
        let unknown = rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        for (cause, expect) in [
            (
                io::ErrorKind::ConnectionRefused.into(),
                "proxyconnect tcp: dial tcp p.example:3128: connect: connection refused",
            ),
            (
                io::Error::other(NO_NAME),
                "proxyconnect tcp: dial tcp: lookup p.example: no such host",
            ),
            (
                io::Error::other("operation timed out"),
                "proxyconnect tcp: connecting to r.example:5000 through p.example:3128: i/o timeout",
            ),
            (
                io::Error::other(unknown),
                "tls: failed to verify certificate: x509: certificate signed by unknown authority",
            ),
        ] {
            check(cause, Some("p.example:3128"), expect);
        }
    }
}
