//! Tests members that take several inputs before their commands are executed, as under load.

use super::*;

impl Group {
    /// Executes one member's commands. Returns its appends to another member, and drops all other messages.
    fn take_appends(&mut self, from: u64, to: u64) -> Vec<Message> {
        let mut sent = VecDeque::new();
        self.hosts.get_mut(&from).expect("is there").pump(&mut sent);
        sent.into_iter().filter(|message| message.to == to && is_append(message)).collect()
    }

    /// Makes the leader send an append, by an answer to its heartbeat.
    fn answer_heartbeat(&mut self, from: u64, to: u64) {
        let mut answer = Message { from, to, term: self.member(to).term(), ..Message::default() };
        answer.set_msg_type(MessageType::MsgHeartbeatResponse);
        self.member(to).step(answer);
    }
}

fn is_append(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend
}

fn assert_contiguous(append: &Message) {
    for (entry, expect) in append.entries.iter().zip(append.index + 1..) {
        assert_eq!(entry.index, expect, "{append:?}");
    }
}

#[test]
fn a_former_leader_keeps_its_log_when_an_append_arrives_twice() {
    let mut group = Group::of(3);
    let old = group.elect();
    group.cut.insert(old);
    group.propose(old, 666).expect("it does not know yet");
    let new = group.elect();
    group.propose(new, 1).expect("leads");
    group.answer_heartbeat(old, new);
    let append = group.take_appends(new, old).pop().expect("an append");
    group.cut.clear();
    group.deliver(&append);
    group.deliver(&append);
    assert_eq!(group.hosts[&old].resets, 0);
    group.tick(5);
    group.all_have(&[1]);
}

#[test]
fn a_leader_that_repeats_entries_names_their_predecessor() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let follower = leader % 3 + 1;
    group.cut.insert(follower);
    group.propose(leader, 1).expect("leads");
    group.answer_heartbeat(follower, leader);
    group.member(leader).report_unreachable(follower);
    group.member(leader).propose(bytes(&[2])).expect("leads");
    group.take_appends(leader, follower).iter().for_each(assert_contiguous);
    group.cut.clear();
    group.tick(3);
    group.all_have(&[1, 2]);
}

/// Leaders of earlier versions can send such an append.
#[test]
fn a_follower_does_not_acknowledge_an_append_with_a_wrong_predecessor() {
    let mut group = Group::of(3);
    let leader = group.elect();
    let follower = leader % 3 + 1;
    group.member(leader).propose(bytes(&[1])).expect("leads");
    let mut append = group.take_appends(leader, follower).pop().expect("an append");
    group.deliver(&append);
    append.index += 1;
    group.deliver(&append);
    let mut answers = VecDeque::new();
    group.hosts.get_mut(&follower).expect("is there").pump(&mut answers);
    let acknowledged = answers.iter().map(|answer| answer.index).max();
    assert_eq!(acknowledged, Some(group.member(follower).last().index));
}

/// Delays, repeats and loses messages and cuts members off, while members execute their commands only now and then.
fn run_in_batches(seed: u64) {
    let mut random = random(seed);
    let mut group = Group::of(3);
    group.elect();
    let mut applied = Vec::new();
    for number in 0..5000 {
        let id = 1 + random(3);
        if number % 1000 == 0 {
            group.cut = group.leader().filter(|_| group.cut.is_empty()).into_iter().collect();
        }
        match random(100) {
            0..14 => group.member(id).tick(),
            14..22 => drop(group.member(id).propose(bytes(&[number]))),
            22..25 => group.member(id).report_unreachable(1 + random(3)),
            25..40 => {
                let host = group.hosts.get_mut(&id).expect("is there");
                host.pump(&mut group.sent);
                applied.extend(host.state.iter().skip(applied.len()));
                assert!(applied.starts_with(&host.state), "seed {seed}: member {id} differs");
                if random(100) == 0 {
                    host.compact(random(20));
                }
            }
            _ => deliver_unreliably(&mut group, &mut random),
        }
    }
    group.cut.clear();
    group.tick(60);
    let state = group.hosts[&1].state.clone();
    assert!(state.starts_with(&applied), "seed {seed}: applied entries are lost");
    group.all_have(&state);
    assert!(group.hosts.values().all(|host| host.resets == 0), "seed {seed}: a log was reset");
}

fn deliver_unreliably(group: &mut Group, random: &mut impl FnMut(u64) -> u64) {
    let at = if random(5) == 0 { usize::try_from(random(4)).expect("small") } else { 0 };
    let Some(message) = group.sent.remove(at) else { return };
    if is_append(&message) {
        assert_contiguous(&message);
    }
    match random(10) {
        0 => return group.member(message.from).report_snapshot(message.to, false),
        1 => group.sent.push_front(message.clone()),
        _ => {}
    }
    group.member(message.to).check_commit(&message).expect("it has what it acknowledged");
    group.deliver(&message);
}

#[test]
fn members_agree_and_keep_their_logs_however_inputs_are_batched() {
    (0..200).for_each(run_in_batches);
}
