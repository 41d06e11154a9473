//! Detects containers that share a name. A manager creates each name only once, but two managers that were unaware of
//! each other may both have created it. None of the containers is ended: the user decides which one keeps the name.

use std::collections::BTreeMap;

use super::reschedule::swarm_id;
use super::{Cluster, Found};

/// A conflict is reported when it was seen in this many checks in a row. Short-lived duplicates resolve themselves.
const LOOKS: u32 = 5;

/// Names that several containers share, and in how many checks in a row they did.
#[derive(Debug, Default)]
pub(super) struct NameConflicts(BTreeMap<String, u32>);

impl NameConflicts {
    /// Takes in the current conflicts. Returns the names to report now.
    pub(super) fn look(&mut self, doubled: &BTreeMap<String, Vec<String>>) -> Vec<String> {
        let count = |name: &String| self.0.get(name).copied().unwrap_or_default().saturating_add(1);
        self.0 = doubled.keys().map(|name| (name.clone(), count(name))).collect();
        let due = self.0.iter().filter(|(_, looks)| **looks == LOOKS);
        due.map(|(name, _)| name.clone()).collect()
    }
}

impl Cluster {
    /// Names that several containers share, with a unique name for each container.
    pub(crate) fn namesakes(&self) -> BTreeMap<String, Vec<String>> {
        doubled(&self.containers())
    }
}

/// Only containers created through Swarm count: users may create the same name directly on several engines.
fn doubled(all: &[Found]) -> BTreeMap<String, Vec<String>> {
    let mut by_name: BTreeMap<&str, BTreeMap<&str, &Found>> = BTreeMap::new();
    for found in all.iter().filter(|found| !swarm_id(found).is_empty()) {
        by_name.entry(found.record.name()).or_default().insert(swarm_id(found), found);
    }
    let doubled = by_name.into_iter().filter(|(name, found)| !name.is_empty() && found.len() > 1);
    doubled
        .map(|(name, found)| (name.to_owned(), found.values().map(|one| one.full_name()).collect()))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::hostile::{Answer, ask, engine, honest, manager, wait_for_rows};

    #[test]
    fn a_name_is_told_of_once_when_it_stays_double() {
        let doubled = |names: &[&str]| -> BTreeMap<String, Vec<String>> {
            names.iter().map(|name| ((*name).to_owned(), Vec::new())).collect()
        };
        let mut namesakes = NameConflicts::default();
        let mut told = Vec::new();
        for look in 1..12 {
            let names: &[&str] = if look == 2 { &["a"] } else { &["a", "b"] };
            let due = namesakes.look(&doubled(names));
            told.extend(due.into_iter().map(|name| format!("{look}: {name}")));
        }
        assert_eq!(told, ["5: a", "7: b"]);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_of_two_of_one_name_can_be_had() {
        let mut addrs = Vec::new();
        for name in ["one", "two"] {
            let answer = move |path: &str| {
                let id = format!("{name:0<64}");
                let labels = json!({"com.docker.swarm.id": name});
                match path.split('?').next() {
                    Some("/containers/json") => Answer::Json(
                        json!([{"Id": id, "Names": ["/web"], "Labels": labels, "State": "running"}]),
                    ),
                    Some(one) if one.starts_with("/containers/") => Answer::Json(json!({"Id": id,
                        "Created": "2026-01-01", "Config": {"Labels": labels}, "HostConfig": {},
                        "State": {"Running": true}})),
                    _ => honest(name, path),
                }
            };
            addrs.push(engine(answer).await.0);
        }
        let manager = manager(&[&addrs[0], &addrs[1]]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 2]).await;
        let rows = ask(&manager, "/info").await["SystemStatus"].clone();
        let row = json!(["Names Taken Twice", "web (one/web, two/web)"]);
        assert!(rows.as_array().is_some_and(|rows| rows.contains(&row)), "{rows}");
        assert!(manager.cluster.container("web").is_none());
        for wanted in ["two/web", &format!("{:0<64}", "two")] {
            let found = manager.cluster.container(wanted).expect("it is clear");
            assert_eq!(found.engine.name(), "two");
        }
    }
}
