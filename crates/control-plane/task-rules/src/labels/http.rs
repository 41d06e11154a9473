//! `swarm.http`: the hosts and paths under which the proxy serves a service.

use std::collections::BTreeSet;
use std::fmt;

use swarm_proto::v1::HttpTarget;

use super::features::http::LABELS;
pub use super::features::http::{MAX_ERRORS, PORT, PROTOCOL, ROUTES, TLS};
use super::{Feature, Labels};

/// Each host needs an order of its own.
const ROUTES_MAX: usize = 100;
const PREFIX_BYTES_MAX: usize = 255;
/// The limits of the DNS.
const HOST_BYTES_MAX: usize = 253;
const HOST_LABEL_BYTES_MAX: usize = 63;

/// What the labels say.
#[derive(Debug, Clone, PartialEq)]
pub struct Http {
    /// At least one.
    pub routes: BTreeSet<RouteName>,
    /// How the tasks are reached.
    pub target: HttpTarget,
    /// Where the certificates come from.
    pub tls: Tls,
    /// The share of errors, from 0 to 1, beyond which an update fails.
    pub max_errors: Option<f64>,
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

/// Users see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum InvalidHttp {
    #[error(
        "label {ROUTES}: {0:?} is not like shop.example.org or shop.example.org/api, in ASCII and without a scheme or port"
    )]
    Route(String),
    #[error("label {ROUTES}: expected at most {ROUTES_MAX} routes")]
    TooMany,
    #[error(
        "label {ROUTES}: ACME needs a full domain name without a wildcard, which {0} is not; set {TLS} to off or secret:NAME"
    )]
    NotOrderable(String),
    #[error("label {0}: expected {1}")]
    Value(&'static str, &'static str),
    #[error("label {0}: there is no such label; valid labels are: {valid}", valid = LABELS.join(", "))]
    Unknown(String),
}

impl Http {
    /// `None` without the label `swarm.http`, or if that label is empty.
    pub fn read(labels: &Labels) -> Result<Option<Self>, InvalidHttp> {
        let value = |name| labels.get(name).map(|text: &String| text.trim());
        let entries =
            value(ROUTES).unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty());
        match entries.clone().take(ROUTES_MAX + 1).count() {
            0 => return Ok(None),
            1..=ROUTES_MAX => {}
            _ => return Err(InvalidHttp::TooMany),
        }
        let unknown = labels
            .keys()
            .filter(|name| Feature::Http.reserves(name) && !LABELS.contains(&name.as_str()));
        if let Some(name) = unknown.min() {
            return Err(InvalidHttp::Unknown(excerpt(name)));
        }
        let routes = entries.map(RouteName::parse).collect::<Result<BTreeSet<_>, _>>()?;
        let port = value(PORT).unwrap_or("80").parse::<u16>().ok().filter(|port| *port > 0);
        let port = port.ok_or(InvalidHttp::Value(PORT, "a port from 1 to 65535"))?.into();
        let is_h2c = match value(PROTOCOL) {
            None | Some("http1") => false,
            Some("h2c") => true,
            _ => return Err(InvalidHttp::Value(PROTOCOL, "http1 or h2c")),
        };
        let tls = Tls::parse(value(TLS).unwrap_or("acme"))?;
        if let Some(route) = routes.iter().find(|route| tls == Tls::Acme && !route.is_orderable()) {
            return Err(InvalidHttp::NotOrderable(route.host.clone()));
        }
        let max_errors = value(MAX_ERRORS).map(share).transpose()?;
        let target = HttpTarget { port, is_h2c, more_ports: Vec::new() };
        Ok(Some(Self { routes, target, tls, max_errors }))
    }
}

impl RouteName {
    fn parse(text: &str) -> Result<Self, InvalidHttp> {
        let (name, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        let prefix = path.strip_suffix('/').unwrap_or(path);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-._~@:+=".contains(c);
        let is_valid = prefix.len() <= PREFIX_BYTES_MAX
            && prefix.chars().all(is_plain)
            && prefix.split('/').skip(1).all(|segment| !["", ".", ".."].contains(&segment));
        let host =
            host(name).filter(|_| is_valid).ok_or_else(|| InvalidHttp::Route(excerpt(text)))?;
        Ok(Self { host, prefix: prefix.to_owned() })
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
    /// Reads the value of the label.
    pub fn parse(text: &str) -> Result<Self, InvalidHttp> {
        match (text, text.strip_prefix("secret:")) {
            ("acme", _) => Ok(Self::Acme),
            // YAML 1.1 turns a bare `off` into `false`.
            ("off" | "false", _) => Ok(Self::Off),
            (_, Some(name)) if (1..=HOST_BYTES_MAX).contains(&name.len()) => {
                Ok(Self::Secret(name.to_owned()))
            }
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
    let text = text.strip_suffix('.').unwrap_or(text);
    let mut labels = text.strip_prefix("*.").unwrap_or(text).split('.');
    (text.len() <= HOST_BYTES_MAX && labels.all(is_host_label)).then(|| text.to_ascii_lowercase())
}

fn is_host_label(label: &str) -> bool {
    (1..=HOST_LABEL_BYTES_MAX).contains(&label.len())
        && label.trim_matches('-') == label
        && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

fn share(text: &str) -> Result<f64, InvalidHttp> {
    let percent = text.strip_suffix('%').and_then(|it| it.trim().parse::<f64>().ok());
    let share = percent.map(|it| it / 100.0).filter(|it| (0.0..1.0).contains(it));
    share.ok_or(InvalidHttp::Value(MAX_ERRORS, "a percentage below 100, such as 5%"))
}

fn excerpt(text: &str) -> String {
    swarm_base::log::shown(text, 80)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::labels;

    #[test]
    fn routes_get_their_normal_form_or_an_error_that_names_the_cause() {
        for (text, expected) in [
            ("http= B.test./Api/ ,a.test/,a.test,", "a.test b.test/Api"),
            ("http=*.a.test,10.0.0.1;http.tls=off", "*.a.test 10.0.0.1"),
            ("http=https://a.test", "without a scheme"),
            ("http=a.test:8080", "without a scheme"),
            ("http=a.test b.test", "is not like"),
            ("http=bücher.test", "in ASCII"),
            ("http=a.test/a/../b", "is not like"),
            ("http=a.test/a/*", "is not like"),
            ("http=*.a.test", "ACME needs"),
            ("http=10.0.0.1", "ACME needs"),
            ("http=a.test;http.port=0", "from 1 to 65535"),
            ("http=a.test;http.prot=80", "no such label"),
            ("http=a.test;http.max-errors=5", "such as 5%"),
            ("http=a.test;http.max-errors=NaN%", "such as 5%"),
        ] {
            match Http::read(&labels(text)) {
                Ok(http) => assert_eq!(
                    Vec::from_iter(http.expect(text).routes.iter().map(ToString::to_string))
                        .join(" "),
                    expected
                ),
                Err(error) => assert!(error.to_string().contains(expected), "{error}"),
            }
        }
    }
}
