//! Tasks with cluster volumes: where they go, why they wait, and when a volume leaves a node.

use swarm_proto::timestamp::from_system_time;
use swarm_proto::v1::volume_access_mode::{Scope, Sharing};
use swarm_proto::v1::volume_publish_status::State;
use swarm_proto::v1::volume_spec::VolumeAvailability;
use swarm_proto::v1::{
    ContainerSpec, Driver, Mount, NodeCsiInfo, Topology, Volume, VolumeAccessMode, VolumeInfo,
    VolumeSpec, mount, task_spec,
};
use swarm_store::Stored;

use super::*;
use crate::volumes::{LOST_AFTER, Publications};

fn zone(name: &str) -> Topology {
    Topology { segments: [("zone".to_owned(), name.to_owned())].into() }
}

/// A node in the zone of its own name.
fn storage_node(id: &str, max_volumes_per_node: i64) -> Node {
    let mut node = node(id);
    node.description.get_or_insert_default().csi_info.push(NodeCsiInfo {
        plugin_name: "disk".into(),
        node_id: id.into(),
        max_volumes_per_node,
        accessible_topology: Some(zone(id)),
    });
    node
}

fn volume(name: &str, scope: Scope, sharing: Sharing) -> Volume {
    let access =
        VolumeAccessMode { scope: scope.into(), sharing: sharing.into(), access_type: None };
    let spec = VolumeSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        group: "g".into(),
        driver: Some(Driver { name: "disk".into(), ..Default::default() }),
        access_mode: Some(access),
        ..Default::default()
    };
    let volume_info = Some(VolumeInfo::default());
    Volume { id: name.into(), spec: Some(spec), volume_info, ..Default::default() }
}

fn disk(name: &str) -> Volume {
    volume(name, Scope::SingleNode, Sharing::None)
}

impl World {
    fn with_storage(nodes: &[&str]) -> Self {
        let mut world = Self::new();
        world.service("s", replicated());
        nodes.iter().for_each(|id| world.node(storage_node(id, 0)));
        world
    }

    fn volume(&mut self, volume: Volume) {
        let change = self.tables.create(volume).expect("new");
        self.scheduler.observe(self.now, &self.tables, &change);
    }

    fn edit<T: Stored>(&mut self, id: &str, edit: impl FnOnce(&mut T)) {
        let mut object = T::clone(self.tables.get::<T>(id).expect("exists"));
        edit(&mut object);
        let change = self.tables.update(object).expect("updated");
        self.scheduler.observe(self.now, &self.tables, &change);
    }

    /// Adds a task that mounts these sources; one that ends with `:ro` is read-only.
    fn mounting(&mut self, id: &str, sources: &[&str]) {
        let mount = |source: &&str| Mount {
            r#type: mount::Type::Cluster.into(),
            source: source.trim_end_matches(":ro").into(),
            readonly: source.ends_with(":ro"),
            ..Default::default()
        };
        let container =
            ContainerSpec { mounts: sources.iter().map(mount).collect(), ..Default::default() };
        let runtime = Some(task_spec::Runtime::Container(container));
        let spec = Some(TaskSpec { runtime, ..Default::default() }.into());
        self.apply(Write::CreateTask(Box::new(Task { spec, ..task(id, "s") })));
    }

    /// Runs both loops; the publications start from the tables, as on a new leader.
    fn publish(&mut self) {
        for _ in 0..2 {
            self.run_scheduler();
            let mut publications = Publications::default();
            publications.resync(self.now, &self.tables);
            for write in publications.plan(self.now, &self.tables.clone()) {
                match write {
                    Write::UpdateVolume(new) => {
                        self.edit::<Volume>(&new.id.clone(), |it| *it = *new)
                    }
                    other => self.apply(other),
                }
            }
        }
    }

    fn run_scheduler(&mut self) {
        self.now += Duration::from_millis(100);
        for write in self.scheduler.plan(self.now, &self.tables.clone()) {
            self.apply(write);
        }
    }

    fn published(&self, id: &str) -> Vec<(&str, State)> {
        let statuses = self.tables.get::<Volume>(id).expect("exists").publish_status.iter();
        statuses.map(|status| (status.node_id.as_str(), status.state())).collect()
    }

    /// Finishes the publication on the volume's only node, by a plugin that attaches volumes or by one that does not.
    fn attach(&mut self, id: &str, csi_node_id: &str) {
        self.edit::<Volume>(id, |volume| {
            volume.publish_status[0].set_state(State::Published);
            volume.publish_status[0].csi_node_id = csi_node_id.into();
        });
    }

    fn state(&self, id: &str) -> TaskState {
        self.task(id).status.as_ref().expect("a status").state()
    }

    #[track_caller]
    fn assert_waits(&self, id: &str, reason: &str) {
        assert!(self.err(id).contains(reason), "{:?} instead of {reason:?}", self.err(id));
    }
}

