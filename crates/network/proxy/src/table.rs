//! Finds the route for a host and a path.
//!
//! 1. Among a host's routes, the one with the longest matching prefix wins. `swarm_request_path` says what matches.
//! 2. The paths that a host's own routes leave belong to the routes of its wildcard.
//! 3. A table never changes. Its successor takes over the counts and the health of the routes that stay.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use ipnet::IpNet;
use parking_lot::Mutex;
use swarm_proto::proxy::{self, RouteHealth, RouteOptions, Routing};
use swarm_proto::reports::RouteTraffic;
use swarm_request_path::Path;

use crate::refusal::Refusal;
use crate::upstream::Upstream;
use crate::upstreams::{Destination, Upstreams};
use crate::watches::Watches;

#[derive(Default)]
pub(crate) struct Table {
    /// The longest prefix of each host comes first.
    hosts: HashMap<String, Vec<Arc<Route>>>,
    trusted_proxies: Vec<IpNet>,
    pub(crate) account_thumbprint: String,
}

pub(crate) struct Route {
    pub(crate) spec: proxy::Route,
    pub(crate) service_id: String,
    pub(crate) options: RouteOptions,
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    allowed: Vec<IpNet>,
    upstream: Arc<Upstream>,
    /// For a route with a port of its own: where it led before. An update may not have a task with that port yet.
    former: Option<Arc<Upstream>>,
    pub(crate) traffic: Arc<Mutex<RouteTraffic>>,
    pub(crate) watches: Arc<Mutex<Watches>>,
}

impl Table {
    /// The table for a new routing.
    pub(crate) fn successor(&self, mut routing: Routing, upstreams: &Upstreams) -> Self {
        routing.routes.sort_by_key(|route| Reverse(route.prefix.len()));
        let mut hosts = HashMap::<_, Vec<_>>::new();
        for spec in routing.routes {
            let mut same_host = self.hosts.get(&spec.host).into_iter().flatten();
            let old = same_host.find(|old| old.spec.prefix == spec.prefix);
            let route = Arc::new(Route::new(spec, upstreams, old.map(Arc::as_ref)));
            hosts.entry(route.spec.host.clone()).or_default().push(route);
        }
        let trusted_proxies =
            routing.trusted_proxies.iter().filter_map(|network| network.parse().ok()).collect();
        Self { hosts, trusted_proxies, account_thumbprint: routing.account_thumbprint }
    }

    pub(crate) fn routes_of(&self, host: &str) -> &[Arc<Route>] {
        by_host(&self.hosts, host).map_or(&[], Vec::as_slice)
    }

    /// The route for a request with the path `raw`, and the path for the task if that is another.
    pub(crate) fn route(
        &self,
        host: &str,
        raw: &str,
    ) -> Result<(Arc<Route>, Option<String>), Refusal> {
        let own = self.hosts.get(host).map_or(&[][..], Vec::as_slice);
        let is_covered = own.last().is_some_and(|route| route.spec.prefix.is_empty());
        let shared = (!is_covered).then(|| self.hosts.get(&wildcard(host)?)).flatten();
        let routes = || own.iter().chain(shared.into_iter().flatten());
        let first = routes().next().ok_or(Refusal::NoRoute)?;
        // If the only route is for the whole host, the path need not be read.
        if first.spec.prefix.is_empty() {
            return Ok((first.clone(), None));
        }
        let path = Path::read(raw);
        let prefixes = Vec::from_iter(routes().map(|route| route.spec.prefix.as_str()));
        let route = routes().nth(path.choose(&prefixes)?).ok_or(Refusal::NoRoute)?;
        let respelled = path.respell(&route.spec.prefix, &route.options.stripped_prefix);
        // `OPTIONS *` has no path.
        Ok((route.clone(), (respelled != raw && raw != "*").then_some(respelled)))
    }

    pub(crate) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|network| network.contains(&address))
    }

    pub(crate) fn take_traffic(&self) -> HashMap<String, RouteTraffic> {
        let reports = self.hosts.values().flatten().filter_map(|route| {
            let traffic = std::mem::take(&mut *route.traffic.lock());
            (traffic.requests > 0 || traffic.unanswered > 0).then(|| (route.name(), traffic))
        });
        reports.collect()
    }

    pub(crate) fn take_health(&self) -> HashMap<String, RouteHealth> {
        let reports = self.hosts.values().flatten().filter_map(|route| {
            let health = route.watches.lock().report(|| route.upstream().addresses())?;
            Some((route.name(), RouteHealth { service_id: route.service_id.clone(), ..health }))
        });
        reports.collect()
    }
}

