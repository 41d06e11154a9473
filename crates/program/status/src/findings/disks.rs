//! Disks that are full or soon will be: what takes the room, and the command that frees it.
//!
//! - A full disk is critical, and so is a manager's disk that is nearly full.
//! - Only a full disk counts as a cause of a site's failures.
//! - Each large consumer gets a remedy, the largest first.

use swarm_client::objects::{ConsumerKind, Disk, DiskConsumer, DiskLevel, Node, Service};
use swarm_docker_values::format_size;
use swarm_slot_copies::node::original_of_standby;

use crate::finding::{Finding, Kind, counted, quoted};
use crate::snapshot::Lists;

pub(super) fn short_of_room(lists: &Lists) -> impl Iterator<Item = Finding> {
    lists
        .nodes
        .iter()
        .filter(|node| !node.is_down())
        .filter_map(|node| Some(examine(node, node.description.disk.as_ref()?, &lists.services)))
}

fn examine(node: &Node, disk: &Disk, services: &[Service]) -> Finding {
    let name = node.name();
    let forecast = format!(
        "will be full in about {} at its present rate",
        minutes_or_hours(disk.seconds_until_full)
    );
    let (state, is_critical) = match disk.level {
        DiskLevel::Filling => (forecast, false),
        DiskLevel::NearlyFull if disk.seconds_until_full > 0 => {
            (format!("is nearly full, and {forecast}"), node.manager_status.is_some())
        }
        DiskLevel::NearlyFull => ("is nearly full".to_owned(), node.manager_status.is_some()),
        DiskLevel::Full => ("is full".to_owned(), true),
    };
    let free = amount(disk, disk.free_bytes, disk.free_inodes);
    let used = amount(disk, disk.used_bytes, disk.used_inodes);
    let mut finding =
        Finding::new(Kind::DiskFull, name, format!("the disk of node {name} {state}"))
            .critical_if(is_critical)
            .because(format!("the file system of its data root has {used} in use and {free} free"));
    if disk.level != DiskLevel::Full {
        finding = finding.hindering(&[]);
    }
    for (rank, consumer) in disk.consumers.iter().enumerate() {
        let owner = owner(consumer, services);
        let service = owner.map_or_default(|owner| format!(" (service {})", owner.spec.name));
        let size = amount(disk, consumer.bytes, consumer.inodes);
        // The reason names the largest consumer too, since the history and short alerts show no remedies.
        if rank == 0 {
            let culprit = describe(consumer);
            finding = finding.also(format!("the largest part is {size} in {culprit}{service}"));
        }
        let (action, command) = relief(consumer, owner.is_some(), disk.lacks_inodes);
        finding = finding.remedy(
            format!("{size} in {}{service}; on {name}, {action}", describe(consumer)),
            command,
        );
        if let Some((purpose, command)) = prevention(consumer, owner) {
            finding = finding.remedy_once(purpose, command);
        }
    }
    if disk.consumers.is_empty() {
        finding =
            finding.remedy(format!("on {name}, to see what uses the space"), "docker system df");
    }
    finding
}

/// The service that uses something. A node knows only of containers, and a service without replicas has none.
fn owner<'a>(consumer: &DiskConsumer, services: &'a [Service]) -> Option<&'a Service> {
    let volume = original_of_standby(&consumer.name).unwrap_or(&consumer.name);
    let mounts_volume = |service: &&Service| {
        consumer.kind == ConsumerKind::Volume && service.mount_of(volume).is_some()
    };
    services
        .iter()
        .find(|service| service.spec.name == consumer.service)
        .or_else(|| services.iter().find(mounts_volume))
}

/// The purpose and the text of a command that keeps the consumer from growing again.
fn prevention(consumer: &DiskConsumer, owner: Option<&Service>) -> Option<(&'static str, String)> {
    const LOG_LIMIT: &str = "--log-driver json-file --log-opt max-size=10m --log-opt max-file=3";
    match consumer.kind {
        ConsumerKind::Log if consumer.is_unbounded => Some((
            "then, to restart that service with a limit on its logs (a stack file needs the same under \"logging\")",
            format!("docker service update --detach {LOG_LIMIT} {}", quoted(&owner?.spec.name)),
        )),
        ConsumerKind::Images if consumer.is_unbounded => Some((
            "or, to keep only the newest builds from now on, add \"keep-builds\": 5 to that node's daemon.json, and run there",
            "systemctl reload swarm".to_owned(),
        )),
        _ => None,
    }
}

fn describe(DiskConsumer { kind, name, .. }: &DiskConsumer) -> String {
    match kind {
        ConsumerKind::Log => format!("the log of container {name}"),
        ConsumerKind::Container => format!("the files of container {name}"),
        ConsumerKind::Volume => format!("volume {name}"),
        ConsumerKind::Images if name.is_empty() => "images without a name".to_owned(),
        ConsumerKind::Images => format!("images of {name}"),
        ConsumerKind::BuildCache => "the build cache".to_owned(),
        ConsumerKind::Other => "other files".to_owned(),
    }
}

/// The purpose and the text of a command for the consumer's node. No command deletes data that is in use.
fn relief(consumer: &DiskConsumer, has_owner: bool, lacks_inodes: bool) -> (&'static str, String) {
    let name = quoted(&consumer.name);
    let path = quoted(&consumer.path);
    match (consumer.kind, consumer.is_in_use) {
        (ConsumerKind::Log, _) if consumer.is_unbounded => {
            ("to empty it", format!("truncate -s 0 {path}"))
        }
        (ConsumerKind::Log, _) => {
            ("to empty it", format!("truncate -s 0 {path} && rm -f {path}.*"))
        }
        (ConsumerKind::Container, false) => ("if nobody needs them", format!("docker rm {name}")),
        (ConsumerKind::Volume, false) if !has_owner => {
            ("if nobody needs its data", format!("docker volume rm {name}"))
        }
        (ConsumerKind::Images, false) => {
            // By its ID, an image that a service needs is refused. The cache holds the layers of builds.
            let removal = match name.as_str() {
                "" => "docker image prune --force".to_owned(),
                _ => format!("docker rmi $(docker images --quiet {name})"),
            };
            (
                "if you no longer need the unused ones",
                format!("{removal}; docker builder prune --force"),
            )
        }
        (ConsumerKind::Images, true) => ("to see what uses them", "docker ps --all".to_owned()),
        (ConsumerKind::BuildCache, _) => ("to empty it", "docker builder prune --force".to_owned()),
        (ConsumerKind::Container | ConsumerKind::Volume | ConsumerKind::Other, _) => {
            let unit = if lacks_inodes { " --inodes" } else { "" };
            ("to see the largest", format!("du -axh -d 2{unit} {path} | sort -h | tail"))
        }
    }
}

/// An amount of whatever the disk lacks.
fn amount(disk: &Disk, bytes: u64, inodes: u64) -> String {
    if disk.lacks_inodes {
        counted(inodes.try_into().unwrap_or(usize::MAX), "inode")
    } else {
        format_size(bytes.try_into().unwrap_or(i64::MAX))
    }
}

/// A length of time that is only an estimate. It is at least `1 minute`.
pub(super) fn minutes_or_hours(seconds: u64) -> String {
    match usize::try_from(seconds / 60).unwrap_or(usize::MAX) {
        minutes @ ..120 => counted(minutes.max(1), "minute"),
        minutes => counted(minutes / 60, "hour"),
    }
}
