//! Tests who must confirm a read.

use super::*;

#[test]
fn reads_are_confirmed_by_a_majority() {
    let mut group = Group::of(3);
    let leader = group.elect();
    group.propose(leader, 1).expect("leads");
    let follower = leader % 3 + 1;
    for id in [leader, follower] {
        group.member(id).read_index(vec![1]);
        group.settle();
        let committed = group.member(leader).committed_index();
        assert_eq!(group.hosts[&id].reads, [committed]);
    }
    group.cut.insert(leader);
    group.member(leader).read_index(vec![2]);
    group.tick(3);
    assert_eq!(group.hosts[&leader].reads.len(), 1, "nobody confirms");
}

/// Takes the messages that a member has to send.
fn outbox(group: &mut Group, id: u64) -> VecDeque<Message> {
    let mut sent = VecDeque::new();
    group.hosts.get_mut(&id).expect("a host").pump(&mut sent);
    sent
}

/// Delivers a follower's request and the leader's answers. Returns whether the read is confirmed then.
fn confirms(group: &mut Group, request: &Message) -> bool {
    group.deliver(request);
    outbox(group, request.to).iter().for_each(|answer| group.deliver(answer));
    outbox(group, request.from);
    !group.hosts[&request.from].reads.is_empty()
}

fn request_read(group: &mut Group, follower: u64) -> Message {
    group.member(follower).read_index(vec![1]);
    outbox(group, follower).pop_front().expect("a request")
}

#[test]
fn a_follower_reads_in_one_round_trip_only_if_it_makes_a_majority_with_the_leader() {
    for (members, expect) in [(2, true), (3, true), (4, false), (5, false)] {
        let mut group = Group::of(members);
        let leader = group.elect();
        let request = request_read(&mut group, leader % members + 1);
        assert_eq!(confirms(&mut group, &request), expect, "{members} members");
    }
}

#[test]
fn a_follower_takes_no_read_index_from_a_replaced_leader() {
    let mut group = Group::of(3);
    let old = group.elect();
    let followers = (1..=3).filter(|id| *id != old);
    let requests: Vec<_> = followers.map(|id| request_read(&mut group, id)).collect();
    // The leader is paused, so it still believes that it leads when it goes on.
    let paused = group.hosts.remove(&old).expect("a host");
    let new = group.elect();
    group.propose(new, 1).expect("leads");
    group.hosts.insert(old, paused);
    assert!(!requests.iter().any(|request| confirms(&mut group, request)));
}
