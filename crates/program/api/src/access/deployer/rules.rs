//! Judges a deployer's specifications. Pure.
//!
//! A stack owns the names that begin with its own and `_`, except objects that have the label of another stack. A
//! deployer may change or enter only what the deployer could have created, since an admin may have given a service more.

use std::collections::HashSet;

use bollard_stubs::models::NetworkCreateRequest;
use swarm_access::Grant;
use swarm_docker_values::reference::Reference;
use swarm_proto::network::OVERLAY;
use swarm_proto::v1;

use super::fields;
use super::operation::Stored;
use crate::convert::task::task_json;
use crate::wire;

pub(super) const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The features of the labels `swarm.*` that give a task no more than it has anyway.
const FEATURES: [&str; 12] = [
    "after",
    "cron",
    "drain",
    "hold",
    "ready",
    "rebalance",
    "restart",
    "return",
    "scale",
    "status",
    "stop-delay",
    "volumes",
];
/// The other drivers connect from the node's own network, read its files, or write to its journal.
const LOG_DRIVERS: [&str; 3] = ["json-file", "local", "none"];
const ROTATION_OPTIONS: [&str; 3] = ["max-size", "max-file", "compress"];
/// The other limits can give real-time priority, or lock memory.
const ULIMITS: [&str; 2] = ["nofile", "nproc"];
/// The templates in the name of a volume or a host whose values have no `_`, and that a deployer can't choose.
const HARMLESS_TEMPLATES: [&str; 3] = ["{{.Task.Slot}}", "{{.Task.ID}}", "{{.Node.ID}}"];

/// Why a deployer may not do something. Clients see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denial {
    #[error("access denied: a deployer may not do this")]
    Route,
    #[error(
        "access denied: a deployer must give the {0} a name, which begins with that of a stack and _"
    )]
    Unnamed(&'static str),
    #[error(
        "access denied: {0} {1} is not in the user's stacks; a stack shop would own the names that begin with shop_"
    )]
    Foreign(&'static str, String),
    #[error("access denied: a deployer may not set {0}")]
    Field(String),
    #[error("access denied: a deployer may not use {0} {1:?}")]
    Value(&'static str, String),
    #[error(
        "access denied: {0} {1} is not granted to the user; an admin can run \"swarm user update\" with the flags in \"swarm user ls\" and a further --{0}"
    )]
    NotGranted(&'static str, String),
    #[error("access denied: {0} {1} is another service's")]
    Taken(&'static str, String),
    #[error(
        "{0}; service {1} has that, or had it before its last update, and so only an admin may change it, enter it, or change what it uses"
    )]
    OfAdmin(Box<Denial>, String),
    #[error("access denied: a service outside the user's stacks uses {0} {1}")]
    Shared(&'static str, String),
    #[error(
        "access denied: image {0} is not in the user's stacks; a stack shop would own the names that begin with shop_ or shop/"
    )]
    ImageName(String),
}

/// A network of the swarm.
#[derive(Debug, Clone)]
pub(super) struct Network {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) is_own: bool,
    /// An overlay network other than the ingress network.
    pub(super) is_overlay: bool,
}

/// A grant, with what the swarm has.
#[derive(Debug, Clone, Default)]
pub(super) struct Rules {
    pub(super) grant: Grant,
    /// The services of all stacks.
    pub(super) services: Vec<wire::Service>,
    pub(super) networks: Vec<Network>,
    /// The names of the secrets and configs of the grant's stacks.
    pub(super) secrets: HashSet<String>,
    pub(super) configs: HashSet<String>,
}

/// Whether an object with this name and this value of [`STACK_LABEL`] belongs to the grant's stacks.
pub(super) fn owns(grant: &Grant, name: &str, label: Option<&str>) -> bool {
    grant.stack_of(name).is_some_and(|stack| label.is_none_or(|label| label == stack))
}

pub(super) fn owns_labelled(grant: &Grant, name: &str, labels: &wire::Map) -> bool {
    owns(grant, name, labels.get(STACK_LABEL).map(String::as_str))
}

/// Whether a repository, in its short form, belongs to the grant's stacks.
pub(super) fn owns_repository(grant: &Grant, repository: &str) -> bool {
    let first = repository.split(['_', '/']).next().filter(|first| *first != repository);
    grant.stacks().iter().any(|stack| Some(stack.as_str()) == first)
}

