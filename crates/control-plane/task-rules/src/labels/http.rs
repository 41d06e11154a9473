//! `swarm.http`: the hosts and paths under which the proxy serves a service, and the options of those routes.

mod bypass;
mod error;
pub mod guards;
mod plan;
mod scope;
mod setting;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use swarm_proto::v1::HttpTarget;

use super::Labels;
pub use super::features::http::{
    ALLOW, COMPRESS, HEADER, LABELS, MAX_BODY, MAX_ERRORS, PASSWORD, PORT, PROTOCOL, REDIRECT_FROM,
    ROUTES, STICKY, STRIP_PREFIX, TIMEOUT, TLS,
};
pub use error::{InvalidHttp, OptionProblem};
pub use plan::Options;
pub use setting::without_scope;

/// Each host needs an order of its own.
const ROUTES_MAX: usize = 100;
const PREFIX_BYTES_MAX: usize = 255;
/// The limits of the DNS.
const HOST_BYTES_MAX: usize = 253;
const HOST_LABEL_BYTES_MAX: usize = 63;

/// What the labels say.
#[derive(Debug, Clone, PartialEq)]
pub struct Http {
    /// At least one. Scopes and redirects add to those of the label `swarm.http`.
    pub routes: BTreeSet<RouteName>,
    /// Those of the label `swarm.http`, in its order.
    pub listed: Vec<RouteName>,
    /// Those of each route.
    pub options: BTreeMap<RouteName, Options>,
    /// How the tasks are reached.
    pub target: HttpTarget,
    /// Where the certificate of each route comes from. Either all are `Off`, or none.
    pub tls: BTreeMap<RouteName, Tls>,
    /// The share of errors, from 0 to 1, beyond which an update fails.
    pub max_errors: Option<f64>,
}

/// What a service's labels take from other services, even if they are invalid.
///
/// The routes of invalid labels admit nobody. Without them, a wider route of another service would get the requests for a
/// path that was meant to be guarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// There may be none.
    pub routes: BTreeSet<RouteName>,
    /// Where the certificate of each route comes from.
    pub tls: BTreeMap<RouteName, Tls>,
    /// The names of the secrets with passwords.
    pub passwords: BTreeSet<String>,
}

/// A host and the beginning of paths.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RouteName {
    /// In lowercase. It may begin with `*.`.
    pub host: String,
    /// Empty, or a path without a final slash.
    pub prefix: String,
}

/// The source of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tls {
    /// The leader orders it.
    Acme,
    /// The route is served without TLS.
    Off,
    /// The secret with this name has the chain and the key.
    Secret(String),
}

impl Http {
    /// `None` without the label `swarm.http`, or if that label is empty.
    pub fn read(labels: &Labels) -> Result<Option<Self>, InvalidHttp> {
        let value = |name| labels.get(name).map(|text: &String| text.trim());
        match entries(labels).take(ROUTES_MAX + 1).count() {
            0 => return Ok(None),
            1..=ROUTES_MAX => {}
            _ => return Err(InvalidHttp::TooMany),
        }
        let settings = setting::read_all(labels)?;
        let listed = entries(labels).map(RouteName::parse).collect::<Result<Vec<_>, _>>()?;
        let options = plan::routes(&listed, &settings)?;
        let port = setting::port(value(PORT).unwrap_or("80"));
        let port = port.ok_or(InvalidHttp::Value(PORT, setting::PORTS))?;
        let is_h2c = match value(PROTOCOL) {
            None | Some("http1") => false,
            Some("h2c") => true,
            _ => return Err(InvalidHttp::Value(PROTOCOL, "http1 or h2c")),
        };
        let tls = plan::certificates(&options, &settings, &Tls::of(labels)?)?;
        Ok(Some(Self {
            routes: options.keys().cloned().collect(),
            target: target(&options, port, is_h2c),
            max_errors: value(MAX_ERRORS).map(share).transpose()?,
            listed,
            options,
            tls,
        }))
    }

