//! The table of all labels `swarm.*` that users set. Each feature gets a variant of [`Feature`], and a module with the
//! names of its labels.

use swarm_proto::NodeLevel;
use swarm_proto::v1::{Annotations, Task};

use super::VolumePolicy;
use super::namespaces::Namespaces;
use Object::{Node, Service};
use Replacement::{Never, OnChange, OnToggle};

/// What the table says of a feature.
pub struct Declaration {
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// What they are set on.
    pub object: Object,
    /// Which changes of them replace a service's tasks.
    pub replaces_tasks: Replacement,
    /// Whether they give a task no more than it has anyway.
    pub for_deployers: bool,
    /// What a task's node must be able to do.
    pub needs: Option<Need>,
}

/// A kind of object with labels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Object {
    Service,
    Node,
}

/// When tasks are replaced.
pub enum Replacement {
    /// They keep running.
    Never,
    /// Whenever a label changes.
    OnChange,
    /// When the feature is turned on or off. The function says whether it is on.
    OnToggle(fn(Option<&Annotations>) -> bool),
}

/// The level that a feature's tasks need of their node.
pub struct Need {
    /// Its name in the status of a task that waits.
    pub what: &'static str,
    /// Whether a task needs it.
    pub is_used_by: fn(&Task) -> bool,
    /// The lowest level that has it.
    pub level: NodeLevel,
}

macro_rules! features {
    ($($feature:ident in $module:ident [$($name:ident = $label:expr),+ $(,)?] { $($fields:tt)* })*) => {
        /// A group of labels that are read together.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[expect(missing_docs, reason = "the reference page describes the labels")]
        pub enum Feature { $($feature),* }

        impl Feature {
            /// All features, in the order in which their labels are checked.
            pub const ALL: &[Self] = &[$(Self::$feature),*];

            /// The feature's row of the table.
            pub fn declaration(self) -> Declaration {
                match self { $(Self::$feature => Declaration { labels: $module::LABELS, $($fields)* }),* }
            }
        }

        $(#[expect(missing_docs, reason = "the reference page describes the labels")]
        pub mod $module {
            $(pub const $name: &str = $label;)+
            pub const LABELS: &[&str] = &[$($name),+];
        })*
    };
}

