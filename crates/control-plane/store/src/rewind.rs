//! Brings back the times that a leader has stored while its clock was far ahead.
//!
//! The control loops order tasks by their times, and measure ages from them. A task from the future would count as the
//! newest of its slot until that future has come. So such times move to just before the present, and keep their order.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use prost_types::Timestamp;
use swarm_proto::timestamp::{from_system_time, to_system_time};
use swarm_proto::v1::{Node, Resource, Service, Task};

use crate::control_loop::PORTION;
use crate::error::Error;
use crate::store::Store;
use crate::tables::{Stored, Tables};

/// A time that is further ahead shows a wrong clock. The loops cope with smaller differences, which also pass soon.
const AHEAD_MAX: Duration = Duration::from_secs(24 * 3600);
/// The distance between two times that were moved.
const GAP: Duration = Duration::from_micros(1);

/// Gets a stored time, and returns the one to store instead.
type Visit<'a> = &'a mut dyn FnMut(SystemTime) -> SystemTime;

/// An object whose times decide something.
trait Dated: Stored {
    /// The times of past events by the leader's clock, apart from those in its `meta`.
    fn events(&self) -> impl Iterator<Item = Option<Timestamp>>;

    /// Replaces those times, and the ones that were derived from them.
    fn visit(&mut self, visit: Visit<'_>);

    /// All of its times that are later than `now`.
    fn times_after(&self, now: SystemTime) -> impl Iterator<Item = SystemTime> {
        let meta = self.meta().into_iter().flat_map(|it| [it.created_at, it.updated_at]);
        let times = meta.chain(self.events()).flatten().map(|time| to_system_time(&time));
        times.filter(move |time| *time > now)
    }
}

fn replace(time: &mut Option<Timestamp>, visit: Visit<'_>) {
    *time = time.map(|time| from_system_time(visit(to_system_time(&time))));
}

impl Dated for Task {
    fn events(&self) -> impl Iterator<Item = Option<Timestamp>> {
        self.status.iter().map(|status| status.applied_at)
    }

    fn visit(&mut self, visit: Visit<'_>) {
        // The status's own timestamp stays, since the node would report it again. No decision depends on it.
        if let Some(status) = &mut self.status {
            replace(&mut status.applied_at, visit);
        }
        if let Some(backoff) = &mut self.restart_backoff {
            replace(&mut backoff.until, visit);
        }
    }
}

impl Dated for Service {
    fn events(&self) -> impl Iterator<Item = Option<Timestamp>> {
        let update = self.update_status.iter().flat_map(|it| [it.started_at, it.completed_at]);
        update
            .chain(self.job_status.iter().map(|it| it.last_execution))
            .chain(self.scale_status.iter().map(|it| it.scaled_at))
            .chain([self.deploy_began_at])
    }

    fn visit(&mut self, visit: Visit<'_>) {
        let update =
            self.update_status.iter_mut().flat_map(|it| [&mut it.started_at, &mut it.completed_at]);
        update
            .chain(self.job_status.iter_mut().map(|it| &mut it.last_execution))
            .chain(self.scale_status.iter_mut().map(|it| &mut it.scaled_at))
            .chain([&mut self.deploy_began_at])
            .for_each(|time| replace(time, visit));
    }
}

impl Dated for Node {
    fn events(&self) -> impl Iterator<Item = Option<Timestamp>> {
        self.status.iter().map(|status| status.down_since)
    }

    fn visit(&mut self, visit: Visit<'_>) {
        self.status.iter_mut().for_each(|status| replace(&mut status.down_since, visit));
    }
}

impl Dated for Resource {
    fn events(&self) -> impl Iterator<Item = Option<Timestamp>> {
        std::iter::empty()
    }

