//! Determines the root CA that follows from a change of the cluster's CA settings: the same one, the same certificate
//! with another key or external CA, or a root rotation.
//!
//! Mirrors SwarmKit's `controlapi/ca_rotation.go`, including its error messages. It reads the cluster and contacts
//! external CAs but writes nothing, so an error changes nothing.

use std::time::Duration;

use swarm_ca::{CaError, ExternalCa, RootCa, TlsMaterials, check_new_root, normalize_pem};
use swarm_proto::v1::external_ca::CaProtocol;
use swarm_proto::v1::{CaConfig, Cluster, RootCa as RootCaObject, RootRotation};
use tonic::Status;

/// The minimum remaining validity of a new root.
const ROOT_VALID_MIN: Duration = Duration::from_secs(365 * 24 * 3600);

/// The cluster's root CA under these settings.
///
/// # Errors
/// `InvalidArgument` if the settings are invalid or a required external CA is unreachable.
pub(super) async fn wanted_root(
    cluster: &Cluster,
    config: &CaConfig,
    materials: Option<&TlsMaterials>,
) -> Result<RootCaObject, Status> {
    check_new_roots(config, Some(cluster)).map_err(|error| invalid(&error.to_string()))?;
    let current = cluster.root_ca.clone().unwrap_or_default();
    let change = Change {
        root: normalize_pem(&current.ca_cert).map_err(internal)?,
        current: &current,
        config,
        materials,
    };
    change.wanted().await
}

/// Refuses new root certificates in the settings that some nodes could not use. Those that the cluster already has may
/// stay.
pub(crate) fn check_new_roots(config: &CaConfig, current: Option<&Cluster>) -> Result<(), CaError> {
    let root = current.and_then(|cluster| cluster.root_ca.as_ref());
    let rotation = root.and_then(|root| root.root_rotation.as_ref());
    let spec = current.and_then(|cluster| cluster.spec.as_ref()?.ca_config.as_ref());
    let known = root.map(|root| &root.ca_cert).into_iter();
    let known = known.chain(rotation.map(|rotation| &rotation.ca_cert));
    let known = known.chain(spec.into_iter().flat_map(certificates));
    let known: Vec<_> = known.filter_map(|known| normalize_pem(known).ok()).collect();
    for certificate in certificates(config) {
        if !known.contains(&normalize_pem(certificate)?) {
            check_new_root(certificate)?;
        }
    }
    Ok(())
}

/// The root certificates in the settings.
fn certificates(config: &CaConfig) -> impl Iterator<Item = &Vec<u8>> {
    let authorities = config.external_cas.iter().map(|ca| &ca.ca_cert);
    authorities.chain([&config.signing_ca_cert]).filter(|certificate| !certificate.is_empty())
}

/// The URLs of the external CAs for this root certificate, which must be normalized.
pub(crate) fn external_urls(config: &CaConfig, root: &[u8], certificate: &[u8]) -> Vec<String> {
    let authorities = config.external_cas.iter().filter(|ca| ca.protocol() == CaProtocol::Cfssl);
    authorities
        .filter(|ca| match ca.ca_cert.as_slice() {
            // An external CA without a certificate belongs to the current root.
            [] => root == certificate,
            own => normalize_pem(own).is_ok_and(|own| own == certificate),
        })
        .map(|ca| ca.url.clone())
        .collect()
}

struct Change<'a> {
    current: &'a RootCaObject,
    /// The current certificate, normalized.
    root: Vec<u8>,
    config: &'a CaConfig,
    materials: Option<&'a TlsMaterials>,
}

