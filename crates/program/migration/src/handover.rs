//! `swarm takeover --swarm`: the steps that change a node's daemon, in their order.
//!
//! A run continues from what it finds, towards the daemon that its flags name. So `--undo` also abandons a takeover.

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use swarm_ca::UnlockKey;
use swarm_client::objects::{Info, Membership, NodeId};
use swarm_daemon::RootLock;
use swarm_takeover::{Options, SharedVolumes, Side};

use crate::api::Api;
use crate::daemon::{Daemon, Starter, name};
use crate::dialog::{INCOMPLETE, is_confirmed, say};
use crate::evacuation::{Evacuation, count_tasks, task_filter};
use crate::journal::{FORMAT_VERSION, Journal};
use crate::plan::{Care, Plan};
use crate::survey::Survey;
use crate::{Flags, data, entrance, membership};

struct Handover<'a> {
    flags: &'a Flags,
    options: &'a Options,
    old: Daemon,
    new: Daemon,
    /// Never written to a disk.
    key: Option<UnlockKey>,
    /// Whether everything has moved so far.
    is_complete: bool,
}

pub(crate) fn run(flags: &Flags, options: &Options) -> anyhow::Result<ExitCode> {
    ensure!(nix::unistd::geteuid().is_root(), "this needs root");
    let to = if flags.undo { Side::Dockerd } else { Side::Ours };
    let (old, new) = (Daemon::new(to.other(), flags)?, Daemon::new(to, flags)?);
    let mut handover = Handover { flags, options, old, new, key: None, is_complete: true };
    let _lock = (!flags.dry_run).then(|| lock(&options.data_root)).transpose()?;
    let has_moved = membership::owner(options)? == to;
    let journal = match Journal::load(&options.data_root)? {
        Some(_) if flags.dry_run => {
            bail!("a takeover of this node has not finished; continue it without --dry-run")
        }
        Some(journal) => journal,
        None if has_moved => return handover.report_done(),
        None => match handover.begin()? {
            Some(journal) => journal,
            None => return Ok(ExitCode::SUCCESS),
        },
    };
    let with = if flags.undo { "without" } else { "with" };
    let advice = format!(
        "the node is not back yet; run the command again, or {with} --undo to keep {}",
        name(to.other())
    );
    handover.carry_out(journal, has_moved).context(advice)?;
    say(&format!("Done. This node runs {}.", name(to)));
    Ok(ExitCode::from(if handover.is_complete { 0 } else { INCOMPLETE }))
}