#[test]
fn access_modes_limit_tasks_and_nodes() {
    use {Scope::*, Sharing as S};
    for (scope, sharing, mounts, tasks, nodes) in [
        (SingleNode, S::None, ["v", "v:ro", "v"], 1, 1),
        (MultiNode, S::None, ["v", "v", "v"], 1, 1),
        (SingleNode, S::All, ["v", "v", "v"], 3, 1),
        (MultiNode, S::All, ["v", "v", "v"], 3, 3),
        (MultiNode, S::OneWriter, ["v", "v", "v:ro"], 2, 2),
        (SingleNode, S::OneWriter, ["v:ro", "v", "v:ro"], 3, 1),
        (MultiNode, S::ReadOnly, ["v", "v:ro", "v:ro"], 2, 2),
    ] {
        let mut world = World::with_storage(&["a", "b", "c"]);
        world.volume(volume("v", scope, sharing));
        for (number, source) in mounts.into_iter().enumerate() {
            world.mounting(&format!("t{number}"), &[source]);
        }
        world.publish();
        let placed = (world.spread().values().sum::<usize>(), world.published("v").len());
        assert_eq!(placed, (tasks, nodes), "{scope:?} {sharing:?}");
    }
}

#[test]
fn a_task_says_what_it_waits_for_and_starts_when_that_changes() {
    let set = |availability: VolumeAvailability| {
        move |volume: &mut Volume| {
            volume.spec.get_or_insert_default().set_availability(availability)
        }
    };
    let mut world = World::with_storage(&["a"]);
    world.node(node("bare"));
    world.mounting("t", &["v"]);
    world.publish();
    let prefix = "cannot fulfill requested CSI volume mounts on";
    assert_eq!(world.err("t"), format!("no suitable node ({prefix} 2 nodes: v: no such volume)"));
    world.volume(Volume { volume_info: None, error: "quota".into(), ..disk("v") });
    world.publish();
    world.assert_waits("t", "v: volume is not created: quota");
    world.edit("v", set(VolumeAvailability::Pause));
    world.publish();
    world.assert_waits("t", "v: volume is paused");
    world.edit("v", set(VolumeAvailability::Active));
    let info = VolumeInfo { accessible_topology: vec![zone("b")], ..Default::default() };
    world.edit::<Volume>("v", |volume| volume.volume_info = Some(info));
    world.publish();
    world.assert_waits("t", "1 node: v: node lacks the plugin disk");
    world.assert_waits("t", "1 node: v: node is outside the volume's topology");
    world.node(storage_node("b", 0));
    world.publish();
    assert_eq!(world.published("v"), [("b", State::PendingPublish)]);
    world.attach("v", "b");
    world.edit("v", set(VolumeAvailability::Drain));
    world.publish();
    assert_eq!(world.state("t"), TaskState::Rejected);
    assert_eq!(world.published("v"), [("b", State::PendingNodeUnpublish)]);
}

#[test]
fn a_group_gives_each_mount_its_own_volume_up_to_the_limits_of_nodes() {
    let mut world = World::with_storage(&[]);
    world.node(storage_node("a", 3));
    world.node(storage_node("b", 2));
    (0..6).for_each(|number| world.volume(disk(&format!("v{number}"))));
    ["t1", "t2", "t3"].into_iter().for_each(|id| world.mounting(id, &["group:g", "group:g"]));
    world.publish();
    let volumes = world.tables.iter::<Task>().flat_map(|task| &task.volumes);
    assert_eq!(volumes.map(|it| it.id.as_str()).collect::<Vec<_>>(), ["v0", "v1", "v2", "v3"]);
    world.assert_waits("t3", "2 nodes: group:g: node has its maximum number of volumes");
}

#[test]
fn a_replacement_takes_over_a_mounted_volume() {
    let mut world = World::with_storage(&["a", "b"]);
    world.volume(disk("v"));
    world.mounting("old", &["v"]);
    world.publish();
    world.attach("v", "a");
    world.apply(Write::CreateTask(Box::new(Task { node_id: "a".into(), ..task("load", "s") })));
    world.mounting("new", &["v"]);
    world.publish();
    world.assert_waits("new", "v: volume is in use");
    world.edit::<Task>("old", |task| {
        task.status.get_or_insert_default().set_state(TaskState::Failed)
    });
    world.publish();
    assert_eq!(
        (&*world.task("new").node_id, world.published("v")),
        ("a", vec![("a", State::Published)])
    );
}

#[test]
fn a_volume_leaves_a_lost_node_only_if_it_can_be_fenced_or_the_node_is_removed() {
    for (csi_node_id, is_given_up, moves) in
        [("a", true, true), ("", true, false), ("a", false, false)]
    {
        let mut world = World::with_storage(&["a", "b"]);
        world.volume(disk("v"));
        world.mounting("old", &["v"]);
        world.publish();
        world.attach("v", csi_node_id);
        let down_since = Some(from_system_time(world.now));
        let down =
            NodeStatus { state: node_status::State::Down.into(), down_since, ..Default::default() };
        world.edit::<Node>("a", |node| node.status = Some(down));
        if is_given_up {
            world.edit::<Task>("old", |task| task.set_desired_state(TaskState::Shutdown));
        }
        world.mounting("new", &["v"]);
        world.publish();
        assert_eq!(world.published("v"), [("a", State::Published)]);
        world.now += LOST_AFTER;
        world.publish();
        if !moves {
            assert_eq!(world.published("v"), [("a", State::Published)]);
            world.apply(Write::DeleteTask("old".into()));
            let change = world.tables.delete::<Node>("a").expect("removed");
            world.scheduler.observe(world.now, &world.tables, &change);
            world.publish();
        }
        assert_eq!(world.published("v"), [("a", State::PendingUnpublish)]);
        world.assert_waits("new", "v: volume is not detached yet");
        world.edit::<Volume>("v", |volume| volume.publish_status.clear());
        world.publish();
        assert_eq!(world.published("v"), [("b", State::PendingPublish)]);
    }
}
