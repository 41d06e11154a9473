//! Checks the request for an exec, so that what no process can be given is refused before anything is created.

use bollard_stubs::models::ExecConfig;
use swarm_base::error::{Error, Result};

/// The kernel never accepts more for arguments and environment together. The daemon keeps requests in memory, and
/// repeats the command in events.
const TEXT_BYTES_MAX: usize = 6 << 20;

pub(super) fn check(config: &ExecConfig) -> Result<()> {
    let command = config.cmd.as_deref().unwrap_or_default();
    let env = config.env.as_deref().unwrap_or_default();
    if command.is_empty() {
        return Err(Error::invalid("No exec command specified"));
    }
    let user = config.user.as_slice();
    let working_dir = config.working_dir.as_slice();
    let fields = [("Cmd", command), ("Env", env), ("User", user), ("WorkingDir", working_dir)];
    let bytes: usize = fields.iter().flat_map(|(_, texts)| *texts).map(String::len).sum();
    if bytes > TEXT_BYTES_MAX {
        return Err(Error::invalid("argument list too long"));
    }
    for (field, texts) in fields {
        if texts.iter().any(|text| text.contains('\0')) {
            return Err(Error::invalid(format!("{field} must not contain a NUL byte")));
        }
    }
    match env.iter().find(|variable| variable.is_empty() || variable.starts_with('=')) {
        Some(variable) => Err(Error::invalid(format!("invalid environment variable: {variable}"))),
        None => Ok(()),
    }
}
