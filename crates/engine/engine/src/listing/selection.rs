//! Selects the containers that a list shows, by the API's filters.
//!
//! Mirrors moby's `daemon/list.go`: the values of one key are alternatives (except for `label`), and all keys must
//! match.

use std::fmt::Display;
use std::ops::RangeInclusive;

use bollard_stubs::models::{MountPoint, PortSummary};
use swarm_base::error::{Error, Result};
use swarm_docker_values::expressions::Expressions;
use swarm_docker_values::filter::Filters;
use swarm_docker_values::{filter, filter_keys as filters};

use super::Listing;
use crate::container::network::ports::ports;
use crate::container::record::created;
use crate::container::{Record, Status};

const STATUSES: [&str; 7] =
    ["created", "running", "paused", "restarting", "removing", "exited", "dead"];
const HEALTH: [&str; 4] = ["none", "starting", "healthy", "unhealthy"];

/// Which containers to list.
#[derive(Debug, Clone, Default)]
pub struct ListOptions {
    /// Include containers that do not run.
    pub all: bool,
    /// At most this many, newest first.
    pub limit: Option<usize>,
    /// Include the size of each container's own layer.
    pub size: bool,
    /// Include each container's annotations.
    pub annotations: bool,
    /// The API's filters.
    pub filters: Filters,
}

/// The filters of a list, parsed once.
pub(super) struct Selection<'a> {
    filters: &'a Filters,
    shows_stopped: bool,
    names: Expressions<'a>,
    /// Full IDs.
    ids: Option<Vec<String>>,
    /// IDs of images.
    ancestors: Option<Vec<String>>,
    /// Names of networks.
    networks: Vec<String>,
    before: Option<u64>,
    since: Option<u64>,
    exited: Vec<i32>,
    is_task: Option<bool>,
    ports: Vec<PortFilter>,
}

impl<'a> Selection<'a> {
    /// Parses the filters, and looks up the other containers and images that they refer to.
    pub(super) fn new(options: &'a ListOptions, listing: &Listing) -> Result<Self> {
        let filters = &options.filters;
        filter::check_keys(filters, &filters::CONTAINERS)?;
        check_values(filters, "status", &STATUSES)?;
        check_values(filters, "health", &HEALTH)?;
        let values = |key: &str| filter::values(filters, key);
        let exited = values("exited").iter().map(|code| {
            code.parse()
                .map_err(|_| invalid_filter("exited", code, "an exit code is a whole number"))
        });
        let ports = ["expose", "publish"].into_iter().flat_map(|key| {
            values(key).iter().map(move |text| PortFilter::parse(text, key == "publish"))
        });
        let limited = options.limit.is_some_and(|limit| limit > 0);
        Ok(Self {
            filters,
            shows_stopped: options.all || limited || !values("status").is_empty(),
            names: Expressions::new(values("name")),
            ids: listing.ids(values("id")),
            ancestors: listing.ancestors(values("ancestor")),
            networks: listing.network_names(values("network")),
            before: listing.creation_times(values("before"))?.into_iter().min(),
            since: listing.creation_times(values("since"))?.into_iter().max(),
            exited: exited.collect::<Result<_>>()?,
            is_task: filter::boolean(filters, "is-task")?,
            ports: ports.collect::<Result<_>>()?,
        })
    }

    pub(super) fn matches(&self, record: &Record) -> bool {
        let values = |key: &str| filter::values(self.filters, key);
        let any = |key: &str, test: &dyn Fn(&str) -> bool| {
            values(key).is_empty() || values(key).iter().any(|value| test(value))
        };
        let running = matches!(record.state.status, Status::Running | Status::Restarting);
        let listed = |ids: &Option<Vec<String>>, id: &str| {
            ids.as_ref().is_none_or(|ids| ids.iter().any(|listed| listed == id))
        };
        let labels = record.config.labels.as_ref();
        let has_label = |wanted: &str| labels.is_some_and(|l| filter::has_label(l, wanted));
        (running || self.shows_stopped)
            && self.before.is_none_or(|before| created(record) < before)
            && self.since.is_none_or(|since| created(record) > since)
            && (self.names.admit(&record.name) || self.names.admit(&format!("/{}", record.name)))
            && listed(&self.ids, record.id.as_str())
            && listed(&self.ancestors, &record.image_id)
            && any("status", &|status| record.state_name() == status)
            && (self.exited.is_empty()
                || !running
                    && record.state.started_at > 0
                    && self.exited.contains(&record.state.exit_code))
            && any("health", &|health| {
                health == record.health_status().map_or("none", |status| status.as_str())
            })
            && (self.networks.is_empty()
                || self.networks.iter().any(|name| record.networks.contains_key(name)))
            && self.is_task.is_none_or(|wanted| record.is_task() == wanted)
            && any("volume", &|volume| {
                record.mounts.iter().any(|mount| matches_volume(mount, volume))
            })
            && (self.ports.is_empty()
                || ports(record).iter().any(|port| self.ports.iter().any(|p| p.matches(port))))
            && values("label").iter().all(|label| has_label(label))
    }
}

impl Listing {
    /// The full IDs of the containers that these prefixes match. A prefix of several IDs matches none of them, as
    /// everywhere.
    fn ids(&self, prefixes: &[String]) -> Option<Vec<String>> {
        if prefixes.is_empty() {
            return None;
        }
        let all: Vec<String> = self.containers.all().iter().map(|c| c.id.to_string()).collect();
        let id = |prefix: &String| sole_match(&all, prefix).cloned();
        Some(prefixes.iter().filter_map(id).collect())
    }

