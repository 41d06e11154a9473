//! Signs certificates. It takes only the public key from a request; the CA sets everything else.
//!
//! Mirrors SwarmKit's `SigningPolicy` and `PrepareCSR`.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
    SubjectPublicKeyInfo,
};
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, CertificateSigningRequestDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use crate::cross_sign::cross_sign;
use crate::identity::CA_NAME;
use crate::{CaError, Identity, Role, pem};

/// The validity of node certificates if the cluster does not set one.
pub const DEFAULT_NODE_CERTIFICATE_EXPIRY: Duration = Duration::from_secs(90 * 24 * 3600);
/// Shorter times are replaced by the default, as in SwarmKit.
pub const MIN_NODE_CERTIFICATE_EXPIRY: Duration = Duration::from_secs(3600);
/// Certificates are valid from some time in the past, because the clocks of nodes differ.
const BACKDATE: Duration = Duration::from_secs(3600);
/// A root is never renewed, so it must stay valid if it was made while the clock was months ahead.
const ROOT_BACKDATE: Duration = Duration::from_secs(366 * 24 * 3600);
/// 20 years, SwarmKit's `RootCAExpiration`.
const ROOT_EXPIRY: Duration = Duration::from_secs(630_720_000);

/// The validity period of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first moment.
    pub not_before: SystemTime,
    /// The last moment.
    pub not_after: SystemTime,
}

impl Validity {
    /// The validity of a node certificate issued at `now`: from an hour ago until `expiry` from now.
    pub fn of_node(now: SystemTime, expiry: Duration) -> Self {
        let expiry = if expiry < MIN_NODE_CERTIFICATE_EXPIRY {
            DEFAULT_NODE_CERTIFICATE_EXPIRY
        } else {
            expiry
        };
        Self { not_before: now - BACKDATE, not_after: now + expiry }
    }

    /// Whether a certificate is valid at this time.
    pub fn contains(self, time: SystemTime) -> bool {
        (self.not_before..=self.not_after).contains(&time)
    }

    /// The time within the period that is nearest to this one.
    pub(crate) fn nearest_to(self, time: SystemTime) -> SystemTime {
        time.max(self.not_before).min(self.not_after - Duration::from_secs(1))
    }

    /// The validity of a certificate that is issued at `now`, and ends at `not_after`.
    pub(crate) fn until(now: SystemTime, not_after: SystemTime) -> Self {
        Self { not_before: now - BACKDATE, not_after }
    }

    /// The validity in a certificate.
    pub(crate) fn of(certificate: &X509Certificate<'_>) -> Self {
        let moment = |time: ASN1Time| {
            SystemTime::UNIX_EPOCH + Duration::from_secs(time.timestamp().max(0) as u64)
        };
        let validity = certificate.validity();
        Self { not_before: moment(validity.not_before), not_after: moment(validity.not_after) }
    }

    fn of_root(now: SystemTime) -> Self {
        Self { not_before: now - ROOT_BACKDATE, not_after: now + ROOT_EXPIRY }
    }

    fn apply(self, params: &mut CertificateParams) {
        params.not_before = self.not_before.into();
        params.not_after = self.not_after.into();
    }
}

/// A CA's key and certificate.
pub(crate) struct Signer {
    issuer: Issuer<'static, KeyPair>,
    certificate: CertificateDer<'static>,
    key_pem: Vec<u8>,
}

