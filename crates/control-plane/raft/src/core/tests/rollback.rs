//! Tests members whose machines are restored from copies of different age.

use super::*;

/// Two of three members are restored from old copies of their disks, the third from a newer copy, which has entries
/// that the others don't have.
#[test]
fn members_that_were_rolled_back_to_different_times_agree_again() {
    // How many entries the other two write then, how many of them they keep in their logs, and whether the third member
    // can notice the difference. It cannot if it gets a snapshot of a later state.
    for (written, kept, expect) in [(20, 100, 1), (3, 0, 1), (20, 3, 0)] {
        let mut group = Group::of(3);
        let leader = group.elect();
        let early = [leader % 3 + 1, (leader + 1) % 3 + 1];
        let late = leader;
        group.propose(leader, 1).expect("leads");
        group.tick(1);
        let copies = early.map(|id| group.hosts.get_mut(&id).expect("is there").copy());
        (2..9).for_each(|number| group.propose(leader, number).expect("leads"));
        group.tick(1);
        let copy = group.hosts.get_mut(&late).expect("is there").copy();
        group.cut.insert(late);
        for (id, copy) in early.iter().zip(&copies) {
            group.hosts.get_mut(id).expect("is there").roll_back(copy);
        }
        let leader = group.elect();
        let others = 20..20 + written;
        others.clone().for_each(|number| group.propose(leader, number).expect("leads"));
        group.tick(1);
        early.iter().for_each(|id| group.hosts.get_mut(id).expect("is there").compact(kept));
        group.hosts.get_mut(&late).expect("is there").roll_back(&copy);
        group.settle();
        group.cut.clear();
        group.tick(30);
        let all: Vec<u64> = std::iter::once(1).chain(others).collect();
        group.all_have(&all);
        assert_eq!(group.hosts[&late].resets, expect, "{written} {kept}");
        // Any two members form a majority again.
        let leader = group.leader().expect("a leader");
        group.cut.insert(leader);
        group.tick(60);
        let next = group.leader().expect("another leader");
        assert_ne!(next, leader);
        group.propose(next, 50).expect("leads");
        group.cut.clear();
        group.tick(30);
        group.all_have(&[&all[..], &[50]].concat());
        assert_eq!(group.hosts.values().map(|host| host.resets).sum::<u32>(), expect);
    }
}

/// A member's vote considers everything that it had acknowledged, until its log has it again.
#[test]
fn a_member_with_a_reset_log_elects_no_leader_that_lacks_its_acknowledged_entries() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let empty = leader % 3 + 1;
    let behind = (leader + 1) % 3 + 1;
    group.cut.insert(behind);
    group.propose(leader, 1).expect("leads");
    group.tick(1);
    let member = group.member(empty);
    let agreed = member.last();
    let hard_state = HardState { commit: 0, ..member.hard_state() };
    group.cut = BTreeSet::from([leader]);
    group.hosts.get_mut(&empty).expect("is there").reset_log(&hard_state, agreed);
    group.tick(100);
    let leads = |group: &mut Group, id| group.member(id).is_leader();
    assert!(!leads(&mut group, empty) && !leads(&mut group, behind));
    group.cut.clear();
    group.tick(60);
    group.all_have(&[1]);
}

#[test]
fn a_member_with_a_reset_log_helps_to_replace_a_leader_that_is_lost_before_it_has_caught_up() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let empty = leader % 3 + 1;
    let complete = (leader + 1) % 3 + 1;
    group.propose(leader, 1).expect("leads");
    group.tick(1);
    let member = group.member(empty);
    let agreed = member.last();
    let hard_state = HardState { commit: 0, ..member.hard_state() };
    group.hosts.get_mut(&empty).expect("is there").reset_log(&hard_state, agreed);
    group.tick(1);
    assert_eq!(group.member(empty).leader(), Some(leader));
    assert_eq!(group.member(empty).last().index, 0);
    group.cut.insert(leader);
    group.tick(60);
    assert_eq!(group.leader(), Some(complete));
    group.all_have(&[1]);
}

/// Copies the disks of three members at random times while they write. Two members start from their copies and write
/// something else, then the third one rejoins them.
fn roll_back(seed: u64) {
    // The logs keep everything written between the copies. If one log began after the other's end, the difference could
    // not be noticed.
    const FIRST_COPY: u64 = 60;
    const LAST_COPY: u64 = 90;
    let mut random = random(seed);
    let mut group = Group::of(3);
    group.elect();
    let copy_times = [1, 2, 3].map(|id| (id, FIRST_COPY + random(LAST_COPY - FIRST_COPY)));
    let mut copies = BTreeMap::new();
    for time in 0..LAST_COPY {
        for (id, _) in copy_times.iter().filter(|(_, at)| *at == time) {
            copies.insert(*id, group.hosts.get_mut(id).expect("is there").copy());
        }
        let leader = group.leader().expect("one leads");
        match random(12) {
            0 => {
                group.cut.insert(leader);
                group.tick(60);
                group.cut.clear();
                group.tick(30);
            }
            1 => {
                let host = group.hosts.get_mut(&(1 + random(3))).expect("is there");
                host.compact(LAST_COPY - FIRST_COPY + random(20));
            }
            _ => group.propose(leader, time).expect("leads"),
        }
        group.tick(1);
    }
    group.hosts.values_mut().for_each(|host| host.member = None);
    let last = 1 + random(3);
    for (id, copy) in copies.iter().filter(|(id, _)| **id != last) {
        group.hosts.get_mut(id).expect("is there").roll_back(copy);
    }
    let leader = group.elect();
    let written: Vec<u64> = (1000..1001 + random(40)).collect();
    written.iter().for_each(|number| group.propose(leader, *number).expect("leads"));
    group.tick(1);
    if random(2) == 0 {
        group.hosts.get_mut(&leader).expect("is there").compact(random(20));
    }
    group.hosts.get_mut(&last).expect("is there").roll_back(&copies[&last]);
    group.tick(60);
    let mut state = group.hosts[&leader].state.clone();
    assert!(state.ends_with(&written), "seed {seed}: {state:?} lacks some of {written:?}");
    group.all_have(&state);
    // Any two members form a majority.
    for id in 1..=3 {
        group.cut.insert(id);
        group.tick(60);
        let leader = group.leader().expect("one leads");
        group.propose(leader, 2000 + id).expect("leads");
        group.cut.clear();
        group.tick(30);
        state.push(2000 + id);
        group.all_have(&state);
    }
}

#[test]
fn members_agree_again_after_rollbacks_to_random_times() {
    (0..100).for_each(roll_back);
}
