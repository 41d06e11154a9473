//! Tests when a group rests, and that a rest delays neither commits nor elections.

use super::*;

const PAUSE: usize = 5;

/// An idle group whose members accept these pauses, and its leader.
fn idle(pauses: [usize; 3]) -> (Group, u64) {
    let mut group = Group::of(3);
    for (host, pause) in group.hosts.values_mut().zip(pauses) {
        host.idle_heartbeat_ticks = pause;
        host.start();
    }
    let leader = group.elect();
    group.tick(20);
    (group, leader)
}

/// Runs the group for so many ticks, and counts those at which the leader sends heartbeats.
fn heartbeats(group: &mut Group, leader: u64, ticks: usize) -> usize {
    let sends = |_: &usize| {
        (1..=3).for_each(|id| group.member(id).tick());
        group.hosts.get_mut(&leader).expect("a host").pump(&mut group.sent);
        let sends = group.sent.iter().any(|it| it.get_msg_type() == MessageType::MsgHeartbeat);
        group.settle();
        sends
    };
    (0..ticks).filter(sends).count()
}

#[test]
fn a_leader_rests_only_if_all_followers_agree() {
    for (pauses, expect) in [([PAUSE; 3], 100 / PAUSE), ([PAUSE, PAUSE, 0], 100)] {
        let (mut group, leader) = idle(pauses);
        let term = group.member(leader).term();
        assert_eq!(heartbeats(&mut group, leader, 100), expect, "{pauses:?}");
        assert_eq!(group.member(leader).term(), term);
    }
}

#[test]
fn a_commit_is_announced_at_the_next_tick() {
    let (mut group, leader) = idle([PAUSE; 3]);
    for phase in 0..PAUSE {
        heartbeats(&mut group, leader, PAUSE + phase);
        group.propose(leader, 1).expect("leads");
        group.settle();
        heartbeats(&mut group, leader, 1);
        assert!(group.hosts.values().all(|host| host.state.len() == phase + 1));
    }
}

#[test]
fn a_missing_answer_ends_the_rest_until_the_follower_is_back() {
    let (mut group, leader) = idle([PAUSE; 3]);
    group.cut.insert(leader % 3 + 1);
    heartbeats(&mut group, leader, PAUSE + 1);
    assert_eq!(heartbeats(&mut group, leader, 50), 50);
    group.cut.clear();
    heartbeats(&mut group, leader, 2);
    assert_eq!(heartbeats(&mut group, leader, 50), 50 / PAUSE);
}

#[test]
fn on_average_a_resting_leader_is_missed_as_soon_as_any_other() {
    let ticks_until_missed = |pause: usize, phase: usize| {
        let (mut group, leader) = idle([pause; 3]);
        heartbeats(&mut group, leader, phase);
        group.cut.insert(leader);
        let is_missed = |_: &usize| {
            heartbeats(&mut group, leader, 1);
            group.member(leader % 3 + 1).leader() != Some(leader)
        };
        (1..100).find(is_missed).expect("an election")
    };
    let total = |pause| (0..PAUSE).map(|phase| ticks_until_missed(pause, phase)).sum::<usize>();
    assert_eq!(total(PAUSE), total(1));
}
