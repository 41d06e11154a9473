//! Each client's config, which some of its services use and which gets new data.

use swarm_orchestrator::versions;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Annotations, Config, ConfigReference, ConfigSpec, ServiceSpec};
use swarm_store::{Error, Transaction};

/// The label with the name of the config that a service uses.
pub(super) const CONFIG_LABEL: &str = "config";

pub(super) fn name(client: usize) -> String {
    format!("c{client}")
}

/// Creates the config or gives it new data, like the Control service.
pub(super) fn put(
    transaction: &mut Transaction<'_>,
    id: String,
    annotations: Annotations,
) -> Result<(), Error> {
    let old = transaction.by_name::<Config>(&annotations.name).map(|old| Config::clone(old));
    let spec =
        ConfigSpec { annotations: Some(annotations), data: id.clone().into(), templating: None };
    let new = Config { id, spec: Some(spec), ..Config::default() };
    match old {
        Some(old) => versions::replace(transaction, old, &new).map(drop),
        None => transaction.create(new),
    }
}

/// Lets a service refer to the config in its label, if that exists. The CLI looks up the ID in the same way.
pub(super) fn refer(transaction: &Transaction<'_>, spec: &mut ServiceSpec) {
    let name = spec.annotations.as_ref().and_then(|it| it.labels.get(CONFIG_LABEL));
    if let Some(name) = name
        && let Some(config) = transaction.by_name::<Config>(name)
        && let Some(Runtime::Container(container)) =
            spec.task.as_mut().and_then(|it| it.runtime.as_mut())
    {
        let config_id = config.id.clone();
        let config_name = name.clone();
        container.configs = vec![ConfigReference { config_id, config_name, target: None }];
    }
}
