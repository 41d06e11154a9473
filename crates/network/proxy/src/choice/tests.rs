//! Simulated tasks that get a steady stream of requests.

use std::ops::RangeInclusive;

use super::*;

const MS: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
enum Habit {
    /// Answers after this many milliseconds.
    Takes(u32),
    /// Likewise, but one request after the other.
    Queues(u32),
    /// Every fifth request takes two seconds, and every seventh fails.
    Varies,
    Fails,
    Hangs,
    /// Hangs, and the client gives up after a second.
    IsLeft,
}
use Habit::*;

struct World {
    now: Moment,
    distances: Vec<Duration>,
    records: Vec<Record>,
    /// When each request ends, its task, and how.
    open: Vec<(Option<Instant>, usize, Outcome)>,
    /// If this is not zero, it is the seed of noise in half of all measurements.
    noise: u64,
}

impl World {
    fn new(distances: &[u32]) -> Self {
        Self {
            now: Moment { time: Instant::now(), turn: 0 },
            distances: distances.iter().map(|it| MS * *it).collect(),
            records: vec![Record::default(); distances.len()],
            open: Vec::new(),
            noise: 0,
        }
    }

    fn measure(&mut self, task: usize) {
        self.noise = self.noise.wrapping_mul(6_364_136_223_846_793_005);
        let noise = MS * ((self.noise >> 56) as u32).saturating_sub(128);
        self.records[task].measure(self.distances[task] + noise);
    }

    /// Sends 1,000 requests, `gap` milliseconds apart. Returns how many each task has got.
    fn run(&mut self, habits: &[Habit], gap: u32) -> Vec<usize> {
        let mut counts = vec![0; habits.len()];
        for (end, task, _) in &mut self.open {
            end.get_or_insert(self.now.time);
            assert!(!matches!(habits[*task], Hangs));
        }
        for _ in 0..1000 {
            self.now = Moment { time: self.now.time + MS * gap, turn: self.now.turn + 1 };
            let Moment { time, turn } = self.now;
            self.open.sort_by_key(|it| it.0);
            for (_, task, outcome) in
                self.open.extract_if(.., |it| it.0.is_some_and(|at| at <= time))
            {
                self.records[task].end(outcome, 1);
            }
            let Choice { candidates, probe } = among(&self.records, self.now);
            if let Some(task) = probe.filter(|it| self.records[*it].begin_probe(time)) {
                self.measure(task);
            }
            let task = candidates[turn % candidates.len()];
            // Connections are kept, so only the first request measures.
            if self.records[task].distance().is_none() {
                self.measure(task);
            }
            self.records[task].begin(self.now);
            counts[task] += 1;
            let queue = self.open.iter().filter(|it| it.1 == task).filter_map(|it| it.0).max();
            let trip = self.distances[task];
            let took = match habits[task] {
                Takes(ms) => trip + MS * ms,
                Queues(ms) => queue.map_or(trip, |end| trip.max(end - time)) + MS * ms,
                Varies if turn % 5 == 0 => trip + MS * 2000,
                IsLeft => MS * 1000,
                Varies | Fails | Hangs => trip,
            };
            let outcome = match habits[task] {
                Fails => Outcome::Failed,
                Varies if turn % 7 == 0 => Outcome::Failed,
                IsLeft => Outcome::Abandoned(took),
                _ => Outcome::Answered(took),
            };
            self.open.push(((!matches!(habits[task], Hangs)).then(|| time + took), task, outcome));
        }
        counts
    }
}

#[test]
fn a_near_task_gets_the_requests_unless_a_distant_one_is_clearly_better() {
    let cases: [(Habit, Habit, u32, RangeInclusive<usize>); 16] = [
        (Takes(2), Takes(2), 10, 998..=1000),
        (Takes(2), Takes(2), 60_000, 998..=1000),
        (Takes(50), Takes(2), 10, 998..=1000),
        (Takes(300), Takes(300), 1000, 950..=1000),
        (Takes(300), Takes(300), 20, 900..=1000),
        (Varies, Varies, 100, 950..=1000),
        (Takes(300), Fails, 1000, 950..=1000),
        (Takes(500), Takes(2), 100, 1..=35),
        (Queues(20), Queues(2), 10, 300..=520),
        (Fails, Takes(2), 10, 1..=12),
        (Fails, Takes(2), 60_000, 1..=120),
        (Fails, Fails, 100, 250..=450),
        (Hangs, Takes(2), 1000, 2..=2),
        (Hangs, Takes(2), 10, 2..=15),
        (Hangs, Takes(2), 0, 64..=400),
        (IsLeft, Takes(2), 1000, 1..=120),
    ];
    let mut wrong = Vec::new();
    for (near, far, gap, expected) in cases {
        let mut world = World::new(&[0, 80, 80]);
        let counts = world.run(&[near, far, far], gap);
        // It has recovered, and the longest pause passes.
        world.run(&[Takes(2); 3], 10);
        let later = world.run(&[Takes(2); 3], 10);
        if !expected.contains(&counts[0]) || later[0] != 1000 {
            wrong.push(format!("{near:?} {far:?} {gap}: {counts:?}, then {later:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_nearest_tasks_that_work_share_the_requests() {
    let fine = Takes(2);
    for (habits, expected) in [
        ([fine, fine, fine, fine, fine], [5, 5, 0, 0, 0]),
        ([Fails, fine, fine, fine, fine], [0, 10, 0, 0, 0]),
        ([Fails, Fails, fine, fine, fine], [0, 0, 5, 5, 0]),
        ([Fails, Fails, Hangs, fine, fine], [0, 0, 0, 10, 0]),
        ([Fails, Fails, Fails, Fails, fine], [0, 0, 0, 0, 10]),
    ] {
        let counts = World::new(&[0, 1, 30, 33, 200]).run(&habits, 10);
        let tenths = Vec::from_iter(counts.iter().map(|count| (count + 50) / 100));
        assert_eq!(tenths, expected, "{habits:?}: {counts:?}");
    }
}

#[test]
fn on_a_local_network_all_tasks_share_the_requests_despite_noise() {
    for seed in 0..50_u64 {
        let noise = (2 * seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut world = World { noise, ..World::new(&[0, 1, 1, 2]) };
        let habits = [Takes(1), Takes(200), Varies, Queues(5)];
        world.run(&habits, 100);
        assert_eq!(world.run(&habits, 100), [250; 4], "seed {seed}");
    }
}
