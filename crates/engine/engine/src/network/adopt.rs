//! Stores the networks of another engine while no daemon runs. The next daemon creates their bridges.

use std::fs;
use std::path::{Path, PathBuf};

use bollard_stubs::models::NetworkCreateRequest;
use ipnet::IpNet;
use swarm_base::error::{Error, Result};
use swarm_files::record_file;

use super::create::define;
use super::definition::{Definition, VERSION};
use super::gateway_bridge::GATEWAY_INTERFACE;
use super::store::save;

/// The networks in a data root, and those that are to be added.
pub struct StoredNetworks {
    directory: PathBuf,
    definitions: Vec<Definition>,
    /// The subnets of bridges that have existed, which includes the default bridge.
    subnets: Vec<IpNet>,
}

impl StoredNetworks {
    /// Reads the networks of a data root, and skips files that are damaged.
    pub fn read(data_root: &Path) -> Self {
        let files = |directory: &Path| {
            let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|e| e.path());
            paths.filter(|path| path.extension().is_some_and(|ending| ending == "json"))
        };
        let states = data_root.join("network");
        let directory = data_root.join("network/definitions");
        let definitions =
            files(&directory).filter_map(|path| record_file::read(&path, VERSION).ok());
        Self {
            definitions: definitions.collect(),
            subnets: files(&states).filter_map(subnet).collect(),
            directory,
        }
    }

    /// Removes the networks whose IDs are outdated, and those that a swarm creates on demand.
    pub fn remove(data_root: &Path, is_outdated: impl Fn(&str) -> bool) -> Result<()> {
        let Self { directory, definitions, .. } = Self::read(data_root);
        let is_gone = |it: &&Definition| {
            is_outdated(&it.id) || it.of_swarm || it.name == super::GATEWAY_BRIDGE
        };
        for definition in definitions.iter().filter(is_gone) {
            let state = data_root.join(format!("network/bridge-{}.json", definition.interface()));
            for path in [state, directory.join(format!("{}.json", definition.id))] {
                swarm_base::file::remove(&path).map_err(swarm_base::error::io(path.display()))?;
            }
        }
        Ok(())
    }

    /// The IDs of the networks.
    pub fn ids(&self) -> impl Iterator<Item = &str> {
        self.definitions.iter().map(|definition| definition.id.as_str())
    }

    /// Disregards a subnet that a bridge is about to give up.
    pub fn release(&mut self, data_root: &Path, interface: &str) {
        let released = subnet(data_root.join(format!("network/bridge-{interface}.json")));
        self.subnets.retain(|subnet| Some(*subnet) != released);
    }

    /// Checks a network. Returns what stores it, or nothing if it is stored already.
    pub fn plan(
        &mut self,
        id: &str,
        created: String,
        request: NetworkCreateRequest,
        config_from: &str,
    ) -> Result<Option<impl FnOnce() -> Result<()> + use<>>> {
        if self.definitions.iter().any(|known| known.id == id) {
            return Ok(None);
        }
        // The request has a copy of the configuration, so the network works even if its source stays behind.
        let source = self.definitions.iter().find(|it| it.config_only && it.name == config_from);
        let config_from = source.map(|source| source.name.clone());
        let mut definition = Definition { created, config_from, ..define(id, request)? };
        if definition.name == super::GATEWAY_BRIDGE {
            definition
                .options
                .insert(super::options::NAME.to_owned(), GATEWAY_INTERFACE.to_owned());
        }
        if self.definitions.iter().any(|known| known.name == definition.name) {
            return Err(Error::conflict("another network has this name here"));
        }
        let bridges = self.definitions.iter().filter(|known| known.driver == definition.driver);
        let known = bridges.flat_map(|known| &known.subnets).map(|subnet| subnet.prefix);
        let mut taken = known.chain(self.subnets.iter().copied());
        if definition.driver == super::BRIDGE
            && let Some(taken) = taken.find(|t| definition.subnets.iter().any(|s| s.overlaps(*t)))
        {
            return Err(Error::conflict(format!("its subnet overlaps with {taken} here")));
        }
        self.definitions.push(definition.clone());
        let directory = self.directory.clone();
        Ok(Some(move || save(&directory, &definition)))
    }
}

/// The subnet in a bridge's state file.
fn subnet(path: PathBuf) -> Option<IpNet> {
    let state: serde_json::Value = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
    state["subnet"].as_str()?.parse().ok()
}
