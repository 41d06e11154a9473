//! Pure: decides from what runs what HAProxy should serve, and which notices to log.
//!
//! A container is served by host name or by path. The host name comes from its labels. Without such a label it is the
//! container's own, if that contains a dot or has a domain. Containers with the same name or path are servers of one
//! backend. The result depends only on the candidates, not on their order.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::labels::{LabelError, Labels, is_name};
use crate::omissions::{Omissions, Origin};

/// The default interval between health checks of a server, in milliseconds.
const CHECK_INTERVAL_MS: u32 = 5000;

/// A running container or task that may be served.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub(crate) id: String,
    /// For log messages: `node/name`, or `service.slot`.
    pub(crate) name: String,
    pub(crate) hostname: String,
    pub(crate) domainname: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) env: Vec<String>,
    pub(crate) ports: BTreeSet<Published>,
}

/// A port of a candidate, and where it is published.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Published {
    pub(crate) private: u16,
    /// Empty for the cluster's own address.
    pub(crate) address: String,
    pub(crate) public: u16,
}

/// What is served.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Hosts with a path first, longest path first; then by name.
    pub(crate) hosts: Vec<Host>,
    /// Warnings to log.
    pub(crate) notices: Vec<String>,
}

/// A backend. Templates see these as `hosts`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Host {
    /// The backend's name.
    pub(crate) name: String,
    /// The requested host name; empty if the backend is chosen by path.
    pub(crate) domain: String,
    /// The requested path; empty if the backend is chosen by host name.
    pub(crate) context_root: String,
    pub(crate) context_root_rewrite: bool,
    /// HAProxy's option for health checks; empty if a successful connection is enough.
    pub(crate) check: String,
    pub(crate) backend_options: Vec<String>,
    /// Empty for the default.
    pub(crate) balance_algorithm: String,
    pub(crate) ssl_only: bool,
    pub(crate) upstreams: Vec<Upstream>,
    /// The backend's lines, by their first words, with the containers that they come from.
    #[serde(skip)]
    pub(crate) origins: BTreeMap<String, Origin>,
}

/// A server of a backend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Upstream {
    pub(crate) name: String,
    /// `address:port`
    pub(crate) address: String,
    pub(crate) check_interval_ms: u32,
    pub(crate) ssl: bool,
    /// `none` or `required`
    pub(crate) ssl_verify: String,
}

/// The addresses of servers whose engine reports none.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Addresses<'a> {
    /// Replaces the addresses that engines report.
    pub(crate) overriding: Option<&'a str>,
    /// For ports that are published on all of an engine's addresses.
    pub(crate) fallback: &'a str,
}

/// Plans what is served, without the omissions.
pub(crate) fn plan(
    candidates: &[Candidate],
    addresses: Addresses<'_>,
    omissions: &Omissions,
) -> Plan {
    let mut candidates: Vec<&Candidate> = candidates.iter().collect();
    candidates.sort_by(|one, other| (&one.name, &one.id).cmp(&(&other.name, &other.id)));
    let mut notices = Vec::new();
    let mut hosts: BTreeMap<Key, Host> = BTreeMap::new();
    for candidate in candidates {
        match served(candidate, addresses, omissions) {
            Ok(None) => {}
            Err(notice) => notices.push(format!("{}: {notice}", candidate.display_name())),
            Ok(Some(served)) => {
                notices.extend(
                    served
                        .notices
                        .iter()
                        .map(|notice| format!("{}: {notice}", candidate.display_name())),
                );
                for key in &served.keys {
                    let host = hosts.entry(key.clone()).or_default();
                    notices.extend(host.add(key, &served, candidate));
                }
            }
        }
    }
    let mut hosts: Vec<Host> = hosts
        .into_iter()
        .map(|(key, host)| {
            let (domain, context_root) = match key {
                Key::Domain(domain) => (domain, String::new()),
                Key::Path(path) => (String::new(), path),
            };
            Host { domain, context_root, ..host }
        })
        .collect();
    let length = |host: &Host| std::cmp::Reverse(host.context_root.len());
    hosts.sort_by_key(|host| (length(host), host.domain.clone(), host.context_root.clone()));
    for host in &mut hosts {
        host.name = name(host);
    }
    Plan { hosts, notices }
}

