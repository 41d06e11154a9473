//! Samples the processor time and memory of a page's tasks.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use serde_json::Value;
use swarm_client::Client;
use swarm_client::objects::{Task, Time};
use swarm_http::percent::encoded;
use swarm_status::Lists;
use tokio::time::{sleep, timeout};

use super::Context;
use crate::route::{PageRoute, Tab};

/// The guide states these limits. Each task costs one request for each sample.
pub(crate) const HISTORY: Duration = Duration::from_mins(5);
const TASKS_MAX: usize = 50;
const INTERVAL: Duration = Duration::from_secs(2);
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Usage {
    /// The oldest first.
    pub(crate) samples: VecDeque<Sample>,
    /// How many tasks have answered in the last round, and how many ran.
    pub(crate) measured: usize,
    pub(crate) running: usize,
}

/// The sum over the measured tasks.
pub(crate) struct Sample {
    pub(crate) at: Instant,
    pub(crate) cores: f64,
    pub(crate) bytes: f64,
}

/// The counters of one container.
struct Reading {
    at: Time,
    processor_time: Duration,
    bytes: u64,
}

/// To find a container by its ID instead, the leader would look through all tasks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ContainerName(String);

type Readings = HashMap<ContainerName, Reading>;

pub(crate) async fn follow(context: Context) {
    let mut client = None;
    let mut before = Readings::new();
    loop {
        let lists = |lists: &Lists| containers(&context.route, lists);
        let containers = context.dashboard.mirror.borrow().lists().map_or_default(lists);
        let mut now = Readings::new();
        let round = async {
            for name in containers.iter().take(TASKS_MAX) {
                now.extend(
                    read(&context, &mut client, name).await.map(|reading| (name.clone(), reading)),
                );
            }
        };
        let _ = timeout(ROUND_TIMEOUT, round).await;
        context.view.send_modify(|view| {
            let usage = &mut view.usage;
            usage.measured = now.len();
            usage.running = containers.len();
            usage.samples.extend(sample(&before, &now, Instant::now()));
            usage.samples.retain(|sample| sample.at.elapsed() <= HISTORY);
        });
        before = now;
        sleep(INTERVAL).await;
    }
}

/// Sorted, so that the same ones are measured each time.
fn containers(route: &PageRoute, lists: &Lists) -> Vec<ContainerName> {
    let service = match route {
        PageRoute::Service(name, Tab::Summary) => {
            lists.services.iter().find(|it| it.spec.name == *name)
        }
        _ => None,
    };
    let is_shown = |task: &&Task| match route {
        PageRoute::Node(id) => task.node_id == *id,
        PageRoute::Task(id, Tab::Summary) => task.id == *id,
        _ => service.is_some_and(|service| service.id == task.service_id),
    };
    let tasks = lists.tasks.iter().filter(is_shown).filter(|task| task.runs());
    let services: HashMap<_, _> = lists.services.iter().map(|it| (&it.id, &it.spec.name)).collect();
    let name = |task: &Task| {
        let slot = if task.slot == 0 { task.node_id.0.clone() } else { task.slot.to_string() };
        Some(ContainerName(format!("{}.{slot}.{}", services.get(&task.service_id)?, task.id.0)))
    };
    let mut names: Vec<_> = tasks.filter_map(name).collect();
    names.sort();
    names
}

/// If the caller gives up, the connection is dropped with its unanswered request.
async fn read(
    context: &Context,
    idle: &mut Option<Client>,
    name: &ContainerName,
) -> Option<Reading> {
    let mut client = match idle.take() {
        Some(client) => client,
        None => context.connect().await.ok()?,
    };
    let stats = client
        .get(&format!("/containers/{}/stats?stream=false&one-shot=true", encoded(&name.0)))
        .await;
    *idle = Some(client);
    reading(&stats.ok()?)
}

/// As in `docker stats`, memory excludes the inactive part of the page cache, which each version of cgroups names its own way.
fn reading(stats: &Value) -> Option<Reading> {
    let memory = &stats["memory_stats"];
    let cache = ["total_inactive_file", "inactive_file"]
        .iter()
        .find_map(|key| memory["stats"][key].as_u64());
    Some(Reading {
        at: stats["read"].as_str()?.to_owned().into(),
        processor_time: Duration::from_nanos(
            stats["cpu_stats"]["cpu_usage"]["total_usage"].as_u64()?,
        ),
        bytes: memory["usage"].as_u64()?.saturating_sub(cache.unwrap_or(0)),
    })
}

/// `None` unless a container was read both times.
fn sample(before: &Readings, now: &Readings, at: Instant) -> Option<Sample> {
    let cores = now.iter().filter_map(|(id, now)| {
        let before = before.get(id)?;
        let elapsed = Some(now.at.since(before.at)).filter(|elapsed| !elapsed.is_zero())?;
        Some(now.processor_time.saturating_sub(before.processor_time).div_duration_f64(elapsed))
    });
    let bytes = now.values().map(|reading| reading.bytes as f64).sum();
    Some(Sample { at, cores: cores.reduce(|sum, cores| sum + cores)?, bytes })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(id: &str, second: u8, used_seconds: u64) -> (ContainerName, Reading) {
        let stats = json!({
            "read": format!("2026-01-01T00:00:0{second}Z"),
            "cpu_stats": { "cpu_usage": { "total_usage": used_seconds * 1_000_000_000 } },
            "memory_stats": { "usage": 500, "stats": { "inactive_file": 200 } },
        });
        (ContainerName(id.into()), reading(&stats).expect("a reading"))
    }

    #[test]
    fn the_past_of_a_new_container_is_no_load() {
        let before = [entry("old", 0, 10), entry("gone", 0, 10)].into();
        let now = [entry("old", 2, 11), entry("new", 2, 900)].into();
        let sample = sample(&before, &now, Instant::now()).expect("a sample");
        assert_eq!((sample.cores, sample.bytes), (0.5, 600.0));
    }
}
