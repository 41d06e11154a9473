//! Finds crashes, lost nodes and ended releases in the store. Their times are the store's, so all managers agree on them.

use std::collections::{HashMap, HashSet};

use swarm_proto::ReasonKind;
use swarm_proto::history::{Crash, Event, EventKind};
use swarm_proto::releases::{Release, release, step};
use swarm_proto::timestamp::{to_system_time, unix_ms};
use swarm_proto::v1::node_status::State;
use swarm_proto::v1::{Node, Task, TaskState};
use swarm_store::{Tables, releases};
use swarm_task_rules::reason;

use crate::HOUR_MS;
use crate::record::{Record, brief, last_lines};

/// One service's crash loop must leave room for the crashes of the others.
const CRASHES_PER_HOUR_MAX: u32 = 60;

#[derive(Default)]
pub(crate) struct Incidents {
    /// What has happened earlier is already recorded.
    since_ms: i64,
    version: Option<u64>,
    /// The IDs of the objects in the store that have been recorded.
    crashed: HashSet<String>,
    lost: HashSet<String>,
    ended: HashSet<(String, u64)>,
    hour: i64,
    /// Within that hour, by the ID of the service.
    crash_counts: HashMap<String, u32>,
}

impl Incidents {
    pub(crate) fn since(since_ms: i64) -> Self {
        Self { since_ms, ..Self::default() }
    }

    /// What is new in these tables.
    pub(crate) fn find(&mut self, tables: &Tables, now_ms: i64) -> Vec<Record> {
        if self.version.replace(tables.version()) == Some(tables.version()) {
            return Vec::new();
        }
        let since_ms = std::mem::take(&mut self.since_ms);
        let crashes = self.crashes(tables, since_ms, now_ms).into_iter().map(Record::Crash);
        let nodes = self.nodes(tables).into_iter().filter(|it| it.time_ms >= since_ms);
        let events = nodes.chain(self.releases(tables, since_ms));
        crashes.chain(events.map(Record::Event)).collect()
    }

    fn crashes(&mut self, tables: &Tables, since_ms: i64, now_ms: i64) -> Vec<Crash> {
        if std::mem::replace(&mut self.hour, now_ms / HOUR_MS) != self.hour {
            self.crash_counts.clear();
        }
        self.crashed.retain(|id| tables.get::<Task>(id).is_some());
        let failed = tables.iter::<Task>().filter(|task| has_crashed(task));
        let new = failed.filter(|task| self.crashed.insert(task.id.clone()));
        let recorded = new.filter_map(|task| {
            let crash = crash(tables, task).filter(|it| it.time_ms >= since_ms)?;
            let count = self.crash_counts.entry(task.service_id.clone()).or_default();
            *count += 1;
            (*count <= CRASHES_PER_HOUR_MAX).then_some(crash)
        });
        recorded.collect()
    }

    fn nodes(&mut self, tables: &Tables) -> Vec<Event> {
        self.lost.retain(|id| tables.get::<Node>(id).is_some());
        let changes = tables.iter::<Node>().filter_map(|node| {
            let status = node.status.as_ref()?;
            let updated_at = node.meta.as_ref()?.updated_at;
            let (kind, at, detail) = match node.state() {
                State::Down if self.lost.insert(node.id.clone()) => {
                    (EventKind::NodeLost, status.down_since.or(updated_at), brief(&status.message))
                }
                State::Ready if self.lost.remove(&node.id) => {
                    (EventKind::NodeBack, updated_at, String::new())
                }
                _ => return None,
            };
            let time_ms = unix_ms(to_system_time(&at?));
            Some(Event { detail, ..kind.about(brief(node.hostname()), time_ms) })
        });
        changes.collect()
    }

    fn releases(&mut self, tables: &Tables, since_ms: i64) -> Vec<Event> {
        let known = std::mem::take(&mut self.ended);
        let new = releases::all(tables).into_iter().filter_map(|release| {
            let event = outcome(&release)?;
            let key = (release.id, release.number);
            let is_new = !known.contains(&key) && release.ended_ms >= since_ms;
            self.ended.insert(key);
            is_new.then_some(event)
        });
        new.collect()
    }
}

fn has_crashed(task: &Task) -> bool {
    matches!(task.state(), TaskState::Failed | TaskState::Rejected)
        && !task.service_id.is_empty()
        && task.status.as_ref().and_then(reason::of_status) != Some(ReasonKind::Interrupted)
}

fn crash(tables: &Tables, task: &Task) -> Option<Crash> {
    let status = task.status.as_ref()?;
    Some(Crash {
        time_ms: unix_ms(to_system_time(&status.applied_at.or(status.timestamp)?)),
        task_id: task.id.clone(),
        service: task.service_annotations.as_ref()?.name.clone(),
        node: tables.get::<Node>(&task.node_id).map_or_default(|it| brief(it.hostname())),
        error: brief(&status.err),
        output: status.reason.as_ref().map_or_default(|it| last_lines(&it.output)),
    })
}

/// `None` while the release runs. The event has the time of its start, so that it precedes what the release has caused.
fn outcome(release: &Release) -> Option<Event> {
    let (kind, detail) = match release.state() {
        release::State::Running => return None,
        release::State::Deployed => (EventKind::ReleaseDeployed, changes(release)),
        release::State::Stopped => (EventKind::ReleaseStopped, changes(release)),
        release::State::Failed => {
            let step = release.steps.iter().find(|it| it.state() == step::State::Failed);
            let cause = step.map(|it| format!("{}: {}", it.service, it.message));
            (EventKind::ReleaseFailed, cause.unwrap_or_else(|| release.error.clone()))
        }
    };
    Some(Event {
        detail: brief(&detail),
        release: release.number,
        user: brief(&release.user),
        ..kind.about(release.stack.clone(), release.started_ms)
    })
}

/// As in `rollback to release 3; shop_web: image, env; shop_old: removed`.
fn changes(release: &Release) -> String {
    let rollback =
        (release.rollback_to != 0).then(|| format!("rollback to release {}", release.rollback_to));
    let changed = release.steps.iter().filter(|it| it.applied_ms != 0 && !it.changes.is_empty());
    let changed = changed.map(|it| format!("{}: {}", it.service, it.changes.join(", ")));
    let removed = release.removals.iter().filter(|_| release.state() == release::State::Deployed);
    let removed = removed.map(|service| format!("{service}: removed"));
    Vec::from_iter(rollback.into_iter().chain(changed).chain(removed)).join("; ")
}
