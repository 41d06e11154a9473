//! `docker volume create`, `inspect`, `ls` and `rm` for volumes of any driver.
//!
//! A plugin may have volumes that this engine has never seen, such as those of other nodes. So a name without a driver
//! that is unknown here is looked for in all plugins.

use std::collections::BTreeMap;
use std::time::Duration;

use bollard_stubs::models::{Volume, VolumeScopeEnum};
use futures::future::join_all;
use serde_json::{Map, Value};
use swarm_base::error::{Error, Result};
use swarm_docker_values::filter::Filters;

use super::driver::{Driver, Reported};
use super::records::Record;
use crate::plugin::{Failure, Kind};
use crate::volume::store::{ANONYMOUS_LABEL, DRIVER, no_such_volume};
use crate::volume::{CreateVolume, Volumes, list};

/// How long a question to all plugins waits for one of them. Who asks may not need that plugin at all.
const SURVEY_MAX: Duration = Duration::from_secs(5);

impl Volumes {
    /// Creates a volume. If it exists already, returns it unchanged.
    #[swarm_base::boxed]
    pub async fn create(&self, mut request: CreateVolume) -> Result<Volume> {
        if request.name.is_empty() && is_plugin(&request.driver) {
            request.name = hex::encode(rand::random::<[u8; 32]>());
            request.labels.insert(ANONYMOUS_LABEL.to_owned(), String::new());
        }
        match self.create_in_plugin(&request).await? {
            Some(volume) => Ok(volume),
            None => self.local.create(request),
        }
    }

    /// Describes a volume; the second value is the status that its plugin reports.
    #[swarm_base::boxed]
    pub async fn inspect(&self, name: &str) -> Result<(Volume, Map<String, Value>)> {
        if let Ok(volume) = self.local.inspect(name) {
            return Ok((volume, Map::new()));
        }
        let (record, mut reported) = match self.of_plugins.get(name) {
            None => self.search_plugins(name).await.ok_or_else(|| no_such_volume(name))?,
            Some(record) => {
                let driver = self.driver(&record.driver).await.map_err(failed("get", name))?;
                (record, driver.get(name).await.map_err(failed("get", name))?)
            }
        };
        let status = std::mem::take(&mut reported.status);
        Ok((describe(record, reported), status))
    }

    /// Lists volumes by name. For a plugin that does not answer, it lists those that the engine knows.
    #[swarm_base::boxed]
    pub async fn list(&self, filters: &Filters) -> Result<Vec<Volume>> {
        let lists = self.survey(|driver| async move {
            let (list, is_global) = tokio::join!(driver.list(), driver.is_global());
            let plugin = driver.0.name();
            let list =
                list.inspect_err(|error| tracing::warn!(plugin, %error, "no list of volumes"));
            Some((plugin.to_owned(), (list.ok()?, is_global)))
        });
        let lists: BTreeMap<String, (Vec<Reported>, bool)> = lists.await.into_iter().collect();
        let mut volumes = BTreeMap::new();
        for record in self.of_plugins.all() {
            if !lists.contains_key(&record.driver) {
                volumes.insert(record.name.clone(), describe(record, Reported::default()));
            }
        }
        for (driver, (list, is_global)) in lists {
            for reported in list {
                let name = reported.name.clone();
                let driver = driver.clone();
                let record = match self.of_plugins.get(&name) {
                    Some(record) if record.driver != driver => continue,
                    Some(record) => record,
                    None => Record { name: name.clone(), driver, is_global, ..Record::default() },
                };
                volumes.entry(name).or_insert_with(|| describe(record, reported));
            }
        }
        volumes.extend(self.local.all().into_iter().map(|v| (v.name.clone(), v)));
        list::select(volumes.into_values().collect(), filters, &self.users_of_each())
    }

    /// Removes a volume that no container refers to. With `force`, a missing volume is not an error, and the engine
    /// forgets a volume that its plugin can't remove.
    #[swarm_base::boxed]
    pub async fn remove(&self, name: &str, force: bool) -> Result<()> {
        let store = &self.of_plugins;
        let record = match store.get(name) {
            None if self.local.inspect(name).is_err() => {
                self.search_plugins(name).await.map(|(record, _)| record)
            }
            record => record,
        };
        let Some(Record { driver, .. }) = record else {
            return self.local.remove(name, force, &|name| self.users.of(name));
        };
        let _turn = store.turn(name).await;
        let users = self.users.of(name);
        if !users.is_empty() {
            let users = users.join(", ");
            return Err(Error::conflict(format!("remove {name}: volume is in use - [{users}]")));
        }
        let removed = async { Result::Ok(self.driver(&driver).await?.remove(name).await?) };
        match removed.await {
            Ok(()) => {}
            Err(error) if force => tracing::warn!(volume = name, %error, "forgetting the volume"),
            Err(error) => return Err(failed("remove", name)(error)),
        }
        store.remove(name)?;
        self.local.publish("destroy", name, &[("driver", driver)]);
        Ok(())
    }