    /// The IDs of the images that these names refer to, and of their descendants. Unknown names match nothing.
    fn ancestors(&self, names: &[String]) -> Option<Vec<String>> {
        (!names.is_empty())
            .then(|| self.images.with_descendants(names).iter().map(ToString::to_string).collect())
    }

    /// The given names, and the names of the networks whose IDs begin with one of them.
    fn network_names(&self, wanted: &[String]) -> Vec<String> {
        let networks = [self.networks.local.all(), self.networks.overlay_networks()].concat();
        let found = networks
            .iter()
            .filter(|n| wanted.iter().any(|prefix| n.definition.id.starts_with(prefix)));
        found.map(|network| &network.definition.name).chain(wanted).cloned().collect()
    }

    fn creation_times(&self, containers: &[String]) -> Result<Vec<u64>> {
        containers.iter().map(|name| Ok(self.containers.get(name)?.created)).collect()
    }
}

fn sole_match<'a>(all: &'a [String], prefix: &str) -> Option<&'a String> {
    let mut found = all.iter().filter(|id| !prefix.is_empty() && id.starts_with(prefix));
    found.next().filter(|_| found.next().is_none())
}

/// Whether a mount has this volume name (or, without a name, this source) or this destination.
fn matches_volume(mount: &MountPoint, wanted: &str) -> bool {
    let name = mount.name.as_deref().filter(|name| !name.is_empty());
    name.or(mount.source.as_deref()) == Some(wanted) || mount.destination.as_deref() == Some(wanted)
}

fn check_values(filters: &Filters, key: &str, allowed: &[&str]) -> Result<()> {
    match filter::values(filters, key).iter().find(|value| !allowed.contains(&value.as_str())) {
        Some(value) => Err(invalid_filter(
            key,
            value,
            format_args!("it must be one of {}", allowed.join(", ")),
        )),
        None => Ok(()),
    }
}

fn invalid_filter(key: &str, value: &str, why: impl Display) -> Error {
    Error::invalid(format!("invalid filter '{key}={value}': {why}"))
}

/// Ports that a container exposes (`expose`) or publishes on the host (`publish`).
#[derive(Debug)]
struct PortFilter {
    published: bool,
    ports: RangeInclusive<u16>,
    protocol: String,
}

impl PortFilter {
    /// Parses `80`, `80/udp` or `8000-8010/tcp`.
    fn parse(text: &str, published: bool) -> Result<Self> {
        let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
        match (first.parse(), last.parse()) {
            (Ok(first), Ok(last)) if first <= last => {
                Ok(Self { published, ports: first..=last, protocol: protocol.to_lowercase() })
            }
            _ => {
                let key = if published { "publish" } else { "expose" };
                Err(invalid_filter(
                    key,
                    text,
                    "it must be a port or a range, such as 80 or 8000-8010/udp",
                ))
            }
        }
    }

    fn matches(&self, port: &PortSummary) -> bool {
        let number = if self.published { port.public_port.unwrap_or(0) } else { port.private_port };
        self.ports.contains(&number)
            && port.typ.is_some_and(|protocol| protocol.to_string() == self.protocol)
    }
}

#[cfg(test)]
mod tests {
    use bollard_stubs::models::PortSummaryTypeEnum;

    use super::*;

    #[test]
    fn only_a_unique_prefix_matches_an_id() {
        let all = ["ab1", "ab2", "c"].map(str::to_owned);
        for (prefix, expect) in [("ab1", Some("ab1")), ("ab", None), ("c", Some("c")), ("", None)] {
            assert_eq!(sole_match(&all, prefix).map(String::as_str), expect, "{prefix}");
        }
    }

    #[test]
    fn filters_exposed_and_published_ports() {
        let port = PortSummary {
            ip: None,
            private_port: 80,
            public_port: Some(8080),
            typ: Some(PortSummaryTypeEnum::TCP),
        };
        for (text, published, expect) in [
            ("80", false, true),
            ("80", true, false),
            ("8080/TCP", true, true),
            ("8080/udp", true, false),
            ("8000-8090", true, true),
            ("81-90", false, false),
        ] {
            let filter = PortFilter::parse(text, published).expect(text);
            assert_eq!(filter.matches(&port), expect, "{text}");
        }
        for text in ["", "a", "1:2", "90-80", "1-", "65536"] {
            let error = PortFilter::parse(text, true).expect_err(text).to_string();
            assert!(error.starts_with(&format!("invalid filter 'publish={text}': ")), "{error}");
        }
    }

    #[test]
    fn matches_a_mount_by_volume_source_or_destination() {
        let mount = |name: &str| MountPoint {
            name: Some(name.to_owned()),
            source: Some("/host".to_owned()),
            destination: Some("/data".to_owned()),
            ..MountPoint::default()
        };
        for (name, wanted, expect) in [
            ("db", "db", true),
            ("db", "/host", false),
            ("", "/host", true),
            ("", "", false),
            ("db", "/data", true),
            ("db", "d", false),
        ] {
            assert_eq!(matches_volume(&mount(name), wanted), expect, "{name:?} {wanted:?}");
        }
    }
}
