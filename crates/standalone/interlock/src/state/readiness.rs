//! Detects a cluster that does not know yet what runs. After a start, or after it lost its store, its lists are
//! incomplete. Applying them would remove every backend at once.

use serde::Deserialize;
use serde_json::Value;

/// What a cluster reports about itself.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Info {
    swarm: Swarm,
    /// Rows with a name and a value; only standalone Swarm has them.
    system_status: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Swarm {
    local_node_state: String,
    control_available: bool,
}

impl Info {
    /// Whether the cluster is a manager in swarm mode.
    pub(super) fn has_services(&self) -> bool {
        self.swarm.control_available
    }

    /// Returns why the cluster does not know what runs; `None` if it does. `had_services` is the state at the last
    /// read.
    pub(super) fn unready_reason(&self, had_services: bool) -> Option<&'static str> {
        if self.rows("Nodes").any(|count| count == "0") {
            return Some("it has no engines");
        }
        // If all engines are lost at once, the manager itself is more likely cut off.
        let mut engines = self.rows("└ Status").peekable();
        if engines.peek().is_some() && engines.all(|status| status != "Healthy") {
            return Some("it can't reach any of its engines");
        }
        match self.swarm.local_node_state.as_str() {
            _ if self.has_services() => None,
            "pending" => Some("its node is not ready"),
            "locked" => Some("its node is locked"),
            "error" => Some("its node has failed"),
            "active" if had_services => Some("it is no longer a manager"),
            _ => None,
        }
    }

    /// How many engines of standalone Swarm are lost.
    pub(super) fn lost_engines(&self) -> usize {
        self.rows("└ Status").filter(|status| *status != "Healthy").count()
    }

    /// Returns the values of all rows with this name.
    fn rows(&self, name: &str) -> impl Iterator<Item = &Value> {
        let rows = self.system_status.as_array().into_iter().flatten();
        rows.filter(move |row| row[0].as_str().is_some_and(|own| own.trim() == name))
            .map(|row| &row[1])
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn detects_clusters_that_do_not_know_what_runs() {
        let swarm = |state: &str, is_manager: bool| json!({"Swarm": {"LocalNodeState": state, "ControlAvailable": is_manager}});
        let pool = |nodes: &str| json!({"SystemStatus": [["Role", "primary"], ["Nodes", nodes]], "Swarm": {"LocalNodeState": "inactive"}});
        let engines = |all: &[&str]| {
            let status = all.iter().map(|status| json!(["  └ Status", status]));
            let rows = std::iter::once(json!(["Nodes", all.len().to_string()])).chain(status);
            json!({"SystemStatus": rows.collect::<Vec<_>>()})
        };
        for (info, had_services, expect) in [
            // An old engine, and one without swarm mode.
            (json!({"SystemStatus": null}), false, ""),
            (swarm("inactive", false), true, ""),
            (swarm("active", true), true, ""),
            (swarm("active", false), false, ""),
            (swarm("active", false), true, "it is no longer a manager"),
            (swarm("pending", false), true, "its node is not ready"),
            (swarm("locked", false), false, "its node is locked"),
            (swarm("error", false), true, "its node has failed"),
            (pool("3"), false, ""),
            (pool("0"), false, "it has no engines"),
            (engines(&["Unhealthy", "Unhealthy"]), false, "it can't reach any of its engines"),
            (engines(&["Pending"]), false, "it can't reach any of its engines"),
            // The containers of a lost engine may be gone with it.
            (engines(&["Unhealthy", "Healthy"]), false, ""),
        ] {
            let read: Info = serde_json::from_value(info.clone()).expect("an answer");
            assert_eq!(read.unready_reason(had_services).unwrap_or_default(), expect, "{info}");
        }
    }
}
