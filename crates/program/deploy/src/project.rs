//! The model of a project: what `docker compose config --format json` prints, as types.
//!
//! A stack file is a Compose file with fewer keys, so the same types also hold the result of the translation.
//! `Deserialize` reads Compose's output, and `Serialize` writes the stack file for `--print`, without the keys that only
//! Compose has. A key without a field lands in [`Project::unread`], so that none is lost unnoticed.

mod deploy;
mod networking;
mod reader;
mod service;
mod storage;
mod values;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::names;
pub(crate) use deploy::*;
pub(crate) use networking::*;
pub(crate) use reader::{InvalidValue, KeyPath};
pub(crate) use service::*;
pub(crate) use storage::*;
pub(crate) use values::*;

pub(crate) type Keys = Map<String, Value>;
pub(crate) type Named<T> = BTreeMap<String, T>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Project {
    pub(crate) name: String,
    pub(crate) services: Named<Service>,
    pub(crate) networks: Named<Network>,
    pub(crate) volumes: Named<Volume>,
    pub(crate) secrets: Named<StoredFile>,
    pub(crate) configs: Named<StoredFile>,
    /// The labels `swarm.*` of other tools. A name that ends with `*` stands for all that begin like it.
    #[serde(rename = "x-swarm-allow-labels")]
    pub(crate) allowed_labels: Vec<String>,
    /// The keys, at any depth, for which the model has no field.
    #[serde(skip)]
    pub(crate) unread: Vec<KeyPath>,
}

impl Project {
    pub(crate) fn read(resolved: &Value) -> Result<Self, InvalidValue> {
        let (mut project, unread) = reader::read::<Self>(resolved)?;
        for service in project.services.values_mut() {
            service.lift_labels();
            service.split_network_mode();
        }
        // This includes external networks, since another project may have made them under the same name.
        for network in project.networks.values_mut() {
            network.name = names::accepted(&network.name);
        }
        Ok(Self { unread, ..project })
    }

    /// The name of one of the project's objects in the swarm.
    pub(crate) fn scoped(&self, key: &str) -> String {
        format!("{}_{key}", self.name)
    }

    pub(crate) fn service_name(&self, key: &str) -> String {
        names::accepted(&self.scoped(key))
    }

    /// Whether another service shares a namespace of the service with this key.
    pub(crate) fn lends_namespaces(&self, key: &str) -> bool {
        self.services.values().flat_map(Service::partners).any(|partner| partner == key)
    }

    /// Whether one of the project's services has this name in the swarm.
    pub(crate) fn has_service_named(&self, name: &str) -> bool {
        self.services.keys().any(|key| self.service_name(key) == name)
    }

    /// The paths that any service names in this label, as seen from the project's directory.
    pub(crate) fn paths_in_label(&self, label: &str) -> Vec<String> {
        let lists = self.services.values().filter_map(|service| service.deploy.labels.get(label));
        let paths = lists.flat_map(|list| list.split(',')).map(str::trim);
        paths.filter(|path| !path.is_empty()).map(normalized_path).collect()
    }
}

/// Turns `./a//b/` into `a/b`, and `./` into `.`.
fn normalized_path(path: &str) -> String {
    let names = Vec::from_iter(path.split('/').filter(|name| !["", "."].contains(name)));
    if names.is_empty() { ".".to_owned() } else { names.join("/") }
}

/// A string without its quotes, or any other value as JSON.
pub(crate) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
