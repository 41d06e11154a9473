//! Chooses a driver by its name.

use std::io;

use serde::{Deserialize, Serialize};
use swarm_base::error::{Error, Result};

use crate::message::{Buffer, Origin, Sink};
use crate::options::Options;
use crate::{fluentd, gelf, journald, plugin, syslog};

/// The names of the built-in drivers.
pub const LOG_DRIVERS: [&str; 7] =
    ["fluentd", "gelf", "journald", "json-file", "local", "none", "syslog"];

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
