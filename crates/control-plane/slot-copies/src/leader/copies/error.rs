//! Why a command of `swarm volume` is refused. Users see these texts.

use swarm_task_rules::labels::volumes::VOLUMES;

use crate::leader::adoption::AdoptionError;
use crate::leader::standby::Obstacle;

/// A refusal. Nothing has changed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum CopyError {
    #[error("no node that is up has a copy {0}; \"swarm volume ls\" lists the copies")]
    Unknown(String),
    #[error("service {0} not found")]
    NoService(String),
    #[error(
        "the service {0} is not tied to its data; give it the label {VOLUMES}=move or {VOLUMES}=keep first"
    )]
    NoLabel(String),
    #[error("the copy {0} is the current data of {1}")]
    IsCurrent(String, String),
    #[error(
        "the data of {0} has changed hands since you were asked, so nothing was replaced; \
         \"swarm volume ls {0}\" shows where it is now"
    )]
    ChangedHands(String),
    #[error("{0} is moving to another node; try again when it has arrived")]
    Moving(String),
    #[error(
        "the swarm was restored, and does not know yet which copy of {0} is the current one; try again later"
    )]
    InDoubt(String),
    #[error("the copy has no volume {name}; it has {found}")]
    NoSuchVolume { name: String, found: String },
    #[error("{0} mounts none of the copy's volumes: {1}")]
    NotMounted(String, String),
    #[error("{0} mounts no local volume")]
    NoVolumes(String),
    #[error("the other volumes of {0} are out of reach, so it can't keep them; leave --volume out")]
    NothingToKeep(String),
    #[error(
        "the copy is on node {0}, which is drained or excluded by the constraints of {1}; \
         change that, or give its service the label {VOLUMES}=move"
    )]
    UnsuitableNode(String, String),
    #[error("node {0} does not answer, or runs an older version")]
    Silent(String),
    #[error("{0} is not the name of a trial")]
    NoTrial(String),
    #[error("{0} can't fail over: {1}")]
    NoFailover(String, Obstacle),
    #[error("the standby of {0} is no longer on its node")]
    StandbyGone(String),
    #[error(transparent)]
    Adoption(#[from] AdoptionError),
}
