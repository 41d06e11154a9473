//! Sorts services by their dependencies. Pure.

use swarm_proto::releases::Release;
use swarm_task_rules::labels::features::after::AFTER;

use crate::stack::Member;

/// Groups services so that each depends only on those of earlier groups. The members of a cycle share the last group.
pub(crate) fn stages<'a>(members: &[&'a Member], releases: &[Release]) -> Vec<Vec<&'a Member>> {
    let mut rest = Vec::from_iter(members.iter().map(|it| (*it, dependencies(it, releases))));
    let mut stages = Vec::new();
    while !rest.is_empty() {
        let names = Vec::from_iter(rest.iter().map(|(it, _)| it.service.spec.name.as_str()));
        let (mut free, mut bound): (Vec<_>, Vec<_>) =
            rest.into_iter().partition(|(_, after)| after.iter().all(|name| !names.contains(name)));
        if free.is_empty() {
            free = std::mem::take(&mut bound);
        }
        stages.push(free.into_iter().map(|(member, _)| member).collect());
        rest = bound;
    }
    stages
}

/// Only releases know all of `depends_on`, and a stack that `docker stack deploy` has made has only the label.
fn dependencies<'a>(member: &'a Member, releases: &'a [Release]) -> Vec<&'a str> {
    let spec = &member.service.spec;
    let mut steps = releases.iter().rev().flat_map(|release| &release.steps);
    let released =
        steps.find(|step| step.service == spec.name).into_iter().flat_map(|it| &it.after);
    let labelled = spec.labels.get(AFTER).into_iter().flat_map(|names| names.split(','));
    released.map(String::as_str).chain(labelled.map(str::trim)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::service;

    #[test]
    fn a_service_follows_what_it_depends_on() {
        let members = [("web", "db, cache"), ("db", ""), ("log", "absent"), ("a", "b"), ("b", "a")]
            .map(|(key, after)| Member {
                key: key.to_owned(),
                service: service(key, json!({"Labels": {AFTER: after}})),
            });
        let stages = stages(&Vec::from_iter(&members), &[]);
        let keys =
            stages.iter().map(|stage| Vec::from_iter(stage.iter().map(|it| &*it.key)).join(" "));
        assert_eq!(Vec::from_iter(keys), ["db log", "web", "a b"]);
    }
}