/// What a client requests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Domain(String),
    Path(String),
}

/// A candidate that is served.
struct Served {
    keys: BTreeSet<Key>,
    address: String,
    labels: Labels,
    notices: Vec<String>,
}

/// Why a candidate that asks to be served is left out.
#[derive(Debug, thiserror::Error)]
enum NotServed {
    #[error(transparent)]
    Labels(#[from] LabelError),
    #[error("its address {0:?} is invalid")]
    Address(String),
    #[error("hostname {0:?} is refused: it is not a host name")]
    Hostname(String),
    #[error("no ports exposed")]
    NoPorts,
    #[error("port {0} is not published")]
    NotPublished(u16),
}

fn served(
    candidate: &Candidate,
    addresses: Addresses<'_>,
    omissions: &Omissions,
) -> Result<Option<Served>, NotServed> {
    let (mut labels, notices) = Labels::read(&candidate.labels, &candidate.env)?;
    if !omissions.apply(&candidate.id, &mut labels) {
        return Ok(None);
    }
    let mut keys = BTreeSet::new();
    if labels.context_root.is_empty() {
        let Some(domain) = domain(candidate, &labels)? else { return Ok(None) };
        keys.insert(Key::Domain(domain));
    } else {
        keys.insert(Key::Path(labels.context_root.trim_end_matches('/').to_owned()));
    }
    keys.extend(labels.aliases.iter().map(|alias| Key::Domain(alias.to_ascii_lowercase())));
    let port = port(candidate, labels.port)?;
    if labels.check_interval_ms == 0 {
        labels.check_interval_ms = CHECK_INTERVAL_MS;
    }
    let everywhere = ["", "0.0.0.0", "::"].contains(&port.address.as_str());
    let address = match addresses.overriding {
        Some(address) => address,
        None if everywhere => addresses.fallback,
        None => &port.address,
    };
    let is_address = |c: char| c.is_ascii_alphanumeric() || "-_.:".contains(c);
    if !address.chars().all(is_address) {
        return Err(NotServed::Address(address.to_owned()));
    }
    let address = if address.contains(':') {
        format!("[{address}]:{}", port.public)
    } else {
        format!("{address}:{}", port.public)
    };
    Ok(Some(Served { keys, address, labels, notices }))
}

/// The host name that a candidate is served by; `None` if it does not ask to be served.
fn domain(candidate: &Candidate, labels: &Labels) -> Result<Option<String>, NotServed> {
    let is_requested = !labels.hostname.is_empty();
    let hostname = if is_requested { &labels.hostname } else { &candidate.hostname };
    let domain = if labels.domain.is_empty() { &candidate.domainname } else { &labels.domain };
    let full = match (hostname.as_str(), domain.as_str()) {
        // Since 1.11 Docker stores a fully qualified name in the host name.
        (hostname, "") if is_requested || hostname.contains('.') => hostname.to_owned(),
        (_, "") if !labels.aliases.is_empty() => {
            return Ok(labels.aliases.first().map(|alias| alias.to_ascii_lowercase()));
        }
        (_, "") => return Ok(None),
        ("", domain) => domain.to_owned(),
        (hostname, domain) if hostname == domain => domain.to_owned(),
        (hostname, domain) => format!("{hostname}.{domain}"),
    };
    if is_name(&full) {
        Ok(Some(full.to_ascii_lowercase()))
    } else {
        Err(NotServed::Hostname(full))
    }
}

fn port(candidate: &Candidate, wanted: u16) -> Result<&Published, NotServed> {
    // IPv4 addresses first, since everybody can reach them.
    let mut ports: Vec<&Published> = candidate.ports.iter().collect();
    ports.sort_by_key(|port| (port.private, port.address.contains(':'), *port));
    match ports.iter().find(|port| wanted == 0 || port.private == wanted) {
        Some(port) => Ok(port),
        None if ports.is_empty() => Err(NotServed::NoPorts),
        None => Err(NotServed::NotPublished(wanted)),
    }
}

impl Candidate {
    /// The candidate's name in log messages.
    pub(crate) fn display_name(&self) -> String {
        let id: String = self.id.chars().take(12).filter(char::is_ascii_alphanumeric).collect();
        if self.name.is_empty() { id } else { format!("{id} ({})", self.name.escape_debug()) }
    }

