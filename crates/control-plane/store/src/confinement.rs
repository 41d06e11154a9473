//! Which services are confined: those whose names, labels and constraints a deployer has chosen, and which therefore
//! bind no other stack.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use swarm_proto::stack::{STACK_LABEL, owner};
use swarm_proto::users::{FormerServices, User};
use swarm_proto::v1::Service;

use crate::{Change, ResourceKind, Tables, Write};

/// The records of users.
pub const USERS: ResourceKind = ResourceKind {
    name: "swarm-user",
    type_name: "swarm.users.v1.User",
    description: "a user of the API",
};
/// Without these records, the removal of a deployer would put the deployer's names into force everywhere.
const FORMER_SERVICES: ResourceKind = ResourceKind {
    name: "swarm-former-services",
    type_name: "swarm.users.v1.FormerServices",
    description: "the services that a stack had when a deployer lost it",
};

/// The stacks that have deployers, and the services that former deployers have left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Confinement {
    /// For each stack, the stacks that all its deployers have.
    stacks: BTreeMap<String, BTreeSet<String>>,
    former_service_ids: BTreeSet<String>,
}

impl Confinement {
    /// Reads all users.
    pub fn of(tables: &Tables) -> Self {
        let mut stacks: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for user in USERS.all(tables).into_iter().flat_map(User::decode) {
            let own = deployed_by(&user);
            for stack in own {
                let common =
                    stacks.entry(stack.clone()).or_insert_with(|| own.iter().cloned().collect());
                common.retain(|other| own.contains(other));
            }
        }
        let former = FORMER_SERVICES.all(tables).into_iter().flat_map(FormerServices::decode);
        Self { stacks, former_service_ids: former.flat_map(|it| it.ids).collect() }
    }

    /// Whether [`Confinement::of`] may give another result after this change.
    pub fn depends_on(change: &Change) -> bool {
        let Change::Resource(delta) = change else { return false };
        let kinds = [USERS.name, FORMER_SERVICES.name];
        delta.old.iter().chain(&delta.new).any(|it| kinds.contains(&it.kind.as_str()))
    }

    /// The writes that keep a user's services confined after the user is changed or removed.
    pub fn preserve(tables: &Tables, user: &User) -> Vec<Write> {
        let mut by_stack: BTreeMap<String, FormerServices> = BTreeMap::new();
        for service in tables.iter::<Service>() {
            if let Some(stack) =
                stack_of(service).filter(|it| deployed_by(user).iter().any(|own| own == it))
            {
                by_stack.entry(stack.to_owned()).or_default().ids.push(service.id.clone());
            }
        }
        FORMER_SERVICES.put_all(tables, &by_stack)
    }

    /// The stacks that a service may affect, beginning with its own. Empty if the service is not confined.
    pub fn stacks_of(&self, service: &Service) -> Vec<String> {
        let is_confined = |stack: &&str| {
            self.stacks.contains_key(*stack) || self.former_service_ids.contains(&service.id)
        };
        let Some(own) = stack_of(service).filter(is_confined) else { return Vec::new() };
        let others = self.stacks.get(own).into_iter().flatten().filter(|other| *other != own);
        [own.to_owned()].into_iter().chain(others.cloned()).collect()
    }

    /// Whether the labels and constraints of one service count for another.
    pub fn may_affect(&self, service: &Service, other: &Service) -> bool {
        let stacks = self.stacks_of(service);
        stacks.is_empty() || stacks.iter().any(|stack| Some(stack.as_str()) == stack_of(other))
    }
}

fn deployed_by(user: &User) -> &[String] {
    user.grant.as_ref().filter(|_| user.role == "deployer").map_or(&[], |grant| &grant.stacks)
}

fn stack_of(service: &Service) -> Option<&str> {
    let annotations = service.annotations()?;
    owner(&annotations.name, annotations.labels.get(STACK_LABEL).map(String::as_str))
}
