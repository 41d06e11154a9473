//! Tests groups with slow disks and long round trips. A tick is 100 ms, and an election timeout 10 to 20 ticks.

use swarm_raft::log::{LogBatch, Recovered};
use swarm_raft::{LogError, LogStore};

use super::*;

/// Runs all members for this many ticks, with time for a round of messages in each.
fn tick(group: &mut [Manual], ticks: usize) {
    for _ in 0..ticks {
        for is_tick in [true, false, false] {
            for (_, manual, _) in group.iter_mut() {
                manual.run_once(is_tick).expect("runs");
            }
        }
    }
}

fn leads(member: &Manual) -> Option<u64> {
    let status = member.0.status();
    status.serving.then_some(status.term)
}

#[test]
fn a_leader_stays_while_any_disks_stall_and_a_write_waits_for_them() {
    for stalled in [&[0][..], &[1, 2], &[0, 1, 2]] {
        let mut group = manual_group(&Network::default(), [1, 2, 3]);
        let term = leads(&group[0]).expect("leads");
        stalled.iter().for_each(|member| group[*member].1.set_slow_disk(true));
        let mut written = group[0].0.propose(vec![1]);
        tick(&mut group, 45);
        assert_eq!(leads(&group[0]), Some(term), "{stalled:?}");
        assert!(written.try_recv().is_err(), "{stalled:?}: acknowledged before the flush");

        stalled.iter().for_each(|member| group[*member].1.set_slow_disk(false));
        tick(&mut group, 2);
        written.try_recv().expect("answered").expect("committed");
        assert_eq!(leads(&group[0]), Some(term), "{stalled:?}");
    }
}

#[test]
fn a_leader_whose_disk_stays_stuck_transfers_leadership_and_catches_up_later() {
    let mut group = manual_group(&Network::default(), [1, 2, 3]);
    group[0].1.set_slow_disk(true);
    drop(group[0].0.propose(vec![1]));
    // That is sooner after the limit of 5 s than an election timeout.
    tick(&mut group, 55);
    let successor = group.iter().position(|member| leads(member).is_some()).expect("a leader");
    assert_ne!(successor, 0);
    let term = leads(&group[successor]);

    let mut written = group[successor].0.propose(vec![2]);
    tick(&mut group, 100);
    written.try_recv().expect("answered").expect("committed");
    let stuck = group[0].0.status();
    assert_eq!((stuck.is_stuck, stuck.leader), (true, Some(group[successor].0.status().id)));

    group[0].1.set_slow_disk(false);
    tick(&mut group, 10);
    assert_eq!(group[0].2.applied(), [1, 2]);
    assert_eq!(leads(&group[successor]), term);
}

#[test]
fn a_leader_does_not_count_on_followers_whose_disks_are_stuck() {
    let mut group = manual_group(&Network::default(), [1, 2]);
    group[1].1.set_slow_disk(true);
    let mut written = group[0].0.propose(vec![1]);
    tick(&mut group, 80);
    assert!(written.try_recv().expect("answered").is_err());
    assert_eq!(leads(&group[0]), None);
}

#[test]
fn the_only_member_stays_in_office_however_long_its_disk_is_stuck() {
    let mut group = manual_group(&Network::default(), [1]);
    group[0].1.set_slow_disk(true);
    let mut written = group[0].0.propose(vec![1]);
    tick(&mut group, 200);
    group[0].1.set_slow_disk(false);
    tick(&mut group, 1);
    written.try_recv().expect("answered").expect("committed");
}

/// A log that writes a snapshot only while its lock is free.
struct GatedLog(MemoryLog, Arc<Mutex<()>>);

impl LogStore for GatedLog {
    fn recover(&mut self) -> Result<Recovered, LogError> {
        self.0.recover()
    }

    fn write(&mut self, batch: LogBatch<'_>) -> Result<(), LogError> {
        let _open = batch.snapshot.map(|_| self.1.lock());
        self.0.write(batch)
    }
}

#[test]
fn a_disk_that_sticks_during_the_installation_of_a_snapshot_is_reported() {
    let network = Network::default();
    let mut group = manual_group(&network, [1]);
    write(&mut group, 60);
    let gate = Arc::new(Mutex::new(()));
    let closed = gate.lock();
    let log = Box::new(GatedLog(MemoryLog::default(), gate.clone()));
    let follower =
        RaftNode::start_on(RaftConfig::new(2, ""), log, Box::new(Bytes::default()), network.of(2));
    let follower = follower.expect("starts");
    network.put(2, &follower);
    drop(group[0].0.propose_change(MemberChange::Added { id: 2, context: Vec::new() }));

    let mut wait_for = |is_stuck: bool| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while follower.status().is_stuck != is_stuck {
            assert!(Instant::now() < deadline, "is_stuck does not become {is_stuck}");
            tick(&mut group, 1);
            std::thread::sleep(Duration::from_millis(100));
        }
    };
    wait_for(true);
    drop(closed);
    wait_for(false);
    follower.shutdown();
}

#[test]
fn a_vote_leaves_only_after_its_flush() {
    let mut group = manual_group(&Network::default(), [1, 2]);
    group[0].1.set_slow_disk(true);
    group[0].0.transfer_leadership(2).expect("runs");
    tick(&mut group, 5);
    assert!(group[0].1.is_writing());
    assert_eq!(group[1].0.status().role, swarm_raft::Role::Candidate);
    group[0].1.finish_write().expect("written");
    tick(&mut group, 1);
    assert_eq!(group[1].0.status().role, swarm_raft::Role::Leader);
}

#[test]
fn a_change_of_the_members_takes_effect_only_after_its_commit_is_flushed() {
    let mut group = manual_group(&Network::default(), [1, 2, 3]);
    group[0].1.set_slow_disk(true);
    drop(group[0].0.propose_change(MemberChange::Removed { id: 3 }));
    tick(&mut group, 1);
    for voters in [&[1, 2, 3][..], &[1, 2]] {
        group[0].1.finish_write().expect("written");
        tick(&mut group, 1);
        assert_eq!(group[0].0.status().voters, voters);
    }
}

#[test]
fn the_election_timeout_follows_the_round_trip() {
    for (round_trip, timeouts) in [(0, 10..21), (300, 37..85)] {
        let round_trip = Duration::from_millis(round_trip);
        let mut group = manual_group(&Network { round_trip, ..Network::default() }, [1, 2]);
        let silent_ticks = (1..100).find(|_| {
            tick(&mut group[1..], 1);
            group[1].0.status().leader.is_none()
        });
        assert!(silent_ticks.is_some_and(|ticks| timeouts.contains(&ticks)), "{silent_ticks:?}");
    }
}

#[test]
fn a_leader_gives_a_new_member_time_to_connect() {
    let mut group = manual_group(&Network::default(), [1]);
    drop(group[0].0.propose_change(MemberChange::Added { id: 2, context: Vec::new() }));
    tick(&mut group, 90);
    assert!(leads(&group[0]).is_some());
    tick(&mut group, 40);
    assert_eq!(leads(&group[0]), None);
}

#[test]
fn a_submission_does_not_wait_for_a_distant_commit() {
    let mut group = manual_group(&Network::default(), [1, 2]);
    let before = group[0].0.status().last;
    for number in 1..=2 {
        group[0].0.submit(vec![number], number.into()).expect("runs");
        tick(&mut group[..1], 1);
    }
    assert_eq!(group[0].0.status().last, before + 2);
}
