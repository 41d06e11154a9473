//! Finds the route and the certificate for a host.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ipnet::IpNet;
use parking_lot::Mutex;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use swarm_proto::proxy::{self, Routing};
use swarm_proto::reports::RouteTraffic;
use swarm_tls::SiteCertificate;

use crate::upstream::{Upstream, Upstreams};

#[derive(Default)]
pub(crate) struct Table {
    /// The longest prefix of each host comes first.
    hosts: HashMap<String, Vec<Arc<Route>>>,
    trusted_proxies: Vec<IpNet>,
    pub(crate) account_thumbprint: String,
}

pub(crate) struct Route {
    pub(crate) spec: proxy::Route,
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) traffic: Arc<Mutex<RouteTraffic>>,
}

#[derive(Debug, Default)]
pub(crate) struct Certificates {
    /// Each has the hash of its text, so that only new ones are parsed.
    hosts: ArcSwap<HashMap<String, (u64, Arc<CertifiedKey>)>>,
    hasher: RandomState,
}

impl Table {
    /// Routes that stay keep their counts.
    pub(crate) fn successor(&self, mut routing: Routing, upstreams: &Upstreams) -> Self {
        routing.routes.sort_by_key(|route| Reverse(route.prefix.len()));
        let mut hosts = HashMap::<_, Vec<_>>::new();
        for spec in routing.routes {
            let mut same_host = self.hosts.get(&spec.host).into_iter().flatten();
            let old = same_host.find(|old| old.spec.prefix == spec.prefix);
            let route = Arc::new(Route {
                upstream: upstreams.of(&spec.service_id),
                traffic: old.map(|old| old.traffic.clone()).unwrap_or_default(),
                spec,
            });
            hosts.entry(route.spec.host.clone()).or_default().push(route);
        }
        let trusted_proxies =
            routing.trusted_proxies.iter().filter_map(|it| it.parse().ok()).collect();
        Self { hosts, trusted_proxies, account_thumbprint: routing.account_thumbprint }
    }

    pub(crate) fn routes_of(&self, host: &str) -> &[Arc<Route>] {
        by_host(&self.hosts, host).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn route(&self, host: &str, path: &str) -> Option<Arc<Route>> {
        let is_below = |prefix| {
            path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.routes_of(host).iter().find(|route| is_below(route.spec.prefix.as_str())).cloned()
    }

    pub(crate) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(&address))
    }

    pub(crate) fn take_traffic(&self) -> HashMap<String, RouteTraffic> {
        let taken = self
            .hosts
            .values()
            .flatten()
            .map(|it| (&it.spec, std::mem::take(&mut *it.traffic.lock())));
        taken
            .filter(|(_, it)| it.requests > 0)
            .map(|(spec, it)| (format!("{}{}", spec.host, spec.prefix), it))
            .collect()
    }
}

impl Certificates {
    pub(crate) fn replace(&self, certificates: proxy::Certificates) {
        let known: HashMap<_, _> = self.hosts.load().values().cloned().collect();
        let mut hosts = HashMap::new();
        for certificate in certificates.all {
            let hash = self.hasher.hash_one(&certificate.pem);
            // The leader reports a text that can't be parsed.
            let parse = || SiteCertificate::parse(&certificate.pem).ok().map(|it| it.pair);
            if let Some(pair) = known.get(&hash).cloned().or_else(parse) {
                hosts
                    .extend(certificate.hosts.into_iter().map(|host| (host, (hash, pair.clone()))));
            }
        }
        self.hosts.store(Arc::new(hosts));
    }

    pub(crate) fn of(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        by_host(&self.hosts.load(), host).map(|(_, pair)| pair.clone())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.of(hello.server_name()?)
    }
}

/// A wildcard stands for one label, as in certificates.
fn by_host<'a, T>(map: &'a HashMap<String, T>, host: &str) -> Option<&'a T> {
    map.get(host).or_else(|| map.get(&format!("*.{}", host.split_once('.')?.1)))
}
