//! The memory of the daemon and of a container's shim.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{Goal, Samples};
use crate::interrupt::check;
use crate::process::Process;
use crate::service::{Service, spec};
use crate::side::Side;

pub(crate) const MANAGER: &str = "manager at rest, resident";
pub(crate) const WORKER: &str = "worker at rest, resident";
pub(crate) const SHIM_PRIVATE: &str = "a container's shim, private";
/// How long the daemons are idle before their memory is measured.
const REST: Duration = Duration::from_secs(15);

/// Measures the idle daemons of a swarm without services: a manager and a worker.
pub(super) fn at_rest(side: &mut Side) -> Result<Vec<Samples>> {
    std::thread::sleep(REST);
    check()?;
    let measure = |index, figure, most| {
        let mut parts = Vec::new();
        for process in side.processes(index)? {
            parts.push((process.name(), process.resident_mb()?));
        }
        let total = parts.iter().map(|(_, size)| size).sum();
        let mut samples = Samples::new(figure, Goal::Megabytes(most), vec![total]);
        if parts.len() > 1 {
            let parts: Vec<_> = parts
                .iter()
                .map(|(name, mb)| format!("{name} {} MB", crate::rounding::number(*mb)))
                .collect();
            samples.note = Some(parts.join(", "));
        }
        anyhow::Ok(samples)
    };
    let anonymous = |index, figure| {
        let total = side.processes(index)?.iter().map(|it| it.anonymous_mb()).sum::<Result<_>>()?;
        anyhow::Ok(Samples::new(figure, Goal::UnboundMegabytes, vec![total]))
    };
    Ok(vec![
        measure(0, MANAGER, 30.0)?,
        anonymous(0, "manager at rest, without pages of files")?,
        measure(1, WORKER, 24.0)?,
        anonymous(1, "worker at rest, without pages of files")?,
    ])
}

/// Measures the parent processes of the containers on the manager's host.
pub(super) fn shim(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let service = Service::create(&mut manager, &spec("shim", &side.image, 9))?;
    service.running(&mut manager, 9, &[], Instant::now())?;
    std::thread::sleep(REST);
    check()?;
    let mut resident = Vec::new();
    let mut private = Vec::new();
    let containers = manager.get("/containers/json")?;
    for container in containers.as_array().context("no list of containers")? {
        let id = container["Id"].as_str().context("a container without ID")?;
        let container = manager.get(&format!("/containers/{id}/json"))?;
        let process = container["State"]["Pid"].as_u64().context("a container without process")?;
        let (all, own) = Process(process).parent()?.resident_and_private_mb()?;
        resident.push(all);
        private.push(own);
    }
    service.remove(&mut manager)?;
    Ok(vec![
        Samples::new("a container's shim, resident", Goal::Megabytes(4.0), resident),
        Samples::new(SHIM_PRIVATE, Goal::Megabytes(0.7), private),
    ])
}
