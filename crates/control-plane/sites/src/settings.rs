//! The flags of `swarm proxy enable`. They outlast the proxy's service.

use std::net::IpAddr;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use instant_acme::{Key, LetsEncrypt};
use ipnet::IpNet;
use prost::Message as _;
use ring::digest::{SHA256, digest};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use swarm_proto::proxy::{EnableRequest, Settings};
use swarm_store::{Error, Tables, Transaction};

use crate::records::{self, SETTINGS};

const KEY: &str = "all";
/// Each request is compared with all of them.
const TRUSTED_PROXIES_MAX: usize = 256;
const CA_BYTES_MAX: usize = 512 << 10;

/// Users see these texts.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum InvalidSetting {
    #[error("--acme-directory must be a URL that begins with https://")]
    Directory,
    #[error("--acme-ca must have certificates in PEM, of at most {} KiB", CA_BYTES_MAX >> 10)]
    Ca,
    #[error(
        "--trusted-proxy takes \"none\", or up to {TRUSTED_PROXIES_MAX} addresses or networks such as 192.0.2.0/24"
    )]
    TrustedProxy,
    #[error("the key of the ACME account can't be generated")]
    Key,
}

/// The stored settings, or the defaults.
pub fn read(tables: &Tables) -> Settings {
    let stored = SETTINGS.get(tables, KEY).and_then(|payload| Settings::decode(payload).ok());
    stored.unwrap_or_else(|| Settings {
        acme_directory: LetsEncrypt::Production.url().to_owned(),
        ..Settings::default()
    })
}

/// Stores the settings.
pub fn write(transaction: &mut Transaction<'_>, settings: Settings) -> Result<(), Error> {
    records::put(transaction, &SETTINGS, KEY, settings)
}

/// Applies the flags that were given.
pub fn changed(
    mut settings: Settings,
    request: &EnableRequest,
) -> Result<Settings, InvalidSetting> {
    if !request.acme_directory.is_empty() {
        // The ACME client panics on a URL that is no `Uri`.
        let url = request
            .acme_directory
            .parse::<http::Uri>()
            .ok()
            .filter(|url| url.scheme_str() == Some("https"));
        let url = url.ok_or(InvalidSetting::Directory)?.to_string();
        if url != settings.acme_directory {
            // Another authority has other terms and roots.
            settings = Settings {
                acme_directory: url,
                acme_ca: String::new(),
                accepts_terms: false,
                ..settings
            };
        }
    }
    settings.accepts_terms |= request.accepts_terms;
    if !request.acme_ca.is_empty() {
        if request.acme_ca.len() > CA_BYTES_MAX || roots(&request.acme_ca).is_empty() {
            return Err(InvalidSetting::Ca);
        }
        settings.acme_ca.clone_from(&request.acme_ca);
    }
    match &request.trusted_proxies[..] {
        [] => {}
        [word] if word == "none" => settings.trusted_proxies.clear(),
        all if all.len() > TRUSTED_PROXIES_MAX => return Err(InvalidSetting::TrustedProxy),
        all => {
            settings.trusted_proxies =
                all.iter().map(|it| network(it.trim())).collect::<Result<_, _>>()?
        }
    }
    match &request.constraints[..] {
        [] => {}
        [word] if word == "none" => settings.constraints.clear(),
        all => settings.constraints = all.to_vec(),
    }
    if settings.account_key.is_empty() {
        let (_, key) = Key::generate_pkcs8().map_err(|_| InvalidSetting::Key)?;
        settings.account_key = key.secret_pkcs8_der().to_vec();
    }
    Ok(settings)
}

pub(crate) fn roots(pem: &str) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(pem.as_bytes()).map_while(Result::ok),
    );
    roots
}

/// The thumbprint of the account's key (RFC 7638). The ACME client reveals it only after it has reached the authority.
pub(crate) fn thumbprint(settings: &Settings) -> Option<String> {
    let key = EcdsaKeyPair::from_pkcs8(
        &ECDSA_P256_SHA256_FIXED_SIGNING,
        &settings.account_key,
        &SystemRandom::new(),
    )
    .ok()?;
    let point = key.public_key().as_ref();
    let [x, y] = [&point[1..33], &point[33..]].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it));
    let json = format!(r#"{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}"#);
    Some(BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, json.as_bytes())))
}

fn network(text: &str) -> Result<String, InvalidSetting> {
    let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map(|it| it.trunc().to_string()).map_err(|_| InvalidSetting::TrustedProxy)
}
