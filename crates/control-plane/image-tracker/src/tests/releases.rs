//! Which images of a stack's releases the nodes keep.

use swarm_proto::images::Duties;
use swarm_proto::releases::release::State::{self, Deployed, Failed, Running};
use swarm_proto::releases::{Content, Release, ServiceContent};
use swarm_store::releases;

use super::*;

/// Stores the next release of the stack, whose only service is that of [`World::serve`].
fn release(world: &mut World, state: State, task: TaskSpec) {
    record(world, Release { state: state.into(), ..Release::default() }, task);
}

fn record(world: &mut World, release: Release, task: TaskSpec) {
    let stack = "shop".to_owned();
    let number = releases::of_stack(&world.tables, &stack).len() as u64 + 1;
    let spec = ServiceSpec {
        annotations: Some(Annotations { name: "s".into(), ..Annotations::default() }),
        task: Some(task.into()),
        ..ServiceSpec::default()
    };
    let services = vec![ServiceContent { spec: Some(spec), ..ServiceContent::default() }];
    let content = Content { stack: stack.clone(), number, services, ..Content::default() };
    let release = Release { stack, number, ..release };
    let mut writes = releases::put(&world.tables, &release);
    writes.extend(releases::put_content(&world.tables, &content));
    store(&mut world.tables, writes);
}

fn duties(world: &mut World, node: &str) -> Duties {
    world.tracker.duties(&world.tables, world.now).remove(node).expect("duties")
}

#[test]
fn the_last_three_releases_count_and_the_last_three_deployed_ones() {
    let other = spec("registry.test/other", "");
    for (first, later, is_kept) in [
        (Deployed, &[Deployed, Deployed][..], true),
        (Deployed, &[Deployed, Deployed, Deployed], false),
        (Deployed, &[Deployed, Failed, Deployed, Failed, Failed, Failed], true),
        (Failed, &[Failed, Failed], true),
        (Failed, &[Failed, Failed, Failed], false),
    ] {
        for name in ["shop", PINNED] {
            let case = format!("{name}: {first:?} {later:?}");
            let mut world = World::new(&["m1", "m2", "w1"], &other);
            world.serve(&other, None);
            world.has("m1", StoredImage { is_surplus: true, ..built() });
            world.has("w1", pulled(""));
            release(&mut world, first, spec(name, ""));
            assert_eq!(duties(&mut world, "w1").rollback_ids, [ID], "{case}");
            later.iter().for_each(|state| release(&mut world, *state, other.clone()));

            let copy = duties(&mut world, "w1");
            assert_eq!(copy.rollback_ids.len(), usize::from(is_kept), "{case}");
            assert_eq!(copy.unnamed_ids.len(), usize::from(!is_kept), "{case}");
            let is_kept_build = is_kept && name == "shop";
            assert_eq!(duties(&mut world, "m1").unnamed_ids.is_empty(), is_kept_build, "{case}");
            assert_eq!(
                world.keepers(),
                if is_kept_build { &["m1", "w1"][..] } else { &[] },
                "{case}"
            );

            world.tables.delete::<Service>("s").expect("a service");
            assert_eq!(duties(&mut world, "w1").unnamed_ids, [ID], "the stack is removed: {case}");
        }
    }
}

#[test]
fn repetitions_and_broken_releases_do_not_push_out_the_image_of_a_rollback() {
    let other = spec("registry.test/other", "");
    let new = Release { state: Deployed.into(), ..Release::default() };
    let repeated = Release { is_repetition: true, ..new.clone() };
    let found_broken = Release { failing_sites: vec!["a.test".into()], ..repeated.clone() };
    for later in [
        vec![&new, &repeated, &repeated, &repeated],
        vec![&new, &found_broken, &new, &found_broken, &new, &found_broken],
    ] {
        let mut world = World::new(&["m1", "w1"], &other);
        world.serve(&other, None);
        world.has("w1", pulled(""));
        release(&mut world, Deployed, spec(PINNED, ""));
        for &release in &later {
            record(&mut world, release.clone(), other.clone());
        }
        assert_eq!(duties(&mut world, "w1").rollback_ids, [ID], "{later:?}");
    }
}

#[test]
fn the_build_of_a_running_release_counts_like_that_of_a_service() {
    let mut world = World::new(&["m1", "m2"], &spec("shop", ""));
    world.has("m1", StoredImage { is_surplus: true, ..built() });
    release(&mut world, Running, spec("shop", ""));
    assert_eq!(world.keepers(), ["m1", "m2"]);
    let own = duties(&mut world, "m1");
    assert!(own.rollback_ids.is_empty() && own.unnamed_ids.is_empty());
}