    /// The names of the secrets with passwords, each once.
    pub fn passwords(&self) -> impl Iterator<Item = &str> {
        BTreeSet::from_iter(self.options.values().filter_map(|it| it.password.as_deref()))
            .into_iter()
    }

    /// The names of the secrets with certificates, each once.
    pub fn certificates(&self) -> impl Iterator<Item = &str> {
        BTreeSet::from_iter(self.tls.values().filter_map(Tls::secret)).into_iter()
    }

    /// The names of all secrets that the proxy needs.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        self.certificates().chain(self.passwords())
    }

    /// Whether a route that only a scope adds would get requests that belong to `other`, a route of another service.
    /// Those are the requests that `other` matches more closely than any route in the label `swarm.http`.
    pub fn has_scope_over(&self, other: &RouteName) -> bool {
        let mut added = self
            .options
            .iter()
            .filter(|(name, _)| scope::stands_for(&other.host, &name.host))
            .filter(|(name, it)| it.redirect_to.is_none() && !self.listed.contains(name));
        added.any(|(name, _)| plan::takes_from(&self.listed, name, other))
    }

    /// The routes with a password or a list of allowed addresses that the labels `next` serve without that guard.
    pub fn opened_by<'a>(&'a self, next: &'a Self) -> impl Iterator<Item = &'a RouteName> {
        self.options.iter().filter_map(|(name, before)| {
            let after = plan::options_at(&next.options, name)?;
            let loses_password = before.password.is_some() && after.password.is_none();
            let loses_list = !before.allowed.is_empty() && after.allowed.is_empty();
            (loses_password || loses_list).then_some(name)
        })
    }

    /// A route that leads to this port of the tasks.
    pub fn route_to(&self, port: u32) -> Option<&RouteName> {
        let mut served = self.options.iter().filter(|(_, it)| it.redirect_to.is_none());
        let found = served.find(|(_, it)| it.port.map_or(self.target.port, u32::from) == port);
        found.map(|(name, _)| name)
    }
}

impl Claim {
    /// Of invalid labels, only `swarm.http` and `swarm.http.tls` without a scope count, as far as they can be read.
    pub fn of(labels: &Labels) -> Self {
        if let Ok(Some(http)) = Http::read(labels) {
            let passwords = http.passwords().map(str::to_owned).collect();
            return Self { routes: http.routes, tls: http.tls, passwords };
        }
        let routes = entries(labels).take(ROUTES_MAX).filter_map(|it| RouteName::parse(it).ok());
        let routes = BTreeSet::from_iter(routes);
        let tls = Tls::of(labels).ok().filter(|tls| routes.iter().all(|it| tls.can_serve(it)));
        let tls = tls.unwrap_or(Tls::Off);
        let tls = routes.iter().map(|route| (route.clone(), tls.clone())).collect();
        Self { routes, tls, passwords: BTreeSet::new() }
    }
}

/// The secret that a label names, for a certificate or for passwords.
pub fn named_secret<'a>(label: &str, value: &'a str) -> Option<&'a str> {
    let names_one = [TLS, PASSWORD].contains(&without_scope(label));
    value.trim().strip_prefix("secret:").filter(|_| names_one)
}

