//! The result of the translation, and its form as a stack file.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::Serialize;
use serde_json::{Value, json};
use swarm_proto::releases::{DataGroup, DataPlacement};
use swarm_task_rules::labels::features::after::AFTER;
use swarm_task_rules::labels::features::group::GROUP;

use crate::project::{self, FileReference, Named, Network, Volume};
use crate::yaml;

#[derive(Default)]
pub(crate) struct Stack {
    pub(crate) name: String,
    pub(crate) services: Vec<Service>,
    pub(crate) networks: Named<Network>,
    pub(crate) volumes: Named<Volume>,
    /// The requests that create the missing cluster volumes, by their names.
    pub(crate) new_cluster_volumes: Named<Value>,
    pub(crate) files: Vec<StoredFile>,
    /// The image name of each service that is built.
    pub(crate) builds: Named<String>,
    /// The services with data, also those that are not selected.
    pub(crate) data_groups: Vec<DataGroup>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Service {
    /// The name in the file.
    pub(crate) key: String,
    /// The name in the swarm.
    pub(crate) name: String,
    /// Only the keys that a stack has count here.
    pub(crate) definition: project::Service,
    pub(crate) privileges: Privileges,
    pub(crate) lookup: Lookup,
    /// The keys of the services that must serve before this one is deployed.
    pub(crate) after: Vec<String>,
    /// The services in `after` whose tasks need only have started.
    pub(crate) after_start: Vec<String>,
    /// The other services in `after` that keep running or are jobs. A printed file names them in a label, since no release
    /// keeps the order for it.
    pub(crate) lasting_after: Vec<String>,
    /// What it needs of its node that the swarm can't move, each as the end of a sentence about that node.
    pub(crate) ties: Vec<String>,
    /// The sources of binds that Compose would create.
    pub(crate) directories: Vec<PathBuf>,
    /// The keys of the secrets that have its site's certificate and passwords.
    pub(crate) site_secrets: BTreeSet<String>,
}

/// A service's `security_opt` in the API's form.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Privileges {
    pub(crate) no_new_privileges: Option<bool>,
    pub(crate) app_armor: Option<Confinement>,
    pub(crate) seccomp: Option<Confinement>,
    #[serde(rename = "SELinuxContext")]
    pub(crate) selinux: Option<SelinuxContext>,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Confinement {
    pub(crate) mode: &'static str,
    /// In Base64.
    pub(crate) profile: Option<String>,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct SelinuxContext {
    pub(crate) disable: Option<bool>,
    pub(crate) user: Option<String>,
    pub(crate) role: Option<String>,
    pub(crate) r#type: Option<String>,
    pub(crate) level: Option<String>,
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
    pub(crate) definition: project::StoredFile,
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

    pub(crate) fn of(self, service: &project::Service) -> &[FileReference] {
        match self {
            Self::Secrets => &service.secrets,
            Self::Configs => &service.configs,
        }
    }
}

impl Stack {
    /// The services that are pinned, each with its node.
    pub(crate) fn pinned<'a>(
        &'a self,
        placements: &'a [DataPlacement],
    ) -> impl Iterator<Item = (&'a Service, &'a DataPlacement)> {
        let placed =
            self.services.iter().filter_map(|service| Some((service, service.among(placements)?)));
        placed.filter(|(_, placement)| placement.is_pinned)
    }

    /// The pins if there is no swarm to ask. The user must replace the node's name.
    pub(crate) fn placeholder_pins(&self) -> Vec<DataPlacement> {
        let users =
            self.data_groups.iter().filter(|group| group.needs_pin).flat_map(|group| &group.users);
        let pins = users.map(|user| DataPlacement {
            service: user.service.clone(),
            node_id: "MANAGER".to_owned(),
            node_name: "MANAGER".to_owned(),
            is_pinned: true,
        });
        pins.collect()
    }

    /// The stack file, for those who deploy it with `docker stack deploy`. Only a constraint leads those to the data.
    pub(crate) fn printed(&self, placements: &[DataPlacement]) -> String {
        let mut file = json!({"networks": self.networks, "volumes": self.volumes});
        for service in &self.services {
            let mut definition = service.definition.clone();
            if let Some(placement) = service.among(placements) {
                add_node(&mut definition.deploy.placement.constraints, placement);
            }
            if !service.lasting_after.is_empty() {
                let label = definition.deploy.labels.entry(AFTER.to_owned());
                label.or_insert_with(|| service.lasting_after.join(","));
            }
            file["services"][&service.key] = json!(definition);
        }
        for stored in &self.files {
            file[stored.section.key()][&stored.key] = json!(stored.definition);
        }
        remove_unset(&mut file);
        yaml::document(&file)
    }
}

impl Service {
    fn among<'a>(&self, placements: &'a [DataPlacement]) -> Option<&'a DataPlacement> {
        placements.iter().find(|placement| placement.service == self.name)
    }
}

/// Adds the constraint for a pin. It goes before the group's constraint, where the leader puts it too.
fn add_node(constraints: &mut Vec<String>, placement: &DataPlacement) {
    let of_group = format!("service.labels.{GROUP}==");
    let place = constraints.iter().position(|constraint| constraint.starts_with(&of_group));
    constraints
        .insert(place.unwrap_or(constraints.len()), format!("node.id=={}", placement.node_id));
}

/// Removes the keys without a value, and empty lists. An empty object stays, since it may differ from none.
fn remove_unset(value: &mut Value) {
    match value {
        Value::Object(entries) => {
            entries.retain(|_, value| {
                !value.is_null() && !value.as_array().is_some_and(Vec::is_empty)
            });
            entries.values_mut().for_each(remove_unset);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_unset),
        _ => {}
    }
}
