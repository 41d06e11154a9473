//! The operator of services with `swarm.volumes`, on machines that run the nodes' real decisions.
//!
//! Every write to a volume is the next value of a counter. [`writes`] has the invariant: a task of a labelled slot sees
//! every write that was acknowledged in that slot, unless the operator gave the data up or removed it. After the faults
//! end, every slot must run or name its way out, and that way must work.

mod agent;
mod backups;
mod command;
mod copies;
mod machine;
mod members;
mod scenarios;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::{Service, Task};
use swarm_store::{Object as _, Tables};

use crate::options::scale::replicas;
use crate::task::is_runnable;
use crate::tests::world::{World, is_running};
use command::{Command, Deployment, SERVICES, commands, deployments};
use machine::Machine;
use writes::Writes;

const MACHINES: usize = 3;

/// A cluster with disks.
struct Model {
    world: World,
    machines: Vec<Machine>,
    writes: Writes,
    backup: Option<Tables>,
    archive: backups::Archive,
    console: copies::Console,
    /// Makes the IDs of nodes and services unique.
    serial: usize,
}

impl Model {
    fn new() -> Self {
        let mut world = World::new(0);
        world.limit_history(2);
        let mut model = Self {
            world,
            machines: Vec::new(),
            writes: Writes::default(),
            backup: None,
            archive: backups::Archive::default(),
            console: copies::Console::default(),
            serial: 0,
        };
        for _ in 0..MACHINES {
            model.add_machine();
        }
        model
    }

    fn add_machine(&mut self) {
        self.machines.push(Machine::new(self.machines.len()));
        self.join(self.machines.len() - 1);
    }

    fn run(&mut self, command: Command) {
        self.world.skip(Duration::from_millis(100));
        self.apply(command);
        self.world.plan();
        self.notice_adoptions();
    }

    /// Lets every agent take this many steps.
    fn work(&mut self, rounds: usize, pause: Duration) {
        for _ in 0..rounds {
            self.world.skip(pause);
            self.world.plan();
            (0..self.machines.len()).for_each(|index| self.step(index, None));
        }
    }

    fn settle(&mut self) {
        self.work(40, Duration::from_secs(20));
    }

    /// Ends the faults, and does what `docker service ps` says until every slot runs.
    fn recover(&mut self) {
        for index in 0..MACHINES {
            self.run(Command::Up(index));
            self.run(Command::Availability(index, Availability::Active));
        }
        for service in SERVICES {
            self.run(Command::Constrain(service, None));
        }
        for _ in 0..6 {
            self.settle();
            if self.is_complete() {
                return;
            }
            // Data that no restore or removal has touched needs no way out.
            assert!(self.writes.may_be_missing, "a slot waits in vain:\n{}", self.describe());
            SERVICES.into_iter().for_each(|service| self.run(Command::GiveUp(service)));
            self.remove_named_volumes();
            self.stop_named_services();
        }
        panic!("a slot has no way out:\n{}", self.describe());
    }

    /// Drains a machine while only a new one takes tasks. All slots must get there, whatever they share.
    fn evacuate(&mut self, drained: usize) {
        for service in SERVICES {
            self.run(Command::Label(service, Some("move")));
        }
        self.recover();
        self.add_machine();
        for index in 0..MACHINES {
            self.run(Command::Availability(index, Availability::Pause));
        }
        self.run(Command::Availability(drained, Availability::Drain));
        self.settle();
        self.settle();
        let is_empty = self.machines[drained].containers.is_empty();
        let is_blocked =
            self.describe().contains("has another volume named") && self.writes.may_be_missing;
        assert!(
            is_blocked || (is_empty && self.is_complete()),
            "the drain is stuck:\n{}",
            self.describe()
        );
    }

    fn is_complete(&self) -> bool {
        self.world.tables.iter::<Service>().filter(|it| it.job_status.is_none()).all(|service| {
            let tasks = self.wanted(service.name());
            tasks.iter().all(|task| is_running(task))
                && service.spec.as_ref().and_then(replicas) == Some(tasks.len() as u64)
        })
    }

    /// The tasks of a service that should run.
    fn wanted(&self, name: &str) -> Vec<Arc<Task>> {
        let tables = &self.world.tables;
        let tasks = tables
            .by_name::<Service>(name)
            .into_iter()
            .flat_map(|it| tables.tasks_by_service(&it.id));
        tasks.filter(|task| is_runnable(task)).cloned().collect()
    }

    /// What `docker service ps` and `docker volume ls` show.
    fn describe(&self) -> String {
        let tasks = self.world.tables.iter::<Task>().map(|task| {
            let status = task.status.clone().unwrap_or_default();
            let step = task.local_volumes.as_ref().map(|order| order.step());
            let states = (task.desired_state(), status.state(), step);
            format!("{} on {} {states:?} {}", agent::slot_of(task), task.node_id, status.err)
        });
        let disks = self.machines.iter().map(|it| format!("{}: {:?}", it.node_id, it.disk.keys()));
        tasks.chain(disks).collect::<Vec<_>>().join("\n")
    }
}

fn error_of(task: &Task) -> &str {
    task.error()
}

proptest! {
    #![proptest_config(super::config())]

    #[test]
    fn every_task_sees_the_writes_of_its_slot(
        first in deployments(),
        commands in prop::collection::vec(commands(), 1..60),
        drained in 0..MACHINES,
    ) {
        let mut model = Model::new();
        model.run(Command::Deploy("db", Deployment { label: Some("move"), ..first }));
        model.run(Command::Work(5));
        model.run(Command::Backup);
        commands.into_iter().for_each(|command| model.run(command));
        model.recover();
        model.evacuate(drained);
    }
}
