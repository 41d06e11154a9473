//! The build cache in the Engine API: `docker system df` and `docker builder prune`.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use swarm_api::PruneBuildCache;
use swarm_base::error::{Error, Result};
use swarm_builder::{Prune, Usage};
use swarm_docker_values::{filter, timestamp};

/// An entry of `BuildCache`.
pub(crate) fn describe(usage: &Usage) -> Value {
    let time = |time: SystemTime| {
        let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        timestamp::format(since.as_nanos() as u64)
    };
    json!({
        "ID": usage.id,
        "Parent": usage.parent.as_deref().unwrap_or_default(),
        "Parents": usage.parent.as_slice(),
        "Type": usage.kind,
        "Description": usage.description,
        "InUse": usage.is_in_use,
        "Shared": usage.is_shared,
        "Size": usage.size_bytes,
        "CreatedAt": time(usage.created),
        "LastUsedAt": time(usage.last_used),
        "UsageCount": usage.use_count,
    })
}

/// Converts Docker's filters into BuildKit's. None if nothing can match.
pub(crate) fn rule(options: PruneBuildCache) -> Result<Option<Prune>> {
    let PruneBuildCache { all, filters, reserved_bytes, used_bytes_max, free_bytes_min } = options;
    let mut rule =
        Prune { all, reserved_bytes, used_bytes_max, free_bytes_min, ..Prune::default() };
    let mut conditions = Vec::new();
    for (key, values) in &filters {
        match (key.as_str(), values.as_slice()) {
            // `docker system prune` passes its filters on. Records have no labels.
            ("label", [_, ..]) => return Ok(None),
            ("label" | "label!", _) => {}
            ("until" | "unused-for", [value]) if rule.unused_for.is_none() => {
                let until = filter::until(value)?;
                let age = timestamp::now_nanos().saturating_sub(until);
                rule.unused_for = Some(Duration::from_nanos(age));
            }
            ("until" | "unused-for", _) | (_, [_, _, ..]) => {
                return Err(Error::invalid(format!("the filter {key} expects only one value")));
            }
            ("id", [value]) => conditions.push(format!("id~={value}")),
            (_, [value]) if !value.is_empty() => conditions.push(format!("{key}=={value}")),
            _ => conditions.push(key.clone()),
        }
    }
    if !conditions.is_empty() {
        rule.filters.push(conditions.join(","));
    }
    Ok(Some(rule))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(filters: &[(&str, &[&str])]) -> Result<Option<Prune>> {
        let owned = |values: &[&str]| values.iter().map(|value| (*value).to_owned()).collect();
        let filters = filters.iter().map(|(key, values)| ((*key).into(), owned(values))).collect();
        rule(PruneBuildCache { filters, ..PruneBuildCache::default() })
    }

    #[test]
    fn all_filters_must_match() {
        let rule = filtered(&[("id", &["a"]), ("type", &["regular"]), ("until", &["1h"])]);
        let rule = rule.unwrap().unwrap();
        assert_eq!(rule.filters, ["id~=a,type==regular"]);
        assert!(rule.unused_for >= Some(Duration::from_secs(3600)));
        assert!(filtered(&[("label", &["a"])]).unwrap().is_none());
        assert!(filtered(&[("until", &["1h"]), ("unused-for", &["1h"])]).is_err());
        assert!(filtered(&[("until", &["soon"])]).is_err());
        assert!(filtered(&[("id", &["a", "b"])]).is_err());
    }
}
