//! `--link` on the default bridge: lines in `/etc/hosts`, and environment variables. On user-defined networks, a link is
//! an alias in DNS instead. A link ends when the linked container is removed.

use std::collections::HashMap;
use std::net::IpAddr;

use swarm_base::error::{Error, Result};

use super::{Networking, link_env};
use crate::container::network::settings::split_link;
use crate::container::{Container, ContainerId, Record};
use crate::network::{BRIDGE, is_predefined};

impl Networking {
    /// `docker rm --link /PARENT/ALIAS`.
    pub fn remove_link(&self, name: &str) -> Result<()> {
        let Some((parent, alias)) = name.trim_start_matches('/').split_once('/') else {
            self.containers.get(name)?;
            return Err(Error::conflict(
                "Conflict, cannot remove the default link name of the container",
            ));
        };
        let parent = self
            .containers
            .get(parent)
            .ok()
            .filter(|c| c.read(|record| record.links.contains_key(alias)));
        let parent =
            parent.ok_or_else(|| Error::not_found(format!("No such container: {name}")))?;
        parent.update(true, |record| drop(record.links.remove(alias))).map(drop)
    }

    /// Looks up the linked containers of a new record.
    pub(super) fn plan_links(&self, record: &mut Record) -> Result<()> {
        let links = record.host.links.take().filter(|_| is_predefined(record.network_mode()));
        for link in links.unwrap_or_default() {
            let (name, alias) = split_link(&link);
            if alias.is_empty()
                || alias.contains(|c: char| c.is_whitespace() || c.is_control() || "=:".contains(c))
            {
                return Err(Error::invalid(format!("bad format for links: {link:?}")));
            }
            if self.networks.default_bridge().is_some_and(|bridge| !bridge.config().icc) {
                return Err(Error::unsupported("a link on the default bridge with --icc=false"));
            }
            let missing =
                |error| Error::invalid(format!("could not get container for {name}: {error}"));
            let linked = self.containers.get(name).map_err(missing)?.record();
            let owner =
                linked.network_container().map(|owner| self.containers.resolve(owner)).transpose();
            record.links.insert(alias.to_owned(), owner.map_err(missing)?.unwrap_or(linked.id));
        }
        Ok(())
    }

    /// Gives a starting container the variables of its links.
    pub(super) fn apply_links(&self, record: &mut Record) -> Result<()> {
        for (alias, linked) in self.linked(record) {
            let parent = &record.name;
            let name = &linked.name;
            let Some(attachment) = linked.sandbox.attachments.get(BRIDGE) else {
                return Err(Error::system(if linked.is_running() {
                    format!("Cannot link to /{name}, as it does not belong to the default network")
                } else {
                    format!("Cannot link to a non running container: /{name} AS /{parent}/{alias}")
                }));
            };
            record.sandbox.link_env.extend(link_env::variables(
                parent,
                &alias,
                attachment.ipv4,
                &linked.config,
            ));
        }
        record.config.env.get_or_insert_default().splice(..0, record.sandbox.link_env.clone());
        Ok(())
    }

    /// The address and the names of each linked container that runs.
    pub(crate) fn link_hosts(&self, record: &Record) -> Vec<(IpAddr, String)> {
        let line = |(alias, linked): (String, Record)| {
            let address = linked.sandbox.attachments.get(BRIDGE)?.ipv4.into();
            let name =
                if linked.name == alias { String::new() } else { format!(" {}", linked.name) };
            Some((address, format!("{alias} {}{name}", linked.config.hostname.unwrap_or_default())))
        };
        self.linked(record).into_iter().filter_map(line).collect()
    }

    /// Writes the new address of a container into `/etc/hosts` of those that link to it.
    pub(crate) fn update_linking(&self, linked: &Container) {
        for parent in self.containers.all() {
            let links = |record: &Record| {
                record.is_running() && record.links.values().any(|id| *id == linked.id)
            };
            if let Some(sandbox) =
                parent.read(|record| links(record).then(|| record.sandbox.clone()))
            {
                self.update_files(&parent, &sandbox);
            }
        }
    }

    /// `HostConfig.Links` of `docker inspect`.
    pub(crate) fn shown_links(&self, record: &Record) -> Option<Vec<String>> {
        let links = self.linked(record);
        let shown = links
            .iter()
            .map(|(alias, linked)| format!("/{}:/{}/{alias}", linked.name, record.name));
        (!links.is_empty()).then(|| shown.collect())
    }

    /// The additional names `/PARENT/ALIAS` of linked containers.
    pub(crate) fn link_names(&self) -> HashMap<ContainerId, Vec<String>> {
        let mut names: HashMap<_, Vec<_>> = HashMap::new();
        for parent in self.containers.all() {
            parent.read(|record| {
                for (alias, id) in &record.links {
                    names.entry(id.clone()).or_default().push(format!("/{}/{alias}", record.name));
                }
            });
        }
        names
    }

    fn linked(&self, record: &Record) -> Vec<(String, Record)> {
        let links = record.links.iter();
        links
            .filter_map(|(alias, id)| {
                Some((alias.clone(), self.containers.get(id.as_str()).ok()?.record()))
            })
            .collect()
    }
}
