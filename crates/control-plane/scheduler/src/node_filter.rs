//! Filters that look only at the node itself, not at the tasks on it.

use swarm_proto::v1::node_spec::Availability;
use swarm_proto::v1::node_status::{Absence, State};
use swarm_proto::v1::{Node, PluginDescription};

use crate::demand::{Needs, Plugins, architecture};
use crate::policy::PolicyNeeds;
use swarm_task_rules::placement::constraint;

/// Whether a node is ready and meets all needs that do not depend on its other tasks.
pub(crate) fn suits(needs: &Needs, node: &Node) -> bool {
    is_ready(&needs.policy, node)
        && needs.overlay.check(node).is_ok()
        && needs.policy.check(node).is_ok()
        && has_plugins(&needs.plugins, node)
        && constraint::matches(&needs.constraints, node)
        && has_platform(&needs.platforms, node)
}

pub(crate) fn is_ready(policy: &PolicyNeeds, node: &Node) -> bool {
    node.state() == State::Ready
        && node.absence() == Absence::None
        && (node.availability() == Availability::Active || policy.ignores_availability)
}

pub(crate) fn has_platform(platforms: &[(String, String)], node: &Node) -> bool {
    let described = node.description.as_ref().and_then(|description| description.platform.as_ref());
    platforms.is_empty()
        || described.is_some_and(|described| {
            let actual = architecture(&described.architecture);
            platforms.iter().any(|(os, wanted)| {
                (os.is_empty() || *os == described.os) && (wanted.is_empty() || wanted == actual)
            })
        })
}

/// A node that does not describe its engine passes, because its plugins are unknown.
pub(crate) fn has_plugins(plugins: &Plugins, node: &Node) -> bool {
    let Some(engine) =
        node.description.as_ref().and_then(|description| description.engine.as_ref())
    else {
        return true;
    };
    let has = |kind: &str, name: &String| {
        engine.plugins.iter().any(|plugin| is_plugin(plugin, kind, name))
    };
    // An engine that reports no log driver at all is too old to report them, so it isn't refused.
    let reports_logs = engine.plugins.iter().any(|plugin| plugin.r#type == "Log");
    plugins.volume.iter().all(|name| has("Volume", name))
        && plugins.network.iter().all(|name| has("Network", name))
        && plugins.log.iter().all(|name| !reports_logs || has("Log", name))
}

fn is_plugin(plugin: &PluginDescription, kind: &str, name: &str) -> bool {
    plugin.r#type == kind
        && (plugin.name == name || plugin.name.strip_suffix(":latest") == Some(name))
}
