//! Bugs that are injected by wrapping control loops. The simulated disk and dispatcher contain the others.

use std::sync::Arc;
use std::time::SystemTime;

use swarm_proto::v1::{Endpoint, Service, Task};
use swarm_store::{Change, ControlLoop, Delta, Tables, Write};

/// Wraps control loops so that they don't see the ports that tasks publish.
pub(crate) fn hide_ports(loops: Vec<Box<dyn ControlLoop>>) -> Vec<Box<dyn ControlLoop>> {
    loops.into_iter().map(|inner| Box::new(HidesPorts { inner }) as Box<dyn ControlLoop>).collect()
}

struct HidesPorts {
    inner: Box<dyn ControlLoop>,
}

fn without_ports(task: &Task) -> Task {
    Task { endpoint: None::<Endpoint>, ..task.clone() }
}

fn tables_without_ports(tables: &Tables) -> Tables {
    let mut result = tables.clone();
    for task in tables.iter::<Task>() {
        // The task exists: it was read from the same tables.
        let _ = result.update(without_ports(task));
    }
    result
}

impl ControlLoop for HidesPorts {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        self.inner.resync(now, &tables_without_ports(tables));
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        let hide =
            |task: &Option<Arc<Task>>| task.as_ref().map(|task| Arc::new(without_ports(task)));
        match change {
            Change::Task(Delta { old, new }) => {
                let hidden = Change::Task(Delta { old: hide(old), new: hide(new) });
                self.inner.observe(now, &tables_without_ports(tables), &hidden);
            }
            other => self.inner.observe(now, tables, other),
        }
    }

    fn is_behind(&self) -> bool {
        self.inner.is_behind()
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut writes = self.inner.plan(now, &tables_without_ports(tables));
        for write in &mut writes {
            if let Write::UpdateTask(task) = write {
                task.endpoint = tables.get::<Task>(&task.id).and_then(|task| task.endpoint.clone());
            }
        }
        writes
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.inner.wakeup()
    }
}

/// Wraps control loops so that they don't record the ticks of schedules.
pub(crate) fn forget_ticks(loops: Vec<Box<dyn ControlLoop>>) -> Vec<Box<dyn ControlLoop>> {
    loops
        .into_iter()
        .map(|inner| Box::new(ForgetsTicks { inner }) as Box<dyn ControlLoop>)
        .collect()
}

struct ForgetsTicks {
    inner: Box<dyn ControlLoop>,
}

impl ControlLoop for ForgetsTicks {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        self.inner.resync(now, tables);
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        self.inner.observe(now, tables, change);
    }

    fn is_behind(&self) -> bool {
        self.inner.is_behind()
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        let mut writes = self.inner.plan(now, tables);
        for write in &mut writes {
            if let Write::UpdateService(service) = write
                && let Some(was) = tables.get::<Service>(&service.id)
                && let (Some(was), Some(is)) = (&was.job_status, &mut service.job_status)
                && was.cron.as_ref().is_some_and(|was| was.last_tick.is_some())
            {
                is.cron.clone_from(&was.cron);
            }
        }
        writes
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.inner.wakeup()
    }
}

/// Wraps control loops so that they restart without the addresses of tasks.
pub(crate) fn hide_addresses(loops: Vec<Box<dyn ControlLoop>>) -> Vec<Box<dyn ControlLoop>> {
    let wrap = |inner| Box::new(HidesAddresses { inner }) as Box<dyn ControlLoop>;
    loops.into_iter().map(wrap).collect()
}

struct HidesAddresses {
    inner: Box<dyn ControlLoop>,
}

impl ControlLoop for HidesAddresses {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        let mut hidden = tables.clone();
        for task in tables.iter::<Task>() {
            // The task exists: it was read from the same tables.
            let _ = hidden.update(Task { networks: Vec::new(), ..Task::clone(task) });
        }
        self.inner.resync(now, &hidden);
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        self.inner.observe(now, tables, change);
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        self.inner.plan(now, tables)
    }

    fn is_behind(&self) -> bool {
        self.inner.is_behind()
    }

    fn observe_followers(&mut self, version: u64) {
        self.inner.observe_followers(version);
    }

    fn awaits_followers(&self) -> bool {
        self.inner.awaits_followers()
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.inner.wakeup()
    }
}

/// Wraps the loop for old versions of configs so that it doesn't see the previous specification of a changed service.
pub(crate) fn hide_previous(loops: Vec<Box<dyn ControlLoop>>) -> Vec<Box<dyn ControlLoop>> {
    let wrap = |inner: Box<dyn ControlLoop>| match inner.name() {
        "versions" => Box::new(HidesPrevious { inner }) as Box<dyn ControlLoop>,
        _ => inner,
    };
    loops.into_iter().map(wrap).collect()
}

struct HidesPrevious {
    inner: Box<dyn ControlLoop>,
}

impl ControlLoop for HidesPrevious {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn resync(&mut self, now: SystemTime, tables: &Tables) {
        self.inner.resync(now, tables);
    }

    fn observe(&mut self, now: SystemTime, tables: &Tables, change: &Change) {
        let mut change = change.clone();
        if let Change::Service(Delta { new: Some(new), .. }) = &mut change {
            Arc::make_mut(new).previous_spec = None;
        }
        self.inner.observe(now, tables, &change);
    }

    fn plan(&mut self, now: SystemTime, tables: &Tables) -> Vec<Write> {
        self.inner.plan(now, tables)
    }

    fn wakeup(&self) -> Option<SystemTime> {
        self.inner.wakeup()
    }
}