    /// Makes sure that a plugin has the volume, if it is a plugin's. Returns `None` for a local volume.
    pub(super) async fn create_in_plugin(&self, request: &CreateVolume) -> Result<Option<Volume>> {
        let CreateVolume { name, driver: wanted, .. } = request;
        let store = &self.of_plugins;
        let is_local = || self.local.inspect(name).is_ok();
        if name.is_empty() || !is_plugin(wanted) && is_local() {
            return Ok(None);
        }
        let _turn = store.turn(name).await;
        let known = store.get(name);
        let owner = known.as_ref().map(|record| record.driver.as_str());
        let owner = owner.or_else(|| is_local().then_some(DRIVER));
        if let Some(owner) = owner
            && !wanted.is_empty()
            && self.plugins.full_name(wanted) != owner
        {
            return Err(Error::conflict(format!(
                "create {name}: driver '{owner}' already has volume '{name}': volume name must be unique"
            )));
        }
        let plugin = match &known {
            Some(record) => record.driver.clone(),
            None if is_plugin(wanted) => wanted.clone(),
            None if wanted == DRIVER => return Ok(None),
            None => match self.search_plugins(name).await {
                Some((record, _)) => record.driver,
                None => return Ok(None),
            },
        };
        let driver = self.driver(&plugin).await.map_err(failed("create", name))?;
        let options = known.as_ref().map_or(&request.options, |record| &record.options);
        let reported = provide(&driver, name, options).await.map_err(failed("create", name))?;
        if let Some(record) = known {
            return Ok(Some(describe(record, reported)));
        }
        let record = Record {
            name: name.clone(),
            driver: driver.0.name().to_owned(),
            is_global: driver.is_global().await,
            options: request.options.clone(),
            labels: request.labels.clone(),
        };
        store.insert(record.clone())?;
        self.local.publish("create", name, &[("driver", record.driver.clone())]);
        Ok(Some(describe(record, reported)))
    }

    async fn driver(&self, name: &str) -> Result<Driver> {
        self.plugins.find(name, Kind::Volume).await.map(Driver).map_err(lookup_failed(name))
    }

    /// The first plugin that has a volume of this name.
    async fn search_plugins(&self, name: &str) -> Option<(Record, Reported)> {
        let found = self.survey(|driver| async move {
            let reported = driver.get(name).await.ok()?;
            let name = name.to_owned();
            let is_global = driver.is_global().await;
            let driver = driver.0.name().to_owned();
            Some((Record { name, driver, is_global, ..Record::default() }, reported))
        });
        found.await.into_iter().next()
    }

    /// Asks all volume plugins at once; returns the answers that come in time.
    async fn survey<T, F: Future<Output = Option<T>>>(&self, ask: impl Fn(Driver) -> F) -> Vec<T> {
        let (plugins, _) = self.plugins.drivers().await;
        let ask = &ask;
        let questions = plugins.into_iter().map(|plugin| async move {
            let answer = async { ask(self.driver(&plugin).await.ok()?).await };
            tokio::time::timeout(SURVEY_MAX, answer).await.unwrap_or_else(|_| {
                tracing::warn!(plugin, "skipping a volume plugin that does not answer");
                None
            })
        });
        join_all(questions).await.into_iter().flatten().collect()
    }
}

/// Whether a driver's name is that of a plugin.
pub(super) fn is_plugin(driver: &str) -> bool {
    !driver.is_empty() && driver != DRIVER
}

/// Creates the volume unless the plugin has it.
async fn provide(
    driver: &Driver,
    name: &str,
    options: &std::collections::HashMap<String, String>,
) -> std::result::Result<Reported, Failure> {
    match driver.get(name).await {
        Err(Failure::Refused(_)) => {
            driver.create(name, options).await?;
            Ok(driver.get(name).await.unwrap_or_default())
        }
        found => found,
    }
}

pub(super) fn describe(record: Record, reported: Reported) -> Volume {
    let scope = if record.is_global { VolumeScopeEnum::GLOBAL } else { VolumeScopeEnum::LOCAL };
    Volume {
        name: record.name,
        driver: record.driver,
        mountpoint: reported.mountpoint,
        created_at: Some(
            reported.created_at.unwrap_or_else(|| swarm_docker_values::timestamp::ZERO.to_owned()),
        ),
        labels: record.labels,
        options: record.options,
        scope: Some(scope),
        ..Volume::default()
    }
}

pub(super) fn lookup_failed(plugin: &str) -> impl FnOnce(Error) -> Error {
    move |error| {
        Error::new(error.class(), format!("error looking up volume plugin {plugin}: {error}"))
    }
}

fn failed<E: Into<Error>>(verb: &str, name: &str) -> impl FnOnce(E) -> Error {
    move |error| {
        let error: Error = error.into();
        Error::new(error.class(), format!("{verb} {name}: {error}"))
    }
}
