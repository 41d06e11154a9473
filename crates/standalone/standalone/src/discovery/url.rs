//! Discovery URLs: which discovery service lists the engines, and under which path.
//!
//! Mirrors docker/docker's `pkg/discovery` and docker/swarm's `discovery/token`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use swarm_kv::{
    AUTHORITY_OPTION, CERTIFICATE_OPTION, KEY_OPTION, StoreAddress, StoreUrlError, store_of_url,
};
use thiserror::Error;

use super::pattern::engines;
use super::{HostPort, HostPortError};

/// The path below the prefix where agents register, unless `kv.path` is set.
const NODES_PATH: &str = "docker/swarm/nodes";
/// The discovery options: another path for the agents, and the TLS files.
pub(crate) const OPTIONS: [&str; 4] =
    [PATH_OPTION, AUTHORITY_OPTION, CERTIFICATE_OPTION, KEY_OPTION];
const PATH_OPTION: &str = "kv.path";
/// The key of the primary manager, below the prefix.
const LEADER_PATH: &str = "docker/swarm/leader";

/// A key-value store, as given by a discovery URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoreUrl {
    pub(crate) address: StoreAddress,
    /// The path of the agents' keys.
    pub(crate) nodes_path: String,
    /// The key of the primary manager.
    pub(crate) leader_key: String,
}

impl StoreUrl {
    /// A directory for the managers' own data, next to the primary's key.
    pub(crate) fn directory(&self, name: &str) -> String {
        let beside = self.leader_key.strip_suffix("leader").unwrap_or_default();
        format!("{beside}{name}")
    }
}

/// Where the list of engines comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// The engines are given on the command line.
    Fixed(Vec<HostPort>),
    /// A file with one engine per line.
    File(PathBuf),
    /// A store where agents register their engines.
    Store(StoreUrl),
}

/// The discovery URL is invalid.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum UrlError {
    #[error("discovery service not supported")]
    Unsupported,
    #[error("{0}: engines are named host:port, such as 10.0.0.1:2375")]
    HostPort(#[from] HostPortError),
    #[error("file:// names no file: write file://path/to/file")]
    NoFile,
    #[error(transparent)]
    Store(StoreUrlError),
}

impl Source {
    /// Parses a discovery argument. A bare list of addresses is a list of engines. `options` are the discovery options.
    ///
    /// # Errors
    /// [`UrlError`], with docker/swarm's message where it has one.
    pub(crate) fn parse(text: &str, options: &BTreeMap<String, String>) -> Result<Self, UrlError> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("nodes", text));
        match scheme {
            "nodes" => return fixed(rest).map(Self::Fixed),
            "file" if rest.is_empty() => return Err(UrlError::NoFile),
            "file" => return Ok(Self::File(rest.into())),
            _ => {}
        }
        let (address, prefix) = store_of_url(text, options).map_err(|error| match error {
            // Its message recommends stores only, but discovery has other sources too.
            StoreUrlError::Unsupported => UrlError::Unsupported,
            other => UrlError::Store(other),
        })?;
        let path = options.get(PATH_OPTION).map(String::as_str);
        let path = path.filter(|path| !path.trim_matches('/').is_empty()).unwrap_or(NODES_PATH);
        Ok(Self::Store(StoreUrl {
            address,
            nodes_path: join(&prefix, path),
            leader_key: join(&prefix, LEADER_PATH),
        }))
    }
}

/// Parses a comma-separated list of addresses and patterns.
pub(crate) fn fixed(list: &str) -> Result<Vec<HostPort>, UrlError> {
    Ok(engines(list.split(',').map(str::trim))?)
}

