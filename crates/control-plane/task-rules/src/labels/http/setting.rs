//! Reads the labels that set options of routes, one by one.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use ipnet::IpNet;
use swarm_docker_values::parse_size;
use swarm_proto::proxy::route_options::Stickiness;

use super::OptionProblem::{self, Expected};
use super::scope::Scope;
use super::{
    ALLOW, COMPRESS, HEADER, InvalidHttp, LABELS, MAX_BODY, PASSWORD, PORT, REDIRECT_FROM, ROUTES,
    ROUTES_MAX, STICKY, STRIP_PREFIX, TIMEOUT, TLS, Tls, excerpt, host,
};
use crate::labels::{Feature, Labels, spelling};

/// Each is compared with each route.
pub(super) const SETTINGS_MAX: usize = 100;
/// Of all names and values together. It leaves room for a long Content-Security-Policy.
pub(super) const HEADER_BYTES_MAX: usize = 16 << 10;
const HEADER_NAME_BYTES_MAX: usize = 128;
/// The proxy goes through them for each request.
const NETWORKS_MAX: usize = 256;
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);
/// A fixed value would break the connection, or the client's reading of the body.
const RESERVED_HEADERS: [&str; 11] = [
    "connection",
    "content-encoding",
    "content-length",
    "content-range",
    "keep-alive",
    "proxy-connection",
    "sec-websocket-accept",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// One label.
pub(super) struct Setting {
    /// As the user wrote it.
    pub(super) name: String,
    /// Without its scope.
    pub(super) label: &'static str,
    pub(super) scope: Scope,
    pub(super) value: Value,
}

#[derive(PartialEq)]
pub(super) enum Value {
    Compress(bool),
    Header(String, String),
    Password(Option<String>),
    Allow(Vec<IpNet>),
    RedirectFrom(Vec<String>),
    StripPrefix(bool),
    Port(u16),
    MaxBody(u64),
    Timeout(Duration),
    Sticky(Stickiness),
    Tls(Tls),
}

impl Setting {
    pub(super) fn refuse(&self, problem: OptionProblem) -> InvalidHttp {
        InvalidHttp::Option(excerpt(&self.name), problem)
    }

    fn contradicts(&self, other: &Self) -> bool {
        let is_same_option = match (&self.value, &other.value) {
            (Value::Header(one, _), Value::Header(other, _)) => one == other,
            _ => self.label == other.label,
        };
        is_same_option && self.scope.is_same(&other.scope) && self.value != other.value
    }
}

/// The options among a service's labels, from the widest scope to the narrowest.
pub(super) fn read_all(labels: &Labels) -> Result<Vec<Setting>, InvalidHttp> {
    let mut ours = Vec::from_iter(labels.iter().filter(|(name, _)| is_ours(name)));
    ours.sort();
    let mut all: Vec<Setting> = Vec::new();
    for (name, text) in ours {
        let Some(setting) = read(name, text.trim())? else { continue };
        if let Some(other) = all.iter().find(|it| it.contradicts(&setting)) {
            return Err(setting.refuse(OptionProblem::Contradicts(excerpt(&other.name))));
        }
        if all.len() == SETTINGS_MAX {
            return Err(InvalidHttp::TooManyOptions);
        }
        all.push(setting);
    }
    let header_bytes = all.iter().map(|it| match &it.value {
        Value::Header(name, value) => name.len() + value.len(),
        _ => 0,
    });
    if header_bytes.sum::<usize>() > HEADER_BYTES_MAX {
        return Err(InvalidHttp::LargeHeaders);
    }
    all.sort_by_key(|it| it.scope.narrowness());
    Ok(all)
}

fn is_ours(name: &str) -> bool {
    Feature::Http.reserves(name) || spelling::closes_site(name)
}

/// The name of a label, without the `@` and what follows it.
pub fn without_scope(name: &str) -> &str {
    name.split_once('@').map_or(name, |(label, _)| label)
}

/// Whether a label turns a guard off.
pub(super) fn admits_everybody(name: &str, text: &str) -> bool {
    match without_scope(name) {
        PASSWORD => password(text) == Ok(None),
        ALLOW => networks(text).is_ok_and(|allowed| allowed.is_empty()),
        _ => false,
    }
}

/// `None` for the labels that hold for the whole service.
fn read(name: &str, text: &str) -> Result<Option<Setting>, InvalidHttp> {
    let refuse = |problem| InvalidHttp::Option(excerpt(name), problem);
    let plain = without_scope(name);
    let scope = name[plain.len()..].strip_prefix('@');
    let header = plain.strip_prefix(ROUTES).and_then(|it| it.strip_prefix(".header."));
    let known = LABELS.iter().copied().find(|it| *it == plain);
    let label = header.map(|_| HEADER).or(known).ok_or(InvalidHttp::Unknown(excerpt(name)))?;
    let value = match label {
        COMPRESS => boolean(text).map(Value::Compress),
        HEADER => read_header(header.unwrap_or_default(), text),
        PASSWORD => password(text).map(Value::Password),
        ALLOW => networks(text).map(Value::Allow),
        REDIRECT_FROM => hosts(text).map(Value::RedirectFrom),
        STRIP_PREFIX => boolean(text).map(Value::StripPrefix),
        PORT if scope.is_some() => port(text).map(Value::Port).ok_or(Expected(PORTS)),
        MAX_BODY => size(text).map(Value::MaxBody),
        TIMEOUT => timeout(text).map(Value::Timeout),
        STICKY => stickiness(text).map(Value::Sticky),
        TLS if scope.is_some() => certificate(text).map(Value::Tls),
        _ if scope.is_some() => Err(OptionProblem::TakesNoScope),
        _ => return Ok(None),
    };
    let has_star = scope.is_some_and(|it| it.contains('/') && it.ends_with('*'));
    let problem = if has_star { OptionProblem::Star } else { OptionProblem::Scope };
    let scope =
        scope.map_or(Some(Scope::default()), Scope::parse).ok_or_else(|| refuse(problem))?;
    if label == TLS && (scope.host.is_none() || !scope.prefix.is_empty()) {
        return Err(refuse(OptionProblem::HostScope));
    }
    Ok(Some(Setting { name: name.to_owned(), label, scope, value: value.map_err(refuse)? }))
}

pub(super) const PORTS: &str = "a port from 1 to 65535";

pub(super) fn port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port > 0)
}

