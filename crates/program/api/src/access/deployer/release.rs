//! Judges a deployer's release by the rules for its single requests, before anything changes.

use swarm_access::Grant;
use swarm_docker_values::reference::Reference;
use swarm_orchestrator::release::placement::ON_NODE;
use swarm_proto::releases::DataNeeds;
use swarm_proto::stack::STACK_LABEL;
use swarm_proto::v1;
use swarm_store::{Object as _, Tables};
use swarm_task_rules::labels::is_derived_label;
use swarm_task_rules::one_off;

use super::changes::Change;
use super::denial::Denial;
use super::images::{image_of, owns_repository};
use super::operation::Stored;
use super::rules::{self, Network, Rules};
use super::{has_new_data, lookup};
use crate::convert::network_resource::network_spec;
use crate::convert::service::service_spec_json;
use crate::error::ApiError;
use crate::releases::draft::{Draft, DraftService, container};
use crate::state::ApiState;
use crate::wire;

/// Goes with a deployer's request for a release to the handler, which must have its draft judged.
#[derive(Clone)]
pub(crate) struct Deployer(pub(super) Grant);

impl Deployer {
    /// Whether the deployer's services may run the managers' builds of this name.
    pub(crate) fn may_use_builds(&self, image: &str) -> bool {
        let repository = Reference::parse(image).map(|it| it.familiar_name());
        repository.is_ok_and(|it| owns_repository(&self.0, &it) || self.0.has_image(&it))
    }

    /// Fails unless the release is allowed. What an admin has given to a service stays as it is.
    pub(crate) async fn check_release(
        &self,
        state: &ApiState,
        draft: &mut Draft,
    ) -> Result<(), ApiError> {
        let mut rules = lookup::rules(state, &self.0).await?;
        let tables = state.cluster.tables().unwrap_or_default();
        check_networks(&mut rules, &tables, draft)?;
        check_files(state, &rules, &tables, draft)?;
        let is_foreign = |name: &&String| rules.foreign().any(|it| it.spec.name == **name);
        let names = draft.services.iter().map(|it| &it.spec.name);
        if let Some(name) = names.chain(&draft.release.removals).find(is_foreign) {
            return Err(Denial::Foreign("service", name.clone()).into());
        }
        // The leader would give such a job the registry login of the service that it names.
        if draft.services.iter().any(|it| it.spec.labels.contains_key(one_off::SOURCE)) {
            return Err(Denial::Value("the label", one_off::SOURCE.to_owned()).into());
        }
        confine(&rules.grant, &mut draft.data);
        if let Some(user) = &draft.earlier_user {
            let is_own_release = *user == draft.release.user;
            draft
                .services
                .iter()
                .try_for_each(|it| self.check_earlier_image(it, is_own_release))?;
        }
        let mut allowed = Vec::new();
        for service in std::mem::take(&mut draft.services) {
            let mut tied =
                draft.data.groups.iter().filter(|it| it.needs_pin).flat_map(|it| &it.users);
            let needs_pin = tied.any(|user| user.service == service.spec.name);
            allowed.push(check_service(&rules, service, needs_pin)?);
        }
        draft.services = allowed;
        Ok(())
    }

    /// An admin's release may have had an image that the deployer can't get. A registry has given the deployer the digests
    /// in the deployer's own releases.
    fn check_earlier_image(
        &self,
        service: &DraftService,
        is_own_release: bool,
    ) -> Result<(), Denial> {
        let image = image_of(&service.spec);
        let repository = |image: &str| Reference::parse(image).ok().map(|it| it.name_only());
        let present = service.present.as_ref().and_then(container);
        let is_allowed = self.may_use_builds(image)
            || present.is_some_and(|it| repository(&it.image) == repository(image))
            || (is_own_release && service.build.is_none() && image.contains('@'));
        is_allowed.then_some(()).ok_or_else(|| Denial::NotGranted("image", image.to_owned()))
    }
}

/// Keeps the leader from looking for the data of other stacks, which its refusals would describe.
fn confine(grant: &Grant, needs: &mut DataNeeds) {
    let is_own = |name: &String| grant.owns(name, None);
    needs.is_of_deployer = true;
    needs.nested_stacks = grant.nested().to_vec();
    needs.node_volumes.retain(is_own);
    for user in needs.groups.iter_mut().flat_map(|group| &mut group.users) {
        user.volumes.retain(is_own);
        // Only an admin can have given the service such a volume, so it counts as present.
        needs.node_volumes.extend(user.external_volumes.iter().filter(|it| !is_own(it)).cloned());
    }
}

