//! The result of the translation, and its form as a stack file.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::{Value, json};
use swarm_task_rules::labels::features::after::AFTER;

use crate::project::{Keys, Named};
use crate::yaml;

#[derive(Default)]
pub(crate) struct Stack {
    pub(crate) name: String,
    pub(crate) services: Vec<Service>,
    pub(crate) networks: Keys,
    pub(crate) volumes: Keys,
    pub(crate) files: Vec<StoredFile>,
    /// The image name of each service that is built.
    pub(crate) builds: Named<String>,
    /// The sources of binds that Compose would create on the node that answers.
    pub(crate) directories: BTreeSet<PathBuf>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Service {
    /// The name in the file.
    pub(crate) key: String,
    /// The name in the swarm.
    pub(crate) name: String,
    pub(crate) definition: Value,
    pub(crate) lookup: Lookup,
    /// The keys of the services that must serve before this one is deployed.
    pub(crate) after: Vec<String>,
    /// Those of them that keep running or are jobs. The printed file has no release to keep the order, so a label does.
    pub(crate) lasting_after: Vec<String>,
    /// A constraint that leads the first tasks to existing data, and is removed once they run.
    pub(crate) first_constraint: Option<String>,
    /// The key of the secret that has its site's certificate.
    pub(crate) certificate: Option<String>,
}

/// When a registry is asked what an image's name stands for.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) enum Lookup {
    Always,
    #[default]
    Changed,
    Never,
}

/// A secret or a config.
pub(crate) struct StoredFile {
    pub(crate) section: Section,
    pub(crate) key: String,
    pub(crate) definition: Value,
    pub(crate) content: Option<Vec<u8>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Section {
    Secrets,
    Configs,
}

impl Section {
    pub(crate) fn key(self) -> &'static str {
        match self {
            Self::Secrets => "secrets",
            Self::Configs => "configs",
        }
    }
}

impl Stack {
    /// The stack file, for those who deploy it with `docker stack deploy`.
    pub(crate) fn printed(&self) -> String {
        let mut file = json!({"networks": self.networks, "volumes": self.volumes});
        for service in &self.services {
            let mut definition = service.definition.clone();
            if let Some(constraint) = &service.first_constraint {
                push(&mut definition["deploy"]["placement"]["constraints"], json!(constraint));
            }
            if !service.lasting_after.is_empty() && definition["deploy"]["labels"][AFTER].is_null()
            {
                definition["deploy"]["labels"][AFTER] = service.lasting_after.join(",").into();
            }
            file["services"][&service.key] = definition;
        }
        for stored in &self.files {
            file[stored.section.key()][&stored.key] = stored.definition.clone();
        }
        yaml::document(&file)
    }
}

/// Adds an item to a list that may not exist yet, unless the list has the item.
pub(crate) fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) if items.contains(&item) => {}
        Value::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}
