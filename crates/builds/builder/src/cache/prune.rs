//! Chooses the entries that a rule removes: the least recently used first, and none before those that build on it.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::time::{Duration, SystemTime};

use swarm_base::error::Result;

use super::usage::{Filters, Usage};

/// A rule for pruning. A size of 0 is not set; without any, the rule removes all that it matches.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Prune {
    /// Also the entries that are layers of images.
    pub all: bool,
    /// Only the entries that [match](Usage::matches).
    pub filters: Vec<String>,
    /// Only the entries that no build has needed for this long.
    pub unused_for: Option<Duration>,
    /// The cache is never made smaller than this.
    pub reserved_bytes: u64,
    /// The cache is made at most this large.
    pub used_bytes_max: u64,
    /// The cache is made so small that the disk has this much space.
    pub free_bytes_min: u64,
}

impl Prune {
    /// Fails if a filter is malformed.
    pub(crate) fn check(&self) -> Result<()> {
        Filters::parse(&self.filters).map(drop)
    }

    /// Whether the rule may remove an entry, apart from its filters and sizes.
    fn allows(&self, entry: &Usage, now: SystemTime) -> bool {
        let is_old = |least| now.duration_since(entry.last_used).is_ok_and(|age| age >= least);
        !entry.is_in_use && (self.all || !entry.is_shared) && self.unused_for.is_none_or(is_old)
    }

    /// The size to which a cache of `bytes` must shrink; `None` if the rule has no size.
    fn bytes_to_keep(&self, bytes: u64, free_bytes: u64) -> Option<u64> {
        let lacking = self.free_bytes_min.saturating_sub(free_bytes);
        let for_disk = (self.free_bytes_min > 0).then(|| bytes.saturating_sub(lacking));
        let most = [for_disk, Some(self.used_bytes_max).filter(|most| *most > 0)]
            .into_iter()
            .flatten()
            .min();
        // The reserved size wins over both limits.
        most.max(Some(self.reserved_bytes).filter(|least| *least > 0))
    }
}

/// The entries to remove, in order. The layers of images don't count towards the size of the cache.
pub(super) fn choose(
    entries: Vec<Usage>,
    rule: &Prune,
    now: SystemTime,
    free_bytes: u64,
) -> Result<Vec<Usage>> {
    let filters = Filters::parse(&rule.filters)?;
    let size = |entry: &Usage| if entry.is_shared { 0 } else { entry.size_bytes };
    let mut bytes: u64 = entries.iter().map(size).sum();
    let keep = rule.bytes_to_keep(bytes, free_bytes);
    let is_candidate = |entry: &Usage| rule.allows(entry, now) && filters.matches(entry);

    let index: HashMap<&str, usize> =
        entries.iter().enumerate().map(|(at, it)| (it.id.as_str(), at)).collect();
    let parent = |entry: &Usage| entry.parent.as_deref().and_then(|id| index.get(id)).copied();
    let mut children = vec![0usize; entries.len()];
    entries.iter().filter_map(parent).for_each(|at| children[at] += 1);

    // Only entries without children wait in the queue, so that none is removed before those that build on it.
    let queued =
        |at: usize| is_candidate(&entries[at]).then(|| Reverse((entries[at].last_used, at)));
    let mut leaves: BinaryHeap<_> =
        (0..entries.len()).filter(|at| children[*at] == 0).filter_map(queued).collect();
    let mut chosen = Vec::new();
    while keep.is_none_or(|keep| bytes > keep)
        && let Some(Reverse((_, at))) = leaves.pop()
    {
        bytes -= size(&entries[at]);
        chosen.push(entries[at].clone());
        if let Some(parent) = parent(&entries[at]) {
            children[parent] -= 1;
            leaves.extend(queued(parent).filter(|_| children[parent] == 0));
        }
    }
    Ok(chosen)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    /// A chain `a`, `b`, `c` of one build; an older context; a layer of an image; an entry in use. Each has 10 bytes.
    fn entries() -> Vec<Usage> {
        let rows = [
            ("a", "", 10),
            ("b", "a", 11),
            ("c", "b", 12),
            ("context", "", 5),
            ("image", "", 1),
            ("used", "", 2),
        ];
        let usage = |(id, parent, used): (&str, &str, u64)| Usage {
            id: id.to_owned(),
            parent: Some(parent.to_owned()).filter(|id| !id.is_empty()),
            kind: if id == "context" { "source.local" } else { "regular" },
            description: String::new(),
            size_bytes: 10,
            created: UNIX_EPOCH,
            last_used: UNIX_EPOCH + Duration::from_secs(used),
            use_count: 1,
            is_in_use: id == "used",
            is_shared: id == "image",
            is_mutable: id == "context",
        };
        rows.map(usage).into()
    }

    #[test]
    fn rules_choose_old_leaves_first() {
        let filtered = |text: &str| Prune {
            filters: text.split(' ').map(Into::into).collect(),
            ..Prune::default()
        };
        let sized = |reserved_bytes, used_bytes_max, free_bytes_min| Prune {
            reserved_bytes,
            used_bytes_max,
            free_bytes_min,
            ..Prune::default()
        };
        for (rule, expect) in [
            (Prune::default(), "context c b a"),
            (Prune { all: true, ..Prune::default() }, "image context c b a"),
            (Prune { unused_for: Some(Duration::from_secs(9)), ..Prune::default() }, "context"),
            (filtered("type==source.local"), "context"),
            (filtered("id==a"), ""),
            (filtered("id~=^[bc]$,immutable mutable"), "context c b"),
            (sized(30, 0, 0), "context c"),
            (sized(0, 40, 0), "context"),
            (sized(40, 10, 0), "context"),
            (sized(0, 0, 100), ""),
            (sized(0, 45, 115), "context c"),
        ] {
            let chosen =
                choose(entries(), &rule, UNIX_EPOCH + Duration::from_secs(20), 100).expect("valid");
            let ids: Vec<&str> = chosen.iter().map(|entry| entry.id.as_str()).collect();
            assert_eq!(ids.join(" "), expect, "{rule:?}");
        }
        for text in ["size==1", "id=a", "id~=("] {
            assert!(filtered(text).check().is_err(), "{text}");
        }
    }
}
