//! The last part of `-v source:destination:mode`.
//!
//! Mirrors moby's `linux_parser.go`: at most one option of each kind.

use swarm_base::error::{Error, Result};

/// The options of each kind.
const KINDS: [&[&str]; 5] = [
    &["ro", "rw"],
    PROPAGATIONS,
    // Consistency has no effect here; `nocopy` matters when a volume is filled.
    &["z", "Z"],
    &["nocopy"],
    &["cached", "delegated", "consistent"],
];
const PROPAGATIONS: &[&str] = &["private", "rprivate", "shared", "rshared", "slave", "rslave"];

/// A parsed bind mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BindMode<'a> {
    pub(super) writable: bool,
    /// Empty if the mode sets none.
    pub(super) propagation: &'a str,
}

/// Parses a mode such as `ro,rslave`, which may be empty.
pub(super) fn parse(mode: &str) -> Result<BindMode<'_>> {
    let options = || mode.split(',').filter(|option| !option.is_empty());
    let of = |kind: &[&str]| options().filter(|option| kind.contains(option)).count();
    let is_known = options().all(|option| KINDS.iter().any(|kind| kind.contains(&option)));
    if !is_known || KINDS.iter().any(|kind| of(kind) > 1) {
        return Err(Error::invalid(format!("invalid mode: {mode}")));
    }
    Ok(BindMode {
        writable: !options().any(|option| option == "ro"),
        propagation: options().find(|option| PROPAGATIONS.contains(option)).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_one_option_of_each_kind() {
        for (mode, writable, propagation) in [
            ("", true, ""),
            ("ro", false, ""),
            ("rw,z,nocopy", true, ""),
            ("rslave,ro", false, "rslave"),
        ] {
            assert_eq!(parse(mode).ok(), Some(BindMode { writable, propagation }), "{mode}");
        }
        for mode in ["ro,rw", "ro,ro", "shared,slave", "z,Z", "ro,fast"] {
            let refused = parse(mode).map_err(|error| error.to_string());
            assert_eq!(refused, Err(format!("invalid mode: {mode}")));
        }
    }
}
