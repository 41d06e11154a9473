//! Makes the steps of the node's volumes: one at a time for each volume, and those of different volumes at once.

use std::collections::BTreeSet;
use std::path::PathBuf;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarm_proto::v1::VolumeAssignment;
use tokio::time::Instant;
use tracing::{info, warn};

use super::Step;
use super::client::Client;
use super::volumes::SharedVolumes;
use crate::convert::{driver_name, secret_texts};
use crate::error::Error;
use crate::retries::Retries;

/// Runs until the future is dropped.
pub(super) async fn run(shared: &SharedVolumes) {
    let mut changes = shared.state.subscribe();
    let mut retries = Retries::new();
    let mut busy = BTreeSet::new();
    let mut attempts = FuturesUnordered::new();
    loop {
        let now = Instant::now();
        changes.mark_unchanged();
        shared.state.send_if_modified(|state| {
            let count = state.volumes.len();
            state.volumes.retain(|id, volume| !volume.is_idle() || busy.contains(id));
            retries.retain(|(id, name): &(String, &'static str)| {
                let next = state.volumes.get(id).and_then(|volume| volume.next());
                next.is_some_and(|step| step.name() == *name)
            });
            for (id, volume) in &mut state.volumes {
                if let Some(step) = volume.next()
                    && retries.is_due(&(id.to_string(), step.name()), now)
                    && busy.insert(id.clone())
                {
                    volume.begin();
                    attempts.push(attempt(shared, id.to_string(), step));
                }
            }
            state.volumes.len() != count
        });
        tokio::select! {
            () = retries.wait(now) => {}
            _ = changes.changed() => {}
            Some((id, step, result)) = attempts.next() => {
                busy.remove(&id);
                if result.is_err() {
                    retries.failed((id.clone(), step.name()), Instant::now());
                }
                shared.state.send_modify(|state| {
                    let volume = state.volumes.entry(id.clone().into()).or_default();
                    match (&step, &result) {
                        (_, Err(error)) if volume.error.as_ref() == Some(error) => {}
                        (_, Err(error)) => {
                            let error = error.to_string();
                            warn!(volume.id = id, ?error, "failed to {} a cluster volume", step.name());
                        }
                        (Step::Save(_), Ok(_)) => {}
                        (_, Ok(_)) => info!(volume.id = id, "{}ed a cluster volume", step.name()),
                    }
                    volume.finish(step, result);
                });
            }
        }
    }
}

impl Step {
    fn name(&self) -> &'static str {
        match self {
            Self::Save(_) => "record",
            Self::Mount(_) => "mount",
            Self::Unmount(_) => "unmount",
        }
    }
}

async fn attempt(
    shared: &SharedVolumes,
    id: String,
    step: Step,
) -> (String, Step, Result<Option<PathBuf>, Error>) {
    let result = perform(shared, &step).await;
    (id, step, result)
}

async fn perform(shared: &SharedVolumes, step: &Step) -> Result<Option<PathBuf>, Error> {
    match step {
        Step::Save(record) => {
            let records = shared.records.clone();
            let copy = record.clone();
            let saved = tokio::task::spawn_blocking(move || records.save(&copy)).await;
            match saved.map_err(|error| Error::of_file(&shared.records.0, &error.into()))? {
                Err(error) if !record.is_leaving => Err(error),
                // A full disk must not keep a volume here. The earlier record still says that it may be mounted.
                _ => Ok(None),
            }
        }
        Step::Mount(volume) => {
            let source = shared.state.borrow().secrets.clone();
            let secrets = secret_texts(&volume.secrets, |id| source.as_ref()?.data(id))?;
            connect(shared, volume).await?.mount(volume, secrets).await.map(Some)
        }
        Step::Unmount(volume) => {
            connect(shared, volume).await?.unmount(volume).await?;
            shared.records.remove(&volume.id).map(|()| None)
        }
    }
}

async fn connect(shared: &SharedVolumes, volume: &VolumeAssignment) -> Result<Client, Error> {
    let location = shared.plugins.find(driver_name(volume.driver.as_ref()))?;
    Client::connect(location, &shared.directory).await
}
