//! The result of the translation, and its form as a stack file.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde_json::{Value, json};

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
    pub(crate) fn printed(&self) -> String {
        self.file(&Vec::from_iter(&self.services), &[])
    }

    /// The stack file for some services. `paths` says where the content of each of `files` can be read.
    pub(crate) fn file(&self, services: &[&Service], paths: &[Option<String>]) -> String {
        let mut file = json!({"networks": self.networks, "volumes": self.volumes});
        for service in services {
            let mut definition = service.definition.clone();
            if let Some(constraint) = &service.first_constraint {
                push(&mut definition["deploy"]["placement"]["constraints"], json!(constraint));
            }
            file["services"][&service.key] = definition;
        }
        for (index, stored) in self.files.iter().enumerate() {
            let section = stored.section.key();
            // New data would update the services of later stages too early.
            let mut uses =
                services.iter().flat_map(|it| it.definition[section].as_array()).flatten();
            let is_certificate = stored.section == Section::Secrets
                && services.iter().any(|it| it.certificate.as_ref() == Some(&stored.key));
            if is_certificate || uses.any(|it| it["source"] == stored.key) {
                file[section][&stored.key] = stored.definition.clone();
                if let Some(Some(path)) = paths.get(index) {
                    file[section][&stored.key]["file"] = json!(path);
                }
            }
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
