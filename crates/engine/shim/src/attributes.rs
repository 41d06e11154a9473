//! Gives this process the attributes that a specification has for a container's process.

use std::fs;

use nix::unistd::{Gid, Uid, setgid, setgroups, setuid};
use oci_spec::runtime::Spec;

use super::failure::{During as _, Failure};
use super::sys;

/// `/proc` must be the host's.
pub(super) fn set_oom_score(spec: &Spec) -> Result<(), Failure> {
    let score = spec.process().as_ref().and_then(|process| process.oom_score_adj());
    fs::write("/proc/self/oom_score_adj", score.unwrap_or(0).to_string()).during("OOM score")
}

/// Applies the limits and the user. Capabilities stay until the executor has installed its filters.
pub(super) fn assume(spec: &Spec) -> Result<(), Failure> {
    let Some(process) = spec.process() else { return Ok(()) };
    for limit in process.rlimits().iter().flatten() {
        sys::limit_resource(limit.typ(), limit.soft(), limit.hard())
            .during(format_args!("error setting rlimit {}", limit.typ()))?;
    }
    if process.no_new_privileges() == Some(true) {
        nix::sys::prctl::set_no_new_privs().during("no_new_privs")?;
    }

    // The groups are set before the user, while this process is still allowed to change them.
    let user = process.user();
    let groups = user.additional_gids().iter().flatten().copied().map(Gid::from_raw);
    setgroups(&groups.collect::<Vec<_>>()).during("groups")?;
    setgid(Gid::from_raw(user.gid())).during("group")?;
    // Leaving root would otherwise clear the capabilities.
    sys::keep_capabilities().during("capabilities")?;
    setuid(Uid::from_raw(user.uid())).during("user")?;
    sys::raise_capabilities().during("capabilities")
}
