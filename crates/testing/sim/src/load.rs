//! The load of the services that scale by it: a sine while there are faults, and then a constant.

use std::f64::consts::TAU;
use std::time::Duration;

use swarm_proto::load::{MEASURED_LABEL, TaskLoad};
use swarm_proto::v1::{Task, TaskState};
use swarm_store::Tables;

use crate::env::Env;
use crate::options::Bug;

/// The labels of these services. The target is one core, so a load in cores is also the number of tasks that it needs.
pub(crate) const LABELS: [(&str, &str); 3] =
    [("swarm.scale.min", "2"), (MEASURED_LABEL, "8"), ("swarm.scale.cpu", "1")];
pub(crate) const REPLICAS_MIN: u64 = 2;
/// The highest load in cores, and the one after the faults.
pub(crate) const PEAK: f64 = 4.6;
pub(crate) const FINAL: f64 = 3.8;
const PERIOD: Duration = Duration::from_secs(40);

/// What a node measures. The running tasks of a service share its load.
pub(crate) fn measure(env: &Env, tables: &Tables, node_id: &str) -> Vec<TaskLoad> {
    let sine = (env.now.div_duration_f64(PERIOD) * TAU).sin();
    let cores = if env.has_faults { PEAK * (0.6 + 0.4 * sine) } else { FINAL };
    let load = |task: &Task| {
        task.service_annotations.as_ref()?.labels.get(MEASURED_LABEL).filter(|_| runs(task))?;
        let tasks = match env.options.bug {
            Some(Bug::ReportServiceLoad) => 1,
            _ => tables.tasks_by_service(&task.service_id).filter(|it| runs(it)).count(),
        };
        let nano_cpus = (cores * 1e9 / tasks as f64) as u64;
        Some(TaskLoad { task_id: task.id.clone(), nano_cpus, ..TaskLoad::default() })
    };
    tables.tasks_by_node(node_id).filter_map(|task| load(task)).collect()
}

fn runs(task: &Task) -> bool {
    task.desired_state() == TaskState::Running && task.is_running()
}
