//! Single rules of the leases. The simulation checks how they work together.

use std::time::{Duration, SystemTime};

use swarm_proto::standby::{Fence, RenewResponse, SlotStandby, StandbyCopy, WitnessRequest};

use super::leader::{Answer, Revocation, Slot, Step, mark, next_step};
use super::{Departure, Grants, Holder, Refusal, Witness};

const SLOT: &str = "db.1";

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn fence(term: u64) -> Fence {
    Fence {
        slot: SLOT.into(),
        term,
        holder_id: "h".into(),
        witness_id: "w".into(),
        ..Fence::default()
    }
}

fn granted(term: u64) -> RenewResponse {
    RenewResponse { granted: vec![fence(term)], ..RenewResponse::default() }
}

fn record() -> SlotStandby {
    SlotStandby {
        slot: SLOT.into(),
        source_node_id: "h".into(),
        node_id: "w".into(),
        is_fenced: true,
        term: 5,
        ..SlotStandby::default()
    }
}

fn slot(record: SlotStandby) -> Slot {
    Slot { node_id: Some("h".into()), standby: Some(record) }
}

#[test]
fn a_lease_counts_from_the_request_and_only_the_first_fence_brings_one() {
    let mut holder = Holder::default();
    assert_eq!(holder.confirm(fence(5), &at(0)), Ok(()));
    assert_eq!(holder.confirm(fence(6), &at(5)), Ok(()));
    assert_eq!(holder.confirm(fence(5), &at(5)), Err(Refusal::Outdated));
    assert_eq!(holder.held()[SLOT].end, at(30));
    assert!(holder.ask_witnesses(&at(5)).is_empty());

    let early = holder.ask_leader(&at(6));
    let late = holder.ask_witnesses(&at(10)).remove(0);
    holder.hear_witness(&late, &granted(6), &at(20));
    holder.hear_leader(&early, &granted(6), &at(21));
    assert_eq!(holder.held()[SLOT].end, at(40));
}

#[test]
fn an_answer_leaves_a_newer_fence_alone() {
    let released = RenewResponse { released: vec![SLOT.into()], ..RenewResponse::default() };
    let mut holder = Holder::new(vec![fence(5)]);
    let question = holder.ask_leader(&at(1));
    assert_eq!(holder.confirm(fence(7), &at(2)), Ok(()));
    holder.hear_leader(&question, &released, &at(3));
    assert_eq!(holder.held()[SLOT].end, at(0), "there is no lease after a reboot");

    holder.depart(Departure::Leaving);
    let question = holder.ask_leader(&at(4));
    holder.hear_leader(&question, &released, &at(5));
    assert_eq!(holder.confirm(fence(9), &at(6)), Err(Refusal::Leaving));
    assert!(holder.held().is_empty());
}

#[test]
fn a_slot_that_has_gone_on_elsewhere_takes_no_lease_from_its_witness() {
    let ended = RenewResponse { ended: vec![SLOT.into()], ..RenewResponse::default() };
    let mut holder = Holder::new(vec![fence(5)]);
    let question = holder.ask_leader(&at(1));
    holder.hear_leader(&question, &ended, &at(2));
    holder.hear_witness(&question, &granted(5), &at(2));
    holder.forget_ended(SLOT, &at(2));
    assert_eq!(holder.held()[SLOT].end, at(0));
    holder.forget_ended(SLOT, &at(5));
    assert!(holder.held().is_empty());
}

#[test]
fn a_witness_renews_only_for_the_holder_and_after_the_revoked_term() {
    let grants = |witness: &mut Witness, caller_id, term| {
        let request = WitnessRequest { fences: vec![fence(term)] };
        !witness.renew(caller_id, request, at(100)).granted.is_empty()
    };
    let mut witness = Witness::new(Vec::new(), Vec::new(), at(0));
    assert!(!grants(&mut witness, "h", 5));
    witness.accept(&fence(5));
    witness.dismiss(&[SLOT.into()], 0);
    assert!(!grants(&mut witness, "other", 5));
    assert!(grants(&mut witness, "h", 5));
    assert_eq!(witness.revoke(&fence(5), at(110)), at(23));

    let mut restarted = Witness::new(witness.duties(), witness.revoked(), at(90));
    assert_eq!(restarted.revoke(&fence(4), at(91)), at(32));
    assert!(!grants(&mut restarted, "h", 5));
    assert!(grants(&mut restarted, "h", 6));
}

#[test]
fn only_the_node_with_the_data_affects_a_slot() {
    let mut grants = Grants::new(at(0));
    let slot = slot(SlotStandby { revoked_term: 5, ..record() });
    assert_eq!(slot.answer("w", &mut grants, at(50)), Answer::Ended);
    assert_eq!(slot.before_grant("w", SystemTime::UNIX_EPOCH), None);
    assert_eq!(slot.release("w", SystemTime::UNIX_EPOCH), None);
    assert_eq!(grants.left(SLOT, at(50)), at(0));
    assert!(slot.needs_witness("w") && !slot.needs_witness("other"));
}

#[test]
fn a_grant_during_a_failover_needs_a_new_term() {
    let mut grants = Grants::new(at(0));
    let copy = Some(StandbyCopy { is_fenced: true, ..StandbyCopy::default() });
    let marked = slot(mark(SlotStandby { copy, ..record() }, 5).expect("the same term"));
    assert_eq!(marked.answer("h", &mut grants, at(1)), Answer::Withheld);
    let raised = marked.before_grant("h", SystemTime::UNIX_EPOCH).expect("a change");
    assert!(raised.term > 5);
    assert!(raised.copy.as_ref().is_some_and(|copy| copy.is_fenced));
    assert_eq!(slot(raised.clone()).answer("h", &mut grants, at(2)), Answer::Granted(&raised));
    assert_eq!(mark(raised, 5), None);
}

#[test]
fn a_failover_waits_for_the_last_grants_of_both() {
    let mut grants = Grants::new(at(0));
    grants.note(SLOT, at(100));
    let revoked = |term, end| Some(Revocation { term, end: at(end) });
    for (revoked_term, revocation, now, step) in [
        (0, None, 109, Step::Wait),
        (0, None, 110, Step::Mark),
        (5, None, 110, Step::Revoke),
        (5, revoked(4, 0), 200, Step::Revoke),
        (5, revoked(5, 110), 132, Step::Wait),
        (5, revoked(5, 110), 133, Step::Switch),
        (5, revoked(5, 143), 142, Step::Wait),
        (5, revoked(5, 143), 143, Step::Switch),
    ] {
        let record = SlotStandby { revoked_term, ..record() };
        assert_eq!(next_step(&record, &grants, revocation, at(now)), step, "{revocation:?} {now}");
    }
}
