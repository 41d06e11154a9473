//! Fuzz targets for CDI specifications and seccomp profiles.

/// A property that must hold for any input; panics if it does not.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: &[(&str, Target)] =
    &[("cdi_spec", cdi_spec), ("seccomp_profile", crate::seccomp::fuzzing::profile)];

/// A CDI specification is read or refused.
fn cdi_spec(data: &[u8]) {
    for is_json in [true, false] {
        let _ = crate::cdi::file::parse(&String::from_utf8_lossy(data), is_json);
    }
}

#[cfg(test)]
#[path = "../../../../tests/fuzz/replay.rs"]
mod replay;
