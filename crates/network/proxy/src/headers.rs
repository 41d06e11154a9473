//! Reads and rewrites the heads of messages, as RFC 9110, section 7.6, asks of a gateway.

use std::net::{IpAddr, SocketAddr};

use http::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, HOST, STRICT_TRANSPORT_SECURITY, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, Version};
use http_body::Body as _;

use crate::client::Client;
use crate::refusal::Refusal;
use crate::table::Table;
use crate::upload::Upload;
use crate::visit::Visit;

static FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
static FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// The protocols that carry further requests. After an upgrade to one, a client could ask the task for any path.
const HTTP_PROTOCOLS: [&str; 4] = ["h2", "h2c", "http", "tls"];

/// Where a request comes from, by the word of trusted proxies.
pub(crate) struct Origin {
    pub(crate) address: IpAddr,
    pub(crate) is_secure: bool,
    is_trusted: bool,
}

impl Origin {
    pub(crate) fn of(client: &Client, table: &Table, headers: &HeaderMap) -> Self {
        let mut origin = Self {
            address: client.address,
            is_secure: client.has_tls,
            is_trusted: table.trusts(client.address),
        };
        if origin.is_trusted {
            let scheme = tokens(headers, &FORWARDED_PROTO).next_back();
            origin.is_secure = scheme.map_or(client.has_tls, |it| it.eq_ignore_ascii_case("https"));
            // Each proxy appends its client, so whatever precedes the last untrusted address may be made up.
            let mut earlier = tokens(headers, &FORWARDED_FOR).rev().map_while(ip_address);
            while table.trusts(origin.address)
                && let Some(address) = earlier.next()
            {
                origin.address = address;
            }
        }
        origin
    }
}

/// Some balancers add the client's port.
fn ip_address(text: &str) -> Option<IpAddr> {
    let address = text.parse().or_else(|_| text.parse().map(|it: SocketAddr| it.ip()));
    address.ok().map(|it| it.to_canonical())
}

/// The host and port that a request is for. Its target counts more than its header.
pub(crate) fn authority<B>(request: &Request<B>) -> Result<Authority, Refusal> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let header = hosts.next();
    let authority =
        request.uri().authority().cloned().or_else(|| header?.as_bytes().try_into().ok());
    let is_plain = |it: &Authority| {
        !it.as_str().contains('@') && (it.port().is_some() || it.host() == it.as_str())
    };
    authority.filter(|it| hosts.next().is_none() && is_plain(it)).ok_or(Refusal::Host)
}

/// The protocols that a message offers or switches to, if it may do so.
pub(crate) fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let is_http = |protocol: &str| {
        let name = protocol.split(['/', '-']).next().unwrap_or_default();
        HTTP_PROTOCOLS.iter().any(|it| it.eq_ignore_ascii_case(name))
    };
    headers.get(UPGRADE).filter(|_| !tokens(headers, &UPGRADE).any(is_http)).cloned()
}

/// Whether a request asks for the protocols that it names.
pub(crate) fn asks_for_upgrade<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_11 && has_token(request.headers(), &CONNECTION, "upgrade")
}

/// Removes what concerns only one connection.
pub(crate) fn strip(headers: &mut HeaderMap, upgrade: Option<HeaderValue>) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    let named: Vec<_> = tokens(headers, &CONNECTION)
        .filter(|it| headers.contains_key(*it))
        .map(str::to_owned)
        .collect();
    for name in named {
        headers.remove(name);
    }
    remove_if(headers, |name| HOP_BY_HOP.contains(&name));
    if let Some(protocols) = upgrade {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, protocols);
    }
}

/// Turns the headers of a client's request into those for a backend.
pub(crate) fn forward(
    headers: &mut HeaderMap,
    Visit { client, origin, .. }: &Visit,
    host: HeaderValue,
    upgrade: Option<HeaderValue>,
) {
    // gRPC servers require this header.
    let takes_trailers = has_token(headers, &TE, "trailers");
    strip(headers, upgrade);
    if takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    // CGI and its heirs read `_` as `-`, and would take the header `Proxy` for the variable HTTP_PROXY.
    remove_if(headers, |name| {
        if name.contains('_') {
            is_claim(&name.replace('_', "-"))
        } else {
            name == "proxy" || (!origin.is_trusted && is_claim(name))
        }
    });
    headers.append(&FORWARDED_FOR, client.address_text.clone());
    join(headers, &FORWARDED_FOR, b", ");
    // HTTP/2 may split the cookies, and HTTP/1 may not.
    join(headers, &COOKIE, b"; ");
    let relayed = origin.is_trusted.then(|| origin.address.to_string().try_into().ok()).flatten();
    headers.insert(&REAL_IP, relayed.unwrap_or_else(|| client.address_text.clone()));
    headers.insert(
        &FORWARDED_PROTO,
        HeaderValue::from_static(if origin.is_secure { "https" } else { "http" }),
    );
    headers.insert(&FORWARDED_HOST, host);
}

/// Tells the task what was stripped from the path, if anything was.
pub(crate) fn note_prefix(headers: &mut HeaderMap, prefix: &str) {
    if !prefix.is_empty()
        && let Ok(prefix) = prefix.try_into()
    {
        headers.insert(&FORWARDED_PREFIX, prefix);
    }
}

/// Gives an answer the headers of its route. RFC 6797 allows HSTS only over TLS.
pub(crate) fn set_fixed(
    headers: &mut HeaderMap,
    fixed: &[(HeaderName, HeaderValue)],
    is_secure: bool,
) {
    for (name, value) in fixed {
        if value.is_empty() {
            headers.remove(name);
        } else if is_secure || name != STRICT_TRANSPORT_SECURITY {
            headers.insert(name, value.clone());
        }
    }
}

/// Gives a forwarded request the form of its backend's protocol.
pub(crate) fn address(request: &mut Request<Upload>, is_h2c: bool) {
    let host = request.headers()[&FORWARDED_HOST].clone();
    let path = request
        .uri()
        .path_and_query()
        .cloned()
        .unwrap_or(http::uri::PathAndQuery::from_static("/"));
    if is_h2c {
        let target = Uri::builder().scheme("http").authority(host.as_bytes()).path_and_query(path);
        *request.uri_mut() = target.build().unwrap_or_default();
        *request.version_mut() = Version::HTTP_2;
        request.headers_mut().remove(HOST);
        return;
    }
    *request.uri_mut() = path.into();
    *request.version_mut() = Version::HTTP_11;
    request.headers_mut().insert(HOST, host);
    // Without this header, hyper would drop the body of a GET.
    if request.body().size_hint().exact().is_none() {
        request.headers_mut().remove(CONTENT_LENGTH);
        request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
}

/// Whether backends take the header for a proxy's word.
fn is_claim(name: &str) -> bool {
    name.starts_with("x-forwarded-") || ["forwarded", "x-real-ip"].contains(&name)
}

fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    for name in Vec::from_iter(headers.keys().filter(|name| is_unwanted(name.as_str())).cloned()) {
        headers.remove(name);
    }
}

fn join(headers: &mut HeaderMap, name: &HeaderName, separator: &[u8]) {
    let values = headers.get_all(name);
    if values.iter().nth(1).is_some()
        && let Ok(joined) =
            Vec::from_iter(values.iter().map(HeaderValue::as_bytes)).join(separator).try_into()
    {
        headers.insert(name, joined);
    }
}

pub(crate) fn tokens<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a str> + use<'a> {
    let parts = headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    parts.map(|part| str::from_utf8(part).unwrap_or_default().trim())
}

pub(crate) fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    tokens(headers, name).any(|it| it.eq_ignore_ascii_case(token))
}