/// Joins two paths and drops empty parts.
fn join(prefix: &str, path: &str) -> String {
    let parts = prefix.split('/').chain(path.split('/'));
    parts.filter(|part| !part.is_empty() && *part != ".").collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use swarm_kv::{StoreKind, TlsFiles};

    use super::*;

    fn parse(text: &str) -> Result<Source, UrlError> {
        Source::parse(text, &BTreeMap::new())
    }

    #[test]
    fn urls_name_their_source() {
        let store = |kind, hosts: &[&str], prefix: &str| {
            Ok(Source::Store(StoreUrl {
                address: StoreAddress {
                    kind,
                    hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
                    tls: None,
                },
                nodes_path: format!("{prefix}docker/swarm/nodes"),
                leader_key: format!("{prefix}docker/swarm/leader"),
            }))
        };
        let entry = |text| HostPort::parse(text).expect("an address");
        for (text, expect) in [
            (
                "consul://192.168.42.10:8500/nodes",
                store(StoreKind::Consul, &["192.168.42.10:8500"], "nodes/"),
            ),
            ("consul://10.0.0.1:8500/", store(StoreKind::Consul, &["10.0.0.1:8500"], "")),
            ("etcd://a:2379,b:2379", store(StoreKind::Etcd, &["a:2379", "b:2379"], "")),
            ("zk://a,b:2182/x//y/", store(StoreKind::ZooKeeper, &["a:2181", "b:2182"], "x/y/")),
            ("etcd://a,b:1/x", store(StoreKind::Etcd, &["a:2379", "b:1"], "x/")),
            ("consul://10.0.0.1", store(StoreKind::Consul, &["10.0.0.1:8500"], "")),
            ("a:1, b:2", Ok(Source::Fixed(vec![entry("a:1"), entry("b:2")]))),
            ("nodes://a[1:2]:1", Ok(Source::Fixed(vec![entry("a1:1"), entry("a2:1")]))),
            ("file:///tmp/x", Ok(Source::File("/tmp/x".into()))),
            ("file://x", Ok(Source::File("x".into()))),
            ("file://", Err(UrlError::NoFile)),
            ("Consul://a:1", Err(UrlError::Unsupported)),
            (
                "consul:///x",
                Err(UrlError::Store(StoreUrlError::NoHost { scheme: "consul".into() })),
            ),
            ("token://1234", Err(UrlError::Store(StoreUrlError::TokenServiceGone))),
            (
                "consul://me:secret@a:1/x",
                Err(UrlError::Store(StoreUrlError::Credentials { scheme: "consul".into() })),
            ),
            (
                "etcd://a:1,me:secret@b:1",
                Err(UrlError::Store(StoreUrlError::Credentials { scheme: "etcd".into() })),
            ),
            (
                "zk://me:sec/ret@a:1",
                Err(UrlError::Store(StoreUrlError::Credentials { scheme: "zk".into() })),
            ),
            ("etcd://a:1/me@x", store(StoreKind::Etcd, &["a:1"], "me@x/")),
            ("etcd://[::1]:2379", store(StoreKind::Etcd, &["[::1]:2379"], "")),
            ("zk://[::1]", store(StoreKind::ZooKeeper, &["[::1]:2181"], "")),
            (
                "etcd://a:b",
                Err(UrlError::Store(StoreUrlError::Host {
                    scheme: "etcd".into(),
                    host: "a:b".into(),
                })),
            ),
        ] {
            assert_eq!(parse(text), expect, "{text}");
        }
        let said = parse("1.1.1.1").expect_err("no port").to_string();
        let expect = "address 1.1.1.1: missing port in address: engines are named host:port, such \
                      as 10.0.0.1:2375";
        assert_eq!(said, expect);
        let with = |options: &[(&str, &str)]| {
            let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
            Source::parse("etcd://a:1/p", &options.iter().map(owned).collect())
        };
        assert_eq!(with(&[("kv.keyfile", "k")]), Err(UrlError::Store(StoreUrlError::HalfKeyPair)));
        let options = [
            ("kv.path", "docker/nodes"),
            ("kv.cacertfile", "a"),
            ("kv.certfile", "c"),
            ("kv.keyfile", "k"),
        ];
        let Ok(Source::Store(store)) = with(&options) else { panic!("a store") };
        let files = TlsFiles {
            authority: Some("a".into()),
            own: Some(("c".into(), "k".into())),
            ..TlsFiles::default()
        };
        assert_eq!(store.address.tls, Some(files));
        assert_eq!(
            (store.nodes_path, store.leader_key),
            ("p/docker/nodes".to_owned(), "p/docker/swarm/leader".to_owned())
        );
    }
}
