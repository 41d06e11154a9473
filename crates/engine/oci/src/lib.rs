//! What an OCI runtime needs to know about a container: its specification, its confinement and its cgroups.
//!
//! [`spec`] builds the runtime specification from the API's configuration, and [`cdi`] adds vendors' devices and
//! their [`hooks`] to it. [`seccomp`], [`apparmor`] and [`selinux`] provide the confinement. [`cgroup`] creates, limits and
//! removes cgroups. [`kernel`] knows the oldest kernel on which all of this works.
//!
//! Both the daemon and the shim use this crate, so it has no asynchronous runtime and starts no threads.

pub mod apparmor;
pub mod cdi;
pub mod cgroup;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod hooks;
pub mod kernel;
pub mod seccomp;
pub mod selinux;
pub mod spec;
