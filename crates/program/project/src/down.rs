//! `swarm down`: removes the services of a stack and what only they need. It removes no volume.

use std::time::Duration;

use swarm_client::objects::{Info, Network, Service, StoredFile, Task, TaskState};
use swarm_proto::phrase::{Phrase, after_rpc_code};
use swarm_task_rules::labels::features::scale;
use tokio::time::{Instant, sleep};

use crate::restart::FIXED_GRACE;
use crate::stack::Member;
use crate::{Error, Manager, Target, order, say, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Longer than the grace period and the stop delay of nearly any service.
const STOP_MAX: Duration = Duration::from_secs(600);
/// How long tasks that have stopped, or that the user can't see any more, may keep a network in use.
const NETWORK_USE_MAX: Duration = Duration::from_secs(30);

/// The flags of `swarm down`.
#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Remove only these services
    #[arg(value_name = "SERVICE")]
    keys: Vec<String>,
    #[arg(short, long, hide = true)]
    timeout: Option<i64>,
    #[arg(short, long, hide = true)]
    volumes: bool,
    /// The command removes all services of the stack. It accepts this flag of Compose for habit's sake.
    #[arg(long = "remove-orphans", hide = true)]
    _remove_orphans: bool,
    #[command(flatten)]
    pub(crate) target: Target,
}

pub(crate) async fn remove(manager: &mut Manager, flags: &Flags) -> Result<(), Error> {
    if flags.volumes {
        return Err(Error::Volumes);
    }
    flags.timeout.iter().for_each(|_| warn(FIXED_GRACE));
    let stack = manager.read_stack().await?;
    let members = stack.select_with_one_offs(&flags.keys)?;
    let releases = manager.ended_releases().await?;
    let (one_offs, services): (Vec<_>, Vec<_>) =
        members.iter().copied().partition(|it| it.is_one_off());
    let user = manager.get::<Info>("/info").await?.swarm.user;
    let is_deployer = user.is_some_and(|user| user.role == "deployer");
    // A database outlasts its clients, which may need it to shut down.
    for stage in [one_offs].into_iter().chain(order::stages(&services, &releases).into_iter().rev())
    {
        if is_deployer {
            scale_down(manager, &stage).await?;
        }
        for member in &stage {
            manager.delete(&format!("/services/{}", member.service.id.0)).await?;
            say(&format!("Removing the service {}", member.service.spec.name));
        }
        manager.become_patient();
        await_stop(manager, &stage).await?;
    }
    if !flags.keys.is_empty() {
        return Ok(());
    }
    let others = remove_files(manager).await? + remove_networks(manager).await?;
    match members.len() + others {
        0 => warn(&format!("this swarm has no stack {} that you can see", stack.name)),
        _ => say(&format!("The stack {} is down. Its volumes stay on their nodes.", stack.name)),
    }
    Ok(())
}

/// A deployer can't see the tasks of a service that is gone, so they must stop before its removal.
async fn scale_down(manager: &mut Manager, members: &[&Member]) -> Result<(), Error> {
    let mut scaled = Vec::new();
    for member in members {
        let path = format!("/services/{}", member.service.id.0);
        let Ok(service) = manager.get::<Service>(&path).await else { continue };
        // A service that scales by load would keep its replicas.
        if service.spec.mode.replicated.is_some() && !service.spec.labels.contains_key(scale::MAX) {
            let mut spec = service.spec.json();
            spec["Mode"]["Replicated"]["Replicas"] = 0.into();
            let update = format!("{path}/update?version={}", service.version.index);
            // After a refusal, the removal stops the tasks all the same.
            scaled.extend(manager.post(&update, Some(&spec)).await.ok().map(|_| *member));
        }
    }
    await_stop(manager, &scaled).await
}

async fn await_stop(manager: &mut Manager, members: &[&Member]) -> Result<(), Error> {
    let start = Instant::now();
    loop {
        let mut tasks = manager.tasks(members).await?;
        tasks.retain(|task| matches!(task.status.state, TaskState::Starting | TaskState::Running));
        if tasks.is_empty() {
            return Ok(());
        }
        let nodes = manager.nodes().await?;
        let is_reached =
            |task: &&Task| nodes.get(&task.node_id).is_some_and(|node| !node.is_down());
        let Some(task) = tasks.iter().find(is_reached) else {
            let lost = tasks.iter().filter_map(|task| nodes.get(&task.node_id));
            lost.for_each(|node| {
                warn(&format!("{} is down, and stops its task when it returns", node.name()))
            });
            return Ok(());
        };
        if start.elapsed() > STOP_MAX {
            let owner = members.iter().find(|member| member.service.id == task.service_id);
            return Err(Error::StillRunning(owner.map_or_default(|it| it.key.clone())));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Removes the stack's secrets and configs, which the next deployment makes from the project's files. Returns their number.
async fn remove_files(manager: &mut Manager) -> Result<usize, Error> {
    let mut count = 0;
    for kind in ["secret", "config"] {
        for file in manager.list::<StoredFile>(&format!("/{kind}s")).await? {
            count += 1;
            let removed = manager.delete(&format!("/{kind}s/{}", file.id)).await;
            report(kind, &file.spec.name, removed)?;
        }
    }
    Ok(count)
}

async fn remove_networks(manager: &mut Manager) -> Result<usize, Error> {
    let mut networks: Vec<Network> = manager.list("/networks").await?;
    networks.retain(|network| network.scope == "swarm");
    let start = Instant::now();
    for network in &networks {
        let removed = loop {
            match manager.delete(&format!("/networks/{}", network.id.0)).await {
                Err(Error::Refused { message, .. })
                    if Phrase::InUseByTask.is_in(&message) && start.elapsed() < NETWORK_USE_MAX =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                answer => break answer,
            }
        };
        report("network", &network.name, removed)?;
    }
    Ok(networks.len())
}

/// As with Compose, an object that another project uses stays, and that is no failure.
fn report(kind: &str, name: &str, removed: Result<(), Error>) -> Result<(), Error> {
    match removed {
        Ok(()) => say(&format!("Removing the {kind} {name}")),
        Err(Error::Refused { message, .. }) if Phrase::InUse.is_in(&message) => {
            let cause = after_rpc_code(&message);
            warn(&format!("the {kind} {name} stays: {cause}"));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}
