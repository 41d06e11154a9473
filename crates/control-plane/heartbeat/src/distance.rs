//! The one rule by which the time limits between a node and the leader follow their distance.

use std::time::Duration;

/// A new session takes four round trips: TCP, TLS, the search for the leader and the registration. The others cover
/// two lost packets, each of which TCP sends again after about three.
const ROUND_TRIPS: u32 = 10;
/// A longer round trip counts as this one, so that a lost node is always down sooner than SwarmKit's 15 s.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// The time that is added to a limit for a local network if the other end is this far away.
pub fn allowance(round_trip: Duration) -> Duration {
    round_trip.min(ROUND_TRIP_MAX) * ROUND_TRIPS
}
