//! Says where the mounts of a service have data: on its node, and beyond the copies of its slots.

use std::collections::BTreeSet;
use std::path::Path;

use swarm_proto::v1::mount::Type;
use swarm_proto::v1::task_spec::Runtime;
use swarm_proto::v1::{Mount, Service, Task};
use swarm_task_rules::labels::scratch::is_scratch;
use swarm_task_rules::labels::volumes::{has_lasting_name, local_mounts};

/// Directories of a node that hold its sockets, devices and settings, but no data of a service.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/dev", "/etc", "/proc", "/run", "/sys", "/var/run"];

/// The sorted names of the volumes, and the paths of the bind mounts, that a slot may write to and that its copies lack.
///
/// These are cluster volumes, volumes with a driver or its options, and those whose names differ between tasks.
pub fn uncovered_names(service: &Service, slot: u64) -> Vec<String> {
    let Some(spec) = service.task_spec() else { return Vec::new() };
    let Some(Runtime::Container(container)) = &spec.runtime else { return Vec::new() };
    let is_covered =
        |mount: &Mount| has_lasting_name(mount) && local_mounts(spec).any(|local| local == mount);
    let lacking = container.mounts.iter().filter(|mount| holds_data(mount) && !is_covered(mount));
    let names = lacking.map(|mount| mount.source.replace("{{.Task.Slot}}", &slot.to_string()));
    BTreeSet::from_iter(names).into_iter().collect()
}

/// Whether a task may have data in a mount that it would not find on another node. Nothing is known of a plugin's volumes.
pub fn has_node_data(task: &Task) -> bool {
    let Some(container) = task.container() else { return false };
    container.mounts.iter().any(|mount| match mount.r#type() {
        Type::Volume if mount.source.is_empty() && is_scratch(task, &mount.target) => false,
        Type::Volume => !matches!(file_system(mount), "tmpfs" | "nfs" | "nfs4" | "cifs" | "ceph"),
        Type::Bind => holds_data(mount),
        _ => false,
    })
}

/// Whether the source of a bind mount may hold a service's data.
pub fn is_data_path(source: &str) -> bool {
    !SYSTEM_DIRECTORIES.iter().any(|directory| Path::new(source).starts_with(directory))
}

/// An anonymous volume ends with its task. The node reports it if it has files.
fn holds_data(mount: &Mount) -> bool {
    !mount.readonly
        && !mount.source.is_empty()
        && match mount.r#type() {
            Type::Volume => file_system(mount) != "tmpfs",
            Type::Cluster => true,
            Type::Bind => is_data_path(&mount.source),
            _ => false,
        }
}

/// The option `type` of a volume's driver; empty if it has none.
fn file_system(mount: &Mount) -> &str {
    let driver = mount.volume_options.as_ref().and_then(|options| options.driver_config.as_ref());
    driver.and_then(|driver| driver.options.get("type")).map_or("", String::as_str)
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::mount::VolumeOptions;
    use swarm_proto::v1::{ContainerSpec, Driver, ServiceSpec, TaskSpec};

    use super::*;

    #[test]
    fn names_what_a_slot_writes_to_besides_its_local_volumes() {
        let mount = |kind: Type, source: &str| Mount {
            r#type: kind.into(),
            source: source.to_owned(),
            ..Mount::default()
        };
        let of_type = |source: &str, kind: &str| {
            let options = [("type".to_owned(), kind.to_owned())].into();
            let driver_config = Some(Driver { name: "local".to_owned(), options });
            let volume_options = Some(VolumeOptions { driver_config, ..VolumeOptions::default() });
            Mount { volume_options, ..mount(Type::Volume, source) }
        };
        let mounts = vec![
            mount(Type::Volume, "data"),
            mount(Type::Volume, ""),
            mount(Type::Tmpfs, ""),
            mount(Type::Cluster, "disk"),
            mount(Type::Bind, "/srv/uploads"),
            mount(Type::Bind, "/var/run/docker.sock"),
            Mount { readonly: true, ..mount(Type::Bind, "/srv/site") },
            of_type("share{{.Task.Slot}}", "nfs"),
            of_type("cache", "tmpfs"),
        ];
        let container = ContainerSpec { mounts, ..ContainerSpec::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..TaskSpec::default() };
        let spec = ServiceSpec { task: Some(task.into()), ..ServiceSpec::default() };
        let service = Service { spec: Some(spec), ..Service::default() };
        assert_eq!(uncovered_names(&service, 2), ["/srv/uploads", "disk", "share2"]);
    }
}
