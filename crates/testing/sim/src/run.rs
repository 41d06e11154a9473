//! One run: a period with faults, a period to recover, and the final checks.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use swarm_ca::Role;
use swarm_proto::v1::Node;
use swarm_store::Tables;

use crate::calm;
use crate::checks::{difference, outdated_view, unconverged};
use crate::client::Client;
use crate::clock;
use crate::manager::Manager;
use crate::membership::{machine_of, node_id};
use crate::options::Options;
use crate::violation::{Violation, violation};
use crate::world::World;

/// Services must keep matching their specs for this long to count as converged.
const STEADY: Duration = Duration::from_secs(10);
/// The interval of the checks for convergence.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The statistics of a run without violations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    /// The run's seed.
    pub seed: u64,
    /// A digest of all events. It is the same for the same seed.
    pub digest: u64,
    /// The number of processed events.
    pub events: u64,
    /// The number of committed entries.
    pub entries: usize,
    /// The number of terms with a leader.
    pub terms: usize,
    /// The number of acknowledged client writes.
    pub acknowledged: usize,
    /// The number of completed linearizable reads.
    pub reads: usize,
    /// The number of started tasks.
    pub tasks: usize,
    /// The number of endpoints in frames.
    pub endpoints: usize,
    /// The number of tasks that were stopped before their drain's time limit.
    pub drains: usize,
    /// The number of addresses that were given again before the time limit.
    pub reuses: usize,
    /// The number of new versions of configs.
    pub replacements: usize,
    /// The number of decisions of the scaler.
    pub scalings: usize,
    /// The number of deployments that have succeeded.
    pub deployments: usize,
    /// The number of rollbacks that have succeeded.
    pub rollbacks: usize,
    /// The elapsed virtual time.
    pub virtual_time: Duration,
}

/// A violation, and how to reproduce it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The run's seed.
    pub seed: u64,
    /// The run's options.
    pub options: Options,
    /// The violated check.
    pub violation: String,
    /// The end of the trace.
    pub trace: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, options, violation, trace } = self;
        write!(
            f,
            "{trace}seed {seed}: {violation}\nreplay: cargo run -p swarm-sim -- --seed {seed}{options}"
        )
    }
}

/// Runs one seed.
///
/// # Errors
/// The first violation.
pub fn run(seed: u64, options: Options) -> Result<Report, Box<Failure>> {
    let mut world = World::new(seed, options);
    // A panic, such as a failed assertion in one of the crates, is a violation like any other.
    let outcome = catch_unwind(AssertUnwindSafe(|| play(&mut world)));
    let outcome = outcome
        .unwrap_or_else(|panic| Err(violation!("no crate panics: {}", panic_message(&*panic))));
    match outcome {
        Ok(()) => Ok(Report {
            seed,
            digest: world.env.trace.digest(),
            events: world.events,
            entries: world.env.checks.log.len(),
            terms: world.env.checks.leaders.terms(),
            acknowledged: world.env.checks.acknowledged.len(),
            reads: world.env.checks.reads,
            tasks: world.env.checks.running.len(),
            endpoints: world.env.checks.published.checked,
            drains: world.env.checks.withdrawn.early.0,
            reuses: world.env.checks.withdrawn.early.1,
            replacements: world.env.checks.replacements,
            scalings: world.env.checks.scalings,
            deployments: world.env.checks.releases.deployments,
            rollbacks: world.env.checks.releases.rollbacks,
            virtual_time: world.env.now,
        }),
        Err(violation) => {
            let trace = world.env.trace.tail();
            Err(Box::new(Failure { seed, options, violation: violation.to_string(), trace }))
        }
    }
}

fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("unknown reason").to_owned()
}

fn play(world: &mut World) -> Result<(), Violation> {
    world.start_faults();
    let fault_time = world.env.options.fault_time;
    world.run(fault_time)?;
    world.end_faults();
    let deadline = fault_time + world.env.options.convergence_max;
    repair(world, deadline)?;
    if world.env.options.has_releases {
        world.deploy_finally(deadline)?;
    }
    converge(world, deadline)?;
    agree(world, deadline)?;
    follow(world, deadline)?;
    if let Some(roughness) = world.env.roughness {
        calm::watch(world, roughness)?;
    }
    if world.env.options.has_night { night(world) } else { Ok(()) }
}

/// The cluster is backed up, has more faults, and is restored. Then a worker leaves and joins again.
fn night(world: &mut World) -> Result<(), Violation> {
    let backup = world.leader().and_then(|id| world.process(id)).map(|process| process.tables());
    let backup = backup.ok_or("the leader stays after the faults")?;
    world.have_bad_night()?;
    world.restore_cluster(&backup)?;
    let deadline = world.env.now + world.env.options.convergence_max;
    converge(world, deadline)?;
    follow(world, deadline)?;
    world.rejoin()?;
    follow(world, world.env.now + STEADY)
}