/// Whether the images of two specifications are of the same registry.
pub(super) fn have_one_registry(one: &wire::ServiceSpec, other: &wire::ServiceSpec) -> bool {
    let registry = |spec: &wire::ServiceSpec| {
        let image = &spec.task_template.container_spec.as_ref()?.image;
        Reference::parse(image).ok().map(|reference| reference.domain().to_owned())
    };
    registry(one) == registry(other)
}

pub(super) fn check_file(grant: &Grant, spec: &wire::SecretSpec) -> Result<(), Denial> {
    fields::check(spec, &fields::FILE)?;
    check_identity(grant, "secret or config", &spec.name, &spec.labels)?;
    let templating = spec.templating.as_ref().map_or("", |driver| &driver.name);
    among("the template driver", templating, &["", "golang"])
}

pub(super) fn check_network(grant: &Grant, network: &NetworkCreateRequest) -> Result<(), Denial> {
    fields::check(network, &fields::NETWORK)?;
    check_identity(grant, "network", &network.name, &network.labels.clone().unwrap_or_default())?;
    let ipam_driver = network.ipam.as_ref().and_then(|ipam| ipam.driver.as_deref());
    among("the network driver", network.driver.as_deref().unwrap_or("bridge"), &[OVERLAY])?;
    among("the IPAM driver", ipam_driver.unwrap_or_default(), &["", "default"])?;
    among("the scope", network.scope.as_deref().unwrap_or_default(), &["", "swarm"])
}

impl Rules {
    pub(super) fn service(&self, id: &str) -> Option<&wire::Service> {
        self.services.iter().find(|service| service.id == id)
    }

    /// Judges a specification that the deployer sends, except for its image. Puts IDs in the place of its networks' names.
    pub(super) fn check_new(&self, spec: &mut wire::ServiceSpec) -> Result<(), Denial> {
        self.check_powers(spec)?;
        let hostname = spec.task_template.container_spec.as_ref().map_or("", |it| &it.hostname);
        let hostname = without_templates(hostname, &spec.name);
        for attachment in spec.networks.iter_mut().chain(&mut spec.task_template.networks) {
            let network = self.network(&attachment.target)?;
            attachment.target.clone_from(&network.id);
            if !network.is_own {
                // A task's host name resolves like an alias.
                attachment
                    .aliases
                    .iter()
                    .chain([&hostname])
                    .try_for_each(|alias| self.check_alias(alias, &network.id))?;
            }
        }
        // The managers refuse a conflict of two ingress ports, but not one with a port in host mode.
        let taken = self.foreign().flat_map(|service| &service.endpoint.ports);
        let taken: HashSet<u32> = taken.map(|port| port.published_port).collect();
        let conflict = published(spec).find(|port| taken.contains(port));
        conflict.map_or(Ok(()), |port| Err(Denial::Taken("port", port.to_string())))
    }

    /// Judges what a service is now, before the deployer changes it.
    pub(super) fn check_current(
        &self,
        service: &wire::Service,
        is_rollback: bool,
    ) -> Result<(), Denial> {
        // An unfinished update may roll back by itself, and still has tasks of the previous version.
        let is_settled =
            service.update_status.as_ref().is_none_or(|it| it.state.ends_with("completed"));
        let previous = service.rollback_spec().filter(|_| is_rollback || !is_settled);
        let checked =
            [&service.spec].into_iter().chain(previous).try_for_each(|it| self.check_powers(it));
        checked.map_err(|denial| Denial::OfAdmin(Box::new(denial), service.spec.name.clone()))
    }

    /// Judges a task that the deployer wants to enter. It may be of any earlier version of its service.
    pub(super) fn check_task(&self, task: &v1::Task) -> Result<(), Denial> {
        let v1::Annotations { name, labels, .. } =
            task.service_annotations.clone().unwrap_or_default();
        let spec = wire::ServiceSpec {
            name,
            labels,
            task_template: task_json(task).spec,
            ..Default::default()
        };
        self.check_powers(&spec).map_err(|denial| Denial::OfAdmin(Box::new(denial), spec.name))
    }

    /// New data reaches every service that uses a secret or a config.
    pub(super) fn check_users_of(&self, stored: Stored, name: &str) -> Result<(), Denial> {
        let what = if stored == Stored::Secret { "secret" } else { "config" };
        self.check_users(what, name, |container| match stored {
            Stored::Secret => container.secrets.iter().any(|it| it.secret_name == name),
            _ => container.configs.iter().any(|it| it.config_name == name),
        })
    }

