//! The grace period of expired certificates. It lasts as long as the certificate was valid. During it, a node that
//! proves to have the key may request a new certificate, and nothing else. So a machine that was switched off for a
//! long time can rejoin by itself.
//!
//! This module only computes the period. `Authorizer::admitting_expired` decides which calls it applies to.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::pem;

/// The longest grace period: as long as certificates are valid by default. The cluster must remember removed nodes for
/// longer than this.
pub const GRACE_MAX: Duration = Duration::from_secs(90 * 24 * 3600);

/// The time at which to verify a certificate: now, or its last valid moment during the grace period.
pub(crate) fn verification_time(certificate: &CertificateDer<'_>, now: UnixTime) -> UnixTime {
    let Some((to, grace)) = times(certificate) else { return now };
    match now.as_secs() {
        now if now > to && now - to <= grace => UnixTime::since_unix_epoch(Duration::from_secs(to)),
        _ => now,
    }
}

/// How long an accepted certificate keeps its current status: valid, or expired but within the grace period.
pub fn remaining_time(certificate: &CertificateDer<'_>) -> Duration {
    let now = UnixTime::now();
    let Some((to, grace)) = times(certificate) else { return Duration::ZERO };
    let until = if now.as_secs() > to { to + grace } else { to };
    Duration::from_secs(until.saturating_sub(now.as_secs()) + 1)
}

/// When a certificate expires, and the length of its grace period, in seconds.
fn times(certificate: &CertificateDer<'_>) -> Option<(u64, u64)> {
    let parsed = pem::parse(certificate).ok()?;
    let seconds = |time: i64| u64::try_from(time).unwrap_or_default();
    let validity = parsed.validity();
    let from = seconds(validity.not_before.timestamp());
    let to = seconds(validity.not_after.timestamp());
    Some((to, to.saturating_sub(from).min(GRACE_MAX.as_secs())))
}

/// Whether a certificate that was accepted has in fact expired.
pub fn is_expired(certificate: &CertificateDer<'_>) -> bool {
    let now = UnixTime::now();
    verification_time(certificate, now) != now
}

/// Verifies peers as the inner verifier does, but at the time that [`verification_time`] returns.
#[derive(Debug)]
pub(crate) struct WithGrace<V: ?Sized>(pub(crate) Arc<V>);

impl ClientCertVerifier for WithGrace<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.0.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.0.verify_client_cert(end_entity, intermediates, verification_time(end_entity, now))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

impl ServerCertVerifier for WithGrace<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let at = verification_time(end_entity, now);
        self.0.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, at)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{SystemTime, UNIX_EPOCH};

    use super::*;
    use crate::{Identity, Role, RootCa, SigningRequest, Validity};

    #[test]
    fn the_grace_period_is_as_long_as_the_validity() {
        let root = RootCa::create().expect("a root");
        let request = SigningRequest::generate().expect("a request");
        let identity =
            Identity { node_id: "n".into(), role: Role::Worker, organization: "c".into() };
        let from = 1_000_000u64;
        let lifetime = 7200;
        let moment = |seconds: u64| UNIX_EPOCH + Duration::from_secs(seconds);
        let validity = Validity { not_before: moment(from), not_after: moment(from + lifetime) };
        let chain = root.sign_for(request.csr_pem(), &identity, validity).expect("signed");
        let leaf = pem::certificates(&chain).expect("a certificate").remove(0);
        let end = from + lifetime;
        for (now, expect) in [
            (from - 1, from - 1),
            (from + 10, from + 10),
            (end, end),
            (end + 1, end),
            (end + lifetime, end),
            (end + lifetime + 1, end + lifetime + 1),
        ] {
            let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            assert_eq!(verification_time(&leaf, at(now)), at(expect), "{now}");
        }
        assert!(SystemTime::now() > moment(end + lifetime) && !is_expired(&leaf));
    }
}