/// Waits for a moment at which every node's view is up to date. With schedules, the tables keep changing.
fn follow(world: &mut World, until: Duration) -> Result<(), Violation> {
    loop {
        let tables = world.leader().and_then(|id| world.process(id)).map(|it| it.tables());
        let tables = tables.ok_or("the leader stays after the faults")?;
        let Some(outdated) = outdated_view(&tables, &world.env.checks.views) else { return Ok(()) };
        if world.env.now >= until {
            return Err(violation!("{outdated}"));
        }
        world.run(world.env.now + CHECK_INTERVAL / 5)?;
    }
}

fn repair(world: &mut World, until: Duration) -> Result<(), Violation> {
    let writes: Vec<_> = world.clients.iter_mut().flat_map(Client::final_writes).collect();
    for write in writes {
        let key = write.key.clone();
        let revision = write.revision;
        while !is_written(world, &key, revision) {
            if world.env.now >= until {
                return Err(violation!("writes succeed after the faults: {key:?} does not"));
            }
            world.ask(0, write.clone());
            world.execute_effects();
            world.run(world.env.now + Duration::from_secs(1))?;
        }
    }
    Ok(())
}

fn is_written(world: &mut World, key: &crate::checks::Key, revision: u64) -> bool {
    let Some(leader) = world.leader() else { return false };
    let tables = world.process(leader).map(|process| process.tables());
    tables.is_some_and(|tables| key.revision(&tables) == Some(revision))
}

fn converge(world: &mut World, until: Duration) -> Result<(), Violation> {
    let mut steady_since = None;
    loop {
        world.run(world.env.now + CHECK_INTERVAL)?;
        let problem = problem(world);
        match problem {
            None => {
                let since = *steady_since.get_or_insert(world.env.now);
                if world.env.now - since >= STEADY {
                    return Ok(());
                }
            }
            Some(problem) if world.env.now >= until => {
                return Err(violation!("services converge after the faults: {problem}"));
            }
            Some(_) => steady_since = None,
        }
    }
}

fn problem(world: &mut World) -> Option<String> {
    let Some(leader) = world.leader() else { return Some("there is no leader".to_owned()) };
    let containers = world.containers();
    let tables = world.process(leader)?.tables();
    clock::set(world.env.now, world.managers.get(&leader)?.ahead_ms);
    unconverged(&tables, clock::now(), &containers)
}

/// Waits until the managers are exactly the intended ones and have the same state.
fn agree(world: &mut World, until: Duration) -> Result<(), Violation> {
    loop {
        let Some(difference) = disagreement(world) else { return Ok(()) };
        if world.env.now >= until {
            return Err(violation!("all managers hold the same state: {difference}"));
        }
        world.run(world.env.now + CHECK_INTERVAL)?;
    }
}

fn disagreement(world: &mut World) -> Option<String> {
    let Some(leader) = world.leader() else { return Some("there is no leader".to_owned()) };
    let wanted: Vec<u64> = world.operator.wanted().iter().copied().collect();
    let process = world.process(leader)?;
    let status = process.status();
    let tables = process.tables();
    let voters: Vec<u64> = status.voters.iter().copied().map(machine_of).collect();
    if voters != wanted {
        return Some(format!("the members are {:?} instead of {wanted:?}", status.voters));
    }
    let misplaced =
        world.managers.values().find_map(|machine| misplaced(machine, &wanted, &tables));
    if misplaced.is_some() {
        return misplaced;
    }
    wanted.into_iter().find_map(|id| {
        let Some(process) = world.process(id) else { return Some(format!("{id} is not running")) };
        let other = process.tables();
        difference(&tables, &other).map(|what| format!("{leader} and {id}: {what}"))
    })
}

/// Checks that role, certificate and manager process match.
fn misplaced(machine: &Manager, wanted: &[u64], tables: &Tables) -> Option<String> {
    let role = if wanted.contains(&machine.id) { Role::Manager } else { Role::Worker };
    let node = tables.get::<Node>(&node_id(machine.id));
    let given = node.and_then(|node| Role::from_proto(node.role));
    let is_right = given == Some(role)
        && machine.membership.certificate == Some(role)
        && !machine.membership.is_expired
        && machine.process.is_some() == (role == Role::Manager);
    (!is_right).then(|| {
        format!(
            "machine {} should be a {role}: its node's role is {given:?}, its certificate {:?}",
            machine.id, machine.membership.certificate
        )
    })
}
