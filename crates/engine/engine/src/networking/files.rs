//! The three files that are mounted into every container: /etc/hosts, /etc/hostname, /etc/resolv.conf.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::path::Path;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_network::Attachment;
use swarm_network::hosts::Hosts;
use swarm_network::resolv::{self, Reach};

use super::host_dns::HostDns;
use super::{Networking, ipv6};
use crate::config::EngineConfig;
use crate::container::network::sandbox::Sandbox;
use crate::container::{Container, Record};
use crate::network::{GATEWAY_BRIDGE, HOST};

/// Their names, in the container's directory and in `/etc`.
pub(crate) const NAMES: [&str; 3] = ["resolv.conf", "hostname", "hosts"];
/// A container can write to its `/etc/hosts`. A larger file is not updated.
const HOSTS_BYTES_MAX: u64 = 1 << 20;

impl Networking {
    /// Writes the files into the directory of a container that starts.
    pub(super) fn write_files(&self, container: &Container, record: &Record) -> Result<()> {
        let hosts = self.with_hosts(record, |hosts| match fs::read_to_string("/etc/hosts") {
            Ok(text) if record.network_mode() == HOST && hosts.extra.is_empty() => Ok(text),
            _ => hosts.text().map_err(|e| Error::invalid(e.to_string()).with_source(e)),
        })?;
        let hostname = format!("{}\n", record.config.hostname.as_deref().unwrap_or_default());
        let resolv_conf = self.resolv_conf(record, &self.host_dns());
        for (name, text) in NAMES.into_iter().zip([resolv_conf, hostname, hosts]) {
            let path = container.directory.join(name);
            overwrite(&path, &text).map_err(io_error(path.display()))?;
        }
        Ok(())
    }

