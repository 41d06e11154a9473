//! What comes before the first change: checks the machine and the swarm, shows the plan, and asks.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use swarm_client::objects::{Info, Membership, NodeId};
use swarm_takeover::Side;

use super::{Handover, manager};
use crate::daemon::{Starter, name};
use crate::dialog::{is_confirmed, say};
use crate::evacuation::count_tasks;
use crate::journal::{FORMAT_VERSION, Journal};
use crate::plan::{Care, Plan};
use crate::survey::Survey;
use crate::{data, membership};

impl Handover<'_> {
    /// On a node that has changed, the plan is only about the others.
    pub(super) fn report_done(&mut self) -> anyhow::Result<ExitCode> {
        let name = name(self.new.side);
        let info = self
            .new
            .info()?
            .with_context(|| format!("{name} has this node already, but does not run; start it"))?;
        say(&format!("This node runs {name} already."));
        if info.swarm.control_available {
            let plan =
                Plan::of(&Survey::read(&mut self.new.api)?, &NodeId::default(), self.new.side);
            show(&plan);
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Shows the plan and asks. Changes nothing but the journal.
    pub(super) fn begin(&mut self) -> anyhow::Result<Option<Journal>> {
        let (mut plan, mut journal) = self.examine()?;
        show(&plan);
        ensure!(plan.obstacles.is_empty(), "this node can't change now; nothing was changed");
        let (from, to) = (name(self.old.side), name(self.new.side));
        let host = self.check_old_daemon()?.name;
        say(&format!(
            "This node, {host}, is drained, changes from {from} to {to}, and comes back as it was."
        ));
        if self.flags.dry_run {
            return Ok(None);
        }
        if !self.flags.yes {
            ensure!(is_confirmed()?, "nothing was changed; --yes goes on without asking");
            // Tasks may have moved while the user was reading.
            (plan, journal) = self.examine()?;
            ensure!(
                plan.obstacles.is_empty(),
                "nothing was changed: {}",
                plan.obstacles.join("; ")
            );
        }
        journal.save(&self.options.data_root)?;
        Ok(Some(journal))
    }

    fn examine(&mut self) -> anyhow::Result<(Plan, Journal)> {
        let info = self.check_old_daemon()?;
        let (node, is_manager) = (info.swarm.node_id, info.swarm.control_available);
        let mut manager = manager(self.flags, &mut self.old, is_manager)?;
        let path = format!("/nodes/{}", node.0);
        let (mut plan, availability) = match manager.get::<Value>(&path) {
            Ok(own) => {
                let availability = own["Spec"]["Availability"].as_str().map(str::to_owned);
                (Plan::of(&Survey::read(&mut manager)?, &node, self.new.side), availability)
            }
            Err(error) if is_manager || self.flags.manager.is_given() => {
                return Err(error).context("asking the manager");
            }
            Err(_) => (self.plan_without_manager(&info.name)?, None),
        };
        let starter = self.old.starter();
        self.check_machine(&mut plan, starter)?;
        let (tenants, ports) = (plan.tenants.clone(), plan.ports.clone());
        Ok((
            plan,
            Journal {
                version: FORMAT_VERSION,
                node,
                is_manager,
                starter,
                availability,
                tenants,
                ports,
                is_evacuated: false,
            },
        ))
    }

    fn check_old_daemon(&mut self) -> anyhow::Result<Info> {
        let (side, socket) = (self.old.side, self.old.socket.clone());
        let info = self
            .old
            .info()?
            .with_context(|| format!("{} must run, and serve {}", name(side), socket.display()))?;
        match info.swarm.local_node_state {
            Membership::Active => {}
            Membership::Locked => bail!("this manager is locked; use `docker swarm unlock` first"),
            _ => bail!("{} is not working for its swarm; `docker info` shows why", name(side)),
        }
        let flag = if side == Side::Dockerd { "--from" } else { "--data-root" };
        let is_same = Path::new(&info.data_root).canonicalize().ok()
            == membership::root(self.options, side).canonicalize().ok();
        ensure!(
            is_same,
            "{} keeps its data in {}; name it with {flag}",
            name(side),
            info.data_root
        );
        Ok(info)
    }

    fn plan_without_manager(&mut self, host: &str) -> anyhow::Result<Plan> {
        let mut plan = Plan::default();
        if count_tasks(&mut self.old.api)? > 0 {
            plan.obstacles.push(format!(
                "a worker can't move its tasks away: name a manager, as in -H ssh://USER@MANAGER, or first run `docker node update --availability drain {host}` there"
            ));
        }
        plan.warnings.push("without a manager, the swarm is not checked, and the node's availability stays as it is".to_owned());
        Ok(plan)
    }

    fn check_machine(&mut self, plan: &mut Plan, starter: Starter) -> anyhow::Result<()> {
        let to = self.new.side;
        data::check(plan, self.flags, self.options, &mut self.old)?;
        if to == Side::Ours
            && let Err(error) =
                membership::check_stock_log(self.options, self.old.read_unlock_key().as_ref())
        {
            plan.obstacles.push(format!(
                "{}; dockerd may not start again, so add a manager and demote this one first",
                error.root_cause()
            ));
        }
        if starter == Starter::Systemd && !self.new.has_unit() {
            plan.obstacles
                .push(format!("systemd has no unit for {}; install its package", name(to)));
        }
        for plugin in self.old.api.get::<Vec<Value>>("/plugins")? {
            let plugin = plugin["Name"].as_str().unwrap_or_default();
            plan.warnings.push(format!(
                "plugin {plugin} does not move: {} needs it under the same name",
                name(to)
            ));
        }
        let tasks = count_tasks(&mut self.old.api)?;
        let others =
            self.old.api.get::<Vec<Value>>("/containers/json")?.len().saturating_sub(tasks);
        let fate = if to == Side::Ours {
            "and start again only by their restart policies"
        } else {
            "and don't go back"
        };
        if others > 0 {
            plan.warnings
                .push(format!("containers that are not tasks ({others} here) are stopped, {fate}"));
        }
        Ok(())
    }
}

fn show(plan: &Plan) {
    if !plan.order.is_empty() {
        say(&format!("Nodes to change, in the best order: {}", plan.order.join(", ")));
    }
    plan.warnings.iter().for_each(|warning| say(&format!("warning: {warning}")));
    for tenant in &plan.tenants {
        let change = match tenant.care {
            Care::Moves | Care::Waits => continue,
            Care::Pinned => "a constraint on this node",
            Care::Raised { .. } => "one more replica",
        };
        say(&format!(
            "note: service {} gets {change} meanwhile, which replaces its version for a rollback; don't deploy it until the node is back",
            tenant.name
        ));
    }
    plan.obstacles.iter().for_each(|obstacle| say(&format!("OBSTACLE: {obstacle}")));
}
