//! A container's log driver and its options (`--log-driver`, `--log-opt`): which files it has, and where else its output
//! goes.
//!
//! All files have the format of `json-file`. A driver with a receiver also keeps a cache for `docker logs`.

use bollard_stubs::models::{HostConfig, HostConfigLogConfig};
use swarm_base::error::{Error, Result};
use swarm_log_drivers::{Buffer, Destination, Forwarding, LOG_DRIVERS, Options};

use super::log_attributes;
use super::log_choice::{JSON_FILE, parts};
use crate::container::Record;
use crate::plugin::Plugins;

/// Docker's default for `max-buffer-size`.
const BUFFER_BYTES: u64 = 1_000_000;
/// Docker's defaults for the driver `local` and for the cache.
const LOCAL: LogRotation = LogRotation { size_bytes_max: 20 << 20, files_max: 5, compress: true };

/// How the shim rotates a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogRotation {
    /// 0 never rotates.
    pub(crate) size_bytes_max: u64,
    pub(crate) files_max: u32,
    pub(crate) compress: bool,
}

impl Default for LogRotation {
    fn default() -> Self {
        Self { size_bytes_max: 0, files_max: 1, compress: false }
    }
}

/// Checks a log driver and its options.
pub(crate) fn check(log: &HostConfigLogConfig) -> Result<()> {
    let (driver, options) = parts(Some(log));
    if driver == "none" {
        return Ok(());
    }
    if Destination::parse(driver, &options)?.is_none() {
        options.check_known(driver, &["compress", "max-file", "max-size"])?;
    }
    log_attributes::check(&options)?;
    check_common(log)
}

/// Checks the options that the engine itself reads for every driver. A plugin checks the others at the start.
pub(crate) fn check_common(log: &HostConfigLogConfig) -> Result<()> {
    buffer(&parts(Some(log)).1)?;
    rotation(Some(log)).map(drop)
}

/// The name of the log in the container's directory.
pub(crate) fn file_name(record: &Record) -> String {
    match parts(record.host.log_config.as_ref()).0 {
        JSON_FILE => format!("{}-json.log", record.id),
        _ => format!("{}-local.log", record.id),
    }
}

/// The rotation of the log's files; `None` if it has none.
pub(crate) fn rotation(log: Option<&HostConfigLogConfig>) -> Result<Option<LogRotation>> {
    let (driver, options) = parts(log);
    let (prefix, default) = match driver {
        "none" => return Ok(None),
        JSON_FILE => ("", LogRotation::default()),
        "local" => ("", LOCAL),
        _ if options.flag("cache-disabled")? == Some(true) => return Ok(None),
        _ => ("cache-", LOCAL),
    };
    let files = options.get(&format!("{prefix}max-file")).map(|text| {
        let files = text.parse().ok().filter(|files| *files > 0);
        files.ok_or_else(|| Error::invalid(format!("{prefix}max-file cannot be less than 1")))
    });
    let compress = options.flag(&format!("{prefix}compress"))?;
    let rotation = LogRotation {
        size_bytes_max: options
            .size(&format!("{prefix}max-size"))?
            .unwrap_or(default.size_bytes_max),
        files_max: files.transpose()?.unwrap_or(default.files_max),
        compress: compress.unwrap_or(default.compress),
    };
    if compress == Some(true) && (rotation.files_max < 2 || rotation.size_bytes_max == 0) {
        return Err(Error::invalid(
            "compress cannot be true when max-file is less than 2 or max-size is not set",
        ));
    }
    Ok(Some(rotation))
}

/// Where the output of the next run goes; `None` if the driver has no receiver.
pub(crate) fn forwarding(record: &Record, plugins: &Plugins) -> Result<Option<Box<Forwarding>>> {
    let (driver, options) = parts(record.host.log_config.as_ref());
    if let Some(plugin) = log_plugin(&record.host) {
        let destination = Destination::Plugin(plugins.log_pipe(plugin, &record.id));
        let origin = Default::default();
        let buffer = buffer(&options)?;
        return Ok(Some(Box::new(Forwarding { destination, origin, buffer })));
    }
    let Some(destination) = Destination::parse(driver, &options)? else { return Ok(None) };
    let buffer = destination.buffer().or(buffer(&options)?);
    Ok(Some(Box::new(Forwarding { destination, origin: log_attributes::origin(record)?, buffer })))
}