features! {
    // A node must allow each device and privileged mode, which `Access::denied_by` checks.
    Access in access [
        PRIVILEGED = "swarm.privileged",
        DEVICES = "swarm.devices",
        GPUS = "swarm.gpus",
    ] {
        object: Service, replaces_tasks: OnChange, for_deployers: false, needs: None,
    }
    Api in api [API = "swarm.api"] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: false,
        needs: Some(Need {
            what: "read-only API sockets",
            is_used_by: super::api::has_socket,
            level: NodeLevel::V0_4,
        }),
    }
    Readiness in readiness [
        COMMAND = "swarm.ready.command",
        HTTP = "swarm.ready.http",
        INTERVAL = "swarm.ready.interval",
        TIMEOUT = "swarm.ready.timeout",
        RETRIES = "swarm.ready.retries",
    ] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: true,
        needs: Some(Need {
            what: "readiness checks",
            is_used_by: |task| super::readiness::of(task).is_some(),
            level: NodeLevel::V0_4,
        }),
    }
    Primary in primary [
        COMMAND = "swarm.primary.command",
        HTTP = "swarm.primary.http",
        INTERVAL = "swarm.primary.interval",
        TIMEOUT = "swarm.primary.timeout",
        RETRIES = "swarm.primary.retries",
    ] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: true,
        needs: Some(Need {
            what: "probes for a primary",
            is_used_by: super::primary::is_candidate,
            level: NodeLevel::V0_4,
        }),
    }
    StopDelay in stop_delay [STOP_DELAY = "swarm.stop-delay"] {
        object: Service,
        replaces_tasks: Never,
        for_deployers: true,
        needs: Some(Need {
            what: "stop delays",
            is_used_by: |task| !super::stop_delay::of(task.service_annotations.as_ref()).is_zero(),
            level: NodeLevel::V0_4,
        }),
    }
    // Tasks are replaced through `EndpointSpec.http`, which exists only once the proxy is enabled.
    Http in http [
        ROUTES = "swarm.http",
        PORT = "swarm.http.port",
        TLS = "swarm.http.tls",
        PROTOCOL = "swarm.http.protocol",
        MAX_ERRORS = "swarm.http.max-errors",
        COMPRESS = "swarm.http.compress",
        HEADER = "swarm.http.header.NAME",
        PASSWORD = "swarm.http.password",
        ALLOW = "swarm.http.allow",
        REDIRECT_FROM = "swarm.http.redirect-from",
        STRIP_PREFIX = "swarm.http.strip-prefix",
        MAX_BODY = "swarm.http.max-body",
        TIMEOUT = "swarm.http.timeout",
        STICKY = "swarm.http.sticky",
    ] {
        object: Service,
        replaces_tasks: Never,
        for_deployers: true,
        needs: Some(Need {
            what: "HTTP routing",
            is_used_by: |task| task.http_target().is_some() || crate::proxy::is_proxy(task),
            level: NodeLevel::V0_4,
        }),
    }
    After in after [AFTER = "swarm.after"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Backoff in backoff [BACKOFF = "swarm.restart.backoff"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Cron in cron [
        EXPRESSION = "swarm.cron",
        ZONE = "swarm.cron.timezone",
        CONCURRENCY = "swarm.cron.concurrency",
        DEADLINE = "swarm.cron.deadline",
    ] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    // `swarm deploy` sets or reads these. A constraint refers to the group.
    Group in group [
        GROUP = "swarm.deploy.group",
        PATIENT = "swarm.deploy.patient",
        BUILD = "swarm.deploy.build",
        IMAGE = "swarm.deploy.image",
        HOSTNAME = "swarm.deploy.hostname",
        SERVICE = "swarm.deploy.service",
        BIND = "swarm.deploy.bind",
        SOCKET = "swarm.deploy.socket",
        UPLOAD = "swarm.deploy.upload",
        UPLOADED = "swarm.deploy.uploaded",
        IGNORE = "swarm.deploy.ignore",
        SCRATCH = "swarm.deploy.scratch",
    ] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Folders in folders [FOLDERS = "swarm.folders"] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: true,
        needs: Some(Need {
            what: "folders of a project",
            is_used_by: super::folders::has_folders,
            level: NodeLevel::V0_4,
        }),
    }
    // The other service may be an admin's, with more rights.
    Namespaces in namespaces [
        NETWORK = "swarm.namespaces.network",
        PID = "swarm.namespaces.pid",
        IPC = "swarm.namespaces.ipc",
        LEND = "swarm.namespaces.lend",
    ] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: false,
        needs: Some(Need {
            what: "shared namespaces",
            is_used_by: |task| Namespaces::of(task) != Namespaces::default(),
            level: NodeLevel::V0_4,
        }),
    }
    // A task needs an address on the ingress network for these ports.
    Loopback in loopback [PORTS = crate::endpoints::loopback::LABEL] {
        object: Service,
        replaces_tasks: OnChange,
        for_deployers: true,
        needs: Some(Need {
            what: "ports on loopback addresses",
            is_used_by: crate::endpoints::loopback::is_used_by,
            level: NodeLevel::V0_4,
        }),
    }
    OneOff in one_off [SOURCE = crate::one_off::SOURCE, MODE = crate::one_off::MODE] {
        object: Service,
        replaces_tasks: Never,
        for_deployers: true,
        needs: Some(Need {
            what: "swarm run",
            is_used_by: crate::one_off::is_attached,
            level: NodeLevel::V0_4,
        }),
    }
    Drain in drain [DRAIN = "swarm.drain"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Loss in loss [HOLD = "swarm.hold", RETURN = "swarm.return"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Rebalance in rebalance [
        REBALANCE = "swarm.rebalance",
        PARALLELISM = "swarm.rebalance.parallelism",
        DELAY = "swarm.rebalance.delay",
        COOLDOWN = "swarm.rebalance.cooldown",
    ] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Rerun in rerun [RERUN = "swarm.rerun"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    Scale in scale [
        MIN = "swarm.scale.min",
        MAX = swarm_proto::load::MEASURED_LABEL,
        CPU = "swarm.scale.cpu",
        MEMORY = "swarm.scale.memory",
        REQUESTS = swarm_proto::load::REQUESTS_LABEL,
    ] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    // Nodes don't tell `keep` from `move`.
    Volumes in volumes [
        VOLUMES = "swarm.volumes",
        GIVE_UP = "swarm.volumes.give-up",
        BACKUP = "swarm.volumes.backup",
        MAX_PAUSE = "swarm.volumes.max-pause",
        MAX_STOP = "swarm.volumes.max-stop",
        SLOTS = "swarm.volumes.slots",
        RESTORE = "swarm.volumes.restore",
        ADOPT = "swarm.volumes.adopt",
        MIN_SIZE = "swarm.volumes.min-size",
        STANDBY = "swarm.volumes.standby",
        STANDBY_MAX_PAUSE = "swarm.volumes.standby.max-pause",
        FAILOVER = "swarm.volumes.failover",
    ] {
        object: Service,
        replaces_tasks: OnToggle(|labels| VolumePolicy::of(labels).is_some()),
        for_deployers: true,
        needs: Some(Need {
            what: volumes::VOLUMES,
            is_used_by: super::volumes::has_label,
            level: NodeLevel::V0_4,
        }),
    }
    // The leader passes these on to the job that it keeps for the service.
    Backup in backup [
        SCHEDULE = "swarm.backup",
        MAX_PAUSE = "swarm.backup.max-pause",
        MAX_STOP = "swarm.backup.max-stop",
        SLOTS = "swarm.backup.slots",
    ] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    // The leader sets these on the jobs that work on the repository.
    Repository in repository [
        JOB = "swarm.repository",
        BACKUP_ID = "swarm.repository.backup",
        IMAGES = "swarm.repository.images",
    ] {
        object: Service,
        replaces_tasks: Never,
        for_deployers: false,
        needs: Some(Need {
            what: "the repository of backups",
            is_used_by: super::repository::is_task,
            level: NodeLevel::V0_4,
        }),
    }
    Status in status [IGNORE = "swarm.status.ignore"] {
        object: Service, replaces_tasks: Never, for_deployers: true, needs: None,
    }
    NodeHistory in node_history [LIMIT = "swarm.task-history-limit"] {
        object: Node, replaces_tasks: Never, for_deployers: false, needs: None,
    }
}

impl Feature {
    /// Whether a name has the first two words of one of the feature's labels, as `swarm.cron.foo` does.
    pub fn reserves(self, name: &str) -> bool {
        self.declaration()
            .labels
            .iter()
            .any(|label| label.split('.').take(2).eq(name.split('.').take(2)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Otherwise a deployer could use an admin's label in the name of the other feature.
    #[test]
    fn no_two_features_share_a_prefix() {
        for label in Feature::ALL.iter().flat_map(|it| it.declaration().labels) {
            assert_eq!(Feature::ALL.iter().filter(|it| it.reserves(label)).count(), 1, "{label}");
        }
    }

    #[test]
    fn the_reference_page_agrees_with_the_table() {
        let page = include_str!("../../../../../docs/guide/reference/labels.md");
        let (of_services, of_nodes) = page.split_once("## Nodes").expect("both sections");
        for (object, section) in [(Service, of_services), (Node, of_nodes)] {
            let rows = section.lines().filter_map(|line| line.strip_prefix("| `"));
            let listed: BTreeSet<_> = rows
                .filter_map(|row| {
                    let notes = ["replaces tasks", "needs swarm daemon", "admins only"]
                        .map(|it| row.contains(it));
                    Some((row.split_once('`')?.0, notes))
                })
                .collect();
            let features =
                Feature::ALL.iter().map(|it| it.declaration()).filter(|it| it.object == object);
            let declared = features.flat_map(|it| {
                it.labels.iter().enumerate().map(move |(index, label)| {
                    let replaces = match it.replaces_tasks {
                        Never => false,
                        OnChange => true,
                        OnToggle(_) => index == 0,
                    };
                    (*label, [replaces, it.needs.is_some(), !it.for_deployers && object == Service])
                })
            });
            assert_eq!(listed, declared.collect());
        }
    }
}