    /// Updates the files of a running container after its networks or its links have changed.
    pub(super) fn update_files(&self, container: &Container, before: &Sandbox) {
        let record = container.record();
        let update = || {
            if record.sandbox.has_resolver != before.has_resolver {
                overwrite(
                    &container.directory.join("resolv.conf"),
                    &self.resolv_conf(&record, &self.host_dns()),
                )?;
            }
            let path = container.directory.join("hosts");
            let present = io::read_to_string(File::open(&path)?.take(HOSTS_BYTES_MAX))?;
            if present.len() as u64 == HOSTS_BYTES_MAX {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            overwrite(
                &path,
                &self.with_hosts(&record, |hosts| hosts.update(&present, &addresses(before))),
            )
        };
        if let Err(error) = update() {
            tracing::warn!(container.id = %container.id, %error, "updating the container's files in /etc failed");
        }
    }

    /// Completes a container's first connection to a user-defined network, if a killed daemon left the files behind.
    pub(super) fn repair_files(&self, container: &Container, record: &Record) {
        let config = &self.machine.config;
        let outdated =
            resolv::text(&self.host_dns().upstream, &overrides(record, config), reach(record));
        if has_resolv_conf(container, &outdated) {
            self.update_files(container, &Sandbox::default());
        }
    }

    /// Makes the file of a running container follow a change of its record or of the host's settings, unless the container
    /// has edited it.
    pub(super) fn renew_resolv_conf(
        &self,
        container: &Container,
        record: &Record,
        (old_record, old): (&Record, &HostDns),
    ) -> Result<()> {
        if !has_resolv_conf(container, &self.resolv_conf(old_record, old)) {
            return Ok(());
        }
        let path = container.directory.join("resolv.conf");
        overwrite(&path, &self.resolv_conf(record, &self.host_dns()))
            .map_err(io_error(path.display()))
    }

    fn with_hosts<T>(&self, record: &Record, work: impl FnOnce(Hosts<'_>) -> T) -> T {
        let mut host_gateways = self.host_gateways();
        if host_gateways.is_empty() {
            let own = record.sandbox.attachments.values().map(|it| IpAddr::V4(it.gateway));
            host_gateways.extend(own.filter(|address| !address.is_unspecified()).take(1));
        }
        work(Hosts {
            addresses: &addresses(&record.sandbox),
            hostname: &full_name(record),
            extra: record.host.extra_hosts.as_deref().unwrap_or_default(),
            links: &self.link_hosts(record),
            host_gateways: &host_gateways,
            is_without_ipv6: ipv6::is_off(record),
        })
    }

    /// What `host-gateway` in `--add-host` stands for, IPv4 first.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        let mut addresses = self.machine.config.host_gateways.clone();
        if let Some(bridge) = self.networks.default_bridge().filter(|_| addresses.is_empty()) {
            addresses.push(bridge.gateway().into());
            addresses.extend(bridge.config().ipv6.map(|own| IpAddr::V6(own.addr())));
        }
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses
    }

    fn resolv_conf(&self, record: &Record, host: &HostDns) -> String {
        let config = &self.machine.config;
        let overrides = overrides(record, config);
        if record.sandbox.has_resolver {
            resolv::embedded_text(&host.own, &overrides, swarm_dns::ADDRESS)
        } else if record.network_mode() == HOST {
            resolv::text(&host.own, &overrides, Reach::Host)
        } else {
            resolv::text(&host.upstream, &overrides, reach(record))
        }
    }
}

fn reach(record: &Record) -> Reach {
    if record.sandbox.has_ipv6_route { Reach::Ipv6 } else { Reach::Ipv4 }
}

/// Whether the container's `resolv.conf` has exactly this text.
fn has_resolv_conf(container: &Container, text: &str) -> bool {
    let file = File::open(container.directory.join("resolv.conf"));
    let present = file.and_then(|file| io::read_to_string(file.take(text.len() as u64 + 1)));
    present.is_ok_and(|present| present == text)
}

/// The host name, followed by the domain if the container has one.
fn full_name(record: &Record) -> String {
    let hostname = record.config.hostname.as_deref().unwrap_or_default();
    match record.config.domainname.as_deref().unwrap_or_default() {
        "" => hostname.to_owned(),
        domain => format!("{hostname}.{domain}"),
    }
}

/// Gives a container the files of the one whose network namespace it shares.
pub(super) fn share(container: &Container, owner: &Container) -> Result<()> {
    NAMES.iter().try_for_each(|name| {
        let path = container.directory.join(name);
        let _ = fs::remove_file(&path);
        fs::hard_link(owner.directory.join(name), &path).map_err(io_error(path.display()))
    })
}

/// The DNS settings of the container, or else those of the daemon.
pub(super) fn overrides<'a>(record: &'a Record, engine: &'a EngineConfig) -> resolv::Overrides<'a> {
    let own = record.host.dns.as_deref().unwrap_or_default();
    resolv::Overrides {
        servers: if own.is_empty() { &engine.dns } else { own },
        search: record
            .host
            .dns_search
            .as_ref()
            .filter(|own| !own.is_empty())
            .unwrap_or(&engine.dns_search),
        options: record
            .host
            .dns_options
            .as_ref()
            .filter(|own| !own.is_empty())
            .unwrap_or(&engine.dns_options),
    }
}

/// In the order of the interfaces. Other containers can't use an address on the gateway bridge or on the ingress network.
fn addresses(sandbox: &Sandbox) -> Vec<IpAddr> {
    let all = || {
        sandbox
            .attachments
            .iter()
            .filter(|(name, _)| sandbox.leases.is_empty() || *name != GATEWAY_BRIDGE)
    };
    let is_named = |name| sandbox.ingress.as_ref() != Some(name) || all().count() == 1;
    let mut attachments: Vec<_> =
        all().filter(|(name, _)| is_named(*name)).map(|(_, own)| own).collect();
    attachments.sort_by_key(|attachment| &attachment.interface);
    attachments.into_iter().flat_map(Attachment::addresses).collect()
}

/// A mounted file can't be replaced. This never leaves it empty, and reuses its space on a full disk.
fn overwrite(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all(text.as_bytes())?;
    file.set_len(text.len() as u64)
}