    /// The candidate's name in HAProxy's statistics.
    fn server(&self) -> String {
        let name = self.name.rsplit('/').next().unwrap_or_default();
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if !name.is_empty() && name.len() <= 128 && name.chars().all(is_plain) {
            name.to_owned()
        } else {
            self.id.chars().take(12).filter(char::is_ascii_alphanumeric).collect()
        }
    }
}

impl Host {
    /// Adds a server. The first one decides the backend's options.
    fn add(&mut self, key: &Key, served: &Served, candidate: &Candidate) -> Option<String> {
        let labels = &served.labels;
        let mut notice = None;
        let options = labels.backend_options.iter().chain([&labels.check]);
        let options = options.map(|option| ("option", option));
        for (keyword, option) in options.chain([("balance", &labels.balance_algorithm)]) {
            if !option.is_empty() {
                self.record_origin(candidate, &format!("{keyword} {option}"), Some(option));
            }
        }
        if self.check.is_empty() {
            self.check.clone_from(&labels.check);
        } else if !labels.check.is_empty() && labels.check != self.check {
            let (Key::Domain(name) | Key::Path(name)) = key;
            notice = Some(format!("conflicting check specified for {name}"));
        }
        if self.backend_options.is_empty() {
            self.backend_options.clone_from(&labels.backend_options);
        }
        if self.balance_algorithm.is_empty() {
            self.balance_algorithm.clone_from(&labels.balance_algorithm);
        }
        self.ssl_only |= labels.ssl_only;
        self.context_root_rewrite |= labels.context_root_rewrite;
        let name = self.free_name(candidate);
        self.record_origin(candidate, &format!("server {name}"), None);
        let verify = labels.ssl_backend_tls_verify.as_str();
        self.upstreams.push(Upstream {
            name,
            address: served.address.clone(),
            check_interval_ms: labels.check_interval_ms,
            ssl: labels.ssl_backend,
            ssl_verify: if verify.is_empty() { "none".to_owned() } else { verify.to_owned() },
        });
        notice
    }

    /// Records the container that a line comes from.
    fn record_origin(&mut self, candidate: &Candidate, line: &str, option: Option<&String>) {
        let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
        let origin = self.origins.entry(line).or_default();
        origin.option = option.cloned();
        origin.candidates.insert(candidate.id.clone());
    }

    /// Returns a server name that is unique in the backend.
    fn free_name(&self, candidate: &Candidate) -> String {
        let name = candidate.server();
        let is_free = |name: &String| !self.origins.contains_key(&format!("server {name}"));
        let id = candidate.id.chars().take(12).filter(char::is_ascii_alphanumeric);
        let id = id.collect::<String>();
        let others = (self.upstreams.len()..).map(|number| format!("{name}-{id}-{number}"));
        std::iter::once(name.clone()).chain(others).find(is_free).unwrap_or(name)
    }
}

/// A backend's name depends only on its host or path, and is unique. So a backend keeps its name when others come and
/// go.
///
/// Usually it is the domain with `_` for each dot, or `ctx` and the path with `_` for each slash, as in Interlock 0.3.
/// If that could be the name of another backend too, the name contains `:`.
fn name(host: &Host) -> String {
    let domain = &host.domain;
    let path = &host.context_root;
    if path.is_empty() {
        return if domain.contains('_') || domain.starts_with("ctx.") {
            format!("host:{domain}")
        } else {
            domain.replace('.', "_")
        };
    }
    if path.contains(['_', '~']) {
        // A slash becomes `::`, a tilde `:-`.
        format!("path{}", path.replace('/', "::").replace('~', ":-"))
    } else {
        format!("ctx{}", path.replace('/', "_"))
    }
}

#[cfg(test)]
mod tests;
