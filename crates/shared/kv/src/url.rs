//! The URL of a store, as discovery and `--cluster-store` take it: `SCHEME://HOST1,HOST2/PATH`.
//!
//! Mirrors docker/docker's `pkg/discovery/kv`.

use std::collections::BTreeMap;

use swarm_base::log::shown;
use thiserror::Error;

use crate::{HostPort, StoreAddress, StoreKind, TlsFiles};

/// The option that names the file of the store's CA.
pub const AUTHORITY_OPTION: &str = "kv.cacertfile";
/// The option that names the file of the client's certificate.
pub const CERTIFICATE_OPTION: &str = "kv.certfile";
/// The option that names the file of the client's key.
pub const KEY_OPTION: &str = "kv.keyfile";

/// The URL of a store or its options are invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum StoreUrlError {
    /// The scheme is not that of a store.
    #[error("discovery service not supported: use consul://, etcd:// or zk://")]
    Unsupported,
    /// The list of hosts is empty.
    #[error("{scheme}:// names no host: write {scheme}://<host1>,<host2>/<path>")]
    NoHost {
        /// The scheme of the URL.
        scheme: String,
    },
    /// The URL has a user or a password.
    #[error(
        "{scheme}:// takes no user and no password in the URL, which others may read; \
         Consul's are taken from CONSUL_HTTP_AUTH=user:password or CONSUL_HTTP_TOKEN"
    )]
    Credentials {
        /// The scheme of the URL.
        scheme: String,
    },
    /// A host is invalid.
    #[error("{host} is no host: write {scheme}://<host1>:<port>,<host2>:<port>/<path>")]
    Host {
        /// The scheme of the URL.
        scheme: String,
        /// The invalid host.
        host: String,
    },
    /// The options name a certificate without a key, or a key without a certificate.
    #[error("the discovery options kv.certfile and kv.keyfile go together: give both or none")]
    HalfKeyPair,
    /// The options ask for TLS with ZooKeeper.
    #[error(
        "zk:// is spoken without TLS: leave kv.cacertfile, kv.certfile and kv.keyfile out, or use consul:// or etcd://"
    )]
    ZooKeeperTls,
    /// The URL names Docker's hosted discovery service.
    #[error(
        "token:// is served no more: the hosted service was shut down in 2019; \
         use consul://, etcd://, zk://, file:// or nodes://"
    )]
    TokenServiceGone,
}

/// Parses the URL of a store. Returns the store, and the URL's path, which is empty or ends with a slash.
///
/// # Errors
/// [`StoreUrlError`], with docker/swarm's message where it has one.
pub fn store_of_url(
    text: &str,
    options: &BTreeMap<String, String>,
) -> Result<(StoreAddress, String), StoreUrlError> {
    let (scheme, rest) = text.split_once("://").ok_or(StoreUrlError::Unsupported)?;
    let kind = match scheme {
        "consul" => StoreKind::Consul,
        "etcd" => StoreKind::Etcd,
        "zk" => StoreKind::ZooKeeper,
        "token" => return Err(StoreUrlError::TokenServiceGone),
        _ => return Err(StoreUrlError::Unsupported),
    };
    let (hosts, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let hosts: Vec<&str> =
        hosts.split(',').map(str::trim).filter(|host| !host.is_empty()).collect();
    // If the password contains a slash, the `@` after it is in the path.
    let is_odd = |host: &&str| !is_host(host);
    if hosts.iter().any(|host| host.contains('@'))
        || (hosts.iter().any(is_odd) && prefix.contains('@'))
    {
        return Err(StoreUrlError::Credentials { scheme: scheme.to_owned() });
    }
    if let Some(odd) = hosts.iter().copied().find(is_odd) {
        return Err(StoreUrlError::Host { scheme: scheme.to_owned(), host: shown(odd, 80) });
    }
    let hosts: Vec<String> = hosts.into_iter().map(|host| with_port(kind, host)).collect();
    if hosts.is_empty() {
        return Err(StoreUrlError::NoHost { scheme: scheme.to_owned() });
    }
    let tls = tls_files(options)?;
    if kind == StoreKind::ZooKeeper && tls.is_some() {
        return Err(StoreUrlError::ZooKeeperTls);
    }
    let parts = prefix.split('/').filter(|part| !part.is_empty() && *part != ".");
    let prefix = parts.map(|part| format!("{part}/")).collect();
    Ok((StoreAddress { kind, hosts, tls }, prefix))
}

/// The TLS files for a store. docker/swarm silently ignored all of them if one of the three was missing.
fn tls_files(options: &BTreeMap<String, String>) -> Result<Option<TlsFiles>, StoreUrlError> {
    let file = |name: &str| options.get(name).filter(|file| !file.is_empty()).cloned();
    let own = match (file(CERTIFICATE_OPTION), file(KEY_OPTION)) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => return Err(StoreUrlError::HalfKeyPair),
    };
    let files = TlsFiles { authority: file(AUTHORITY_OPTION), own, ..TlsFiles::default() };
    Ok((files != TlsFiles::default()).then_some(files))
}

/// Whether the text is a host, with or without a port.
fn is_host(text: &str) -> bool {
    HostPort::parse(text).is_ok() || HostPort::parse(&format!("{text}:1")).is_ok()
}

fn with_port(kind: StoreKind, host: &str) -> String {
    match HostPort::parse(host) {
        Ok(_) => host.to_owned(),
        Err(_) => format!("{host}:{}", kind.port()),
    }
}