fn check_networks(rules: &mut Rules, tables: &Tables, draft: &mut Draft) -> Result<(), Denial> {
    for network in std::mem::take(&mut draft.networks) {
        let name = network.name.clone();
        if let Err(denial) = rules::check_network(&rules.grant, &network) {
            // An admin may have created the network with more. The leader then neither creates nor compares it.
            let stored = tables.by_name::<v1::Network>(&name).and_then(|it| it.spec.as_ref());
            let wanted = network_spec(network);
            if stored.is_none_or(|it| !has_all_of(it, &wanted)) {
                return Err(denial);
            }
            continue;
        }
        if rules.network(&name).is_none() {
            rules.networks.push(Network { id: name.clone(), name, is_own: true, is_overlay: true });
        }
        draft.networks.push(network);
    }
    Ok(())
}

fn has_all_of(stored: &v1::NetworkSpec, wanted: &v1::NetworkSpec) -> bool {
    let subnets = |spec: &v1::NetworkSpec| {
        Vec::from_iter(spec.ipam.iter().flat_map(|ipam| &ipam.configs).map(|it| it.subnet.clone()))
    };
    stored.driver_config == wanted.driver_config
        && stored.internal == wanted.internal
        && (stored.attachable || !wanted.attachable)
        && subnets(wanted).iter().all(|subnet| subnets(stored).contains(subnet))
}

fn check_files(
    state: &ApiState,
    rules: &Rules,
    tables: &Tables,
    draft: &Draft,
) -> Result<(), Denial> {
    // The specification of a config has no field that a secret's lacks.
    let as_secret = |it: &wire::ConfigSpec| wire::SecretSpec {
        name: it.name.clone(),
        labels: it.labels.clone(),
        data: it.data.clone(),
        templating: it.templating.clone(),
        driver: None,
    };
    let secrets = draft.secrets.iter().map(|it| (Stored::Secret, it.clone()));
    let configs = draft.configs.iter().map(|it| (Stored::Config, as_secret(it)));
    for (stored, spec) in secrets.chain(configs) {
        rules::check_file(&rules.grant, &spec)?;
        let present = present_version(tables, stored, &spec.name);
        let is_same = present.is_some_and(|(id, templating)| {
            !has_new_data(state, id, &spec)
                && templating == spec.templating.as_ref().map(|it| &*it.name)
        });
        check_replacement(rules, stored, &spec.name, is_same)?;
    }
    for file in &draft.files {
        let stored = if file.is_secret { Stored::Secret } else { Stored::Config };
        if !rules.grant.owns(&file.name, file.labels.get(STACK_LABEL).map(String::as_str)) {
            return Err(Denial::Foreign("secret or config", file.name.clone()));
        }
        let is_same =
            present_version(tables, stored, &file.name).is_some_and(|(id, _)| id == file.id);
        check_replacement(rules, stored, &file.name, is_same)?;
    }
    Ok(())
}

/// The ID and the template driver of the version that has a name.
fn present_version<'a>(
    tables: &'a Tables,
    stored: Stored,
    name: &str,
) -> Option<(&'a str, Option<&'a str>)> {
    let (id, templating) = if stored == Stored::Secret {
        tables
            .by_name::<v1::Secret>(name)
            .and_then(|it| Some((it.id(), &it.spec.as_ref()?.templating)))?
    } else {
        tables
            .by_name::<v1::Config>(name)
            .and_then(|it| Some((it.id(), &it.spec.as_ref()?.templating)))?
    };
    Some((id, templating.as_ref().map(|driver| driver.name.as_str())))
}

fn check_replacement(
    rules: &Rules,
    stored: Stored,
    name: &str,
    is_same: bool,
) -> Result<(), Denial> {
    let (what, known) = if stored == Stored::Secret {
        ("secret", &rules.secrets)
    } else {
        ("config", &rules.configs)
    };
    if known.get(name) == Some(&false) {
        return Err(Denial::Foreign(what, name.to_owned()));
    }
    if is_same { Ok(()) } else { rules.check_users_of(stored, name) }
}

