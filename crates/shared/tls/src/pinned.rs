//! Verifies peers as Go does, which also trusts certificates that are themselves in a file of trusted certificates.
//!
//! `openssl req -x509` makes a CA certificate that signs itself, and strictly by RFC 5280 a CA certificate is not a
//! server certificate. Go accepts such a certificate if the pool of roots contains it, so everything made for Docker
//! relies on that: a registry's certificate in `certs.d`, or one file for both `--tlscacert` and `--tlscert`. rustls
//! always refuses it. `restated` and `issuers` have the other differences.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, VerifierBuilderError};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use webpki::KeyUsage;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{ExtendedKeyUsage, GeneralName, ParsedExtension};

use crate::certificate::parse;
use crate::restated::{Chain, key_only};

/// Checks a peer whose certificate is in the list by its name, validity and purpose, and all others by their chain. The
/// inner verifier gives the reason for a refusal, and checks the handshake.
#[derive(Debug)]
pub struct Pinned<V: ?Sized> {
    list: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
    others: Arc<V>,
}

impl<V: ?Sized> Pinned<V> {
    /// Accepts the certificates in `list`, compared byte for byte, and those issued by them. `others` must trust the
    /// same list.
    pub fn new(list: Vec<CertificateDer<'static>>, others: Arc<V>) -> Self {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(list.iter().cloned());
        Self { list, roots: Arc::new(roots), others }
    }

    fn has(&self, certificate: &CertificateDer<'_>) -> bool {
        self.list.iter().any(|listed| listed.as_ref() == certificate.as_ref())
    }
}

