use super::*;

fn intent(at: u64, deed: Deed) -> Intent {
    let [id, name, container] = ["id", "web", "a"].map(str::to_owned);
    Intent { id, name, container, deed, at, stopped_at: None }
}

#[test]
fn what_a_user_said_counts_for_copies_that_did_not_hear_it() {
    // The copy's ID, whether its engine answers, the copy's state, and when it was started.
    for (container, answers, state, started, expect) in [
        ("b", true, "up", 1, Some(Order::Stop)),
        ("b", false, "up", 1, Some(Order::Rest)),
        ("b", true, "ended", 1, None),
        // It ended with its engine before it was stopped.
        ("a", true, "cut", 1, Some(Order::Rest)),
        ("b", true, "cut", 1, Some(Order::Rest)),
        // A user has started it since.
        ("b", true, "up", 3, None),
        ("a", true, "up", 1, None),
        ("a", true, "cut", 3, None),
        ("b", true, "made", 1, None),
    ] {
        let copy = Verbatim {
            container,
            answers,
            is_up: state == "up",
            is_interrupted: state == "cut",
            is_new: state == "made",
            started: Some(UNIX_EPOCH + Duration::from_secs(started)),
            back_at: None,
        };
        assert_eq!(
            intent(2000, Deed::Stopped).order(copy),
            expect,
            "{container} {state}@{started}"
        );
        let removed = (container != "a").then_some(Order::Remove);
        assert_eq!(intent(2000, Deed::Removed).order(copy), removed);
        let left = (state == "made").then_some(Order::Remove);
        assert_eq!(intent(2000, Deed::NotMade).order(copy), left);
    }
}

#[test]
fn what_the_store_has_not_heard_of_stands() {
    let text = |intent: &Intent| serde_json::to_string(intent).expect("text");
    let noted = |intents: &Intents| intents.noted.values().map(|one| one.at).collect::<Vec<_>>();

    let stop = intent(5, Deed::Stopped);
    let start = intent(6, Deed::Wanted);
    let mut intents = Intents::default();
    intents.load(&[text(&stop), "nonsense".to_owned()]);
    assert_eq!(noted(&intents), [5]);
    // The clock of this primary is behind.
    intents.note(intent(2, Deed::Wanted));
    intents.take_in(&[text(&stop)], true);
    assert_eq!(noted(&intents), [6]);
    // The intent is saved, but the watch lags behind.
    intents.unsaved.clear();
    intents.take_in(&[text(&stop)], true);
    assert_eq!((noted(&intents), intents.unsaved.len()), (vec![6], 0));
    intents.take_in(&[text(&start), text(&stop)], true);
    assert_eq!(intents.unsaved, [(stop.key(), None)].into());
    // What was not saved in one term does not count in the next.
    intents.note(intent(7, Deed::Removing));
    intents.load(&[text(&start)]);
    assert_eq!((noted(&intents), intents.unsaved.len()), (vec![6], 0));
}

#[test]
fn requests_that_an_engine_carries_out_late_do_not_count() {
    let at = |second| Some(UNIX_EPOCH + Duration::from_secs(second));
    let stop = intent(2000, Deed::Stopped);
    let start = intent(4000, Deed::Wanted).after(Some(&stop));
    for (intent, container, started, expect) in [
        (&stop, "b", 11, Some(Order::Stop)),
        // Somebody started it on its engine.
        (&stop, "b", 50, None),
        (&stop, "a", 11, None),
        (&start, "b", 1, Some(Order::Stop)),
        (&start, "b", 11, None),
        (&start, "a", 1, None),
    ] {
        let copy = Verbatim {
            container,
            answers: true,
            is_up: true,
            is_interrupted: false,
            is_new: false,
            started: at(started),
            back_at: at(10),
        };
        assert_eq!(intent.order(copy), expect, "{intent:?} {container}@{started}");
    }
}

#[test]
fn a_name_is_no_path_in_the_store() {
    let intent = Intent::new("id", "a/../b ?", "", Deed::NotMade, UNIX_EPOCH);
    assert_eq!(intent.key(), "00000000000000.id.a..b");
}