/// The buffer of `mode=non-blocking`. Files need none, since writing to them never blocks for long.
fn buffer(options: &Options<'_>) -> Result<Option<Buffer>> {
    match options.get("mode").unwrap_or("blocking") {
        "non-blocking" => {
            let bytes_max = options.size("max-buffer-size")?.unwrap_or(BUFFER_BYTES);
            Ok(Some(Buffer { bytes_max, lines_max: u64::MAX }))
        }
        "blocking" if options.get("max-buffer-size").is_some() => Err(Error::invalid(
            "logger: max-buffer-size option is only supported with 'mode=non-blocking'",
        )),
        "blocking" => Ok(None),
        mode => Err(Error::invalid(format!("logger: logging mode not supported: {mode}"))),
    }
}

/// The container's log driver, unless it is built in.
pub fn log_plugin(host: &HostConfig) -> Option<&str> {
    host.log_config.as_ref()?.typ.as_deref().filter(|driver| !LOG_DRIVERS.contains(driver))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(line: &str) -> HostConfigLogConfig {
        let mut words = line.split(' ');
        let typ = words.next().map(str::to_owned);
        let pairs = words.filter_map(|word| word.split_once('='));
        HostConfigLogConfig {
            typ,
            config: Some(pairs.map(|(key, value)| (key.into(), value.into())).collect()),
        }
    }

    #[test]
    fn each_driver_has_its_files() {
        for (line, expect) in [
            ("json-file", Some((0, 1, false))),
            ("json-file max-size=1k max-file=3 compress=true", Some((1024, 3, true))),
            ("local", Some((20 << 20, 5, true))),
            ("journald cache-max-size=1m cache-compress=false", Some((1 << 20, 5, false))),
            ("journald cache-disabled=true", None),
            ("none anything=1", None),
        ] {
            check(&config(line)).expect(line);
            let found = rotation(Some(&config(line))).expect(line);
            assert_eq!(
                found.map(|own| (own.size_bytes_max, own.files_max, own.compress)),
                expect,
                "{line}"
            );
        }
    }

    #[test]
    fn wrong_options_are_refused() {
        for (line, expect) in [
            ("awslogs", "no log driver named 'awslogs'"),
            ("json-file max-size=x", "invalid value for max-size: x"),
            ("json-file max-file=0", "max-file cannot be less than 1"),
            ("json-file compress=true", "compress cannot be true"),
            ("json-file env-regex=(", "invalid value for env-regex"),
            ("json-file tag={{.Nope}}", "can't evaluate field Nope"),
            ("local nope=1", "unknown log opt 'nope' for local log driver"),
            ("journald max-size=1m", "unknown log opt 'max-size' for journald log driver"),
            ("syslog syslog-address=http://a", "unsupported scheme: 'http'"),
            ("syslog syslog-facility=24", "invalid syslog facility"),
            ("syslog syslog-format=x", "Invalid syslog format"),
            ("gelf", "gelf-address is a required parameter"),
            ("gelf gelf-address=udp://a", "proto://host:port"),
            ("gelf gelf-address=tcp://a:1 gelf-compression-type=gzip", "only supported on UDP"),
            ("gelf gelf-address=udp://a:1 gelf-tcp-max-reconnect=1", "only valid for TCP"),
            ("fluentd fluentd-address=udp://a", "unsupported scheme: 'udp'"),
            ("fluentd fluentd-async=maybe", "invalid value for fluentd-async"),
        ] {
            let error = check(&config(line)).expect_err(line).to_string();
            assert!(error.contains(expect), "{line}: {error}");
        }
    }
}