    /// Judges the names of one image in an archive.
    pub(super) fn check_loaded(&self, names: &[Reference]) -> Result<(), Denial> {
        if names.is_empty() {
            return Err(Denial::ImageName("<none>".to_owned()));
        }
        names.iter().try_for_each(|name| {
            let repository = name.familiar_name();
            if !owns_repository(&self.grant, &repository) || name.digest().is_some() {
                return Err(Denial::ImageName(name.familiar()));
            }
            self.check_users("image", &repository, |container| {
                Reference::parse(&container.image).is_ok_and(|it| it.familiar_name() == repository)
            })
        })
    }

    /// Fails if a service that the deployer may not change uses an object.
    fn check_users(
        &self,
        what: &'static str,
        name: &str,
        uses: impl Fn(&wire::ContainerSpec) -> bool,
    ) -> Result<(), Denial> {
        let users = self
            .services
            .iter()
            .filter(|it| it.spec.task_template.container_spec.as_ref().is_some_and(&uses));
        for service in users {
            if !self.is_own(service) {
                return Err(Denial::Shared(what, name.to_owned()));
            }
            self.check_current(service, false)?;
        }
        Ok(())
    }

    /// Judges what a specification gives its tasks.
    fn check_powers(&self, spec: &wire::ServiceSpec) -> Result<(), Denial> {
        check_identity(&self.grant, "service", &spec.name, &spec.labels)?;
        let task = &spec.task_template;
        among("the runtime", &task.runtime, &["", "container"])?;
        let container = task
            .container_spec
            .as_ref()
            .ok_or(Denial::Value("a service without", "ContainerSpec".into()))?;
        // This comes first, since the type of a bind mount says more than the names of its options.
        container.mounts.iter().try_for_each(|mount| self.check_mount(&spec.name, mount))?;
        fields::check(spec, &fields::SERVICE)?;
        self.check_container(&spec.name, container)?;
        match &task.log_driver {
            // These options go to the node's default driver, which may be any.
            Some(wire::Driver { name, options }) if name.is_empty() => {
                options.keys().try_for_each(|key| {
                    among("without a log driver the option", key, &ROTATION_OPTIONS)
                })?
            }
            Some(driver) => among("the log driver", &driver.name, &LOG_DRIVERS)?,
            None => {}
        }
        spec.networks
            .iter()
            .chain(&task.networks)
            .try_for_each(|it| self.network(&it.target).map(drop))?;
        // A port could take the place of a program of the node, such as a registry.
        let ungranted = published(spec).find(|port| !self.grant.has_port(*port));
        ungranted.map_or(Ok(()), |port| Err(Denial::NotGranted("port", port.to_string())))
    }

    fn check_container(
        &self,
        service: &str,
        container: &wire::ContainerSpec,
    ) -> Result<(), Denial> {
        check_labels(&self.grant, service, &container.labels)?;
        container
            .ulimits
            .iter()
            .try_for_each(|limit| among("the ulimit", &limit.name, &ULIMITS))?;
        if let Some(privileges) = &container.privileges {
            let seccomp = privileges.seccomp.as_ref().map_or("", |it| &it.mode);
            among("the seccomp mode", seccomp, &["", "default"])?;
            let app_armor = privileges.app_armor.as_ref().map_or("", |it| &it.mode);
            among("the AppArmor mode", app_armor, &["", "default"])?;
        }
        // The managers check that each ID is that of the name beside it.
        let secrets = container.secrets.iter().map(|it| ("secret", &it.secret_name, &self.secrets));
        let configs = container.configs.iter().map(|it| ("config", &it.config_name, &self.configs));
        let foreign = secrets.chain(configs).find(|(_, name, own)| !own.contains(*name));
        foreign.map_or(Ok(()), |(what, name, _)| Err(Denial::Foreign(what, name.clone())))
    }

