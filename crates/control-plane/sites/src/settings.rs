//! The flags of `swarm proxy enable`. They outlast the proxy's service.

use std::net::IpAddr;

use instant_acme::{Key, LetsEncrypt};
use ipnet::IpNet;
use prost::Message as _;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use swarm_proto::proxy::{EnableRequest, KeyChange, Settings};
use swarm_store::{Error, Tables, Transaction};

use crate::acme::Signer;
use crate::records::{self, SETTINGS};

const KEY: &str = "all";
/// A proxy compares the address of each request with all trusted networks.
const TRUSTED_PROXIES_MAX: usize = 256;
const CA_BYTES_MAX: usize = 512 << 10;
/// Each former key is tried at each authority that an admin turns to.
const FORMER_KEYS_MAX: usize = 8;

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
    #[error("the authority has not taken the account's last keys yet; \"swarm proxy ls\" says why")]
    KeysPending,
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
                key_change: (!settings.former_keys.is_empty()).then(KeyChange::default),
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
                all.iter().map(|text| network(text.trim())).collect::<Result<_, _>>()?
        }
    }
    match &request.constraints[..] {
        [] => {}
        [word] if word == "none" => settings.constraints.clear(),
        all => settings.constraints = all.to_vec(),
    }
    if settings.account_key.is_empty() {
        settings.account_key = new_key()?;
    }
    Ok(settings)
}

/// Replaces the account's key. The proxies stop vouching for the old key at once. The old key is kept, since only a
/// request that it has signed can tell an authority of the new one.
pub(crate) fn with_new_key(mut settings: Settings) -> Result<Settings, InvalidSetting> {
    if settings.former_keys.len() >= FORMER_KEYS_MAX {
        // The oldest key may be the one that the authority still knows.
        if settings.key_change.is_some() {
            return Err(InvalidSetting::KeysPending);
        }
        settings.former_keys.remove(0);
    }
    let old = std::mem::replace(&mut settings.account_key, new_key()?);
    if !old.is_empty() {
        settings.former_keys.push(old);
        settings.key_change = Some(KeyChange::default());
    }
    Ok(settings)
}

/// Whether a connection that was made with the settings `a` serves for the settings `b`.
pub(crate) fn is_same_account(a: &Settings, b: &Settings) -> bool {
    (&a.acme_directory, &a.acme_ca, &a.account_key)
        == (&b.acme_directory, &b.acme_ca, &b.account_key)
}

fn new_key() -> Result<Vec<u8>, InvalidSetting> {
    let (_, key) = Key::generate_pkcs8().map_err(|_| InvalidSetting::Key)?;
    Ok(key.secret_pkcs8_der().to_vec())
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
    Signer::new(&settings.account_key).ok().map(|signer| signer.thumbprint())
}

fn network(text: &str) -> Result<String, InvalidSetting> {
    let parsed = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    parsed.map(|network| network.trunc().to_string()).map_err(|_| InvalidSetting::TrustedProxy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_authority_needs_new_terms_and_roots() {
        let old = Settings {
            acme_directory: "https://a.test/dir".into(),
            acme_ca: "roots".into(),
            accepts_terms: true,
            account_key: vec![1],
            ..Settings::default()
        };
        for (directory, is_same) in
            [("", true), ("https://a.test/dir", true), ("https://b.test/dir", false)]
        {
            let request = EnableRequest { acme_directory: directory.into(), ..Default::default() };
            let new = changed(old.clone(), &request).expect("valid");
            assert_eq!([new.accepts_terms, !new.acme_ca.is_empty()], [is_same; 2], "{directory}");
            assert_eq!(is_same_account(&old, &new), is_same);
            assert_eq!(new.account_key, old.account_key);
        }
    }

    #[test]
    fn no_former_key_is_dropped_while_the_authority_may_still_need_it() {
        let former_keys = vec![vec![1]; FORMER_KEYS_MAX];
        let full = Settings { account_key: vec![2], former_keys, ..Settings::default() };
        let pending = with_new_key(full).expect("no change is pending");
        assert_eq!(pending.former_keys.len(), FORMER_KEYS_MAX);
        assert_eq!(pending.former_keys.last(), Some(&vec![2]));
        std::assert_matches!(with_new_key(pending), Err(InvalidSetting::KeysPending));
    }
}
