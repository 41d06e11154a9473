//! Spared probes make the frames fewer, and no verdict later.

use super::*;

/// Two rounds until the next probe, eleven probes, and the steps that rounds and frames take here.
const VERDICT_MAX: Duration = Duration::from_millis(1130);

fn three(shares_wireguard: Option<bool>) -> Swarm {
    let mut swarm = Swarm::new(3, true);
    swarm.shares_wireguard = shares_wireguard;
    swarm.run(GOAL);
    swarm
}

fn is_silent(swarm: &Swarm, own: usize, path: Path, other: usize) -> bool {
    swarm.nodes[own].suspensions.silent.contains(&(path, number(other)))
}

/// Moments all over the time between two probes.
fn phases() -> impl Iterator<Item = Duration> {
    (0..50).map(|step| STEP * step)
}

#[test]
fn each_way_between_two_nodes_has_two_probes_a_second() {
    // Each node also asks a question every two seconds, and answers one.
    for (shares_wireguard, expect) in [(None, 10), (Some(true), 10), (Some(false), 18)] {
        let mut swarm = three(shares_wireguard);
        swarm.nodes.iter_mut().for_each(|node| node.frames = 0);
        swarm.run(Duration::from_secs(20));
        let rates: Vec<_> = swarm.nodes.iter().map(|node| node.frames / 20).collect();
        assert!(rates.iter().all(|rate| *rate <= expect), "{shares_wireguard:?}: {rates:?}");
    }
}

#[test]
fn a_dead_node_is_silent_as_soon_on_both_paths() {
    for (phase, dead) in phases().flat_map(|phase| [0, 1, 2].map(|dead| (phase, dead))) {
        let mut swarm = three(Some(true));
        swarm.run(phase);
        swarm.nodes[dead].is_up = false;
        swarm.run(VERDICT_MAX);
        for own in (0..3).filter(|own| *own != dead) {
            for path in [Path::Plain, Path::Encrypted] {
                assert!(is_silent(&swarm, own, path, dead), "{phase:?} {own} {path:?} {dead}");
            }
        }
        swarm.nodes[dead].is_up = true;
        swarm.run(ROUND * 2);
        assert!(swarm.nodes.iter().all(|node| node.suspensions.silent.is_empty()));
    }
}

#[test]
fn both_nodes_find_a_cut_of_one_direction_as_soon() {
    for (phase, cut) in phases().flat_map(|phase| [(0, 1), (1, 0)].map(|cut| (phase, cut))) {
        let mut swarm = three(None);
        swarm.run(phase);
        swarm.one_way_cuts.push(cut);
        swarm.run(VERDICT_MAX);
        for (own, other) in [(0, 1), (1, 0)] {
            assert!(is_silent(&swarm, own, Path::Plain, other), "{phase:?} {cut:?} {own}");
        }
    }
}

#[test]
fn a_node_probes_again_when_the_other_daemon_stops() {
    let mut swarm = three(None);
    swarm.nodes[0].has_daemon = false;
    swarm.run(GOAL);
    swarm.assert_all_suspend(&[]);
    swarm.nodes[0].is_up = false;
    swarm.run(VERDICT_MAX);
    swarm.assert_all_suspend(&[0]);
}
