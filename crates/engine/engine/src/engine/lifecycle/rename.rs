//! `docker rename`.

use swarm_base::error::{Error, Result};
use swarm_blocking::to_completion;

use crate::container::settings::names;
use crate::engine::Engine;

impl Engine {
    /// Renames a container.
    pub async fn rename(&self, reference: &str, name: &str) -> Result<()> {
        let engine = self.clone();
        let reference = reference.to_owned();
        let name = name.to_owned();
        to_completion(async move { engine.run_rename(&reference, &name).await }).await
    }

    async fn run_rename(&self, reference: &str, name: &str) -> Result<()> {
        if name.is_empty() {
            return Err(Error::invalid("Neither old nor new names may be empty"));
        }

        let container = self.container(reference)?;
        let refused = |error: Error| {
            let message = format!("Error when allocating new name: {error}");
            Error::new(error.class(), message).with_source(error)
        };
        let path = format!("/{}", name.trim_start_matches('/'));
        let name = names::validate(&path).map_err(refused)?.to_owned();

        let _operation = container.begin_operation().await?;
        let old = container.read(|record| record.name.clone());
        if old == name {
            let message = "Renaming a container with the same name as its current name";
            return Err(Error::invalid(message));
        }

        // Both names are reserved while the record is saved, so the old name is still ours if saving fails.
        self.inner.containers.reserve_name(&name, &container.id).map_err(refused)?;
        let saved = container.update(true, |record| record.name.clone_from(&name));
        let released = if saved.is_ok() { &old } else { &name };
        self.inner.containers.release_name(released);

        if let Err(error) = self.inner.networking.publish_names(&saved?).await {
            tracing::warn!(container.id = %container.id, %error, "the new name does not resolve yet");
        }
        self.inner.networking.announce_leases();
        container.publish(&self.inner.events, "rename", &[("oldName", format!("/{old}"))]);
        Ok(())
    }
}