impl Handover<'_> {
    /// On a node that has changed, the plan is only about the others.
    fn report_done(&mut self) -> anyhow::Result<ExitCode> {
        say(&format!("This node runs {} already.", name(self.new.side)));
        if self.new.info()?.is_some_and(|info| info.swarm.control_available) {
            let plan =
                Plan::of(&Survey::read(&mut self.new.api)?, &NodeId::default(), self.new.side);
            show(&plan);
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Shows the plan and asks. Changes nothing but the journal.
    fn begin(&mut self) -> anyhow::Result<Option<Journal>> {
        let info = self.check_old_daemon()?;
        let (node, is_manager) = (info.swarm.node_id, info.swarm.control_available);
        let mut manager = manager(self.flags, &self.old, is_manager)?;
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
        show(&plan);
        ensure!(plan.obstacles.is_empty(), "this node can't change now; nothing was changed");
        let (from, to) = (name(self.old.side), name(self.new.side));
        say(&format!(
            "This node, {}, is drained, changes from {from} to {to}, and comes back as it was.",
            info.name
        ));
        if self.flags.dry_run {
            return Ok(None);
        }
        ensure!(
            self.flags.yes || is_confirmed()?,
            "nothing was changed; --yes goes on without asking"
        );
        let Plan { tenants, ports, .. } = plan;
        let journal = Journal {
            version: FORMAT_VERSION,
            node,
            is_manager,
            starter,
            availability,
            tenants,
            ports,
            is_evacuated: false,
        };
        journal.save(&self.options.data_root)?;
        Ok(Some(journal))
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
        plan.obstacles.extend(data::obstacles(self.flags, self.options, to)?);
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

    fn carry_out(&mut self, mut journal: Journal, has_moved: bool) -> anyhow::Result<()> {
        if !has_moved {
            self.leave_old_daemon(&mut journal)?;
            let _lock = RootLock::for_command(&self.options.data_root)?;
            match self.new.side {
                Side::Ours => self.is_complete = data::take(self.options)?,
                Side::Dockerd => data::give_back(self.options, &self.flags.exec_root)?,
            }
            membership::convert(self.options, self.new.side, &mut self.key)?;
            say("moved the membership in the swarm");
        }
        self.enter_new_daemon(&mut journal)?;
        membership::remove_spares(self.options)?;
        Ok(Journal::remove(&self.options.data_root)?)
    }

    /// Afterwards neither daemon runs.
    fn leave_old_daemon(&mut self, journal: &mut Journal) -> anyhow::Result<()> {
        self.new.stop(journal.starter)?;
        finish_move(self.options, &mut self.old, journal.starter)?;
        if !journal.is_evacuated {
            self.old.start(journal.starter)?;
            self.old.await_membership(&mut self.key)?;
            if journal.availability.is_some() {
                let manager = manager(self.flags, &self.old, journal.is_manager)?;
                Evacuation { manager, journal }.drain(&mut self.old.api)?;
            }
        }
        if let Some(info) = self.old.info()? {
            if info.swarm.control_available {
                self.key = self.old.read_unlock_key();
            }
            self.old.api.post(&format!("/containers/prune?{}", task_filter()), None)?;
            if self.old.side == Side::Ours {
                data::prepare_return(self.options, &mut self.old.api)?;
            }
            entrance::close(&journal.ports);
        }
        journal.is_evacuated = true;
        journal.save(&self.options.data_root)?;
        say(&format!("Stopping {}", name(self.old.side)));
        self.old.stop(journal.starter)
    }

    fn enter_new_daemon(&mut self, journal: &mut Journal) -> anyhow::Result<()> {
        let side = self.new.side;
        finish_move(self.options, &mut self.new, journal.starter)?;
        SharedVolumes(self.options).hand_to(side)?;
        say(&format!("Starting {}", name(side)));
        self.new.start(journal.starter)?;
        self.new.await_membership(&mut self.key)?;
        // Tasks may return from now on.
        journal.is_evacuated = false;
        journal.save(&self.options.data_root)?;
        match side {
            Side::Dockerd => self.is_complete &= data::load_images(self.options, &self.new.socket),
            Side::Ours => data::discard_images(self.options)?,
        }
        let Some(availability) = &journal.availability else { return Ok(()) };
        let manager = manager(self.flags, &self.new, journal.is_manager)?;
        let mut evacuation = Evacuation { manager, journal };
        evacuation.await_node(side)?;
        entrance::open(&journal.ports)?;
        evacuation.restore(availability)
    }
}

/// A daemon that was started in the middle of a move knows nothing of its membership.
fn finish_move(options: &Options, daemon: &mut Daemon, starter: Starter) -> anyhow::Result<()> {
    if membership::is_halfway(options, daemon.side) {
        daemon.stop(starter)?;
        membership::complete(options, daemon.side)?;
    }
    Ok(())
}

/// The API that changes the swarm.
fn manager(flags: &Flags, local: &Daemon, is_manager: bool) -> anyhow::Result<Api> {
    let endpoint = if is_manager {
        swarm_client::Endpoint::unix(&local.socket)
    } else {
        flags.manager.endpoint()
    };
    Ok(Api::new(endpoint?)?)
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
            "note: service {} gets {change} meanwhile, which replaces its version for a rollback",
            tenant.name
        ));
    }
    plan.obstacles.iter().for_each(|obstacle| say(&format!("OBSTACLE: {obstacle}")));
}

/// Keeps a second run away. The daemon's own lock is taken only while the daemon is stopped.
fn lock(data_root: &Path) -> anyhow::Result<File> {
    DirBuilder::new().recursive(true).mode(0o710).create(data_root)?;
    let file = swarm_base::file::open_lock(&data_root.join("takeover.lock"))?;
    ensure!(file.try_lock().is_ok(), "another takeover runs on this machine");
    Ok(file)
}