impl Signer {
    /// Creates a new self-signed root.
    pub(crate) fn new_root(now: SystemTime) -> Result<Self, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CaError::Sign)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, CA_NAME);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Validity::of_root(now).apply(&mut params);
        let certificate = params.self_signed(&key).map_err(CaError::Sign)?.der().clone();
        let key_pem = key.serialize_pem().into_bytes();
        Ok(Self { issuer: Issuer::new(params, key), certificate, key_pem })
    }

    /// Loads an existing certificate and its key.
    pub(crate) fn from_pem(certificate_pem: &[u8], key_pem: &[u8]) -> Result<Self, CaError> {
        let certificate = pem::certificates(certificate_pem)?.remove(0);
        let key = KeyPair::try_from(pem::private_key(key_pem)?.secret_pkcs8_der())
            .map_err(|_| CaError::MalformedKey)?;
        let public = pem::parse(&certificate)?.public_key().subject_public_key.data.to_vec();
        if public != key.public_key_raw() {
            return Err(CaError::KeyMismatch);
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, key).map_err(CaError::Sign)?;
        Ok(Self { issuer, certificate, key_pem: key_pem.to_vec() })
    }

    pub(crate) fn certificate_pem(&self) -> Vec<u8> {
        pem::encode_certificates(std::slice::from_ref(&self.certificate))
    }

    pub(crate) fn key_pem(&self) -> &[u8] {
        &self.key_pem
    }

    /// Issues another root's certificate, so that certificates signed by that root chain up to this one.
    pub(crate) fn cross_sign(&self, root: &CertificateDer<'_>) -> Result<Vec<u8>, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(CaError::Sign)?;
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::ExplicitNoCa;
        let sample = params.signed_by(&key, &self.issuer).map_err(CaError::Sign)?;
        let certificate = cross_sign(root, &self.issuer, sample.der())?;
        Ok(pem::encode_certificates(&[certificate]))
    }

    /// A signing request for this signer's own key.
    pub(crate) fn request(&self) -> Result<Vec<u8>, CaError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, CA_NAME);
        let request = params.serialize_request(self.issuer.key()).map_err(CaError::Sign)?;
        Ok(request.pem().map_err(CaError::Sign)?.into_bytes())
    }

    /// Issues a certificate for the key in the request and this identity.
    pub(crate) fn sign(
        &self,
        csr_pem: &[u8],
        identity: &Identity,
        validity: Validity,
    ) -> Result<Vec<u8>, CaError> {
        let key = public_key(csr_pem)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, identity.organization.as_str());
        params.distinguished_name.push(DnType::OrganizationalUnitName, identity.role.as_str());
        params.distinguished_name.push(DnType::CommonName, identity.node_id.as_str());
        params.subject_alt_names = alternative_names(identity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        validity.apply(&mut params);
        let certificate = params.signed_by(&key, &self.issuer).map_err(CaError::Sign)?;
        Ok(pem::encode("CERTIFICATE", certificate.der()))
    }

    /// Issues a certificate for a user or for the server that users call. No node can use it: it names neither a role
    /// nor a swarm, and serves only one end of a connection.
    pub(crate) fn sign_outsider(
        &self,
        key: &impl PublicKeyData,
        outsider: &Outsider<'_>,
        validity: Validity,
    ) -> Result<CertificateDer<'static>, CaError> {
        let (name, hosts, purpose) = match *outsider {
            Outsider::User(name) => (name, &[][..], ExtendedKeyUsagePurpose::ClientAuth),
            Outsider::Server(hosts) => ("swarm-api", hosts, ExtendedKeyUsagePurpose::ServerAuth),
        };
        let mut params = CertificateParams::new(hosts).map_err(CaError::Sign)?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![purpose];
        params.use_authority_key_identifier_extension = true;
        validity.apply(&mut params);
        Ok(params.signed_by(key, &self.issuer).map_err(CaError::Sign)?.into())
    }
}

/// The subject of a certificate that is not a node's.
pub(crate) enum Outsider<'a> {
    User(&'a str),
    /// With its host names and IP addresses.
    Server(&'a [String]),
}

/// The node's DNS names: its role, its ID and, for managers, the name of the CA.
fn alternative_names(identity: &Identity) -> Result<Vec<SanType>, CaError> {
    let authority = (identity.role == Role::Manager).then_some(CA_NAME);
    [identity.role.as_str(), identity.node_id.as_str()]
        .into_iter()
        .chain(authority)
        .map(|name| name.try_into().map(SanType::DnsName).map_err(CaError::Sign))
        .collect()
}

/// The public key in a request. The request's own signature proves that the sender has the private key.
pub(crate) fn public_key(csr_pem: &[u8]) -> Result<SubjectPublicKeyInfo, CaError> {
    let invalid = |what: &str| CaError::InvalidSigningRequest(what.to_owned());
    let der = CertificateSigningRequestDer::from_pem_slice(csr_pem)
        .map_err(|_| invalid("not a PEM request"))?;
    let (_, request) =
        X509CertificationRequest::from_der(&der).map_err(|_| invalid("malformed request"))?;
    request.verify_signature().map_err(|_| invalid("the request's signature is wrong"))?;
    SubjectPublicKeyInfo::from_der(request.certification_request_info.subject_pki.raw)
        .map_err(|_| invalid("unsupported key"))
}