/// The service as the release may have it. An admin's job is judged, but does not run again.
fn check_service(
    rules: &Rules,
    mut service: DraftService,
    needs_pin: bool,
) -> Result<DraftService, ApiError> {
    let Some(present) = &service.present else {
        rules.check_new(&mut service.spec, None)?;
        return Ok(service);
    };
    let current = wire::Service { spec: service_spec_json(present)?, ..wire::Service::default() };
    let Err(of_admin) = rules.check_stored(&current.spec) else {
        rules.check_new(&mut service.spec, Some(&current.spec))?;
        return Ok(service);
    };
    let mut spec = like_present(&service.spec, &current.spec);
    if needs_pin {
        add_present_pin(&mut spec, &current.spec);
    }
    let change = rules.check_update(&current, &mut spec, false)?;
    let stored = container(present).cloned().unwrap_or_default();
    let is_same_image =
        image_of(&service.spec) == stored.image && service.build == stored.local_image;
    match change {
        // The service gives up what the admin had given it.
        Change::AsSent => {
            rules.check_new(&mut service.spec, Some(&current.spec))?;
            Ok(service)
        }
        _ if !is_same_image => Err(of_admin.into()),
        Change::Nothing | Change::SameTasks(_) => Ok(DraftService {
            spec,
            pull_options: stored.pull_options,
            keeps_placement: true,
            is_left_alone: matches!(change, Change::Nothing),
            ..service
        }),
    }
}

/// The leader adds a pin only after this judgement. It then refuses any other than the present one.
fn add_present_pin(spec: &mut wire::ServiceSpec, present: &wire::ServiceSpec) {
    let constraints = present.task_template.placement.iter().flat_map(|it| &it.constraints);
    let pins = constraints.filter(|it| it.starts_with(ON_NODE)).cloned();
    spec.task_template.placement.get_or_insert_default().constraints.extend(pins);
}

/// The sent specification with what the managers and the client have worked out for the present one.
fn like_present(sent: &wire::ServiceSpec, present: &wire::ServiceSpec) -> wire::ServiceSpec {
    let mut spec = sent.clone();
    spec.labels.retain(|name, _| !is_derived_label(name));
    spec.labels
        .extend(present.labels.clone().into_iter().filter(|(name, _)| is_derived_label(name)));
    spec.task_template.force_update = present.task_template.force_update;
    let containers = spec
        .task_template
        .container_spec
        .as_mut()
        .zip(present.task_template.container_spec.as_ref());
    if let Some((new, old)) = containers {
        for secret in new.secrets.iter_mut().filter(|it| it.secret_id.is_empty()) {
            let same = old.secrets.iter().find(|it| it.secret_name == secret.secret_name);
            secret.secret_id = same.map_or_default(|it| it.secret_id.clone());
        }
        for config in new.configs.iter_mut().filter(|it| it.config_id.is_empty()) {
            let same = old.configs.iter().find(|it| it.config_name == config.config_name);
            config.config_id = same.map_or_default(|it| it.config_id.clone());
        }
    }
    spec
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarm_access::Role;
    use swarm_proto::users;

    use super::*;

    #[test]
    fn the_leader_is_asked_nothing_about_the_volumes_of_other_stacks() {
        let given = users::Grant { stacks: vec!["shop".to_owned()], ..users::Grant::default() };
        let grant = Grant::parse(Role::Deployer, &given).expect("a grant");
        let user =
            json!({"Volumes": ["shop_a", "bank_a", "shop_eu_a"], "ExternalVolumes": ["bank_b"]});
        let mut needs = DataNeeds {
            groups: serde_json::from_value(json!([{"Users": [user]}])).expect("groups"),
            node_volumes: vec!["shop_a".to_owned(), "bank_a".to_owned()],
            ..DataNeeds::default()
        };
        confine(&grant.without(["shop_eu".to_owned()]), &mut needs);
        assert_eq!(needs.groups[0].users[0].volumes, ["shop_a"]);
        assert_eq!(needs.node_volumes, ["shop_a", "bank_b"]);
        assert!(needs.is_of_deployer && needs.nested_stacks == ["shop_eu"]);
    }
}
