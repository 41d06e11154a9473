//! The lasting conditions of a rough run: distance, loss and slow disks, up to the limits that the guide states.

use std::time::Duration;

use crate::random::Random;

/// The time for a flush that stalls.
const STALL: Duration = Duration::from_millis(1500);
/// TCP repeats a lost packet a round trip later, once it has seen that a later one has arrived.
const REORDERING_WINDOW: Duration = Duration::from_millis(60);

/// The conditions of all links and disks. Unlike faults, they never end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Roughness {
    pub(crate) round_trip: Duration,
    loss_per_mille: usize,
    pub(crate) flush: Duration,
    stalls_per_mille: usize,
}

impl Roughness {
    pub(crate) fn draw(random: &mut Random) -> Self {
        // Half of the runs are at the limit.
        let round_trip = random.millis(10, 600).min(Duration::from_millis(300));
        Self {
            round_trip,
            loss_per_mille: random.below(40).min(20),
            flush: random.millis(0, 30),
            stalls_per_mille: if random.chance(500) { 10 } else { 0 },
        }
    }

    /// How long a message on a connection takes in one direction, including TCP's retransmissions.
    pub(crate) fn transit(self, random: &mut Random) -> Duration {
        let mut time = self.round_trip / 2;
        while random.chance(self.loss_per_mille) {
            time += self.round_trip + REORDERING_WINDOW;
        }
        time
    }

    /// How long the next flush takes.
    pub(crate) fn flush_time(self, random: &mut Random) -> Duration {
        if random.chance(self.stalls_per_mille) { STALL } else { self.flush }
    }
}
