//! Keeps an empty `HOME` from libcontainer.
//!
//! Without a home, libcontainer asks the C library for one, in the container's root and with all capabilities. That would
//! run the name service modules of the image. So the specification gets a second value, which libcontainer prefers and the
//! executor drops.

use libcontainer::oci_spec::runtime::Spec;

const EMPTY: &str = "HOME=";
const STAND_IN: &str = "HOME=/";

/// Adds the second value, if the specification needs it.
pub fn add_stand_in(spec: &mut Spec) {
    let environment = spec.process_mut().as_mut().and_then(|process| process.env_mut().as_mut());
    if let Some(environment) = environment.filter(|environment| is_empty(environment)) {
        environment.push(STAND_IN.to_owned());
    }
}

/// Reverts [`add_stand_in`].
pub(super) fn remove_stand_in(environment: &mut Vec<String>) {
    if is_empty(environment) {
        environment.retain(|variable| variable != STAND_IN);
    }
}

/// Whether libcontainer finds a home in the specification.
pub(super) fn is_known(spec: &Spec) -> bool {
    let variables = spec.process().iter().flat_map(|process| process.env().iter().flatten());
    variables.rev().find(|variable| variable.starts_with(EMPTY)).is_some_and(|home| home != EMPTY)
}

fn is_empty(environment: &[String]) -> bool {
    environment.iter().any(|variable| variable == EMPTY)
}