impl Route {
    fn new(mut spec: proxy::Route, upstreams: &Upstreams, old: Option<&Self>) -> Self {
        let options = spec.options.take().unwrap_or_default();
        // The leader names a guarded service in the options.
        let service_id =
            if options.service_id.is_empty() { &spec.service_id } else { &options.service_id };
        let upstream = |port| upstreams.of(Destination { service_id: service_id.clone(), port });
        let same = old.filter(|old| old.service_id == *service_id);
        let former = (options.port != 0)
            .then(|| same.map_or_else(|| upstream(0), |old| old.upstream().clone()));
        let headers = options
            .headers
            .iter()
            .filter_map(|header| Some((header.name.parse().ok()?, header.value.parse().ok()?)));
        let watches = same.map_or_default(|old| old.watches.clone());
        watches.lock().health.expect_waits_of(Duration::from_millis(options.timeout_ms));
        Self {
            service_id: service_id.clone(),
            watches,
            headers: headers.collect(),
            allowed: options.allowed.iter().filter_map(|network| network.parse().ok()).collect(),
            upstream: upstream(options.port),
            former,
            options,
            traffic: old.map_or_default(|old| old.traffic.clone()),
            spec,
        }
    }

    fn name(&self) -> String {
        format!("{}{}", self.spec.host, self.spec.prefix)
    }

    /// Where the route leads. That is its former port for as long as only that port has tasks.
    pub(crate) fn upstream(&self) -> &Arc<Upstream> {
        match &self.former {
            Some(former) if former.has_tasks() && !self.upstream.has_tasks() => former,
            _ => &self.upstream,
        }
    }

    /// The labels' own list decides whether there is a guard, so one whose networks can't be parsed admits nobody.
    pub(crate) fn allows(&self, address: IpAddr) -> bool {
        self.options.allowed.is_empty()
            || self.allowed.iter().any(|network| network.contains(&address))
    }
}

/// The entry of a host, or else that of its wildcard.
pub(crate) fn by_host<'a, T>(map: &'a HashMap<String, T>, host: &str) -> Option<&'a T> {
    map.get(host).or_else(|| map.get(&wildcard(host)?))
}

/// A wildcard stands for one label, as in certificates.
fn wildcard(host: &str) -> Option<String> {
    Some(format!("*.{}", host.split_once('.')?.1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(routes: &[(&str, &str)], options: Option<RouteOptions>) -> Table {
        let routes = routes.iter().map(|(host, prefix)| proxy::Route {
            host: (*host).to_owned(),
            prefix: (*prefix).to_owned(),
            options: options.clone(),
            ..proxy::Route::default()
        });
        let routing = Routing { routes: routes.collect(), ..Routing::default() };
        Table::default().successor(routing, &Upstreams::default())
    }

    #[test]
    fn the_longest_prefix_wins_and_the_wildcard_gets_what_is_left() {
        let routes = [
            ("a.test", "/x"),
            ("a.test", "/x/y"),
            ("b.test", ""),
            ("*.test", ""),
            ("*.test", "/z"),
        ];
        let table = table(&routes, None);
        for (host, path, expected) in [
            ("a.test", "/x/y/1", Some("a.test/x/y")),
            ("a.test", "/x/yy", Some("a.test/x")),
            ("a.test", "/z", Some("*.test/z")),
            ("a.test", "/", Some("*.test")),
            ("b.test", "/z", Some("b.test")),
            ("c.test", "/x", Some("*.test")),
            ("www.c.test", "/", None),
            ("test", "/", None),
        ] {
            let found = table.route(host, path).ok().map(|(route, _)| route.name());
            assert_eq!(found.as_deref(), expected, "{host}{path}");
        }
    }

    #[test]
    fn a_guard_with_unreadable_networks_admits_nobody() {
        for (allowed, expected) in [
            (&[][..], true),
            (&["192.0.2.0/24"], true),
            (&["198.51.100.0/24"], false),
            (&["nonsense"], false),
        ] {
            let allowed = allowed.iter().map(|network: &&str| (*network).to_owned()).collect();
            let options = RouteOptions { allowed, ..RouteOptions::default() };
            let table = table(&[("a.test", "")], Some(options));
            assert_eq!(table.routes_of("a.test")[0].allows([192, 0, 2, 1].into()), expected);
        }
    }
}
