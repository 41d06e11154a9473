//! What configs and secrets have in common.

use swarm_proto::v1::privileges::credential_spec::Source;
use swarm_proto::v1::{Annotations, Config, ContainerSpec, Secret};
use swarm_store::{Stored, Write};

/// A config or a secret.
pub trait Versioned: Stored {
    /// Its name and labels.
    fn annotations(&self) -> Option<&Annotations>;

    /// Marks it as an old version where SwarmKit has a field for that, and returns its name and labels.
    fn hide(&mut self) -> &mut Annotations;

    /// Undoes [`Versioned::hide`], and returns its name and labels.
    fn reveal(&mut self) -> &mut Annotations;

    /// The IDs and names of the objects of this kind that a container refers to.
    fn references(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)>;

    /// Changes a container's references from one ID to another.
    fn redirect(container: &mut ContainerSpec, old: &str, new: &str);

    /// The write that stores it.
    fn update(self) -> Write;

    /// The write that deletes the object with this ID.
    fn delete(id: String) -> Write;
}

impl Versioned for Secret {
    fn annotations(&self) -> Option<&Annotations> {
        self.spec.as_ref()?.annotations.as_ref()
    }

    fn hide(&mut self) -> &mut Annotations {
        self.internal = true;
        self.spec.get_or_insert_default().annotations.get_or_insert_default()
    }

    fn reveal(&mut self) -> &mut Annotations {
        self.internal = false;
        self.spec.get_or_insert_default().annotations.get_or_insert_default()
    }

    fn references(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)> {
        container.secrets.iter().map(|it| (it.secret_id.as_str(), it.secret_name.as_str()))
    }

    fn redirect(container: &mut ContainerSpec, old: &str, new: &str) {
        let ids = container.secrets.iter_mut().map(|it| &mut it.secret_id);
        ids.filter(|id| *id == old).for_each(|id| new.clone_into(id));
    }

    fn update(self) -> Write {
        Write::UpdateSecret(Box::new(self))
    }

    fn delete(id: String) -> Write {
        Write::DeleteSecret(id)
    }
}

impl Versioned for Config {
    fn annotations(&self) -> Option<&Annotations> {
        self.spec.as_ref()?.annotations.as_ref()
    }

    fn hide(&mut self) -> &mut Annotations {
        self.spec.get_or_insert_default().annotations.get_or_insert_default()
    }

    fn reveal(&mut self) -> &mut Annotations {
        self.hide()
    }

    fn references(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)> {
        container.configs.iter().map(|it| (it.config_id.as_str(), it.config_name.as_str()))
    }

    fn redirect(container: &mut ContainerSpec, old: &str, new: &str) {
        let privileges = container.privileges.as_mut();
        let credentials = privileges.and_then(|it| it.credential_spec.as_mut()?.source.as_mut());
        let credentials = match credentials {
            Some(Source::Config(id)) => Some(id),
            _ => None,
        };
        let ids = container.configs.iter_mut().map(|it| &mut it.config_id).chain(credentials);
        ids.filter(|id| *id == old).for_each(|id| new.clone_into(id));
    }

    fn update(self) -> Write {
        Write::UpdateConfig(Box::new(self))
    }

    fn delete(id: String) -> Write {
        Write::DeleteConfig(id)
    }
}
