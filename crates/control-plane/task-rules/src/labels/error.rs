//! Why a label is invalid. Users see these texts.

use super::access::DEVICES_MAX;
use super::api::SOCKET_PATH;
use super::backup::BACKUP;

/// A label has an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("label {name}: {problem}")]
pub struct Invalid {
    /// The label's name.
    pub name: &'static str,
    /// What is wrong, and which values are valid.
    pub problem: LabelProblem,
}

/// What is wrong with a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LabelProblem {
    /// The value is not a boolean.
    #[error("expected \"true\" or \"false\"")]
    NotBoolean,
    /// The value is not a right on the API.
    #[error("expected \"read\" or \"backup\"")]
    NotRead,
    /// The service mounts something where the label puts its socket.
    #[error(
        "the service has a mount at {SOCKET_PATH}, where the label puts a socket; remove the mount"
    )]
    SocketPathTaken,
    /// The value is not the owner of a namespace.
    #[error("expected service:NAME; for pid and ipc also \"host\", and for ipc \"shareable\"")]
    UnknownNamespace,
    /// The value is not a choice of GPUs.
    #[error("expected \"all\" or \"reserved\"")]
    UnknownGpus,
    /// The label asks for the reserved GPUs, and the service reserves none.
    #[error("the service reserves no GPUs; add --generic-resource gpu=1")]
    NoReservedGpus,
    /// The list of devices is too long.
    #[error("expected at most {DEVICES_MAX} devices")]
    TooManyDevices,
    /// An entry in the list of devices is neither a path nor a CDI name.
    #[error("expected /dev/NAME[:/dev/TARGET][:rwm] or vendor.com/class=name, separated by commas")]
    InvalidDevice,
    /// A command starts like a JSON array of strings, but is not one.
    #[error("expected a JSON array of strings")]
    InvalidArray,
    /// A command is empty or contains a NUL character.
    #[error("expected a command, such as test -e /ready or [\"/app\", \"ready\"]")]
    InvalidCommand,
    /// The port or the path of an HTTP probe is invalid.
    #[error("expected a port and a percent-encoded path, such as 8080/ready")]
    InvalidHttpTarget,
    /// The value is not a duration, or is out of range.
    #[error("expected a duration from 100ms to 1h, such as 5s")]
    InvalidDuration,
    /// The value is not a duration, or is too long for a stop delay.
    #[error("expected a duration from 0s to 1h, such as 20s")]
    InvalidStopDelay,
    /// The value is not a positive number.
    #[error("expected a number of 1 or more")]
    InvalidCount,
    /// The service has both kinds of probe for one check.
    #[error("can't be combined with {0}")]
    TwoProbes(&'static str),
    /// The label adjusts a probe, and the service has none.
    #[error("needs {0} or {1}")]
    NoProbe(&'static str, &'static str),
    /// The value names neither a service nor one of its slots.
    #[error("expected one service or one slot, such as db or db.1")]
    InvalidTarget,
    /// The value is not a duration, or is out of range for a pause.
    #[error("expected a duration from 1ms to 10m, such as 10s")]
    InvalidPause,
    /// The value is not a duration, or is out of range for a stop.
    #[error("expected a duration from 1s to 24h, such as 30m")]
    InvalidStop,
    /// The value is not a duration, or is out of range for a standby.
    #[error("expected a duration from 5s to 24h, such as 1m")]
    InvalidInterval,
    /// The value is not a duration, or no standby would be young enough.
    #[error(
        "expected a duration of at least 1m and twice the interval in {}, such as 5m",
        super::standby::STANDBY
    )]
    InvalidAge,
    /// The label adjusts a standby, and the service has none.
    #[error("needs {}", super::standby::STANDBY)]
    NoStandby,
    /// The service is not tied to its data.
    #[error("needs {0}=move or {0}=keep", super::volumes::VOLUMES)]
    NotTied,
    /// The value is not a choice of slots.
    #[error("expected \"all\" or \"any\"")]
    UnknownSlots,
    /// The job is to choose a slot, and names one.
    #[error("needs a service without a slot's number in {BACKUP}")]
    SlotIsNamed,
    /// The label limits a pause, and the job causes none.
    #[error("needs {BACKUP}, and belongs on that job")]
    NoBackup,
    /// The job has several of the labels for backups and restores.
    #[error("a job can back up volumes, restore them, or back up the swarm, but only one of these")]
    TwoDataJobs,
}
