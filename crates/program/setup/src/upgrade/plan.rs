//! The order of an upgrade, and the states of a swarm in which it must not begin or go on.

use swarm_client::objects::NodeId;
use swarm_status::{Kind, listed};

use super::build::Version;
use super::state::{Member, Role, Swarm};

/// An upgraded leader admits no earlier daemon: this is the version of `NodeLevel::OLDEST_PEER`.
const OLDEST: &str = "0.4.0";

/// Why no flag lets an upgrade go on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "the swarm would lose its quorum while {node} restarts; first bring back or demote these managers: {absent}\nIf a package keeps a daemon from starting, install another one there by hand"
    )]
    Quorum { node: String, absent: String },
    #[error(
        "{node} runs version {version}, which can't run beside this one; first upgrade that node to {OLDEST}, by hand or with \"swarm upgrade\" of that version"
    )]
    TooOld { node: String, version: Version },
    #[error("{node} runs version {running}, so {offered} would be a downgrade")]
    Downgrade { node: String, running: Version, offered: Version },
    #[error("all managers that are up run Docker Engine; upgrade the workers by hand")]
    NoManager,
}

/// The chosen nodes, in the order of their upgrades.
pub(super) fn order(swarm: &Swarm, is_chosen: impl Fn(&NodeId) -> bool) -> Vec<&Member> {
    let mut members: Vec<&Member> = swarm.members.iter().filter(|it| is_chosen(&it.id)).collect();
    members.sort_by_key(|it| (it.role, &it.name, &it.id));
    members
}

/// Whether the command can handle these nodes at all.
pub(super) fn check_members(swarm: &Swarm) -> Result<(), Refusal> {
    for member in swarm.members.iter().filter(|it| it.takes_part()) {
        if let Some(version) =
            member.version.clone().filter(|it| it.precedes(&Version::new(OLDEST)))
        {
            return Err(Refusal::TooOld { node: member.name.clone(), version });
        }
    }
    if swarm.managers().any(Member::takes_part) { Ok(()) } else { Err(Refusal::NoManager) }
}

/// A node that is down counts too: it has written the swarm's data in its version, or will.
pub(super) fn check_version(swarm: &Swarm, offered: &Version) -> Result<(), Refusal> {
    for member in &swarm.members {
        if let Some(running) = member.version.clone().filter(|it| offered.precedes(it)) {
            let node = member.name.clone();
            return Err(Refusal::Downgrade { node, running, offered: offered.clone() });
        }
    }
    Ok(())
}

/// Whether this node may restart now. One or two managers can't keep a quorum, so it is enough that none is missing.
pub(super) fn check_quorum(swarm: &Swarm, next: &Member) -> Result<(), Refusal> {
    let others = swarm.managers().filter(|it| it.id != next.id);
    let (voters, absent): (Vec<&Member>, Vec<&Member>) = others.partition(|it| it.votes);
    let keeps_quorum = voters.len() > swarm.managers().count() / 2;
    if next.role == Role::Worker || keeps_quorum || absent.is_empty() {
        return Ok(());
    }
    let absent = listed(absent.iter().map(|it| it.name.as_str()));
    Err(Refusal::Quorum { node: next.name.clone(), absent })
}

/// Whether the swarm has too few managers to do without one.
pub(super) fn pauses_changes(swarm: &Swarm) -> bool {
    swarm.managers().count() < 3
}

/// The trouble in which a daemon may not come back, or which would hide whether it has. The trouble of a service is none,
/// since its containers keep running, and the upgrade may be its cure.
pub(super) fn obstacles(swarm: &Swarm) -> Vec<String> {
    let problems = swarm.problems.iter().filter(|problem| match problem.kind {
        Kind::Unavailable | Kind::PromotionStuck | Kind::NetworkFailing => true,
        Kind::SlowDisk | Kind::DiskFull | Kind::DiskFailing => problem.is_critical,
        _ => false,
    });
    let updates = swarm.workloads.values().filter(|it| it.is_updating);
    let updates = updates.map(|it| format!("service {} is being updated", it.name));
    problems.map(|it| it.text.clone()).chain(updates).collect()
}

#[cfg(test)]
mod tests {
    use swarm_client::objects::ServiceId;

    use super::*;
    use crate::upgrade::state::Workload;
    use crate::upgrade::state::tests::{problem, swarm};

    #[test]
    fn the_leader_follows_the_other_managers_and_precedes_the_workers() {
        let swarm = swarm("w2 a:leader w1 c:manager b:manager done:manager");
        let names = order(&swarm, |id| id.0 != "done").into_iter().map(|it| it.name.as_str());
        assert_eq!(Vec::from_iter(names), ["b", "c", "a", "w1", "w2"]);
    }

    #[test]
    fn nodes_that_are_down_or_run_docker_take_no_part() {
        let swarm = swarm("a:leader b:manager:unreachable c:down d:stock e:unknown f:restarting");
        let members = swarm.members.iter().filter(|it| it.takes_part());
        assert_eq!(Vec::from_iter(members.map(|it| it.name.as_str())), ["a", "e", "f"]);
    }

    #[test]
    fn a_manager_restarts_only_if_the_others_are_a_majority_or_complete() {
        let five = "a:leader b:manager c:manager:stock d:manager:unreachable";
        for (nodes, is_allowed) in [
            ("a:leader", true),
            ("a:leader b:manager", true),
            ("a:leader b:manager c:manager w:down", true),
            ("a:leader b:manager c:manager:unreachable", false),
            ("w a:leader b:manager c:manager:unreachable", true),
            (five, false),
            (&format!("{five} e:manager"), true),
            (&format!("{five} e:manager:unreachable"), false),
        ] {
            let swarm = swarm(nodes);
            assert_eq!(check_quorum(&swarm, &swarm.members[0]).is_ok(), is_allowed, "{nodes}");
        }
    }

    #[test]
    fn old_nodes_and_swarms_without_our_managers_are_refused() {
        assert_eq!(check_members(&swarm("a:leader:stock b:manager c:old:down")), Ok(()));
        assert_eq!(check_members(&swarm("a:leader:stock b")), Err(Refusal::NoManager));
        std::assert_matches!(check_members(&swarm("a:leader b:old")), Err(Refusal::TooOld { .. }));
    }

    #[test]
    fn a_version_before_that_of_any_node_is_refused() {
        let swarm = swarm("a:leader:old b:down c:stock");
        for (offered, is_allowed) in [("0.3.9", false), ("0.4.0", true), ("0.10.0", true)] {
            assert_eq!(check_version(&swarm, &Version::new(offered)).is_ok(), is_allowed);
        }
    }

    #[test]
    fn only_trouble_that_a_restart_worsens_is_an_obstacle() {
        let mut swarm = swarm("a:leader");
        swarm.problems = vec![
            problem(Kind::DiskFull, "full", true),
            problem(Kind::DiskFull, "nearly", false),
            problem(Kind::NodeDown, "b", false),
            problem(Kind::TasksFailing, "web", true),
        ];
        let web = Workload { name: "web".into(), running: 1, wanted: 1, is_updating: true };
        swarm.workloads.insert(ServiceId::default(), web);
        assert_eq!(obstacles(&swarm), ["disk-full full", "service web is being updated"]);
    }
}
