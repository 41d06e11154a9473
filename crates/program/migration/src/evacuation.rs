//! Moves the node's tasks away through a manager, and restores the node and the services afterwards.

use anyhow::ensure;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use swarm_client::objects::{Node, NodeState, ServiceId};
use swarm_takeover::Side;

use crate::api::{Api, PATIENCE, until};
use crate::dialog::say;
use crate::journal::Journal;
use crate::plan::{Care, Tenant};
use crate::survey::{Survey, side_of};

/// The query that selects the containers of tasks.
pub(crate) fn task_filter() -> String {
    let filters = json!({ "label": ["com.docker.swarm.task.id"] });
    format!("filters={}", swarm_http::percent::encoded(&filters.to_string()))
}

/// The number of tasks that run on a daemon.
pub(crate) fn count_tasks(local: &mut Api) -> anyhow::Result<usize> {
    Ok(local.get::<Vec<IgnoredAny>>(&format!("/containers/json?{}", task_filter()))?.len())
}

pub(crate) struct Evacuation<'a> {
    pub(crate) manager: Api,
    pub(crate) journal: &'a Journal,
}

impl Evacuation<'_> {
    /// Ends when no task runs on the node, and all that can run elsewhere do. Returns whether no task had strayed.
    pub(crate) fn drain(&mut self, local: &mut Api) -> anyhow::Result<bool> {
        let Journal { node, tenants, .. } = self.journal;
        let strays = self.strays()?;
        if count_tasks(local)? > 0 {
            self.set_availability("pause")?;
        }
        for tenant in tenants.iter().filter(|it| !strays.contains(&it.id)) {
            self.set_care(tenant, true)?;
        }
        self.await_all("the start of further replicas", |tenant, swarm| {
            let runs_elsewhere = swarm.running(&tenant.id).any(|task| task.node_id != *node);
            !matches!(tenant.care, Care::Raised { .. })
                || runs_elsewhere
                || swarm.unplaceable(&tenant.id) > 0
        })?;
        say("Draining the node");
        self.set_availability("drain")?;
        until("the end of the node's tasks", PATIENCE, || Ok(count_tasks(local)? == 0))?;
        self.await_all("the replacement of the tasks", |tenant, swarm| {
            let elsewhere = swarm.running(&tenant.id).filter(|task| task.node_id != *node).count();
            tenant.care == Care::Waits
                || elsewhere + swarm.unplaceable(&tenant.id)
                    >= swarm.expected(&tenant.id, tenant.running)
        })?;
        Ok(strays.is_empty())
    }

    /// Warns of the services that have lost our constraint, and run without their data. Only the user knows whether that
    /// was meant.
    fn strays(&mut self) -> anyhow::Result<Vec<ServiceId>> {
        let Journal { node, tenants, .. } = self.journal;
        let swarm = Survey::patiently(&mut self.manager, Survey::of_services)?;
        let mut strays = Vec::new();
        for Tenant { id, name, .. } in tenants.iter().filter(|it| it.has_strayed(&swarm, node)) {
            say(&format!(
                "warning: service {name} was changed meanwhile, and runs on another node WITHOUT ITS DATA; `docker service update --constraint-add {} {name}` brings it back, but not what it has written there",
                self.constraint()
            ));
            strays.push(id.clone());
        }
        Ok(strays)
    }

    /// Waits until the managers see the node with this daemon.
    pub(crate) fn await_node(&mut self, side: Side) -> anyhow::Result<()> {
        let path = self.node_path();
        until("the node's return", PATIENCE, || {
            let node: Node = self.manager.get(&path)?;
            Ok(node.status.state == NodeState::Ready
                && !node.is_unreachable_manager()
                && side_of(&node.description.engine.engine_version) == side)
        })
    }

    /// Gives the node its availability back. Returns whether the services run as before.
    pub(crate) fn restore(&mut self, availability: &str) -> anyhow::Result<bool> {
        let Journal { node, tenants, .. } = self.journal;
        let (pinned, others): (Vec<_>, Vec<_>) =
            tenants.iter().partition(|it| it.care == Care::Pinned);
        others.into_iter().try_for_each(|tenant| self.set_care(tenant, false))?;
        self.set_availability(availability)?;
        say("Waiting for the services");
        let strays = self.strays()?;
        let is_here = |tenant: &Tenant, swarm: &Survey| {
            swarm.expected(&tenant.id, 1) == 0
                || strays.contains(&tenant.id)
                || swarm.tasks_of(&tenant.id).iter().any(|task| task.node_id == *node)
        };
        let returned = self.await_all("the return of the tasks", |tenant, swarm| {
            swarm.running(&tenant.id).count() >= swarm.expected(&tenant.id, tenant.running)
                && (tenant.care != Care::Pinned || is_here(tenant, swarm))
        });
        if let Err(error) = &returned {
            say(&format!("warning: {error:#}"));
        }
        // Without the constraint, a task that has no node yet could get any.
        let swarm = Survey::patiently(&mut self.manager, Survey::of_services)?;
        for tenant in pinned {
            if returned.is_ok() || is_here(tenant, &swarm) {
                self.set_care(tenant, false)?;
            } else {
                say(&format!(
                    "warning: service {} keeps the constraint {}",
                    tenant.name,
                    self.constraint()
                ));
            }
        }
        Ok(returned.is_ok() && strays.is_empty())
    }

    /// Neither change replaces a task that runs.
    fn set_care(&mut self, tenant: &Tenant, is_on: bool) -> anyhow::Result<()> {
        let path = format!("/services/{}", tenant.id.0);
        let constraint = Value::from(self.constraint());
        match tenant.care {
            Care::Moves | Care::Waits => Ok(()),
            Care::Pinned => self.manager.change(&path, |spec| {
                let constraints = &mut spec["TaskTemplate"]["Placement"]["Constraints"];
                let others =
                    constraints.as_array().into_iter().flatten().filter(|it| **it != constraint);
                *constraints = others.chain(is_on.then_some(&constraint)).cloned().collect();
            }),
            Care::Raised { replicas } => self.manager.change(&path, |spec| {
                let (from, to) =
                    if is_on { (replicas, replicas + 1) } else { (replicas + 1, replicas) };
                // A number that someone else has set stays.
                if let Some(number) =
                    spec.pointer_mut("/Mode/Replicated/Replicas").filter(|it| **it == from)
                {
                    *number = to.into();
                }
            }),
        }
    }

    fn set_availability(&mut self, availability: &str) -> anyhow::Result<()> {
        self.manager.change(&self.node_path(), |spec| spec["Availability"] = availability.into())
    }

    /// Waits until a condition holds for each tenant that still exists.
    fn await_all(
        &mut self,
        what: &str,
        is_done: impl Fn(&Tenant, &Survey) -> bool,
    ) -> anyhow::Result<()> {
        until(what, PATIENCE, || {
            let swarm = Survey::of_services(&mut self.manager)?;
            let exists =
                |tenant: &&Tenant| swarm.services.iter().any(|service| service.id == tenant.id);
            let late = self.journal.tenants.iter().filter(exists).find(|it| !is_done(it, &swarm));
            let name = late.map_or("", |tenant| &tenant.name);
            ensure!(late.is_none(), "`docker service ps --no-trunc {name}` shows why");
            Ok(true)
        })
    }

    fn constraint(&self) -> String {
        format!("node.id=={}", self.journal.node.0)
    }

    fn node_path(&self) -> String {
        format!("/nodes/{}", self.journal.node.0)
    }
}
