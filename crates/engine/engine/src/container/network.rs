//! What a container's record says about its networks: the `settings` and `endpoint_sysctls` of each endpoint, and the
//! `sandbox` and the `ports` that it has while it runs. The module `networking` acts on them.

pub(crate) mod endpoint_sysctls;
pub(crate) mod ports;
pub(crate) mod sandbox;
pub(crate) mod settings;
