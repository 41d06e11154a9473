//! Which build a name stands for, as stories.
//!
//! `m1 a@5` gives the name to the build `a` on `m1`, whose clock says 5. `-m1` and `+m1` end and begin a manager's
//! connection. `lead` elects a leader that nobody follows yet. `= a` is the answer, with `!` if a build was passed over
//! and `?` if the newest one is out of reach.

use std::collections::BTreeSet;

use swarm_proto::builds::Found;

use super::*;
use crate::names::RECORDS_MAX;

#[test]
fn the_order_of_reports_decides_and_not_the_clocks() {
    for story in [
        "m1 a@900; m2 b@5; = b; m3 c@1; = c",
        // As after a build from the cache.
        "m1 a@1; m2 b@900; m1 a@2; = a",
        "m1 a@900; m2 b@5; lead; +m2; +m1; = b; lead; +m1; +m2; = b",
        "m1 a@900; m2 b@5; -m1; +m1; = b",
        // The clock was set back.
        "m1 a@900; m2 b@901; m1 c@5; = c",
        "m1 a@900; m2 b@5; m2 rm; = a; m1 rm; = none",
        "w1 a@900; m1 pulled@800; = none; m2 b@5; = b",
    ] {
        play(story);
    }
}

#[test]
fn a_build_without_a_leader_wins_unless_another_was_named_in_the_meantime() {
    for story in [
        "m1 a@900; lead; m2 b@5; +m1; +m2; = b",
        "-m2; m1 a@900; +m2; lead; m2 b@5; +m1; +m2; = b",
        "m1 a@900; -m2; m3 pulled@901; m2 b@5; +m2; = b",
        "-m2; m2 b@900; m1 a@5; +m2; = a!; m2 b@901; = b",
        "-m2; m2 b@900; m1 a@5; +m2; m3 c@1; = c",
        "w1 b@900; m1 a@5; promote w1; = a!",
        // As after an upgrade, nothing else tells.
        "lead; m1 a@5; m2 b@6; +m1; +m2; = b",
        "lead; m1 a@5; m2 b@6; +m2; +m1; = b",
    ] {
        play(story);
    }
}

#[test]
fn the_loss_of_a_builder_does_not_give_the_name_to_a_leftover() {
    for story in [
        "m2 old@900; m1 new@2; -m1; = new?; w1 copy new; = new; m1 rm; +m1; = old",
        "m2 old@900; m1 new@2; lead; +m2; = new?",
        "m2 old@900; m1 new@2; w1 copy new; -m1; demote m1; = new; w1 rm; = old",
        "m2 old@900; m1 new@2; demote m1; = old",
        "m1 a@1; serve a@1; w1 copy a; m1 b@2; -m1; = a?",
        // An older leader has kept no record.
        "lead; m2 old@1; +m2; +w1; w1 copy new; serve new@2; = new",
    ] {
        play(story);
    }
}

#[test]
fn a_new_naming_comes_after_what_a_service_remembers() {
    let story = play("serve gone@900; m1 a@5");
    assert!(story.world.tracker.find_build(&story.world.tables, TAG).tagged_at_nanos > 900);
}

#[test]
fn a_manager_ranks_its_own_image_by_the_leaders_order() {
    for (story, own, at, expect) in [
        ("m1 a@900; m2 b@5", "a", 900, "b"),
        ("m1 a@900; m2 b@5", "b", 5, "b"),
        ("-m2; m2 b@900; m1 a@5; +m2", "b", 900, "a"),
        // It has built without a leader, and does not follow the new one yet.
        ("m1 a@900; -m2; m2 b@5", "b", 5, "b"),
    ] {
        let World { tracker, tables, .. } = play(story).world;
        let own = LocalImage { id: own.into(), tagged_at_nanos: at, ..LocalImage::default() };
        let found = Found::new(Some(own), tracker.find_build(&tables, TAG));
        assert_eq!(found.image.expect("a build").id, expect, "{story}");
    }
}

