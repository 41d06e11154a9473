//! Why a deployer may not do something.

/// Clients see these texts.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(in crate::access) enum Denial {
    #[error(
        "access denied: the user is limited to some stacks, and this concerns a whole node or the swarm"
    )]
    Route,
    #[error(
        "access denied: a deployer must give the {0} a name, which begins with that of a stack and _"
    )]
    Unnamed(&'static str),
    #[error("access denied: {0} {1} is not in the user's stacks; their objects are named STACK_…")]
    Foreign(&'static str, String),
    #[error("access denied: a deployer may not set {0}")]
    Field(String),
    #[error("access denied: a deployer may not use {0} {1:?}")]
    Value(&'static str, String),
    #[error(
        "access denied: {0} {1} is not granted to the user; an admin can run \"swarm user update\" with the flags in \"swarm user ls\" and a further --{0}"
    )]
    NotGranted(&'static str, String),
    #[error("access denied: {0} {1} is another service's")]
    Taken(&'static str, String),
    #[error(
        "{0}; service {1} has or had that, and with it only an admin may change what the service runs, enter it, or replace what it uses"
    )]
    OfAdmin(Box<Denial>, String),
    #[error("access denied: a service outside the user's stacks uses {0} {1}")]
    Shared(&'static str, String),
    #[error(
        "access denied: image {0} is not in the user's stacks; their images are named STACK_… or STACK/…"
    )]
    ImageName(String),
    #[error("access denied: volume {0} has a driver or options, so only an admin may remove it")]
    ManagedVolume(String),
    #[error(
        "access denied: the alias or host name {0:?} could draw the traffic of other stacks, since node {1} is a Docker Engine or an older version"
    )]
    Unconfined(String, String),
}

pub(super) fn among(what: &'static str, value: &str, allowed: &[&str]) -> Result<(), Denial> {
    allowed.contains(&value).then_some(()).ok_or_else(|| Denial::Value(what, value.to_owned()))
}