impl Pinned<dyn ServerCertVerifier> {
    /// A verifier for servers: accepts certificates in `list`, and those issued by `list` or `roots`.
    ///
    /// # Errors
    /// If there is no certificate to trust.
    pub fn servers(
        list: Vec<CertificateDer<'static>>,
        mut roots: RootCertStore,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, VerifierBuilderError> {
        roots.add_parsable_certificates(list.iter().cloned());
        let roots = Arc::new(roots);
        let others =
            WebPkiServerVerifier::builder_with_provider(roots.clone(), provider).build()?;
        Ok(Self { list, roots, others })
    }
}

/// Makes the checks that webpki makes for an issued certificate.
fn check(
    certificate: &CertificateDer<'_>,
    now: UnixTime,
    is_for: impl Fn(&ExtendedKeyUsage<'_>) -> bool,
) -> Result<(), Error> {
    let refused = |reason| Err(Error::InvalidCertificate(reason));
    let Some(parsed) = parse(certificate) else {
        return refused(CertificateError::BadEncoding);
    };
    check_validity(&parsed, now)?;
    for extension in parsed.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::ExtendedKeyUsage(usage) if !usage.any && !is_for(usage) => {
                return refused(CertificateError::InvalidPurpose);
            }
            ParsedExtension::UnsupportedExtension { .. } | ParsedExtension::ParseError { .. }
                if extension.critical =>
            {
                return refused(CertificateError::UnhandledCriticalExtension);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks a certificate's period of validity.
pub(crate) fn check_validity(
    certificate: &X509Certificate<'_>,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    Ok(())
}

/// Whether a wildcard of the certificate covers the name. webpki ignores those right below a top-level domain, such as
/// `*.internal`.
fn has_wildcard_for(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    let ServerName::DnsName(name) = name else { return false };
    let Some((_, parent)) = name.as_ref().split_once('.') else { return false };
    let Some(parsed) = parse(certificate) else { return false };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return false };
    let wildcard = format!("*.{parent}");
    names
        .value
        .general_names
        .iter()
        .any(|own| matches!(own, GeneralName::DNSName(own) if own.eq_ignore_ascii_case(&wildcard)))
}

impl ServerCertVerifier for Pinned<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chain = Chain::new(end_entity, intermediates);
        if self.has(end_entity) {
            check(end_entity, now, |usage| usage.server_auth)?;
        } else if !chain.is_valid(&self.roots, &self.list, KeyUsage::server_auth(), now)? {
            return self.others.verify_server_cert(
                &chain.end_entity,
                &chain.intermediates,
                server_name,
                ocsp_response,
                now,
            );
        }
        if !has_wildcard_for(end_entity, server_name) {
            verify_server_name(&ParsedCertificate::try_from(&chain.end_entity)?, server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls12_signature(message, &key_only(cert), dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls13_signature(message, &key_only(cert), dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.others.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Pinned<dyn ClientCertVerifier> {
    fn offer_client_auth(&self) -> bool {
        self.others.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.others.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.others.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = Chain::new(end_entity, intermediates);
        if self.has(end_entity) {
            check(end_entity, now, |usage| usage.client_auth)?;
        } else if !chain.is_valid(&self.roots, &self.list, KeyUsage::client_auth(), now)? {
            return self.others.verify_client_cert(&chain.end_entity, &chain.intermediates, now);
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls12_signature(message, &key_only(cert), dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.others.verify_tls13_signature(message, &key_only(cert), dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.others.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
        ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, KeyPair, KeyUsagePurpose, NameConstraints,
        date_time_ymd,
    };
    use rustls::server::WebPkiClientVerifier;

    use super::*;

    /// A certificate as `openssl req -x509 -addext subjectAltName=DNS:registry.test` makes it, with changes.
    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec!["registry.test".to_owned()]).expect("a name");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2030, 1, 1);
        change(&mut params);
        let key = KeyPair::generate().expect("a key");
        params.self_signed(&key).expect("a certificate").der().clone()
    }

    fn moment(seconds: u64) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(seconds))
    }

    #[test]
    fn a_pinned_ca_certificate_is_valid_for_servers_and_clients() {
        let listed = certificate(|_| {});
        let other = certificate(|_| {});
        let for_clients = certificate(|params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        });
        let unknown = certificate(|params| {
            let mut extension = CustomExtension::from_oid_content(&[1, 2, 3, 4], vec![5, 0]);
            extension.set_criticality(true);
            params.custom_extensions = vec![extension];
        });
        let list = vec![listed.clone(), for_clients.clone(), unknown.clone()];
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(list.clone());
        let provider = crate::provider();
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let clients = Pinned::new(list.clone(), clients.build().expect("a verifier"));
        let servers = Pinned::servers(list, RootCertStore::empty(), provider).expect("another");
        // 2026, 2019 and 2031.
        let now = 1_780_000_000;
        let before = 1_560_000_000;
        let after = 1_930_000_000;
        for (certificate, name, time, server, client) in [
            (&listed, "registry.test", now, "", ""),
            (&listed, "else.test", now, "NotValidForName", ""),
            (&listed, "registry.test", before, "NotValidYet", "NotValidYet"),
            (&listed, "registry.test", after, "Expired", "Expired"),
            (&for_clients, "registry.test", now, "InvalidPurpose", ""),
            (&unknown, "registry.test", now, "UnhandledCritical", "UnhandledCritical"),
            (&other, "registry.test", now, "BadSignature", "BadSignature"),
        ] {
            let name = ServerName::try_from(name).expect("a name");
            let said = servers.verify_server_cert(certificate, &[], &name, &[], moment(time));
            let said =
                said.map(|_| ()).map_or_else(|error| format!("{error:?}"), |()| String::new());
            assert!(said.contains(server) && said.is_empty() == server.is_empty(), "{said}");
            let said = clients.verify_client_cert(certificate, &[], moment(time));
            let said =
                said.map(|_| ()).map_or_else(|error| format!("{error:?}"), |()| String::new());
            assert!(said.contains(client) && said.is_empty() == client.is_empty(), "{said}");
        }
    }

    /// The parameters of an authority.
    fn authority(name: &str) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    }

    /// Whether a server is accepted whose certificate has `CA:TRUE`, and comes from an intermediate authority.
    fn is_accepted(
        change_intermediate: fn(&mut CertificateParams),
        change_server: fn(&mut CertificateParams),
    ) -> bool {
        is_accepted_below(|_| {}, change_intermediate, change_server)
    }

    fn is_accepted_below(
        change_root: fn(&mut CertificateParams),
        change_intermediate: fn(&mut CertificateParams),
        change_server: fn(&mut CertificateParams),
    ) -> bool {
        let key = || KeyPair::generate().expect("a key");
        let mut root = authority("root");
        change_root(&mut root);
        let root = CertifiedIssuer::self_signed(root, key()).expect("a root");
        let mut intermediate = authority("intermediate");
        change_intermediate(&mut intermediate);
        let intermediate = CertifiedIssuer::signed_by(intermediate, key(), &root).expect("signed");
        let mut server = authority("server");
        name(&mut server, "registry.test");
        change_server(&mut server);
        let server = server.signed_by(&key(), &intermediate).expect("signed");
        let list = vec![root.der().clone()];
        let servers = Pinned::servers(list, RootCertStore::empty(), crate::provider());
        let servers = servers.expect("a verifier");
        let name = ServerName::try_from("registry.test").expect("a name");
        let chain = [intermediate.der().clone()];
        let now = moment(1_780_000_000);

        // A change in a part that is dropped before webpki sees the certificate must break its signature too.
        let mut changed = server.der().to_vec();
        let constraints = changed.windows(6).position(|it| it == [0x55, 0x1d, 19, 1, 1, 0xff]);
        changed[constraints.expect("basic constraints") + 5] = 0;
        assert!(servers.verify_server_cert(&changed.into(), &chain, &name, &[], now).is_err());

        servers.verify_server_cert(server.der(), &chain, &name, &[], now).is_ok()
    }

    fn name(params: &mut CertificateParams, name: &str) {
        let named = CertificateParams::new(vec![name.to_owned()]).expect("a name");
        params.subject_alt_names = named.subject_alt_names;
    }

    fn purpose(params: &mut CertificateParams, purpose: ExtendedKeyUsagePurpose) {
        params.extended_key_usages = vec![purpose];
    }

    fn critical(params: &mut CertificateParams, id: &[u64]) {
        // A list with the policy 1.2.3.
        let value = vec![0x30, 6, 0x30, 4, 6, 2, 0x2a, 3];
        let mut extension = CustomExtension::from_oid_content(id, value);
        extension.set_criticality(true);
        params.custom_extensions = vec![extension];
    }

    fn only_for_another_name(params: &mut CertificateParams) {
        let permitted_subtrees = vec![GeneralSubtree::DnsName("else.test".to_owned())];
        params.name_constraints =
            Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
    }

    #[test]
    fn chains_that_go_accepts_are_accepted() {
        assert!(is_accepted(|_| {}, |_| {}));
        assert!(is_accepted(|_| {}, |it| name(it, "*.test")));
        assert!(is_accepted(|_| {}, |it| purpose(it, ExtendedKeyUsagePurpose::Any)));
        assert!(is_accepted(|it| purpose(it, ExtendedKeyUsagePurpose::Any), |_| {}));
        assert!(is_accepted(
            |it| critical(it, &[2, 5, 29, 32]),
            |it| critical(it, &[2, 5, 29, 32])
        ));
    }

    #[test]
    fn chains_that_go_refuses_are_refused() {
        assert!(!is_accepted(|it| it.is_ca = IsCa::NoCa, |_| {}));
        assert!(!is_accepted(|it| it.is_ca = IsCa::ExplicitNoCa, |_| {}));
        assert!(!is_accepted(|it| it.not_after = date_time_ymd(2020, 1, 1), |_| {}));
        assert!(!is_accepted(only_for_another_name, |_| {}));
        assert!(!is_accepted(only_for_another_name, |it| name(it, "*.test")));
        assert!(!is_accepted(|_| {}, |it| it.not_after = date_time_ymd(2020, 1, 1)));
        assert!(!is_accepted(|_| {}, |it| name(it, "else.test")));
        assert!(!is_accepted(|_| {}, |it| name(it, "*.registry.test")));
        assert!(!is_accepted(|_| {}, |it| purpose(it, ExtendedKeyUsagePurpose::ClientAuth)));
        assert!(!is_accepted(|_| {}, |it| critical(it, &[1, 2, 3, 4])));
    }

    #[test]
    fn only_a_valid_authority_may_issue_certificates() {
        let with_root = |change| is_accepted_below(change, |_| {}, |_| {});
        assert!(with_root(|it| it.key_usages = vec![KeyUsagePurpose::KeyCertSign]));
        assert!(with_root(|it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(1))));
        assert!(!with_root(|it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))));
        assert!(!with_root(|it| it.is_ca = IsCa::ExplicitNoCa));
        assert!(!with_root(|it| it.is_ca = IsCa::NoCa));
        assert!(!with_root(|it| it.not_after = date_time_ymd(2020, 1, 1)));
        assert!(!with_root(|it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature]));
        assert!(!is_accepted(|it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature], |_| {}));
    }
}
