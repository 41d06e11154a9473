//! Judges a deployer's specifications. Pure.
//!
//! A stack owns the names that begin with its own and `_`, except objects that have the label of another stack. An admin
//! may give a service of the stack more than a deployer can. Nothing that the deployer chooses may then run in it.

use std::collections::{HashMap, HashSet};

use bollard_stubs::models::NetworkCreateRequest;
use swarm_access::Grant;
use swarm_proto::network::OVERLAY;
use swarm_proto::stack::{PROJECT_LABELS, STACK_LABEL};
use swarm_proto::v1;
use swarm_task_rules::endpoints::loopback;
use swarm_task_rules::labels::DataJob;
use swarm_task_rules::labels::features::{Feature, access};

use super::denial::{Denial, among};
use super::operation::Stored;
use super::{fields, settings};
use crate::convert::task::task_json;
use crate::wire;

/// The templates in the name of a volume or a host whose values have no `_`, and that a deployer can't choose.
const HARMLESS_TEMPLATES: [&str; 3] = ["{{.Task.Slot}}", "{{.Task.ID}}", "{{.Node.ID}}"];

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
pub(in crate::access) struct Rules {
    pub(super) grant: Grant,
    /// The services of all stacks.
    pub(super) services: Vec<wire::Service>,
    pub(super) networks: Vec<Network>,
    /// Whether each secret and config that is named like those of the grant's stacks belongs to them.
    pub(super) secrets: HashMap<String, bool>,
    pub(super) configs: HashMap<String, bool>,
    /// The name of a node that gives a deployer's names to all containers.
    pub(super) unconfining_node: Option<String>,
}

pub(super) fn owns_labelled(grant: &Grant, name: &str, labels: &wire::Map) -> bool {
    grant.owns(name, labels.get(STACK_LABEL).map(String::as_str))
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
    pub(super) fn check_new(
        &self,
        spec: &mut wire::ServiceSpec,
        old: Option<&wire::ServiceSpec>,
    ) -> Result<(), Denial> {
        self.resolve_networks(spec);
        self.check_powers(spec)?;
        self.check_names(spec, old)?;
        self.check_routes(spec, old)?;
        self.check_ports(spec, old)
    }

    pub(super) fn resolve_networks(&self, spec: &mut wire::ServiceSpec) {
        for attachment in spec.networks.iter_mut().chain(&mut spec.task_template.networks) {
            if let Some(network) = self.network(&attachment.target) {
                attachment.target.clone_from(&network.id);
            }
        }
    }

    /// A service may keep the ports that it has.
    fn check_ports(
        &self,
        spec: &wire::ServiceSpec,
        old: Option<&wire::ServiceSpec>,
    ) -> Result<(), Denial> {
        let kept: HashSet<_> = old.into_iter().flat_map(published).collect();
        // The managers refuse a conflict of two ingress ports, but not one with a port in host mode.
        let taken = self.foreign().flat_map(|service| &service.endpoint.ports);
        let private = self.foreign().flat_map(|service| on_loopback(&service.spec));
        let taken: HashSet<u32> =
            taken.map(|port| port.published_port).chain(private.map(|(port, ..)| port)).collect();
        for (port, ..) in published(spec).filter(|port| !kept.contains(port)) {
            // A port could take the place of a program of the node, such as a registry.
            if !self.grant.has_port(port) {
                return Err(Denial::NotGranted("port", port.to_string()));
            }
            if taken.contains(&port) {
                return Err(Denial::Taken("port", port.to_string()));
            }
        }
        Ok(())
    }

    /// Fails if a stored specification has more than the deployer could give it.
    pub(super) fn check_stored(&self, spec: &wire::ServiceSpec) -> Result<(), Denial> {
        self.check_powers(spec)
            .map_err(|denial| Denial::OfAdmin(Box::new(denial), spec.name.clone()))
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
        self.check_stored(&spec)
    }

    /// New data reaches every service that uses a secret or a config.
    pub(super) fn check_users_of(&self, stored: Stored, name: &str) -> Result<(), Denial> {
        let what = if stored == Stored::Secret { "secret" } else { "config" };
        self.check_users(what, name, |container| match stored {
            Stored::Secret => container.secrets.iter().any(|it| it.secret_name == name),
            _ => container.configs.iter().any(|it| it.config_name == name),
        })
    }

    /// Fails if a service that the deployer may not change uses an object.
    pub(super) fn check_users(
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
            self.check_stored(&service.spec)?;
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
        self.check_data_job(spec)?;
        task.log_driver.iter().try_for_each(settings::check_log_driver)?;
        spec.networks
            .iter()
            .chain(&task.networks)
            .try_for_each(|it| self.check_attachment(&it.target))
    }

    /// A backup or a restore gets at the volumes of its target. The leader checks a target that comes later.
    fn check_data_job(&self, spec: &wire::ServiceSpec) -> Result<(), Denial> {
        let job = DataJob::read(&spec.labels).ok().flatten();
        let Some(target) = job.as_ref().and_then(DataJob::target) else { return Ok(()) };
        let named =
            |name: &String| self.services.iter().find(|it| it.spec.name.eq_ignore_ascii_case(name));
        let foreign =
            || Denial::Foreign("service", target.names.last().cloned().unwrap_or_default());
        let Some(service) = target.names.iter().find_map(named) else {
            return if target.names.iter().all(|name| self.grant.owns(name, None)) {
                Ok(())
            } else {
                Err(foreign())
            };
        };
        if !self.is_own(service) {
            return Err(foreign());
        }
        let mounts = service.spec.task_template.container_spec.iter().flat_map(|it| &it.mounts);
        mounts
            .filter(|mount| mount.kind == "volume")
            .try_for_each(|mount| self.check_mount(&service.spec.name, mount))
    }

    fn check_container(
        &self,
        service: &str,
        container: &wire::ContainerSpec,
    ) -> Result<(), Denial> {
        check_labels(&self.grant, service, &container.labels)?;
        settings::check_container(container)?;

        // The managers check that each ID is that of the name beside it.
        let secrets = container.secrets.iter().map(|it| ("secret", &it.secret_name, &self.secrets));
        let configs = container.configs.iter().map(|it| ("config", &it.config_name, &self.configs));
        // An old task may have one that was removed since.
        let is_own = |name: &str, known: &HashMap<String, bool>| {
            known.get(name).copied().unwrap_or_else(|| self.grant.owns(name, None))
        };
        let foreign = secrets.chain(configs).find(|(_, name, known)| !is_own(name, known));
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
        let is_others = self.grant.nested().iter().any(|stack| {
            let start = format!("{stack}_");
            // A template may stand for any digit of such a stack's name.
            let literal = name.split('{').next().filter(|literal| *literal != name);
            name.starts_with(&start) || literal.is_some_and(|it| start.starts_with(it))
        });
        let is_own = name.is_empty() || (self.grant.stack_of(&name).is_some() && !is_others);
        is_own.then_some(()).ok_or_else(|| Denial::Foreign("volume", mount.source.clone()))
    }

    /// The network with this ID or name.
    pub(super) fn network(&self, target: &str) -> Option<&Network> {
        let by_id = self.networks.iter().find(|network| network.id == target);
        by_id.or_else(|| self.networks.iter().find(|network| network.name == target))
    }

    fn check_attachment(&self, target: &str) -> Result<(), Denial> {
        let found = self.network(target);
        match found {
            Some(network) if network.name == "none" => Ok(()),
            Some(network) if !network.is_overlay => {
                Err(Denial::Value("the network", network.name.clone()))
            }
            Some(network) if network.is_own || self.grant.has_network(&network.name) => Ok(()),
            _ => Err(Denial::NotGranted("network", found.map_or(target, |it| &it.name).to_owned())),
        }
    }

    pub(super) fn is_own(&self, service: &wire::Service) -> bool {
        owns_labelled(&self.grant, &service.spec.name, &service.spec.labels)
    }

    pub(super) fn foreign(&self) -> impl Iterator<Item = &wire::Service> {
        self.services.iter().filter(|service| !self.is_own(service))
    }
}

