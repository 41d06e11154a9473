//! Standby copies that are overdue, failovers that can't happen, and those that have happened.
//!
//! - A slot whose node is lost has a critical finding if something keeps it from failing over.
//! - Otherwise an overdue standby is a warning, and so is an obstacle to a future failover.
//! - A past failover is reported for a day, or until the lost node is back and its copy is gone. It is critical if
//!   writes are missing and the node that has them is still a member.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::time::Duration;

use swarm_client::objects::Service;
use swarm_proto::reports::{ObservedStandby, SlotVolumes};
use swarm_proto::standby::Failover;

use super::scene::Scene;
use crate::finding::{Finding, Kind, Remedy, moment, quoted};

/// A failover is reported for this long, unless somebody decides about the lost node's copy.
const FAILOVER_SHOWN: Duration = Duration::from_hours(24);
/// A failover takes about half a minute, and twice that if the leader changes meanwhile.
const FAILOVER_MAX: Duration = Duration::from_mins(2);

/// How a slot whose node is lost gets to its standby.
pub(super) enum Switch<'a> {
    /// The swarm will fail over to the standby on the node with this name.
    Automatic { node: &'a str },
    /// The user must switch, with this remedy.
    Manual(Remedy),
}

pub(super) fn examine(scene: &Scene, service: &Service) -> Vec<Finding> {
    let mut standbys = Vec::from_iter(of_service(scene, service));
    // An alert shows only the first finding of each kind, so the latest failover comes first.
    standbys.sort_by_key(|standby| {
        Reverse(standby.failover.as_ref().map(|failover| failover.switched_ms))
    });
    let findings = standbys.into_iter().flat_map(|standby| {
        let past = standby
            .failover
            .as_ref()
            .and_then(|failover| failed_over(scene, service, standby, failover));
        [unprotected(scene, service, standby), past]
    });
    findings.flatten().collect()
}

/// The failover of a slot of the service that may belong to an outage which has lasted for this time, and that slot.
pub(super) fn failover_during<'a>(
    scene: &Scene<'a>,
    service: &'a Service,
    outage: Duration,
) -> Option<(&'a str, &'a Failover)> {
    of_service(scene, service).find_map(|standby| {
        let failover = standby.failover.as_ref()?;
        let is_older = has_passed(scene, failover.switched_ms, outage.saturating_add(FAILOVER_MAX));
        (!is_older).then_some((&*standby.slot, failover))
    })
}

/// The switch of the first slot whose node is lost, and whose standby's node is up.
pub(super) fn switch<'a>(scene: &Scene<'a>, service: &'a Service) -> Option<Switch<'a>> {
    let (standby, data) = of_service(scene, service)
        .filter(|standby| scene.is_up(&standby.node_id))
        .find_map(|standby| Some((standby, lost_data(scene, service, standby)?)))?;
    let fails_over = standby.wants_failover && obstacle(scene, standby, data).is_none();
    Some(if fails_over {
        Switch::Automatic { node: scene.node_name(&standby.node_id) }
    } else {
        Switch::Manual(switching(standby))
    })
}

fn of_service<'a>(
    scene: &Scene<'a>,
    service: &'a Service,
) -> impl Iterator<Item = &'a ObservedStandby> + use<'a> {
    let all = scene.lists.observations.iter().flat_map(|observed| &observed.standbys);
    all.filter(|standby| standby.service_id == service.id.0)
}

/// What keeps the standby from serving its purpose. A first copy that is still on its way is no finding.
fn unprotected(scene: &Scene, service: &Service, standby: &ObservedStandby) -> Option<Finding> {
    let slot = &standby.slot;
    let blocked =
        |problem: String| Finding::new(Kind::FailoverBlocked, &service.spec.name, problem);
    if let Some(data) = lost_data(scene, service, standby) {
        let mut finding = blocked(format!("{slot} has lost its node, and does not fail over"))
            .because(obstacle(scene, standby, data)?);
        finding.remedies.extend(scene.is_up(&standby.node_id).then(|| switching(standby)));
        return Some(with_listing(finding.critical().tentative_if(scene.has_reboot), slot));
    }
    if standby.overdue_ms > 0 && has_passed(scene, standby.overdue_ms, Duration::ZERO) {
        return Some(overdue(scene, service, standby));
    }
    // The finding is tentative, since the standby's next copy usually removes the obstacle.
    (!standby.failover_obstacle.is_empty() && standby.taken_ms > 0).then(|| {
        let finding = blocked(format!("{slot} would not fail over if its node were lost now"));
        with_listing(finding.because(&standby.failover_obstacle).tentative_if(true), slot)
    })
}

