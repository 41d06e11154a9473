//! Turns the options of a service's routes into what the proxies get.
//!
//! No fault opens a route. If its passwords or the service's labels can't be read, the route admits nobody.

use std::collections::{BTreeMap, HashMap};

use prost::Message as _;
use swarm_proto::proxy::{Header, Passwords, RouteOptions};
use swarm_proto::v1::Service;
use swarm_store::Tables;
use swarm_task_rules::labels::http::{Http, Options, RouteName};

use crate::admission::RouteError;
use crate::{passwords, routes};

/// Each route carries its own headers and users, and all sites share the memory of the proxies.
pub(crate) const SERVICE_BYTES_MAX: usize = 1 << 20;

/// The options of each route. Fails if they are too large.
pub(crate) fn of_routes(
    tables: &Tables,
    http: &Http,
) -> Result<BTreeMap<RouteName, RouteOptions>, RouteError> {
    // A secret that can't be read has no users, and so admits nobody.
    let users: HashMap<_, _> =
        http.passwords().map(|name| (name, users(tables, name).unwrap_or_default())).collect();
    let mut all = BTreeMap::new();
    let mut bytes = 0;
    for (name, options) in &http.options {
        let message = RouteOptions {
            passwords: options.password.as_deref().map(|name| users[name].clone()),
            ..message(options)
        };
        bytes += message.encoded_len();
        if bytes > SERVICE_BYTES_MAX {
            return Err(RouteError::TooLarge);
        }
        all.insert(name.clone(), message);
    }
    Ok(all)
}

/// The options of a route that admits nobody.
pub(crate) fn closed() -> RouteOptions {
    let passwords = Some(Passwords::default());
    RouteOptions { passwords, ..RouteOptions::default() }
}

pub(crate) fn users(tables: &Tables, secret: &str) -> Result<Passwords, RouteError> {
    let data =
        routes::secret(tables, secret).ok_or_else(|| RouteError::NoPasswords(secret.to_owned()))?;
    passwords::parse(data).map_err(|error| RouteError::BadPasswords(secret.to_owned(), error))
}

/// Why routes of a service don't work as its labels say.
pub(crate) fn faults(tables: &Tables, service: &Service) -> BTreeMap<RouteName, String> {
    let Ok(Some(http)) = routes::labels(service.spec.as_ref()) else { return BTreeMap::new() };
    let of_all = of_routes(tables, &http);
    let of_secrets: HashMap<_, _> =
        http.passwords().filter_map(|name| Some((name, users(tables, name).err()?))).collect();
    let faults = http.options.iter().filter_map(|(name, options)| {
        let of_secret = options.password.as_deref().and_then(|name| of_secrets.get(name));
        Some((name.clone(), of_secret.or(of_all.as_ref().err())?.to_string()))
    });
    faults.collect()
}

fn message(options: &Options) -> RouteOptions {
    let headers = options.headers.clone().into_iter();
    RouteOptions {
        compresses: options.compresses,
        headers: headers.map(|(name, value)| Header { name, value }).collect(),
        allowed: options.allowed.iter().map(ToString::to_string).collect(),
        redirect_to: options.redirect_to.clone().unwrap_or_default(),
        stripped_prefix: options.stripped_prefix.clone(),
        port: options.port.unwrap_or_default().into(),
        max_body_bytes: options.max_body_bytes,
        timeout_ms: options.timeout.as_millis().try_into().unwrap_or(u64::MAX),
        stickiness: options.stickiness.into(),
        ..RouteOptions::default()
    }
}
