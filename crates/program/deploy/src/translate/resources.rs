//! Limits, reservations, devices and GPUs.

use swarm_task_rules::labels::features::access::{DEVICES, GPUS, PRIVILEGED};

use super::Draft;
use super::notes::Notes;
use crate::project::{Cpus, Device, Limits, Reservations, Resources, Service, Syntax};

/// The kernel's default, in microseconds.
const CPU_PERIOD: f64 = 100_000.0;
const GPU_CAPABILITIES: [&str; 5] = ["gpu", "compute", "graphics", "utility", "video"];

pub(super) fn translate(notes: &mut Notes, draft: &mut Draft) {
    draft.result.definition.deploy.resources = amounts(draft.source);
    devices(notes, draft);
    if draft.source.privileged {
        draft.label(PRIVILEGED, "true");
    }
}

/// The keys under `deploy` take precedence. Zero and -1 mean no limit.
fn amounts(source: &Service) -> Resources {
    let Resources { limits, reservations } = &source.deploy.resources;
    Resources {
        limits: Limits {
            cpus: limits.cpus.or(source.cpus).or(cpu_quota(source)).filter(|cpus| cpus.0 > 0.0),
            memory: limits.memory.or(source.mem_limit).filter(|bytes| bytes.0 > 0),
            pids: limits.pids.or(source.pids_limit).filter(|count| *count > 0),
        },
        reservations: Reservations {
            cpus: reservations.cpus.filter(|cpus| cpus.0 > 0.0),
            memory: reservations.memory.or(source.mem_reservation).filter(|bytes| bytes.0 > 0),
            generic_resources: reservations.generic_resources.clone(),
            devices: Vec::new(),
        },
    }
}

/// Rounded to three decimals, as a stack file has it.
fn cpu_quota(source: &Service) -> Option<Cpus> {
    let share = source.cpu_quota? / source.cpu_period.unwrap_or(CPU_PERIOD);
    format!("{share:.3}").parse().ok().map(Cpus)
}

fn devices(notes: &mut Notes, draft: &mut Draft) {
    let source = draft.source;
    let mut devices: Vec<String> = source.devices.iter().map(short_form).collect();
    match source.runtime.as_str() {
        "" | "runc" => {}
        "nvidia" => draft.label(GPUS, "all"),
        other => notes.refuse(
            &draft.key("runtime"),
            format!("a service runs with its node's runtime, and can't choose {other}"),
        ),
    }
    let reserved = source
        .deploy
        .resources
        .reservations
        .devices
        .iter()
        .map(|request| ("deploy.resources.reservations.devices", request));
    for (key, request) in source.gpus.iter().map(|request| ("gpus", request)).chain(reserved) {
        let path = draft.key(key);
        let is_gpu = key == "gpus"
            || request
                .capabilities
                .iter()
                .any(|capability| GPU_CAPABILITIES.contains(&capability.as_str()));
        match request.driver.as_str() {
            "cdi" => devices.extend_from_slice(&request.device_ids),
            _ if !is_gpu => {
                notes.refuse(&path, "only GPUs and the devices of the driver cdi can be requested")
            }
            _ if request.device_ids.is_empty() => {
                if request.count > 0 {
                    notes.warn(&path, "the count is ignored, and a task shares all GPUs of its node; device_ids chooses some");
                }
                draft.label(GPUS, "all");
            }
            driver => {
                let vendor = if driver.is_empty() { "nvidia" } else { driver };
                devices
                    .extend(request.device_ids.iter().map(|id| format!("{vendor}.com/gpu={id}")));
            }
        }
    }
    if devices.iter().any(|device| device.contains(',')) {
        notes.refuse(&draft.key("devices"), "the name of a service's device can't have a comma");
    } else if !devices.is_empty() {
        draft.label(DEVICES, &devices.join(","));
    }
}

fn short_form(device: &Syntax<String, Device>) -> String {
    match device {
        Syntax::Long(Device { source, target, permissions }) if source.starts_with('/') => {
            let target = if target.is_empty() { source } else { target };
            format!(
                "{source}:{target}:{}",
                if permissions.is_empty() { "rwm" } else { permissions }
            )
        }
        Syntax::Short(source) | Syntax::Long(Device { source, .. }) => source.clone(),
    }
}
