//! Decides where a one-off finds the data of its service, and whether it would be a second writer. Pure.

use swarm_client::objects::{Mount, NodeId, Task};
use swarm_proto::reports::SlotVolumes;

use crate::Error;
use crate::stack::Member;

/// The replica whose data a one-off gets.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) slot: u64,
    /// `None` if the service's own constraints will do.
    pub(super) node: Option<NodeId>,
}

fn lasting_mounts(member: &Member) -> impl Iterator<Item = &Mount> {
    let mounts = member.service.spec.task_template.container.mounts.iter();
    mounts.filter(|mount| mount.kind != "tmpfs" && !mount.source.is_empty())
}

/// Whether a service mounts something that differs between nodes.
pub(super) fn is_local(member: &Member) -> bool {
    lasting_mounts(member).next().is_some()
}

pub(super) fn writes(member: &Member) -> bool {
    lasting_mounts(member).any(|mount| !mount.is_read_only && !mount.source.ends_with(".sock"))
}

/// Whether `command` would start the program of a service whose container has the command `own`. The entrypoints of
/// databases take flags without a program for those of the server.
pub(super) fn starts_again(command: &[String], own: &[String]) -> bool {
    const INTERPRETERS: [&str; 9] =
        ["sh", "bash", "ash", "env", "node", "python", "python3", "ruby", "php"];
    let name = |word: &String| word.rsplit('/').next().unwrap_or_default().to_owned();
    let Some((program, arguments)) = command.split_first() else { return true };
    let is_own = own.first().is_some_and(|first| name(first) == name(program));
    let is_question = matches!(command.last().map(String::as_str), Some("--help" | "--version"));
    let has_only_flags = arguments.first().is_none_or(|word| word.starts_with('-'));
    let is_server = is_own && has_only_flags && !INTERPRETERS.contains(&name(program).as_str());
    !is_question && (program.starts_with('-') || command == own || is_server)
}

/// A running task is where the data is. Without one, the leader's record counts, and then the last task that has started.
pub(super) fn place(
    member: &Member,
    tasks: &[Task],
    records: &[SlotVolumes],
    index: Option<u64>,
) -> Result<Place, Error> {
    let at = |slot, node: &NodeId| Place { slot, node: is_local(member).then(|| node.clone()) };
    if let Some(task) = member.live_task(tasks, index) {
        return Ok(at(task.slot, &task.node_id));
    }
    let slot = index.unwrap_or(1) - u64::from(member.is_job());
    let recorded =
        records.iter().find(|it| it.service_id == member.service.id.0 && it.slot == slot);
    if let Some(record) = recorded {
        return Ok(at(slot, &NodeId(record.node_id.clone())));
    }
    let started = tasks.iter().filter(|task| {
        (task.slot == slot || member.is_global()) && !task.status.container.id.0.is_empty()
    });
    if let Some(task) = started.max_by_key(|task| task.created_at) {
        return Ok(at(slot, &task.node_id));
    }
    let constraints = &member.service.spec.task_template.placement.constraints;
    let is_placed = constraints.iter().any(|text| {
        let text = text.replace(' ', "");
        text.starts_with("node.id==") || text.starts_with("node.hostname==")
    });
    // On any other node, the command would work on an empty volume.
    let has_volume = lasting_mounts(member).any(|mount| mount.kind == "volume");
    if has_volume && !is_placed {
        return Err(Error::NoData(member.key.clone()));
    }
    Ok(Place { slot, node: None })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{member, task};

    #[test]
    fn only_the_services_own_program_is_a_second_writer() {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        for (command, own, expect) in [
            ("", "postgres", true),
            ("", "", true),
            ("-c fsync=off", "postgres", true),
            ("/usr/bin/postgres", "postgres -c fsync=on", true),
            ("python app.py", "python app.py", true),
            ("postgres --version", "postgres", false),
            ("psql -h db", "postgres", false),
            ("python manage.py migrate", "python app.py", false),
            ("rails db:migrate", "rails server", false),
            ("sh -c ls", "sh -c serve", false),
        ] {
            assert_eq!(starts_again(&words(command), &words(own)), expect, "{command}");
        }
    }

    #[test]
    fn a_one_off_goes_to_the_data_and_never_to_an_empty_volume() {
        let mounts = json!([{"Type": "volume", "Source": "shop_data"}]);
        let web = member(json!({"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}}));
        let record = [SlotVolumes {
            service_id: "shop_web".into(),
            slot: 1,
            node_id: "recorded".into(),
            ..SlotVolumes::default()
        }];
        for (state, records, expect) in [
            (Some("running"), &record[..], Some("node")),
            (Some("failed"), &record, Some("recorded")),
            (Some("failed"), &[], Some("node")),
            (None, &[], None),
        ] {
            let tasks = Vec::from_iter(state.map(|state| task("a", 1, state, "running")));
            let place = place(&web, &tasks, records, None).ok();
            assert_eq!(place.map(|it| it.node.unwrap_or_default().0).as_deref(), expect);
        }
        assert!(place(&member(json!({})), &[], &[], None).is_ok_and(|it| it.node.is_none()));
    }
}