impl Change<'_> {
    async fn wanted(&self) -> Result<RootCaObject, Status> {
        let config = self.config;
        if !config.signing_ca_key.is_empty() && config.signing_ca_cert.is_empty() {
            return Err(invalid(
                "if a signing CA key is provided, the signing CA cert must also be provided",
            ));
        }
        let desired = match config.signing_ca_cert.as_slice() {
            [] => None,
            pem => Some(normalize_pem(pem).map_err(|error| invalid(&error.to_string()))?),
        };
        if self.current.ca_key.is_empty() {
            if desired.as_ref() == Some(&self.root) && !config.signing_ca_key.is_empty() {
                self.desired_root(&self.root)?;
                return Ok(self.with_key());
            }
            self.external(&self.root, "current").await?;
        }
        match desired {
            None => self.unchanged_or_new().await,
            Some(desired) => self.desired(desired).await,
        }
    }

    /// The settings contain no certificate: creates a new root if a rotation is forced.
    async fn unchanged_or_new(&self) -> Result<RootCaObject, Status> {
        if self.current.last_forced_rotation != self.config.force_rotate {
            return self.rotation(&RootCa::create().map_err(internal)?).await;
        }
        if let Some(rotation) = self.current.root_rotation.as_ref().filter(|r| r.ca_key.is_empty())
        {
            self.external(&normalize_pem(&rotation.ca_cert).map_err(internal)?, "next").await?;
        }
        Ok(self.current.clone())
    }

    /// The settings contain a certificate, with its key or an external CA for it.
    async fn desired(&self, desired: Vec<u8>) -> Result<RootCaObject, Status> {
        let root = self.desired_root(&desired)?;
        if root.certificates() != 1 {
            return Err(invalid("the desired CA certificate cannot contain multiple certificates"));
        }
        if !root.is_valid_for(ROOT_VALID_MIN) {
            return Err(invalid("CA certificate expires too soon"));
        }
        if self.config.signing_ca_key.is_empty() {
            self.external(&desired, "desired").await?;
        }
        if desired == self.root {
            return Ok(self.with_key());
        }
        if !self.config.signing_ca_key.is_empty()
            && self.config.signing_ca_key == self.current.ca_key
        {
            return Err(invalid("Cannot update to a cert with an identical key"));
        }
        let mut wanted = self.current.clone();
        if let Some(rotation) = wanted.root_rotation.as_mut()
            && normalize_pem(&rotation.ca_cert).is_ok_and(|running| running == desired)
        {
            rotation.ca_key = self.config.signing_ca_key.clone();
            wanted.last_forced_rotation = self.config.force_rotate;
            return Ok(wanted);
        }
        self.rotation(&root).await
    }

    fn desired_root(&self, certificate: &[u8]) -> Result<RootCa, Status> {
        let root = match self.config.signing_ca_key.as_slice() {
            [] => RootCa::from_pem(certificate),
            key => RootCa::with_signer(certificate, certificate, key, &[]),
        };
        root.map_err(|error| invalid(&error.to_string()))
    }

    /// The current certificate with the new key, or with none. Cancels a running rotation.
    fn with_key(&self) -> RootCaObject {
        RootCaObject {
            ca_key: self.config.signing_ca_key.clone(),
            root_rotation: None,
            last_forced_rotation: self.config.force_rotate,
            ..self.current.clone()
        }
    }

    /// Starts a rotation to this root. Replaces a running one.
    async fn rotation(&self, root: &RootCa) -> Result<RootCaObject, Status> {
        let cross_signed = if !self.current.ca_key.is_empty() {
            let cert = &self.current.ca_cert;
            let key = &self.current.ca_key;
            // The old root signs even while another rotation is running.
            RootCa::with_signer(cert, cert, key, &[])
                .and_then(|old| old.cross_sign(root.certificates_pem()))
        } else if !root.can_sign() {
            return Err(invalid(
                "rotating from one external CA to a different external CA is not supported",
            ));
        } else {
            self.external(&self.root, "current").await?.cross_sign(root).await
        };
        let cross_signed = cross_signed.and_then(|pem| normalize_pem(&pem)).map_err(|error| {
            tracing::warn!(%error, "failed to cross-sign a new root");
            Status::internal("unable to generate a cross-signed certificate for root rotation")
        })?;
        Ok(RootCaObject {
            root_rotation: Some(RootRotation {
                ca_cert: root.certificates_pem().to_vec(),
                ca_key: root.key_pem().map_or_default(<[u8]>::to_vec),
                cross_signed_ca_cert: cross_signed,
            }),
            last_forced_rotation: self.config.force_rotate,
            ..self.current.clone()
        })
    }

    /// The external CA for this certificate, if it is reachable.
    async fn external(&self, certificate: &[u8], which: &str) -> Result<ExternalCa, Status> {
        let urls = external_urls(self.config, &self.root, certificate);
        if let Some(materials) = self.materials {
            let root =
                RootCa::from_pem(certificate).map_err(|error| invalid(&error.to_string()))?;
            let authority = ExternalCa::new(urls, root, materials.clone());
            if authority.is_reachable().await {
                return Ok(authority);
            }
        }
        Err(invalid(&format!(
            "there must be at least one valid, reachable external CA corresponding to the {which} CA certificate"
        )))
    }
}

fn invalid(why: &str) -> Status {
    Status::invalid_argument(why)
}

