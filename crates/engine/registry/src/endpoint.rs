//! Endpoints: the servers that may have a repository, in the order in which they are tried.
//!
//! Mirrors moby's registry service. Mirrors serve only Docker Hub. An insecure registry (listed, or on a loopback
//! address) is tried over TLS with any certificate, and then in plain text; all others only over TLS with a valid
//! certificate.

use std::net::{IpAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use swarm_base::error::Result;
use swarm_blocking::blocking;
use swarm_docker_values::reference::DEFAULT_DOMAIN;
use swarm_image::Reference;

use super::helper::CredentialHelper;

/// The actual host of Docker Hub's registry.
const HUB: &str = "registry-1.docker.io";

/// The daemon's registry flags.
#[derive(Debug, Clone, Default)]
pub struct RegistryConfig {
    /// `--insecure-registry`: hosts with port, or networks as `address/bits`.
    pub insecure: Vec<String>,
    /// `--registry-mirror`: URLs to try before Docker Hub.
    pub mirrors: Vec<String>,
    /// `--credential-helper`: the programs that get credentials for the images of tasks.
    pub helpers: Vec<CredentialHelper>,
    /// The limits of pulls and pushes.
    pub transfers: crate::tuning::Transfers,
}

/// A server to send requests to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Endpoint {
    /// Host and port.
    pub(super) host: String,
    /// What precedes `/v2/` in the URLs of a mirror, such as `/hub`.
    pub(super) path: String,
    /// Whether to use TLS.
    pub(super) tls: bool,
    /// Whether its certificate must be valid.
    pub(super) verify: bool,
    /// Whether it is a mirror of another registry, which must not get the credentials.
    pub(super) mirror: bool,
    /// If the addresses of its name make it insecure: those addresses. No other one may be used, or a forged answer of
    /// the DNS could turn off TLS for any server.
    pub(super) pinned: Vec<IpAddr>,
}

impl Endpoint {
    /// A server with a valid certificate.
    pub(super) fn secure(host: String) -> Self {
        Self {
            host,
            path: String::new(),
            tls: true,
            verify: true,
            mirror: false,
            pinned: Vec::new(),
        }
    }

    /// The host without its port.
    pub(super) fn name(&self) -> &str {
        host_name(&self.host)
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.tls { "https" } else { "http" }
    }

    /// Host, port and path. One host may have several mirrors.
    pub(super) fn location(&self) -> String {
        format!("{}{}", self.host, self.path)
    }

    /// The root of the registry's API.
    pub(super) fn url(&self) -> String {
        format!("{}://{}/v2/", self.scheme(), self.location())
    }

    /// Its directory in `certs.d`: that of the host, unless the mirror has files of its own below it.
    pub(super) fn certificates(&self, all: &Path) -> PathBuf {
        let own = all.join(self.location());
        let mut entries = own.read_dir().into_iter().flatten().flatten();
        if entries.any(|entry| entry.path().is_file()) { own } else { all.join(&self.host) }
    }
}

impl RegistryConfig {
    /// The endpoints for a repository. Blocks, since it may resolve host names.
    pub(super) fn endpoints(&self, reference: &Reference) -> Vec<Endpoint> {
        self.endpoints_at(reference.domain())
    }

    /// The endpoints of a registry itself, without mirrors.
    pub(super) async fn own_endpoints(&self, domain: &str) -> Result<Vec<Endpoint>> {
        let config = self.clone();
        let domain = domain.to_owned();
        let all = blocking(move || Ok(config.endpoints_at(&domain))).await?;
        Ok(all.into_iter().filter(|endpoint| !endpoint.mirror).collect())
    }

    fn endpoints_at(&self, domain: &str) -> Vec<Endpoint> {
        let is_hub = domain == DEFAULT_DOMAIN;
        let mut endpoints = Vec::new();
        for mirror in self.mirrors.iter().filter(|_| is_hub) {
            endpoints.push(self.mirror(mirror));
        }
        let own = if is_hub {
            Endpoint::secure(HUB.to_owned())
        } else {
            self.endpoint(domain.to_owned(), resolve)
        };
        let plain = (!own.verify).then(|| Endpoint { tls: false, ..own.clone() });
        endpoints.extend([own].into_iter().chain(plain));
        endpoints
    }

    fn mirror(&self, url: &str) -> Endpoint {
        let (scheme, location) = url.split_once("://").unwrap_or(("https", url));
        let location = location.trim_end_matches('/');
        let (host, path) = location.split_at(location.find('/').unwrap_or(location.len()));
        let of_host = self.endpoint(host.to_owned(), resolve);
        Endpoint { path: path.to_owned(), tls: scheme != "http", mirror: true, ..of_host }
    }

    /// The endpoint of a host with TLS.
    fn endpoint(&self, host: String, resolve: impl FnOnce(&str) -> Vec<IpAddr>) -> Endpoint {
        if self.insecure.contains(&host) {
            return Endpoint { verify: false, ..Endpoint::secure(host) };
        }
        let name = host_name(&host);
        let networks: Vec<_> = self.insecure.iter().filter_map(|listed| network(listed)).collect();
        let mut pinned = match name.parse::<IpAddr>() {
            Ok(address) => vec![address],
            // Resolve a name only if the result can matter, as DNS may take seconds.
            Err(_) if name == "localhost" || !networks.is_empty() => resolve(name),
            Err(_) => Vec::new(),
        };
        pinned.retain(|ip| {
            ip.is_loopback() || networks.iter().any(|(base, bits)| contains(*base, *bits, *ip))
        });
        Endpoint { verify: pinned.is_empty(), pinned, ..Endpoint::secure(host) }
    }
}