#[test]
fn only_the_last_names_have_records_and_only_while_a_manager_has_them() {
    let mut story = play("m1 a@1");
    let name = |number: u64| format!("registry.test/app:{number}");
    let builds = (1..RECORDS_MAX as u64 + 10).map(|number| build("a", &name(number), number));
    let images = builds.map(|image| StoredImage { id: image.names[0].reference.clone(), ..image });
    story.world.tracker.report("m1", Inventory { images: images.collect(), ..Default::default() });
    story.record();
    let World { tracker, tables, .. } = &story.world;
    assert_eq!(tables.iter::<Resource>().count(), RECORDS_MAX);
    assert_eq!(tracker.find_build(tables, &name(1)).id, name(1));
    story.step("m1 rm");
    assert_eq!(story.world.tables.iter::<Resource>().count(), 0);
}

struct Story {
    world: World,
    images: BTreeMap<String, StoredImage>,
    following: BTreeSet<String>,
}

fn play(text: &str) -> Story {
    let nodes = ["m1", "m2", "m3", "w1"];
    let mut story = Story {
        world: World::new(&nodes, &spec(TAG, "")),
        images: BTreeMap::new(),
        following: nodes.map(str::to_owned).into(),
    };
    story.record();
    for (number, step) in text.split("; ").enumerate() {
        match step.strip_prefix("= ") {
            Some(expect) => assert_eq!(story.answer(), expect, "step {number} of {text:?}"),
            None => story.step(step),
        }
    }
    story
}

impl Story {
    fn step(&mut self, step: &str) {
        match step.split([' ', '@']).collect::<Vec<_>>()[..] {
            ["lead"] => {
                self.world.tracker = Tracker::default();
                self.following.clear();
            }
            ["promote", node] => self.set_role(node, NodeRole::Manager),
            ["demote", node] => self.set_role(node, NodeRole::Worker),
            ["serve", id, order] => self.serve(id, order.parse().expect("a number")),
            [node, "rm"] => drop(self.images.remove(node)),
            [node, "copy", id] => drop(self.images.insert(node.into(), copy_of(id))),
            [node, id, at] => {
                let image = build(id, TAG, at.parse().expect("a number"));
                self.images
                    .insert(node.into(), StoredImage { is_fetched: id == "pulled", ..image });
            }
            [change] if change.starts_with('+') => drop(self.following.insert(change[1..].into())),
            [change] => {
                self.following.remove(&change[1..]);
                self.world.tracker.forget(&change[1..]);
            }
            _ => panic!("unknown step {step}"),
        }
        for node in &self.following {
            let images = self.images.get(node).cloned().into_iter().collect();
            self.world.tracker.report(node, Inventory { images, ..Inventory::default() });
        }
        // The leader answers the same before and after it has stored the record.
        let before = self.answer();
        self.record();
        assert_eq!(self.answer(), before, "{step}");
    }

    fn record(&mut self) {
        let World { tracker, tables, .. } = &mut self.world;
        let mut recording = tracker.plan_recording(tables);
        store(tables, std::mem::take(&mut recording.writes));
        tracker.note_recorded(recording);
        assert!(tracker.plan_recording(tables).writes.is_empty(), "the records must settle");
    }

    fn answer(&self) -> String {
        let build = self.world.tracker.find_build(&self.world.tables, TAG);
        let id = if build.id.is_empty() { "none" } else { &build.id };
        let passed_over = if build.passed_over_managers.is_empty() { "" } else { "!" };
        let lost = if build.lost_at_nanos == 0 { "" } else { "?" };
        format!("{id}{passed_over}{lost}")
    }

    fn set_role(&mut self, id: &str, role: NodeRole) {
        let node = Node::clone(self.world.tables.get::<Node>(id).expect("a node"));
        self.world.tables.update(Node { role: role.into(), ..node }).expect("an update");
    }

    fn serve(&mut self, id: &str, named_at_nanos: u64) {
        let build = Some(LocalImage { id: id.into(), ..LocalImage::default() });
        let named = NamedImage { name: TAG.into(), build, named_at_nanos, digest: String::new() };
        self.world.serve(&spec(TAG, ""), None);
        let service = Service::clone(self.world.tables.get::<Service>("s").expect("a service"));
        let service = Service { named_images: vec![named], ..service };
        self.world.tables.update(service).expect("an update");
    }
}

fn build(id: &str, name: &str, tagged_at_nanos: u64) -> StoredImage {
    StoredImage {
        id: id.into(),
        names: vec![Name { reference: name.into(), is_proven: false, tagged_at_nanos }],
        // It has got another name much later.
        tagged_at_nanos: 10_000 - tagged_at_nanos,
        ..StoredImage::default()
    }
}