fn internal(error: CaError) -> Status {
    tracing::error!(%error, "the cluster's root CA cannot be used");
    Status::internal("error loading cluster rootCA for update")
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::{self, ClusterSpec};

    use super::*;

    const ED25519: &[u8] = include_bytes!("../../../ca/testdata/root-ed25519.crt");
    const UNUSABLE: &str = "error while validating Root CA Certificate: it is made with Ed25519,";

    fn cluster(root: &RootCa) -> Cluster {
        let root_ca = RootCaObject {
            ca_cert: root.certificates_pem().to_vec(),
            ca_key: root.key_pem().expect("has a key").to_vec(),
            last_forced_rotation: 1,
            ..RootCaObject::default()
        };
        Cluster { root_ca: Some(root_ca), ..Cluster::default() }
    }

    fn config(cert: &[u8], key: &[u8], force_rotate: u64) -> CaConfig {
        CaConfig {
            signing_ca_cert: cert.to_vec(),
            signing_ca_key: key.to_vec(),
            force_rotate,
            ..CaConfig::default()
        }
    }

    #[tokio::test]
    async fn settings_determine_the_root() {
        let old = RootCa::create().expect("a root");
        let new = RootCa::create().expect("a root");
        let old_cert = old.certificates_pem();
        let new_cert = new.certificates_pem();
        let old_key = old.key_pem().expect("a key");
        let new_key = new.key_pem().expect("a key");
        let cluster = cluster(&old);
        let two = [old_cert, new_cert].concat();
        for (config, expect) in [
            (config(b"", b"", 1), Ok(None)),
            (config(b"", b"", 2), Ok(Some(None))),
            (config(new_cert, new_key, 1), Ok(Some(Some(new_cert)))),
            (config(old_cert, old_key, 1), Ok(None)),
            (config(b"", new_key, 1), Err("if a signing CA key is provided, the signing CA cert")),
            (config(b"rubbish", new_key, 1), Err("no valid root CA certificates found")),
            (config(new_cert, old_key, 1), Err("certificate key mismatch")),
            (config(new_cert, b"rubbish", 1), Err("malformed private key")),
            (config(&two, old_key, 1), Err("the desired CA certificate cannot contain multiple")),
            (config(ED25519, new_key, 1), Err(UNUSABLE)),
            (config(new_cert, b"", 1), Err("there must be at least one valid, reachable external")),
        ] {
            let wanted = wanted_root(&cluster, &config, None).await;
            match (wanted, expect) {
                (Ok(wanted), Ok(None)) => assert_eq!(Some(&wanted), cluster.root_ca.as_ref()),
                (Ok(wanted), Ok(Some(cert))) => {
                    assert_eq!(wanted.ca_cert, old_cert);
                    assert_eq!(wanted.last_forced_rotation, config.force_rotate);
                    let rotation = wanted.root_rotation.expect("a rotation");
                    assert!(cert.is_none_or(|cert| rotation.ca_cert == cert));
                    assert!(!rotation.cross_signed_ca_cert.is_empty());
                }
                (Err(status), Err(text)) => {
                    assert!(status.message().starts_with(text), "{}", status.message());
                }
                (wanted, expect) => panic!("{wanted:?} for {expect:?}"),
            }
        }
    }

    #[test]
    fn accepts_unusable_roots_only_if_the_cluster_already_has_them() {
        let authority = |ca_cert: &[u8]| {
            let external = v1::ExternalCa { ca_cert: ca_cert.to_vec(), ..Default::default() };
            CaConfig { external_cas: vec![external], ..CaConfig::default() }
        };
        let own = config(ED25519, b"", 1);
        let with_authority = authority(ED25519);
        let root_ca = Some(RootCaObject { ca_cert: ED25519.to_vec(), ..Default::default() });
        let spec = ClusterSpec { ca_config: Some(with_authority.clone()), ..Default::default() };
        for (config, current, is_accepted) in [
            (&own, Cluster::default(), false),
            (&with_authority, Cluster::default(), false),
            (&authority(b""), Cluster::default(), true),
            (&own, Cluster { root_ca, ..Default::default() }, true),
            (&with_authority, Cluster { spec: Some(spec), ..Default::default() }, true),
        ] {
            let said = check_new_roots(config, Some(&current)).map_err(|error| error.to_string());
            assert_eq!(said.is_ok(), is_accepted, "{said:?}");
            assert!(said.err().is_none_or(|said| said.starts_with(UNUSABLE)));
        }
    }

    #[tokio::test]
    async fn a_rotation_can_continue_be_replaced_or_cancelled() {
        let old = RootCa::create().expect("a root");
        let new = RootCa::create().expect("a root");
        let new_key = new.key_pem().expect("a key");
        let mut cluster = cluster(&old);
        let started = config(new.certificates_pem(), new_key, 1);
        let first = wanted_root(&cluster, &started, None).await.expect("a rotation");
        cluster.root_ca = Some(first.clone());
        // Repeating the settings keeps the same rotation.
        assert_eq!(wanted_root(&cluster, &started, None).await.expect("continues"), first);
        // Without a certificate the rotation continues too. A forced one replaces it.
        assert_eq!(
            wanted_root(&cluster, &config(b"", b"", 1), None).await.expect("continues"),
            first
        );
        let other = wanted_root(&cluster, &config(b"", b"", 2), None).await.expect("another");
        assert_ne!(other.root_rotation, first.root_rotation);
        let back = config(old.certificates_pem(), old.key_pem().expect("a key"), 1);
        let cancelled = wanted_root(&cluster, &back, None).await.expect("cancelled");
        assert_eq!(cancelled.root_rotation, None);
    }
}