    fn visit(&mut self, _: Visit<'_>) {}
}

/// The new places of all stored times that lie in the future.
#[derive(Debug)]
pub struct Rewind {
    tables: Tables,
    now: SystemTime,
    /// In ascending order.
    ahead: Vec<SystemTime>,
}

impl Rewind {
    /// `None` unless a time in these tables is far ahead of `now`.
    pub fn of(tables: &Tables, now: SystemTime) -> Option<Self> {
        fn times<T: Dated>(tables: &Tables, now: SystemTime) -> impl Iterator<Item = SystemTime> {
            tables.iter::<T>().flat_map(move |object| object.times_after(now))
        }
        let ahead: BTreeSet<SystemTime> = times::<Task>(tables, now)
            .chain(times::<Service>(tables, now))
            .chain(times::<Node>(tables, now))
            .chain(times::<Resource>(tables, now))
            .collect();
        (*ahead.last()? > now + AHEAD_MAX).then(|| Self {
            tables: tables.clone(),
            now,
            ahead: ahead.into_iter().collect(),
        })
    }

    /// Writes the new times. No control loop may plan meanwhile, since the order is only right again at the end.
    ///
    /// # Errors
    /// Those of [`Store::update`].
    pub async fn write(&self, store: &Store) -> Result<(), Error> {
        self.write_all::<Task>(store).await?;
        self.write_all::<Service>(store).await?;
        self.write_all::<Node>(store).await?;
        self.write_all::<Resource>(store).await
    }

    async fn write_all<T: Dated>(&self, store: &Store) -> Result<(), Error> {
        let ahead = self.tables.iter::<T>().filter(|it| it.times_after(self.now).next().is_some());
        let mut ids: Vec<&str> = ahead.map(|object| object.id()).collect();
        while !ids.is_empty() {
            let written = store.update(|transaction| {
                while transaction.objects_changed() < PORTION
                    && !transaction.is_full()
                    && let Some(id) = ids.pop()
                {
                    let Some(stored) = transaction.get::<T>(id) else { continue };
                    let mut object = T::clone(stored);
                    let visit: Visit<'_> = &mut |time| self.moved(time);
                    object.visit(visit);
                    let mut created_at = object.meta_mut().created_at;
                    replace(&mut created_at, visit);
                    transaction.update_created_at(object, created_at)?;
                }
                Ok::<_, Error>(())
            });
            written.await?;
        }
        Ok(())
    }

    fn moved(&self, time: SystemTime) -> SystemTime {
        if time <= self.now {
            return time;
        }
        let later = self.ahead.len() - self.ahead.partition_point(|other| *other < time);
        self.now - GAP * u32::try_from(later).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;
    use crate::{ImmediateProposer, Object as _};

    static HOURS: AtomicU64 = AtomicU64::new(0);

    fn clock() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(3600 * HOURS.load(Ordering::Relaxed))
    }

    #[tokio::test]
    async fn times_from_the_future_end_before_the_present_in_their_order() {
        let store = ImmediateProposer::store_with_clock(clock);
        let hours = Vec::from_iter([1].into_iter().chain(2400..2400 + 2 * PORTION as u64));
        for hour in &hours {
            HOURS.store(*hour, Ordering::Relaxed);
            let task = Task { id: hour.to_string(), ..Task::default() };
            store.update(|transaction| transaction.create(task)).await.expect("created");
        }
        assert!(Rewind::of(&store.view(), clock() - AHEAD_MAX).is_none());

        HOURS.store(2, Ordering::Relaxed);
        Rewind::of(&store.view(), clock()).expect("ahead").write(&store).await.expect("written");
        let tables = store.view();
        let created_at = |hour: &u64| {
            let task = tables.get::<Task>(&hour.to_string()).expect("a task");
            to_system_time(&task.meta().and_then(|meta| meta.created_at).expect("a time"))
        };
        let times: Vec<_> = hours.iter().map(created_at).chain([clock()]).collect();
        assert!(times.is_sorted_by(|earlier, later| earlier < later));
        assert_eq!(times[0], clock() - Duration::from_secs(3600));
        assert!(Rewind::of(&tables, clock()).is_none());
    }
}