/// Puts sample values in the place of the templates that are allowed.
pub(super) fn without_templates(text: &str, service: &str) -> String {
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
    if grant.stack_of(name).is_none()
        || !(labels.contains_key(STACK_LABEL) || grant.owns(name, None))
    {
        return Err(Denial::Foreign(what, name.to_owned()));
    }
    check_labels(grant, name, labels)
}

/// Judges the labels of the object `name`, or of a part of it.
fn check_labels(grant: &Grant, name: &str, labels: &wire::Map) -> Result<(), Denial> {
    if labels.contains_key(STACK_LABEL) && !owns_labelled(grant, name, labels) {
        return Err(Denial::Value(
            "the stack",
            labels.get(STACK_LABEL).cloned().unwrap_or_default(),
        ));
    }
    // With such a label, a deployer could make up a stack within the deployer's own.
    if let Some(project) = PROJECT_LABELS
        .iter()
        .filter_map(|key| labels.get(*key))
        .find(|it| grant.stack_of(it).is_some())
    {
        return Err(Denial::Value("the project", project.clone()));
    }
    let is_allowed = |key: &str| {
        let is_reserved = key.starts_with("swarm.") || key.starts_with("com.docker.swarm");
        !is_reserved
            || Feature::ALL.iter().any(|it| it.reserves(key) && it.declaration().for_deployers)
    };
    let is_default = |key: &str| key == access::PRIVILEGED && labels[key] == "false";
    let refused = labels.keys().find(|key| !is_allowed(key) && !is_default(key));
    refused.map_or(Ok(()), |key| Err(Denial::Value("the label", key.clone())))
}

/// The ports that a specification chooses itself, each with its protocol and mode.
fn published(spec: &wire::ServiceSpec) -> impl Iterator<Item = (u32, String, String)> {
    let or = |text: &str, default| {
        if text.is_empty() { String::from(default) } else { text.to_ascii_lowercase() }
    };
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let chosen = ports.filter(|port| port.published_port != 0);
    let public = chosen.map(move |it| {
        (it.published_port, or(&it.protocol, "tcp"), or(&it.publish_mode, "ingress"))
    });
    public.chain(on_loopback(spec))
}

/// Like [`published`], with an address in the place of the mode. The programs of a node trust its loopback addresses, so
/// such a port needs a grant like any other.
fn on_loopback(spec: &wire::ServiceSpec) -> impl Iterator<Item = (u32, String, String)> {
    let ports = spec.labels.get(loopback::LABEL).and_then(|text| loopback::parse(text).ok());
    ports.into_iter().flatten().map(|port| {
        (port.published_port, port.protocol().as_str_name().to_lowercase(), port.address)
    })
}
