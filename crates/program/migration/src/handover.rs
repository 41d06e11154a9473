//! `swarm takeover --swarm`: the steps that change a node's daemon, in their order.
//!
//! A run continues from what it finds, towards the daemon that its flags name. So `--undo` also abandons a takeover.

mod consent;

use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context as _, bail, ensure};
use swarm_ca::UnlockKey;
use swarm_client::objects::Membership;
use swarm_daemon::{HANDOVER_MARK, RootLock};
use swarm_takeover::{Options, SharedVolumes, Side};

use crate::api::{Api, PATIENCE, until};
use crate::daemon::{Daemon, Starter, name};
use crate::dialog::{INCOMPLETE, say};
use crate::evacuation::{Evacuation, count_tasks, task_filter};
use crate::journal::Journal;
use crate::plan::{Plan, merge, threat_to_quorum};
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
    let old = Daemon::new(to.other(), flags)?;
    let new = Daemon::new(to, flags)?;
    let mut handover = Handover { flags, options, old, new, key: None, is_complete: true };
    let _lock = (!flags.dry_run).then(|| lock(&options.data_root)).transpose()?;
    let has_moved = membership::owner(options)? == to;
    let journal = match handover.load_journal(has_moved)? {
        Some(_) if flags.dry_run => {
            bail!("a takeover of this node has not finished; continue it without --dry-run")
        }
        Some(journal) => {
            handover.require_manager(&journal)?;
            journal
        }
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
    /// Discards the journal of a node that has left its swarm since, and has joined again.
    fn load_journal(&mut self, has_moved: bool) -> anyhow::Result<Option<Journal>> {
        let Some(journal) = Journal::load(&self.options.data_root)? else { return Ok(None) };
        let owner = if has_moved { &mut self.new } else { &mut self.old };
        let node = owner.info()?.map(|info| info.swarm.node_id).filter(|id| !id.0.is_empty());
        if self.flags.dry_run || node.is_none_or(|node| node == journal.node) {
            return Ok(Some(journal));
        }
        say(&format!(
            "note: the unfinished takeover of this machine's former node {} is abandoned",
            journal.node.0
        ));
        entrance::open(&journal.ports)?;
        SharedVolumes(self.options).hand_to(owner.side)?;
        Journal::remove(&self.options.data_root)?;
        Ok(None)
    }

    /// Without this check, a worker would ask its own daemon until the time is over.
    fn require_manager(&mut self, journal: &Journal) -> anyhow::Result<()> {
        let is_promoted = |daemon: &mut Daemon| matches!(daemon.info(), Ok(Some(info)) if info.swarm.control_available);
        let is_named = self.flags.manager.is_given() || std::env::var_os("DOCKER_HOST").is_some();
        ensure!(
            journal.availability.is_none()
                || journal.is_manager
                || is_named
                || is_promoted(&mut self.old)
                || is_promoted(&mut self.new),
            "the unfinished takeover of this worker needs a manager: name one with -H, as before"
        );
        Ok(())
    }

    fn carry_out(&mut self, mut journal: Journal, has_moved: bool) -> anyhow::Result<()> {
        if !has_moved {
            self.leave_old_daemon(&mut journal)?;
            let _lock = RootLock::for_command(&self.options.data_root)?;
            data::set_aside_orphans(self.options, self.new.side)?;
            match self.new.side {
                Side::Ours => self.is_complete &= data::take(self.flags, self.options)?,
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
        // Someone may have let tasks return since an earlier run. But a daemon that can't work for its swarm must not
        // be awaited.
        let works =
            self.old.info()?.is_some_and(|it| it.swarm.local_node_state == Membership::Active);
        if !journal.is_evacuated || works || !self.shims().is_empty() {
            self.old.start(journal.starter)?;
            self.old.await_membership(&mut self.key)?;
            if journal.availability.is_some() {
                let mut manager = manager(self.flags, &mut self.old, journal.is_manager)?;
                self.plan_again(&mut manager, journal)?;
                self.is_complete &= Evacuation { manager, journal }.drain(&mut self.old.api)?;
            }
            ensure!(count_tasks(&mut self.old.api)? == 0, "tasks run on this node; drain it");
        }
        if let Some(info) = self.old.info()? {
            if info.swarm.control_available {
                self.key = self.old.read_unlock_key();
            }
            self.old.api.post(&format!("/containers/prune?{}", task_filter()), None)?;
            if self.old.side == Side::Ours {
                data::save_images(self.options, &mut self.old.api)?;
            }
            entrance::close(&journal.ports);
            if self.old.side == Side::Ours {
                let mark = self.flags.exec_root.join(HANDOVER_MARK);
                File::create(&mark).with_context(|| format!("creating {}", mark.display()))?;
            }
        }
        journal.is_evacuated = true;
        journal.save(&self.options.data_root)?;
        say(&format!("Stopping {}", name(self.old.side)));
        self.old.stop(journal.starter)?;
        until("the end of the containers", PATIENCE, || {
            let shims = self.shims().join(", ");
            ensure!(
                shims.is_empty(),
                "their shims still run as the processes {shims}; is --exec-root right?"
            );
            Ok(true)
        })
    }

    /// Since the journal was written, tasks may have come to the node, and another manager may have failed.
    fn plan_again(&self, manager: &mut Api, journal: &mut Journal) -> anyhow::Result<()> {
        let swarm = Survey::patiently(manager, Survey::read)?;
        if let Some(obstacle) = threat_to_quorum(&swarm, &journal.node) {
            bail!(obstacle);
        }
        let plan = Plan::of(&swarm, &journal.node, self.new.side);
        merge(&mut journal.tenants, plan.tenants);
        journal.ports.extend(plan.ports);
        journal.save(&self.options.data_root)
    }

    /// The shims of the containers that have outlived the old daemon, as only ours do.
    fn shims(&self) -> Vec<String> {
        match self.old.side {
            Side::Ours => data::shims(self.options, &self.flags.exec_root),
            Side::Dockerd => Vec::new(),
        }
    }

    fn enter_new_daemon(&mut self, journal: &mut Journal) -> anyhow::Result<()> {
        let side = self.new.side;
        finish_move(self.options, &mut self.new, journal.starter)?;
        SharedVolumes(self.options).hand_to(side)?;
        // An interrupted run may have left it, and the next restart must not stop the containers.
        swarm_base::file::remove(&self.flags.exec_root.join(HANDOVER_MARK))?;
        say(&format!("Starting {}", name(side)));
        self.new.start_as_member(journal.starter, &mut self.key)?;
        // Tasks may return from now on.
        journal.is_evacuated = false;
        journal.save(&self.options.data_root)?;
        match side {
            Side::Dockerd => self.is_complete &= data::load_images(self.options, &self.new.api)?,
            Side::Ours => data::discard_images(self.options)?,
        }
        let Some(availability) = &journal.availability else { return Ok(()) };
        let manager = manager(self.flags, &mut self.new, journal.is_manager)?;
        let mut evacuation = Evacuation { manager, journal };
        evacuation.await_node(side)?;
        // Neither waits for the other: a port may need a task that returns, and a task may never return.
        let (opened, restored) = std::thread::scope(|scope| {
            let opening = scope.spawn(|| entrance::open_when_served(&journal.ports));
            let restored = evacuation.restore(availability);
            (opening.join(), restored)
        });
        opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        self.is_complete &= restored?;
        Ok(())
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

/// The API that changes the swarm. The node's role may have changed since the journal was written.
fn manager(flags: &Flags, local: &mut Daemon, was_manager: bool) -> anyhow::Result<Api> {
    let is_manager = local.info()?.is_some_and(|info| info.swarm.control_available)
        || was_manager && !flags.manager.is_given();
    let endpoint = if is_manager {
        swarm_client::Endpoint::unix(&local.socket)
    } else {
        flags.manager.endpoint()
    };
    Ok(Api::new(endpoint?)?)
}

/// Keeps a second run away. The daemon's own lock is taken only while the daemon is stopped.
fn lock(data_root: &Path) -> anyhow::Result<File> {
    DirBuilder::new().recursive(true).mode(0o710).create(data_root)?;
    let file = swarm_base::file::open_lock(&data_root.join("takeover.lock"))?;
    ensure!(file.try_lock().is_ok(), "another takeover runs on this machine");
    Ok(file)
}