fn overdue(scene: &Scene, service: &Service, standby: &ObservedStandby) -> Finding {
    let slot = &standby.slot;
    let state = match standby.taken_ms {
        0 => format!("{slot} has no standby"),
        at => format!("the standby of {slot} is overdue, and has the data of {}", moment(at)),
    };
    let risk =
        if standby.failover_obstacle.is_empty() { "" } else { ", so it would not fail over" };
    let reason = match standby.error.as_str() {
        "" => "copying the changes takes longer than the interval allows",
        error => error,
    };
    let finding = Finding::new(Kind::StandbyOverdue, &service.spec.name, state + risk)
        .because(reason)
        .tentative_if(scene.has_reboot || standby.error.is_empty());
    with_listing(finding, slot).remedy("to see which nodes could keep it", "docker node ls")
}

fn failed_over(
    scene: &Scene,
    service: &Service,
    standby: &ObservedStandby,
    failover: &Failover,
) -> Option<Finding> {
    let Failover { lost_node_id, lost_hostname: lost, hostname, .. } = failover;
    let slot = &standby.slot;
    let mut copies = scene.lists.observations.iter().flat_map(|observed| &observed.returned_copies);
    let returned = copies.find(|copy| copy.slot == *slot && copy.node_id == *lost_node_id);
    let is_back = scene.is_up(lost_node_id) && scene.reports.contains_key(&**lost_node_id);
    if (is_back && returned.is_none()) || has_passed(scene, failover.switched_ms, FAILOVER_SHOWN) {
        return None;
    }
    let name = &service.spec.name;
    let event = format!("{slot} has failed over from {lost} to {hostname}");
    if failover.is_lossless {
        let problem = format!("{event} at {}", moment(failover.switched_ms));
        let reason = format!(
            "{lost} was shut down after it had sent its last changes, so no write is missing"
        );
        return Some(with_listing(
            Finding::new(Kind::FailedOver, name, problem).because(reason),
            slot,
        ));
    }
    let problem = format!(
        "{event}, and lacks the writes from {} to {}",
        moment(failover.missing_from_ms),
        moment(failover.missing_until_ms)
    );
    let is_member = scene.nodes.contains_key(&**lost_node_id);
    let id = returned.map_or(&failover.lost_copy_id, |copy| &copy.copy_id);
    let finding = Finding::new(Kind::FailedOver, name, problem)
        .critical_if(is_member)
        .because(format!("{lost} was lost, and only its copy {id} has those writes"));
    let slot_word = quoted(slot);
    let id = quoted(id);
    let finding = match returned {
        Some(_) => finding
            .remedy(
                "to read them, on a throwaway copy",
                format!("swarm volume try {slot_word} {id} COMMAND"),
            )
            .remedy("once you need nothing from that copy", format!("swarm volume rm {id}")),
        None if is_member => finding.remedy(
            format!("on {lost}, if that machine can run again; the service stays on {hostname}"),
            "systemctl start swarm",
        ),
        None => finding,
    };
    Some(with_listing(finding, slot))
}

fn switching(standby: &ObservedStandby) -> Remedy {
    Remedy {
        purpose: format!(
            "to go on with the standby, without the writes after {}",
            moment(standby.taken_ms)
        ),
        command: format!("swarm volume use {} standby", quoted(&standby.slot)),
    }
}

fn with_listing(finding: Finding, slot: &str) -> Finding {
    finding.remedy("to see its copies", format!("swarm volume ls {}", quoted(slot)))
}

/// The slot's current data, if its node is down or was removed.
fn lost_data<'a>(
    scene: &Scene<'a>,
    service: &'a Service,
    standby: &ObservedStandby,
) -> Option<&'a SlotVolumes> {
    let number = standby.slot.rsplit_once('.').and_then(|(_, number)| number.parse().ok());
    let mut slots = scene.slots.get(&service.id.0).iter().copied();
    slots.find(|data| {
        Some(data.slot) == number && !data.node_id.is_empty() && !scene.is_up(&data.node_id)
    })
}

/// Why a slot whose `data` is lost does not fail over. The leader may see no obstacle, and fail all the same.
fn obstacle(scene: &Scene, standby: &ObservedStandby, data: &SlotVolumes) -> Option<String> {
    if !standby.failover_obstacle.is_empty() {
        return Some(standby.failover_obstacle.clone());
    }
    let node = scene.nodes.get(&*data.node_id)?;
    let is_late = standby.wants_failover && scene.now.since(node.updated_at) > FAILOVER_MAX;
    is_late.then(|| {
        "the switch should have happened by now; the leader's log says which step fails".to_owned()
    })
}

/// Whether more than `span` has passed since a time of the leader.
fn has_passed(scene: &Scene, at_ms: i64, span: Duration) -> bool {
    let now_ms = scene.lists.observations.as_ref().map_or(0, |observed| observed.clock_ms);
    u128::try_from(now_ms.saturating_sub(at_ms)).is_ok_and(|ms| ms > span.as_millis())
}
