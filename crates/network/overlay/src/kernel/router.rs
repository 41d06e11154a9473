//! A network's router: reads its entries, and changes them by difference.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use swarm_network::netlink::{MAIN_TABLE, Neighbour, NeighbourTable, Netlink, Route, link_name};
use swarm_network::netns;
use swarm_network::nft::elements::{Element, Elements, SetName};

use super::flows::Flows;
use super::router_setup::set_up;
use super::tunnel::Tunnel;
use crate::Result;
use crate::definition::{self, Definition};
use crate::plan::entry::{Difference, Entries, Key, PlanEntry, Value};
use crate::plan::ruleset::{self, LINK_PREFIX};
use crate::plan::{Holders, LostBackends, Members, Plan, Primaries, TUNNEL};
use crate::view::Part;

/// A router that is set up. Dropping it leaves the kernel as it is.
#[derive(Debug)]
pub(crate) struct Router {
    pub(crate) netns: PathBuf,
    /// Tells the namespace from an earlier one at the same path.
    pub(crate) inode: u64,
    pub(crate) definition: Definition,
    pub(crate) tunnel: Tunnel,
    /// These connections stay in the router's namespace, whichever thread uses them.
    netlink: Netlink,
    elements: Elements,
    /// The indexes of the tunnel and of the links to containers.
    links: HashMap<String, u32>,
    /// What the kernel has.
    entries: BTreeMap<Part, Vec<PlanEntry>>,
    holders: Holders,
    members: Members,
    primaries: Primaries,
}

impl Router {
    /// Creates the router or takes it over. [`Router::synchronize`] must come before other changes.
    pub(crate) fn open(netns: PathBuf, definition: Definition, tunnel: Tunnel) -> Result<Self> {
        set_up(&netns, &definition, &tunnel)?;
        let (netlink, elements) = netns::run_in(&netns, || (Netlink::open(), Elements::open()))?;
        let netlink = netlink?;
        let elements = elements?;
        let (links, entries, holders, members, primaries) = Default::default();
        let inode = netns.metadata().map_or(0, |metadata| metadata.ino());
        Ok(Self {
            netns,
            inode,
            definition,
            tunnel,
            netlink,
            elements,
            links,
            entries,
            holders,
            members,
            primaries,
        })
    }

    /// Removes whatever exists of a router.
    pub(crate) fn remove(path: &Path) -> Result<()> {
        // The kernel destroys a namespace later. Until then, its tunnel would keep a new one from the same identifier.
        let _ = netns::run_in(path, || {
            let links = Netlink::open()?.links()?;
            let mut tunnels =
                links.iter().filter_map(link_name).filter(|name| name.starts_with(TUNNEL));
            tunnels.try_for_each(swarm_network::netlink::delete_link_promptly)
        });
        Ok(netns::remove(path)?)
    }

    /// Makes the kernel match the plan, whatever it has.
    pub(crate) fn synchronize(&mut self, plan: &Plan<'_>) -> Result<()> {
        self.links = self.read_links()?;
        let used: BTreeSet<&str> =
            plan.locals.values().map(|local| local.attachment.host_interface.as_str()).collect();
        for name in self
            .links
            .keys()
            .filter(|name| !name.starts_with(TUNNEL) && !used.contains(name.as_str()))
        {
            self.netlink.delete_link(name)?;
        }
        for index in used.iter().filter_map(|name| self.links.get(*name)) {
            self.netlink.link_up(*index)?;
        }
        let found = self.read()?;
        self.entries.clear();
        let mut parts = plan.parts();
        self.members = Members::default();
        self.members.follow(plan, &mut parts);
        let (_, planned) = self.replan(plan, &parts);
        self.write(&found, &planned)?;
        let former = self.primaries.follow_all(plan);
        self.flows().reset_at_once(&former);
        self.holders = Holders::default();
        self.holders.follow(plan, &parts);
        let lost = LostBackends::between(&found, &planned, &self.definition);
        let held = self.holders.addresses().collect();
        self.flows().take_over(&lost, &held)
    }

    /// Changes the entries of some parts, and adds the parts of services that change with them. After an error, only
    /// [`Router::synchronize`] helps.
    pub(crate) fn update(&mut self, plan: &Plan<'_>, parts: &mut BTreeSet<Part>) -> Result<()> {
        self.members.follow(plan, parts);
        let (old, new) = self.replan(plan, parts);
        self.write(&old, &new)?;
        let former = self.primaries.follow(plan, parts);
        self.flows().reset_at_once(&former);
        let lost = LostBackends::between(&old, &new, &self.definition);
        let gone = self.holders.follow(plan, parts);
        self.flows().follow(&lost, &gone)
    }

    /// The index of the tunnel on a path, if it exists.
    pub(crate) fn tunnel_index(&self, path: definition::Path) -> Option<u32> {
        self.links.get(self.definition.device(path)?).copied()
    }

    /// Starts to use a new link to a container.
    pub(crate) fn start_link(&mut self, name: &str) -> Result<()> {
        self.links.insert(name.to_owned(), self.netlink.start_link(name)?);
        Ok(())
    }

    /// Stops using a link to a container.
    pub(crate) fn forget_link(&mut self, name: &str) {
        self.links.remove(name);
    }

