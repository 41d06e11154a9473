//! `swarm.deploy.hostname`: all tasks of a slot get the same host name, since programs such as RabbitMQ find their data
//! by it.
//!
//! The value `shop-db` gives the names `shop-db-1`, `shop-db-2` and so on. Entries such as `,1=3f9c01ab77de` follow for
//! the slots that had a name before they got the label.

use swarm_proto::v1::Task;

pub use super::features::group::HOSTNAME;

/// A host name has at most 63 characters. The rest is for the slot's number or the node's ID.
pub const STEM_CHARS_MAX: usize = 50;

/// The host name for a task whose specification has none.
pub fn of(task: &Task) -> Option<String> {
    let mut entries = task.service_annotations.as_ref()?.labels.get(HOSTNAME)?.split(',');
    let stem = entries.next().filter(|it| !it.is_empty())?;
    let slot = if task.slot == 0 { format!("{:.12}", task.node_id) } else { task.slot.to_string() };
    let earlier = entries.filter_map(|it| it.split_once('=')).find(|(own, _)| *own == slot);
    Some(earlier.map_or_else(|| format!("{stem}-{slot}"), |(_, name)| name.to_owned()))
}

#[cfg(test)]
mod tests {
    use swarm_proto::v1::Annotations;

    use super::*;
    use crate::labels::labels;

    #[test]
    fn a_slot_has_its_earlier_name_or_a_numbered_one() {
        for (text, slot, expected) in [
            ("deploy.hostname=shop-db", 2, Some("shop-db-2")),
            ("deploy.hostname=shop-db,1=abc", 1, Some("abc")),
            ("deploy.hostname=shop-db,1=abc", 11, Some("shop-db-11")),
            ("deploy.hostname=shop-db", 0, Some("shop-db-0123456789ab")),
            ("deploy.hostname=", 1, None),
            ("", 1, None),
        ] {
            let task = Task {
                slot,
                node_id: "0123456789abcdef".to_owned(),
                service_annotations: Some(Annotations {
                    labels: labels(text),
                    ..Annotations::default()
                }),
                ..Task::default()
            };
            assert_eq!(of(&task).as_deref(), expected, "{text}");
        }
    }
}
