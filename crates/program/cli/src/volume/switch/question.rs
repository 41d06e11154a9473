//! Says what `swarm volume use` would replace with what. Pure.

use swarm_proto::copies::{Copy, SlotCopies};

use crate::volume::{choice, words};

/// A smaller difference between two times is not worth a line.
const NOTABLE_MS: i64 = 1000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Error {
    #[error("{name} is not among the volumes that can be replaced; name one of these: {known}")]
    NoVolume { name: String, known: String },
    #[error(
        "the copy has only {has}, and {slot} mounts {mounts}; choose another copy, or mount those volumes again"
    )]
    Disjoint { slot: String, has: String, mounts: String },
}

pub(super) struct Plan<'a> {
    slot: &'a SlotCopies,
    /// `None` stands for empty volumes.
    copy: Option<&'a Copy>,
    replaced: Vec<&'a str>,
    is_partial: bool,
}

impl<'a> Plan<'a> {
    /// `wanted` are the values of `--volume`. Each may lack the stack's prefix, as in the Compose file.
    pub(super) fn new(
        slot: &'a SlotCopies,
        copy: Option<&'a Copy>,
        wanted: &[String],
    ) -> Result<Self, Error> {
        let mounted = Vec::from_iter(slot.mounted_names.iter().map(String::as_str));
        let mut offered = copy.map_or_else(
            || mounted.clone(),
            |copy| copy.volumes.iter().map(|it| it.name.as_str()).collect(),
        );
        let has = offered.join(", ");
        offered.retain(|name| mounted.is_empty() || mounted.contains(name));
        if offered.is_empty() && !has.is_empty() {
            return Err(Error::Disjoint {
                slot: slot.slot.clone(),
                has,
                mounts: mounted.join(", "),
            });
        }
        let find = |name: &String| {
            let is_short_for = |full: &&&str| {
                let stack = full.strip_suffix(name.as_str()).filter(|it| it.ends_with('_'));
                stack.is_some_and(|stack| slot.slot.starts_with(stack))
            };
            let found = offered.iter().find(|it| *it == name).or(offered.iter().find(is_short_for));
            let missing = || Error::NoVolume { name: name.clone(), known: offered.join(", ") };
            found.copied().ok_or_else(missing)
        };
        let chosen: Vec<&str> = wanted.iter().map(find).collect::<Result<_, _>>()?;
        offered.retain(|name| chosen.is_empty() || chosen.contains(name));
        Ok(Self { slot, copy, replaced: offered, is_partial: !wanted.is_empty() })
    }

    /// For `UseRequest.volume_names`.
    pub(super) fn requested_names(&self) -> Vec<String> {
        self.replaced.iter().filter(|_| self.is_partial).map(|it| (*it).to_owned()).collect()
    }

    pub(super) fn lines(&self, now_ms: i64) -> Vec<String> {
        let counts = |name: &str| self.replaced.is_empty() || self.replaced.contains(&name);
        let describe = |copy| words::described(copy, counts, now_ms);
        let current = choice::current(self.slot);
        let mut lines = vec![
            format!(
                "This restarts {} with other data in {}.",
                self.slot.slot,
                self.replaced.join(", ")
            ),
            format!("  now:    {}", current.map_or_else(|| "no data".to_owned(), describe)),
            format!("  after:  {}", self.copy.map_or_else(|| "no files".to_owned(), describe)),
        ];
        if let Some((old, new)) = current.zip(self.copy)
            && new.time_ms != 0
            && old.time_ms.saturating_sub(new.time_ms) >= NOTABLE_MS
        {
            let span = words::span(old.time_ms - new.time_ms);
            lines.push(format!("The service goes back in time by {span}."));
        }
        let others = self.slot.mounted_names.iter().map(String::as_str);
        let others = Vec::from_iter(others.filter(|name| !counts(name))).join(", ");
        if !others.is_empty() && !self.slot.is_lost {
            lines.push(format!("These volumes stay as they are: {others}."));
        }
        match current {
            Some(old) if old.is_away => lines.push(format!(
                "If {} comes back, its data is kept, but not used.",
                words::host(old)
            )),
            Some(_) if !self.slot.is_lost => {
                lines.push("The replaced data is kept, so you can undo this.".to_owned());
            }
            _ => {}
        }
        lines.extend(self.copy.and_then(|copy| words::gap(self.slot, copy)));
        lines.extend(self.copy.into_iter().flat_map(words::warnings));
        lines
    }
}

#[cfg(test)]
mod tests {
    use swarm_proto::copies::copy::Kind;

    use super::*;
    use crate::volume::testing::{NOW_MS, copy, slot, volume};

    fn shop() -> (SlotCopies, Copy) {
        let volumes = vec![volume("shop_data"), volume("shop_files")];
        let current =
            Copy { time_ms: NOW_MS, volumes: volumes.clone(), ..copy("a", Kind::Current) };
        let mut slot = slot("shop_db.1", [current]);
        slot.mounted_names = ["shop_data", "shop_files", "shop_new"].map(str::to_owned).into();
        (slot, Copy { volumes, doubt: "shrunk".into(), ..copy("b", Kind::Backup) })
    }

    #[test]
    fn the_question_compares_only_what_is_replaced() {
        let (slot, backup) = shop();
        let plan = Plan::new(&slot, Some(&backup), &["data".to_owned()]).expect("a plan");
        assert_eq!(plan.requested_names(), ["shop_data"]);
        assert_eq!(
            plan.lines(NOW_MS),
            [
                "This restarts shop_db.1 with other data in shop_data.",
                "  now:    current copy a on node1: data of 1970-01-01T02:01:00Z (less than a second ago), 3 files, 2 KiB",
                "  after:  backup b: data of 1970-01-01T00:01:00Z (2 hours ago), 3 files, 2 KiB",
                "The service goes back in time by 2 hours.",
                "These volumes stay as they are: shop_files, shop_new.",
                "The replaced data is kept, so you can undo this.",
                "Warning: the backup b is doubtful: shrunk.",
            ]
        );
    }

    #[test]
    fn a_volume_that_the_copy_lacks_is_never_replaced() {
        let (slot, backup) = shop();
        let whole = Plan::new(&slot, Some(&backup), &[]).expect("a plan");
        assert_eq!(whole.replaced, ["shop_data", "shop_files"]);
        let lacking = Plan::new(&slot, Some(&backup), &["shop_new".to_owned()]);
        assert!(matches!(lacking, Err(Error::NoVolume { .. })));
        let lost = SlotCopies { is_lost: true, ..slot.clone() };
        let lines = Plan::new(&lost, Some(&backup), &[]).expect("a plan").lines(NOW_MS);
        assert!(lines.iter().any(|it| it.ends_with("lacks shop_new, which will be empty.")));
        let foreign = copy("c", Kind::Backup);
        assert!(matches!(Plan::new(&slot, Some(&foreign), &[]), Err(Error::Disjoint { .. })));
    }
}
