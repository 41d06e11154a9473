//! Errors of membership changes, in Docker's words.

pub use swarm_base::ErrorClass;

/// An error with the text that users see.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct NodeError {
    class: ErrorClass,
    message: String,
    may_be_admitted: bool,
}

impl NodeError {
    /// The class, which determines the HTTP status.
    pub fn class(&self) -> ErrorClass {
        self.class
    }

    /// Whether the other managers may have admitted this node despite the error. Its identity must then be kept.
    pub(crate) fn may_be_admitted(&self) -> bool {
        self.may_be_admitted
    }

    fn new(class: ErrorClass, message: impl Into<String>) -> Self {
        Self { class, message: message.into(), may_be_admitted: false }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::InvalidParameter, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::Unavailable, message)
    }

    /// It is unknown whether the managers admitted this node.
    pub(crate) fn maybe_admitted(message: impl Into<String>) -> Self {
        Self { may_be_admitted: true, ..Self::unavailable(message) }
    }

    pub(crate) fn system(message: impl Into<String>) -> Self {
        Self::new(ErrorClass::System, message)
    }

    pub(crate) fn already_in_swarm() -> Self {
        Self::unavailable(
            "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another one.",
        )
    }

    /// The cluster accepts only FIPS 140-2 compliant nodes, and ours are not.
    pub(crate) fn no_fips() -> Self {
        Self::invalid("node is not FIPS-enabled but cluster requires FIPS")
    }

    pub(crate) fn no_swarm() -> Self {
        Self::unavailable("This node is not part of a swarm")
    }

    /// The membership failed to start with the daemon. `error` is the reason.
    pub(crate) fn not_started(error: &str) -> Self {
        Self::unavailable(format!(
            "This node is part of a swarm, but its membership could not start: {error}. The start is tried again by itself; to give up the membership, run \"docker swarm leave --force\"."
        ))
    }

    pub(crate) fn leaves_broken(why: &str) -> Self {
        Self::unavailable(format!(
            "This node is part of a swarm, but its membership could not start ({why}). Leaving erases what is left of its data. Make a copy first, then use `--force` to leave."
        ))
    }

    pub(crate) fn nothing_to_force() -> Self {
        Self::unavailable(
            "This node is not part of a swarm, so there is no state to make a new cluster of. Use \"docker swarm init\" without --force-new-cluster for an empty swarm, or put a manager's data in place first.",
        )
    }

    /// Managers of the backup's swarm answer at these addresses.
    pub(crate) fn swarm_is_running(addrs: &[&str], managers: usize) -> Self {
        Self::unavailable(format!(
            "The swarm of this backup lives: {} of the {managers} managers that it names answer ({}). Restoring it would \
             create a second swarm that lacks every change since the backup. To replace a lost manager, run \"docker \
             swarm join-token manager\" on one of them, and run the printed command here. Use `--force` to \
             restore the backup anyway.",
            addrs.len(),
            addrs.join(", ")
        ))
    }

    pub(crate) fn not_a_manager() -> Self {
        Self::unavailable(
            "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.",
        )
    }

    pub(crate) fn worker() -> Self {
        Self::unavailable(
            "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.",
        )
    }

    /// The manager of this node is down. `last_error` is the reason.
    pub(crate) fn manager_down(last_error: &str) -> Self {
        Self::unavailable(format!(
            "The manager of this node has stopped: {last_error}. It starts again by itself once the problem is fixed; until then use another manager. Containers keep running."
        ))
    }

    pub(crate) fn locked() -> Self {
        Self::unavailable(
            "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.",
        )
    }

    pub(crate) fn leaves_locked() -> Self {
        Self::unavailable(
            "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.",
        )
    }

    pub(crate) fn not_locked() -> Self {
        Self::new(ErrorClass::Conflict, "swarm is not locked")
    }

    pub(crate) fn wrong_key() -> Self {
        Self::new(ErrorClass::Unauthorized, "swarm could not be unlocked: invalid key provided")
    }

    pub(crate) fn join_timeout() -> Self {
        Self::unavailable(
            "Timeout was reached before node joined. The attempt to join the swarm will continue in the background. Use the \"docker info\" command to see the current swarm status of your node.",
        )
    }
}
