//! The nodes that a task avoids: those where its service's moves failed, or where its slot kept failing. The scheduler
//! uses them only if no other node has capacity, starting with the first.

use std::collections::BTreeMap;

/// The maximum number of avoided nodes: if tasks fail on more nodes than this, the nodes are hardly the cause.
const AVOIDED_MAX: usize = 16;

/// Removes duplicates and empty IDs, ordered by last occurrence; keeps only the last [`AVOIDED_MAX`] nodes.
pub(crate) fn avoided<'a>(node_ids: impl Iterator<Item = &'a str>) -> Vec<String> {
    let last: BTreeMap<&str, usize> = node_ids.filter(|id| !id.is_empty()).zip(0..).collect();
    let mut nodes: Vec<_> = last.into_iter().map(|(id, place)| (place, id)).collect();
    nodes.sort_unstable();
    let surplus = nodes.len().saturating_sub(AVOIDED_MAX);
    nodes.into_iter().skip(surplus).map(|(_, id)| id.to_owned()).collect()
}