    /// The entries that the kernel has.
    pub(crate) fn read(&mut self) -> Result<Entries> {
        let links = self.read_links()?;
        let names: HashMap<u32, &String> = links.iter().map(|(name, at)| (*at, name)).collect();
        let name = |index| names.get(&index).map(|name| (*name).clone());
        let mut entries = Entries::new();
        for Neighbour { link, address, mac } in self.netlink.neighbours(NeighbourTable::Fdb)? {
            entries.extend(
                name(link).map(|link| (Key::TunnelEnd(link, mac), Value::Address(address))),
            );
        }
        for Neighbour { link, address, mac } in self.netlink.neighbours(NeighbourTable::Ip)? {
            entries.extend(name(link).map(|link| (Key::Neighbour(link, address), Value::Mac(mac))));
        }
        for (route, mtu) in self.netlink.static_routes_with_mtu()? {
            let Route { destination, link, gateway, table } = route;
            let hop = name(link).filter(|_| table == MAIN_TABLE).map(|link| match mtu {
                Some(mtu) => Value::NarrowHop(link, gateway, mtu),
                None => Value::Hop(link, gateway),
            });
            entries.extend(hop.map(|hop| (Key::Route(destination.addr()), hop)));
        }
        for set in ruleset::sets(&self.definition) {
            self.elements.list(set.name(), |Element { key, key_end, value }| {
                entries
                    .insert(Key::Element(set, [key, key_end].concat()), Value::Bytes(value.into()));
            })?;
        }
        Ok(entries)
    }

    fn read_links(&mut self) -> Result<HashMap<String, u32>> {
        let links = self.netlink.links()?;
        let named = links.iter().filter_map(|link| Some((link_name(link)?, link.header.index)));
        let ours =
            named.filter(|(name, _)| name.starts_with(TUNNEL) || name.starts_with(LINK_PREFIX));
        Ok(ours.map(|(name, index)| (name.to_owned(), index)).collect())
    }

    /// Plans some parts again. Returns the old and the new entries that differ.
    fn replan(&mut self, plan: &Plan<'_>, parts: &BTreeSet<Part>) -> (Entries, Entries) {
        let mut old = Vec::new();
        let mut new = Vec::new();
        for part in parts {
            let before = self.entries.remove(part).unwrap_or_default();
            let entries = plan.entries(part);
            old.extend(changed(&before, &entries).cloned());
            new.extend(changed(&entries, &before).cloned());
            if !entries.is_empty() {
                self.entries.insert(part.clone(), entries);
            }
        }
        (Entries::from_iter(old), Entries::from_iter(new))
    }

    /// The order of the steps lets no packet meet a backend without a route.
    fn write(&mut self, old: &Entries, new: &Entries) -> Result<()> {
        let Difference { removed, added } = Difference::between(old, new);
        for (key, value) in &added {
            self.write_one(key, value, true)?;
        }
        self.elements.change(&elements(&removed), &elements(&added))?;
        for (key, value) in removed.iter().rev().filter(|(key, _)| !new.contains_key(key)) {
            self.write_one(key, value, false)?;
        }
        Ok(())
    }

    /// Adds, replaces or removes an entry that is not an element.
    fn write_one(&mut self, key: &Key, value: &Value, is_wanted: bool) -> Result<()> {
        let name = match (key, value) {
            (Key::TunnelEnd(name, _) | Key::Neighbour(name, _), _)
            | (_, Value::Hop(name, _) | Value::NarrowHop(name, ..)) => name,
            _ => return Ok(()),
        };
        // A container may delete its link, and its entries go with it.
        let Some(&link) = self.links.get(name) else { return Ok(()) };
        let (table, neighbour) = match (key, value) {
            (&Key::TunnelEnd(_, mac), &Value::Address(address)) => {
                (NeighbourTable::Fdb, Neighbour { link, address, mac })
            }
            (&Key::Neighbour(_, address), &Value::Mac(mac)) => {
                (NeighbourTable::Ip, Neighbour { link, address, mac })
            }
            (&Key::Route(address), &Value::Hop(_, gateway) | &Value::NarrowHop(_, gateway, _)) => {
                let route = Route { destination: address.into(), link, gateway, table: MAIN_TABLE };
                return Ok(match *value {
                    _ if !is_wanted => self.netlink.delete_route(&route),
                    Value::NarrowHop(.., mtu) => self.netlink.set_narrow_route(&route, mtu),
                    _ => self.netlink.set_route(&route),
                }?);
            }
            _ => return Ok(()),
        };
        let write = if is_wanted { Netlink::set_neighbour } else { Netlink::delete_neighbour };
        Ok(write(&mut self.netlink, table, &neighbour)?)
    }

    fn flows(&mut self) -> Flows<'_> {
        Flows { netns: &self.netns, definition: &self.definition, elements: &mut self.elements }
    }
}

/// The entries that the other list does not have at the same position. A new backend of a large service usually leaves
/// most of the service's entries in place.
fn changed<'a>(
    entries: &'a [PlanEntry],
    other: &'a [PlanEntry],
) -> impl Iterator<Item = &'a PlanEntry> {
    let entries = entries.iter().enumerate();
    entries.filter(|(index, entry)| other.get(*index) != Some(entry)).map(|(_, entry)| entry)
}

/// The elements among some entries.
pub(super) fn elements<'a>(entries: &[(&'a Key, &'a Value)]) -> Vec<(SetName, Element<'a>)> {
    let element = |entry: &(&'a Key, &'a Value)| {
        let (Key::Element(set, key), Value::Bytes(value)) = *entry else { return None };
        let (key, key_end) = set.split_key(key);
        Some((set.name(), Element { key, key_end, value }))
    };
    entries.iter().filter_map(element).collect()
}
