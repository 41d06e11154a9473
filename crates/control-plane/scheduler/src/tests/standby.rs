//! Where a task goes that takes its data along, if the data has a standby.

use swarm_proto::standby::{SlotStandby, StandbyCopy};
use swarm_proto::v1::volume_order::Step;
use swarm_proto::v1::{SlotData, VolumeOrder};
use swarm_slot_copies::leader::standby;

use super::*;

#[test]
fn a_move_prefers_the_standby_unless_the_service_runs_there() {
    for (standby_id, neighbour, expect) in
        [("b", "other", "b"), ("b", "s", "a"), ("gone", "other", "a")]
    {
        let mut world = World::new();
        world.service("s", replicated());
        for id in ["a", "b"] {
            let mut node = node(id);
            node.description.get_or_insert_default().state_level();
            world.node(node);
        }
        create(&mut world, [constrained(task("busy", neighbour), "node.id==b")]);
        world.settle();
        let copy = Some(StandbyCopy { node_id: standby_id.into(), ..Default::default() });
        let record = SlotStandby { slot: "s.1".into(), copy, ..Default::default() };
        standby::put(&world.tables, record).into_iter().for_each(|write| world.apply(write));
        let data = SlotData {
            slot: "s.1".into(),
            node_id: "drained".into(),
            is_marked: true,
            ..Default::default()
        };
        let order = VolumeOrder {
            step: Step::PlaceAnywhere.into(),
            data: Some(data),
            ..Default::default()
        };
        create(&mut world, [Task { local_volumes: Some(order.into()), ..task("moved", "s") }]);
        world.settle();
        assert_eq!(world.task("moved").node_id, expect, "{}", world.err("moved"));
    }
}