    fn check_mount(&self, service: &str, mount: &wire::Mount) -> Result<(), Denial> {
        let kind = if mount.kind.is_empty() { "bind" } else { &mount.kind };
        among("the mount type", kind, &["volume", "tmpfs"])?;
        if let Some(options) = &mount.volume_options {
            check_labels(&self.grant, service, &options.labels)?;
            let driver = options.driver_config.as_ref().map_or("", |driver| &driver.name);
            among("the volume driver", driver, &["", "local"])?;
        }
        let name = mount.source.replace("{{.Service.Name}}", service);
        if !without_templates(&name, service)
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
        {
            return Err(Denial::Value("the volume", mount.source.clone()));
        }
        // Volumes are known only to their nodes, so their names must do: `shop_eu_data` may be of a stack `shop_eu`.
        let mut others = self.foreign().filter_map(|service| service.spec.labels.get(STACK_LABEL));
        let is_others = others.any(|stack| {
            let start = format!("{stack}_");
            // A template may stand for any digit of such a stack's name.
            let literal = name.split('{').next().filter(|literal| *literal != name);
            stack.contains('_')
                && (name.starts_with(&start) || literal.is_some_and(|it| start.starts_with(it)))
        });
        let is_own = name.is_empty() || (self.grant.stack_of(&name).is_some() && !is_others);
        is_own.then_some(()).ok_or_else(|| Denial::Foreign("volume", mount.source.clone()))
    }

    /// On a shared network, an alias could draw the traffic of another service, or that for a name on the internet.
    /// Short names are allowed, since `docker stack deploy` gives one to every service.
    fn check_alias(&self, alias: &str, network_id: &str) -> Result<(), Denial> {
        let mut neighbours = self.foreign().filter(|service| {
            service.spec.task_template.networks.iter().any(|it| it.target == network_id)
        });
        if neighbours.any(|service| service.spec.name.eq_ignore_ascii_case(alias)) {
            return Err(Denial::Taken("the name", alias.to_owned()));
        }
        // With `_`, it could be the name of a service that another stack creates later.
        let is_plain = alias.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
            && (!alias.contains('_') || self.grant.stack_of(alias).is_some());
        is_plain
            .then_some(())
            .ok_or_else(|| Denial::Value("on a shared network the name", alias.to_owned()))
    }

    /// The network with this ID or name, if services may join it.
    fn network(&self, target: &str) -> Result<&Network, Denial> {
        let by_id = self.networks.iter().find(|network| network.id == target);
        let found = by_id.or_else(|| self.networks.iter().find(|network| network.name == target));
        match found {
            Some(network) if !network.is_overlay => {
                Err(Denial::Value("the network", network.name.clone()))
            }
            Some(network) if network.is_own || self.grant.has_network(&network.name) => Ok(network),
            _ => Err(Denial::NotGranted("network", found.map_or(target, |it| &it.name).to_owned())),
        }
    }

    fn is_own(&self, service: &wire::Service) -> bool {
        owns_labelled(&self.grant, &service.spec.name, &service.spec.labels)
    }

    fn foreign(&self) -> impl Iterator<Item = &wire::Service> {
        self.services.iter().filter(|service| !self.is_own(service))
    }
}

/// Puts sample values in the place of the templates that are allowed.
fn without_templates(text: &str, service: &str) -> String {
    let text = text.replace("{{.Service.Name}}", service);
    HARMLESS_TEMPLATES.iter().fold(text, |text, template| text.replace(template, "0"))
}

fn check_identity(
    grant: &Grant,
    what: &'static str,
    name: &str,
    labels: &wire::Map,
) -> Result<(), Denial> {
    if name.is_empty() {
        return Err(Denial::Unnamed(what));
    }
    if grant.stack_of(name).is_none() {
        return Err(Denial::Foreign(what, name.to_owned()));
    }
    check_labels(grant, name, labels)
}

/// Judges the labels of the object `name`, or of a part of it.
fn check_labels(grant: &Grant, name: &str, labels: &wire::Map) -> Result<(), Denial> {
    if !owns_labelled(grant, name, labels) {
        return Err(Denial::Value(
            "the stack",
            labels.get(STACK_LABEL).cloned().unwrap_or_default(),
        ));
    }
    let is_allowed = |key: &str| match key.strip_prefix("swarm.") {
        Some(rest) => rest.split('.').next().is_some_and(|feature| FEATURES.contains(&feature)),
        None => !key.starts_with("com.docker.swarm"),
    };
    let refused = labels.keys().find(|key| !is_allowed(key));
    refused.map_or(Ok(()), |key| Err(Denial::Value("the label", key.clone())))
}

/// The ports that a specification chooses itself.
fn published(spec: &wire::ServiceSpec) -> impl Iterator<Item = u32> {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    ports.map(|port| port.published_port).filter(|port| *port != 0)
}

fn among(what: &'static str, value: &str, allowed: &[&str]) -> Result<(), Denial> {
    allowed.contains(&value).then_some(()).ok_or_else(|| Denial::Value(what, value.to_owned()))
}