fn boolean(text: &str) -> Result<bool, OptionProblem> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "on" | "yes" => Ok(true),
        "false" | "off" | "no" => Ok(false),
        _ => Err(Expected("true or false")),
    }
}

fn read_header(name: &str, value: &str) -> Result<Value, OptionProblem> {
    // RFC 9110, section 5.6.2. In a Caddyfile, `-Server` removes a header, and `+`, `?` and `>` have meanings too.
    let is_token = |c: char| c.is_ascii_alphanumeric() || "!#$%&'+-.^_`|~".contains(c);
    if name.len() > HEADER_NAME_BYTES_MAX
        || !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(is_token)
    {
        return Err(OptionProblem::HeaderName);
    }
    let name = name.to_ascii_lowercase();
    if RESERVED_HEADERS.contains(&name.as_str()) {
        return Err(OptionProblem::ReservedHeader);
    }
    if !value.chars().all(|c| c.is_ascii_graphic() || c == ' ' || c == '\t') {
        return Err(Expected("one line of printable ASCII, or nothing to remove the header"));
    }
    Ok(Value::Header(name, value.to_owned()))
}

/// The error never shows the value, which may be a password.
fn password(text: &str) -> Result<Option<String>, OptionProblem> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    match text.strip_prefix("secret:") {
        Some(name) if super::is_secret_name(name) && name.chars().all(is_plain) => {
            Ok(Some(name.to_owned()))
        }
        _ if boolean(text) == Ok(false) => Ok(None),
        _ => Err(Expected("secret:NAME or off; the secret has lines like USER:PASSWORD")),
    }
}

/// A redirect keeps the scheme of its own host. So with a plain host among others, it would lead from HTTPS to a host
/// without a certificate, or send a client to a secure host in the clear.
fn certificate(text: &str) -> Result<Tls, OptionProblem> {
    match Tls::parse(text) {
        Ok(Tls::Off) => Err(OptionProblem::PartlyPlain),
        parsed => parsed.or(Err(Expected("acme or secret:NAME"))),
    }
}

fn networks(text: &str) -> Result<Vec<IpNet>, OptionProblem> {
    if text.eq_ignore_ascii_case("all") {
        return Ok(Vec::new());
    }
    let all = list(text, NETWORKS_MAX, "203.0.113.7, 10.0.0.0/8 or 2001:db8::/32", network)?;
    // An unset variable in a Compose file must not open the site.
    if all.is_empty() {
        return Err(Expected("addresses or networks, separated by commas, or all"));
    }
    Ok(all)
}

fn network(text: &str) -> Option<IpNet> {
    let network = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse()).ok()?;
    // The proxy sees the clients of IPv4 as such, and not as `::ffff:10.0.0.1`.
    let address = network.addr().to_canonical();
    let dropped_bits = network.max_prefix_len() - IpNet::from(address).max_prefix_len();
    Some(IpNet::new(address, network.prefix_len().checked_sub(dropped_bits)?).ok()?.trunc())
}

fn hosts(text: &str) -> Result<Vec<String>, OptionProblem> {
    list(text, ROUTES_MAX, "www.example.org, without a scheme, port or path", host)
}

fn list<T>(
    text: &str,
    count_max: usize,
    example: &'static str,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<T>, OptionProblem> {
    let entries = text.split(|c: char| c == ',' || c.is_whitespace()).filter(|it| !it.is_empty());
    if entries.clone().nth(count_max).is_some() {
        return Err(OptionProblem::TooMany(count_max));
    }
    entries.map(|it| parse(it).ok_or_else(|| OptionProblem::Entry(excerpt(it), example))).collect()
}

fn size(text: &str) -> Result<u64, OptionProblem> {
    let off = (boolean(text) == Ok(false)).then_some(0);
    parse_size(text).or(off).ok_or(Expected("a size such as 10MB, or off"))
}

fn timeout(text: &str) -> Result<Duration, OptionProblem> {
    let length = swarm_base::duration(text).filter(|it| TIMEOUTS.contains(it));
    let off = (boolean(text) == Ok(false)).then_some(Duration::ZERO);
    length.or(off).ok_or(Expected("a duration from 1s to 24h, such as 30s, or off"))
}

fn stickiness(text: &str) -> Result<Stickiness, OptionProblem> {
    match (text, boolean(text)) {
        ("cookie", _) | (_, Ok(true)) => Ok(Stickiness::Cookie),
        ("address", _) => Ok(Stickiness::Address),
        (_, Ok(false)) => Ok(Stickiness::None),
        _ => Err(Expected("cookie, address or off")),
    }
}
