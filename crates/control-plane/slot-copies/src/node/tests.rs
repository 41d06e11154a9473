//! Tables of orders and volumes. The orchestrator's model of volumes runs these decisions in whole clusters.

use swarm_proto::v1::SlotData;

use super::*;

/// Parses `NAME` or `NAME:COPY`.
fn volume(text: &str) -> Volume {
    let mut parts = text.split(':');
    let name = parts.next().unwrap_or_default().to_owned();
    let marks = parts.map(|copy_id| Mark {
        slot: "db.1".into(),
        copy_id: copy_id.into(),
        name: "data".into(),
        received_count: 2,
        ..Mark::default()
    });
    Volume { name, marks: marks.collect() }
}

/// The current copy is `c`, and the epoch 5.
fn order(kind: &str) -> Order {
    let data = SlotData {
        slot: "db.1".into(),
        copy_id: if kind == "given up" { "b-5" } else { "c" }.into(),
        epoch: 5,
        volume_names: vec!["data".into()],
        is_marked: matches!(kind, "marked" | "redeployed"),
        ..SlotData::default()
    };
    Order {
        data,
        mounted_names: vec!["data".into()],
        needs_data: kind == "marked",
        ..Order::default()
    }
}

#[track_caller]
fn check(
    kind: &str,
    volumes: &str,
    expect: &str,
    decide: fn(&Inventory<'_>) -> Result<Preparation, Conflict>,
) {
    let order = order(kind);
    let inventory =
        Inventory { order: &order, volumes: volumes.split_whitespace().map(volume).collect() };
    match decide(&inventory) {
        Ok(Preparation { changes, lost_names }) => {
            let renames = changes.iter().map(|change| match change {
                Change::Rename(from, to) => format!("{from}>{to}"),
                other => format!("{other:?}"),
            });
            let lost = lost_names.iter().map(|name| format!("lost {name}"));
            assert_eq!(
                renames.chain(lost).collect::<Vec<_>>().join(" "),
                expect,
                "{kind}: {volumes}"
            );
        }
        Err(error) => assert!(
            !expect.is_empty() && error.to_string().contains(expect),
            "{kind}: {volumes}: {error}"
        ),
    }
}

#[test]
fn a_task_gets_the_current_copy_or_none() {
    for (kind, volumes, expect) in [
        ("marked", "data:c data.old-a.1:a", ""),
        ("marked", "", "missing"),
        ("marked", "data", "missing"),
        ("marked", "data:a", "missing"),
        ("marked", "data.old-a.1:a", "missing"),
        ("marked", "data.old-c.4:c", "data.old-c.4>data"),
        ("marked", "data.old-c.5:c", "handed over"),
        // Another slot has moved the volume away.
        ("marked", "data.old-x.0:c", "missing"),
        ("given up", "data.old-b.4:b", "data.old-b.4>data"),
        ("marked", "data.new-c.4:c data:a", "data>data.given-up-a.5 data.new-c.4>data"),
        ("marked", "data.new-c.4:c data", "another volume named data"),
        ("redeployed", "", "lost data"),
        ("redeployed", "data", ""),
        ("given up", "data:b", ""),
        ("given up", "data:a", ""),
        ("redeployed", "data.old-x.0:c", "missing"),
        ("unmarked", "data:a", ""),
    ] {
        check(kind, volumes, expect, |inventory| inventory.preparation());
    }
}

#[test]
fn a_task_without_the_label_gets_the_current_copy_if_it_is_here() {
    for (kind, volumes, expect) in [
        ("unmarked", "data.old-c.4:c", "data.old-c.4>data"),
        ("unmarked", "data.old-c.5:c", "handed over"),
        ("marked", "data.new-c.4:c data.old-a.1:a", "data.new-c.4>data"),
        ("marked", "data.new-c.4:c data", "another volume named data"),
        ("marked", "data.old-x.0:c", ""),
        ("marked", "data:a", ""),
        ("marked", "", ""),
    ] {
        check(kind, volumes, expect, |inventory| renames(inventory.restoration()?));
    }
}

#[test]
fn only_copies_that_can_never_be_current_are_left_over() {
    let order = order("marked");
    let volumes =
        ["data.new-a.4:a", "data.new-b.5:b", "data.new-t.5:t", "data.old-o.1:o", "data:p"];
    let inventory = Inventory { order: &order, volumes: volumes.map(volume).into() };
    assert_eq!(inventory.received("t"), None);
    let removals = ["data.new-a.4", "data.new-t.5"].map(|name| Change::Remove(name.into()));
    assert_eq!(inventory.make_room("t"), Ok(removals.into()));
}

#[test]
fn a_copy_that_was_handed_over_is_no_source() {
    for (volumes, expect) in [
        ("data:c", ""),
        ("data.old-c.4:c", ""),
        ("data.old-c.5:c", "handed over"),
        ("data.old-c.9:c", "handed over"),
    ] {
        check("marked", volumes, expect, |inventory| renames(inventory.shipment()?.changes));
    }
}

fn renames(changes: Vec<Change>) -> Result<Preparation, Conflict> {
    Ok(Preparation { changes, ..Preparation::default() })
}

#[test]
fn a_restored_copy_is_used_whole_or_not_at_all() {
    let mut order = order("marked");
    order.mounted_names.push("log".into());
    order.data.volume_names.push("log".into());
    order.data.is_switching = true;
    let old = ["data", "log"].map(|name| Volume { name: name.into(), marks: Vec::new() });
    let restored = order.restored_volumes("c").into_iter().map(|(_, volume)| volume);
    let mut volumes: Vec<_> = old.into_iter().chain(restored).collect();
    let renames = |order: &Order, volumes: &[Volume]| {
        Inventory { order, volumes: volumes.to_vec() }.preparation().map(|it| it.changes.len())
    };
    // Each old volume is renamed and marked, and each new one is renamed.
    assert_eq!(renames(&order, &volumes), Ok(6));
    volumes.pop();
    assert_eq!(renames(&order, &volumes), Err(Conflict::RestoreRemoved("c".into())));
    // The user has given the copy up.
    order.data.is_marked = false;
    order.data.copy_id = "c-6".into();
    assert_eq!(renames(&order, &volumes), Ok(0));
}
