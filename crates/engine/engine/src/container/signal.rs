//! The signals that stop or kill a container.

use swarm_base::error::Result;

/// The signal that `docker stop` sends unless the image or the container sets another one.
pub(crate) const STOP_SIGNAL: i32 = libc::SIGTERM;

/// Parses a signal's name or number.
pub(crate) fn parse(text: &str) -> Result<i32> {
    Ok(swarm_docker_values::signal::parse(text)?)
}