fn entries(labels: &Labels) -> impl Iterator<Item = &str> {
    let text = labels.get(ROUTES).map_or("", String::as_str);
    text.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// A task need not listen on the `usual` port if every route has its own. A route's own port is among the further
/// ports even if it is the main one, since the old tasks of an update may have another main port.
fn target(options: &BTreeMap<RouteName, Options>, usual: u16, is_h2c: bool) -> HttpTarget {
    let served = options.values().filter(|it| it.redirect_to.is_none());
    let ports = BTreeSet::from_iter(served.map(|it| it.port.map(u32::from)));
    let port = ports.first().copied().flatten().unwrap_or(usual.into());
    HttpTarget { port, is_h2c, more_ports: ports.into_iter().flatten().collect() }
}

fn parse_prefix(path: &str) -> Option<String> {
    let prefix = path.trim_suffix('/');
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-._~@:+=".contains(c);
    let is_valid = prefix.len() <= PREFIX_BYTES_MAX
        && prefix.chars().all(is_plain)
        && prefix.split('/').skip(1).all(|segment| !["", ".", ".."].contains(&segment));
    is_valid.then(|| prefix.to_owned())
}

impl RouteName {
    fn parse(text: &str) -> Result<Self, InvalidHttp> {
        let (name, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        if path.ends_with('*') {
            return Err(InvalidHttp::Star(excerpt(text)));
        }
        let (host, prefix) =
            host(name).zip(parse_prefix(path)).ok_or_else(|| InvalidHttp::Route(excerpt(text)))?;
        Ok(Self { host, prefix })
    }

    /// Whether both match the same requests. Case does not count.
    pub fn is_same(&self, other: &Self) -> bool {
        self.host == other.host && self.prefix.eq_ignore_ascii_case(&other.prefix)
    }

    fn is_orderable(&self) -> bool {
        let top = self.host.rsplit_once('.').map(|(_, top)| top);
        !self.host.starts_with('*') && top.is_some_and(|top| top.parse::<u32>().is_err())
    }
}

impl fmt::Display for RouteName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.host, self.prefix)
    }
}

impl Tls {
    fn of(labels: &Labels) -> Result<Self, InvalidHttp> {
        Self::parse(labels.get(TLS).map_or("acme", |text| text.trim()))
    }

    fn can_serve(&self, route: &RouteName) -> bool {
        *self != Self::Acme || route.is_orderable()
    }

    /// The name of the secret, if that is the source.
    pub fn secret(&self) -> Option<&str> {
        match self {
            Self::Secret(name) => Some(name),
            Self::Acme | Self::Off => None,
        }
    }

    /// Reads the value of the label.
    pub fn parse(text: &str) -> Result<Self, InvalidHttp> {
        match (text, text.strip_prefix("secret:")) {
            ("acme", _) => Ok(Self::Acme),
            // YAML 1.1 turns a bare `off` into `false`.
            ("off" | "false", _) => Ok(Self::Off),
            (_, Some(name)) if is_secret_name(name) => Ok(Self::Secret(name.to_owned())),
            _ => Err(InvalidHttp::Value(TLS, "acme, off or secret:NAME")),
        }
    }
}

impl fmt::Display for Tls {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => out.write_str("acme"),
            Self::Off => out.write_str("off"),
            Self::Secret(name) => write!(out, "secret:{name}"),
        }
    }
}

/// The normal form of a host name, which may begin with `*.`.
pub fn host(text: &str) -> Option<String> {
    let text = text.trim_suffix('.');
    let mut labels = text.trim_prefix("*.").split('.');
    (text.len() <= HOST_BYTES_MAX && labels.all(is_host_label)).then(|| text.to_ascii_lowercase())
}

fn is_host_label(label: &str) -> bool {
    (1..=HOST_LABEL_BYTES_MAX).contains(&label.len())
        && label.trim_matches('-') == label
        && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

fn is_secret_name(name: &str) -> bool {
    (1..=HOST_BYTES_MAX).contains(&name.len())
}

fn share(text: &str) -> Result<f64, InvalidHttp> {
    let percent = text.strip_suffix('%').and_then(|it| it.trim().parse::<f64>().ok());
    let share = percent.map(|it| it / 100.0).filter(|it| (0.0..1.0).contains(it));
    share.ok_or(InvalidHttp::Value(MAX_ERRORS, "a percentage below 100, such as 5%"))
}

fn excerpt(text: &str) -> String {
    swarm_base::log::shown(text, 80)
}
