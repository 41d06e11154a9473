//! The log drivers that send a container's output elsewhere: their options, and their protocols.
//!
//! The daemon checks the options and writes a [`Forwarding`] into the bundle. The container's logger process
//! (`swarm shim logger`) opens a [`Sink`] from it. The shim writes log files itself. Mirrors moby's `daemon/logger`.

mod address;
mod fluentd;
mod gelf;
mod journald;
mod link;
mod local_time;
mod options;
mod plugin;
mod syslog;
mod tls;

use std::collections::BTreeMap;
use std::io;

pub use options::Options;
pub use plugin::open_pipe;
use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

/// The names of the built-in drivers.
pub const LOG_DRIVERS: [&str; 7] =
    ["fluentd", "gelf", "journald", "json-file", "local", "none", "syslog"];

/// How the error begins if a sink can't be opened.
pub const OPEN_FAILED: &str = "failed to initialize logging driver";

/// Where the output of one run of a container goes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Forwarding {
    /// The driver, with its settings.
    pub destination: Destination,
    /// The container, as the receiver gets to know it.
    pub origin: Origin,
    /// Set if the container must not wait for the receiver. Lines that do not fit are dropped.
    pub buffer: Option<Buffer>,
}

/// The limits for the lines that wait for a receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Buffer {
    /// The most bytes that may wait.
    pub bytes_max: u64,
    /// The most lines that may wait.
    pub lines_max: u64,
}

/// A driver with its options.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Destination {
    /// Fluentd's forward protocol.
    Fluentd(fluentd::Settings),
    /// Graylog's extended log format.
    Gelf(gelf::Settings),
    /// systemd's journal.
    Journald,
    /// The pipe to a plugin.
    Plugin(std::path::PathBuf),
    /// A syslog server.
    Syslog(syslog::Settings),
}

/// What receivers learn about the container.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Origin {
    /// The container's ID.
    pub id: String,
    /// The container's name.
    pub name: String,
    /// The ID of its image.
    pub image_id: String,
    /// Its image, as the user named it.
    pub image: String,
    /// Its program and arguments.
    pub command: String,
    /// RFC 3339.
    pub created: String,
    /// The name of the node.
    pub hostname: String,
    /// The expanded option `tag`.
    pub tag: String,
    /// The labels and environment variables that the options select.
    pub attributes: BTreeMap<String, String>,
}

/// One line of output, or a piece of a long one.
#[derive(Debug, Clone, Default)]
pub struct Message {
    /// Whether it comes from standard error.
    pub is_stderr: bool,
    /// Nanoseconds since the epoch.
    pub nanos: u64,
    /// Without the newline.
    pub line: Vec<u8>,
    /// Set if it is only a part of a line.
    pub partial: Option<Partial>,
}

/// The place of a piece in its line.
#[derive(Debug, Clone)]
pub struct Partial {
    /// The same for all pieces of a line.
    pub id: String,
    /// Starts at 1.
    pub ordinal: u64,
    /// Whether the line ends with this part.
    pub is_last: bool,
}

/// The way to a receiver.
pub trait Sink {
    /// Sends a message, and may wait for the receiver. After an error the message is lost.
    fn send(&mut self, message: &Message) -> io::Result<()>;
}

impl Destination {
    /// Checks a driver's own options. `None` for the drivers that only write files, or nothing.
    pub fn parse(driver: &str, options: &Options<'_>) -> Result<Option<Self>> {
        Ok(Some(match driver {
            "json-file" | "local" | "none" => return Ok(None),
            "fluentd" => Self::Fluentd(fluentd::Settings::parse(options)?),
            "gelf" => Self::Gelf(gelf::Settings::parse(options)?),
            "journald" => options.check_known(driver, &[]).map(|()| Self::Journald)?,
            "syslog" => Self::Syslog(syslog::Settings::parse(options)?),
            other => {
                return Err(Error::invalid(format!(
                    "logger: no log driver named '{other}' is registered"
                )));
            }
        }))
    }

    /// The buffer that the driver's own options ask for.
    pub fn buffer(&self) -> Option<Buffer> {
        if let Self::Fluentd(settings) = self { settings.buffer } else { None }
    }

    /// Connects to the receiver.
    pub fn open(&self, origin: &Origin) -> io::Result<Box<dyn Sink>> {
        Ok(match self {
            Self::Fluentd(settings) => Box::new(settings.open(origin)?),
            Self::Gelf(settings) => Box::new(settings.open(origin)?),
            Self::Journald => Box::new(journald::open(origin)?),
            Self::Plugin(pipe) => Box::new(plugin::open(pipe)?),
            Self::Syslog(settings) => Box::new(settings.open(origin)?),
        })
    }
}

impl Message {
    /// Syslog's severity, which GELF and the journal use too: `err` or `info`.
    fn severity(&self) -> u8 {
        if self.is_stderr { 3 } else { 6 }
    }
}

/// A random ID of 64 hexadecimal digits.
pub fn random_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}
