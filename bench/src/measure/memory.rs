//! The memory of the daemon and of a container's shim.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{Goal, Samples};
use crate::interrupt::check;
use crate::process::Process;
use crate::service::{Service, spec};
use crate::side::Side;

pub(crate) const MANAGER: &str = "manager at rest, without pages of files";
pub(crate) const WORKER: &str = "worker at rest, without pages of files";
pub(crate) const SHIM_PRIVATE: &str = "a container's shim, private";
/// How long the daemons are idle before their memory is measured.
const REST: Duration = Duration::from_secs(15);

/// Measures the idle daemons of a swarm without services: a manager and a worker. Pages of files don't count, since
/// processes share them, and the kernel drops them when memory is short.
pub(super) fn at_rest(side: &mut Side) -> Result<Vec<Samples>> {
    std::thread::sleep(REST);
    check()?;
    let anonymous = |index, figure| {
        let total = side.processes(index)?.iter().map(|it| it.anonymous_mb()).sum::<Result<_>>()?;
        anyhow::Ok(Samples::new(figure, Goal::UnboundMegabytes, vec![total]))
    };
    Ok(vec![anonymous(0, MANAGER)?, anonymous(1, WORKER)?])
}

/// Measures the parent processes of the containers on the manager's host.
pub(super) fn shim(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let service = Service::create(&mut manager, &spec("shim", &side.image, 9))?;
    service.running(&mut manager, 9, &[], Instant::now())?;
    std::thread::sleep(REST);
    check()?;
    let mut private = Vec::new();
    let containers = manager.get("/containers/json")?;
    for container in containers.as_array().context("no list of containers")? {
        let id = container["Id"].as_str().context("a container without ID")?;
        let container = manager.get(&format!("/containers/{id}/json"))?;
        let process = container["State"]["Pid"].as_u64().context("a container without process")?;
        private.push(Process(process).parent()?.private_mb()?);
    }
    service.remove(&mut manager)?;
    Ok(vec![Samples::new(SHIM_PRIVATE, Goal::Megabytes(0.7), private)])
}