fn resolve(name: &str) -> Vec<IpAddr> {
    (name, 0).to_socket_addrs().into_iter().flatten().map(|found| found.ip()).collect()
}

/// The host without its port.
fn host_name(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or(rest),
        None => host.split(':').next().unwrap_or(host),
    }
}

fn network(text: &str) -> Option<(IpAddr, u32)> {
    let (base, bits) = text.split_once('/')?;
    Some((base.parse().ok()?, bits.parse().ok()?))
}

fn contains(base: IpAddr, bits: u32, ip: IpAddr) -> bool {
    match (base, ip) {
        (IpAddr::V4(base), IpAddr::V4(ip)) if bits <= 32 => {
            (u64::from(u32::from(base)) ^ u64::from(u32::from(ip))) >> (32 - bits) == 0
        }
        (IpAddr::V6(base), IpAddr::V6(ip)) if bits <= 128 => {
            let differing = u128::from(base) ^ u128::from(ip);
            bits == 0 || differing >> (128 - bits) == 0
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(image: &str, expect: &[&str]) {
        let config = RegistryConfig {
            insecure: vec!["plain.example:5000".into(), "10.1.0.0/16".into(), "fd00::/8".into()],
            mirrors: vec!["http://mirror.example:5000/".into()],
            ..RegistryConfig::default()
        };
        let endpoints = config.endpoints(&Reference::parse(image).expect("valid"));
        let text = |e: &Endpoint| {
            format!("{}://{}{}", e.scheme(), e.host, if e.verify { "" } else { " insecure" })
        };
        assert_eq!(endpoints.iter().map(text).collect::<Vec<_>>(), expect, "{image}");
    }

    #[test]
    fn only_the_addresses_that_make_a_name_insecure_are_used() {
        let config =
            RegistryConfig { insecure: vec!["10.1.0.0/16".into()], ..RegistryConfig::default() };
        let [loopback, listed, other] =
            [[127, 0, 0, 1], [10, 1, 0, 1], [192, 0, 2, 1]].map(IpAddr::from);
        let endpoint = |answer: &[IpAddr]| config.endpoint("r.example".into(), |_| answer.to_vec());
        assert_eq!(endpoint(&[other]), Endpoint::secure("r.example".into()));
        let mixed = endpoint(&[other, loopback, listed]);
        assert_eq!((mixed.verify, mixed.pinned), (false, vec![loopback, listed]));
    }

    #[test]
    fn a_mirror_with_a_path_has_the_settings_of_its_host() {
        let insecure = ["listed.example", "192.0.2.1", "10.1.0.0/16"].map(String::from).into();
        let config = RegistryConfig { insecure, ..RegistryConfig::default() };
        for (url, host, verify) in [
            ("https://listed.example/a/b/", "listed.example", false),
            ("https://10.1.2.3/hub/", "10.1.2.3", false),
            ("https://192.0.2.1/hub/", "192.0.2.1", false),
            ("https://192.0.2.1:5000/hub/", "192.0.2.1:5000", true),
        ] {
            let mirror = config.mirror(url);
            assert_eq!((mirror.url(), mirror.verify), (format!("{url}v2/"), verify));
            let all = Path::new("/nonexistent/certs.d");
            assert_eq!(mirror.certificates(all), all.join(host));
        }
    }

    #[test]
    fn only_a_directory_with_files_replaces_the_certificates_of_the_host() {
        let all = tempfile::tempdir().expect("a directory");
        let own = all.path().join("192.0.2.1/hub");
        let mirror = RegistryConfig::default().mirror("https://192.0.2.1/hub");
        std::fs::create_dir_all(own.join("other")).expect("a directory");
        assert_eq!(mirror.certificates(all.path()), all.path().join("192.0.2.1"));
        std::fs::write(own.join("ca.crt"), "").expect("a file");
        assert_eq!(mirror.certificates(all.path()), own);
    }

    #[test]
    fn endpoints_depend_on_the_registry() {
        check("alpine", &["http://mirror.example:5000", "https://registry-1.docker.io"]);
        check("192.0.2.1/app", &["https://192.0.2.1"]);
        check(
            "10.1.2.3:5000/app",
            &["https://10.1.2.3:5000 insecure", "http://10.1.2.3:5000 insecure"],
        );
        check("10.2.2.3:5000/app", &["https://10.2.2.3:5000"]);
        check(
            "[fd00::1]:5000/app",
            &["https://[fd00::1]:5000 insecure", "http://[fd00::1]:5000 insecure"],
        );
        check(
            "plain.example:5000/a",
            &["https://plain.example:5000 insecure", "http://plain.example:5000 insecure"],
        );
        check("127.1.2.3/app", &["https://127.1.2.3 insecure", "http://127.1.2.3 insecure"]);
    }
}
