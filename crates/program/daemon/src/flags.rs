//! The flags of `swarm daemon`, with dockerd's names, and their validation.
//!
//! `foreign` has dockerd's flags for parts that this daemon lacks.

mod containers;
pub(crate) mod foreign;
mod networks;

use std::collections::HashMap;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Args, FromArgMatches as _};
use ipnet::Ipv4Net;
use swarm_node::BackupDirectory;

use super::{config_file, mirror};

/// dockerd's defaults, with paths of our own.
/// The default of `--data-root`.
pub const DATA_ROOT: &str = "/var/lib/swarm";
/// The default of `--exec-root`.
pub const EXEC_ROOT: &str = "/run/swarm";
const PIDFILE: &str = "/run/swarm.pid";
/// In a large cluster, a shorter interval would mean backups without a break.
const BACKUP_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// `swarm daemon`.
#[derive(Debug, Clone, Args)]
// As in dockerd, the last value of a flag counts, so that options from the environment can follow those of a unit.
#[command(args_override_self = true)]
pub struct Flags {
    /// Daemon socket(s) to connect to
    #[arg(short = 'H', long = "host", value_name = "list")]
    pub(crate) host: Vec<String>,
    /// Root directory of persistent state
    #[arg(long, alias = "graph", short_alias = 'g', value_name = "path", default_value = DATA_ROOT)]
    pub(crate) data_root: PathBuf,
    /// Root directory for execution state files
    #[arg(long, value_name = "path", default_value = EXEC_ROOT)]
    pub(crate) exec_root: PathBuf,
    /// Path to use for the daemon PID file
    #[arg(short = 'p', long, value_name = "path", default_value = PIDFILE)]
    pub(crate) pidfile: PathBuf,
    /// Directory with the sockets of plugins
    #[arg(long, value_name = "path", default_value = "/run/docker/plugins")]
    pub(crate) plugin_dir: PathBuf,
    /// Set key=value labels to the daemon
    #[arg(long = "label", value_name = "list")]
    pub(crate) labels: Vec<String>,
    /// Advertise user-defined resource
    #[arg(long = "node-generic-resource", value_name = "list")]
    pub(crate) generic_resources: Vec<String>,
    /// Run tasks of services with the label swarm.privileged, and allow them all devices
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) allow_service_privileged: bool,
    /// Devices that services may ask for by label: paths, CDI names or "gpus"
    #[arg(long, value_name = "list", value_delimiter = ',', value_parser = device_pattern)]
    pub(crate) allow_service_devices: Vec<String>,
    /// Remove build cache, containers of ended tasks and unneeded fetched images while this percentage of the disk is in use
    #[arg(long, value_name = "int", default_value_t = 85, value_parser = clap::value_parser!(u8).range(0..=100))]
    pub(crate) image_gc_threshold: u8,
    /// Keep only this many built or loaded images of each repository, besides those in use; 0 keeps all
    #[arg(long, value_name = "int", default_value_t = 0)]
    keep_builds: usize,
    /// Enable debug mode
    #[arg(short = 'D', long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) debug: bool,
    /// Set the logging level ("debug"|"info"|"warn"|"error"|"fatal")
    #[arg(short = 'l', long, value_name = "level", default_value = "info")]
    pub(crate) log_level: String,
    /// Set the logging format
    #[arg(long, value_name = "string", default_value = "text", value_parser = ["text", "json"])]
    pub(crate) log_format: String,
    /// Log without colours
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) raw_logs: bool,
    /// Set the oom_score_adj of the daemon
    #[arg(long, value_name = "int", allow_negative_numbers = true, value_parser = clap::value_parser!(i16).range(-1000..=1000))]
    pub(crate) oom_score_adjust: Option<i16>,
    /// Validate the configuration and exit
    #[arg(long)]
    pub(crate) validate: bool,
    /// Print version information and quit
    #[arg(short = 'v', long = "version")]
    pub(crate) shows_version: bool,
    /// Daemon configuration file
    #[arg(long, value_name = "file")]
    pub(crate) config_file: Option<PathBuf>,
    /// Use TLS; implied by --tlsverify
    #[arg(long, value_name = "bool", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) tls: Option<bool>,
    /// Use TLS and verify the remote
    #[arg(long, value_name = "bool", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) tlsverify: Option<bool>,
    /// Trust certs signed only by this CA
    #[arg(long, value_name = "file", value_parser = quoted_path)]
    pub(crate) tlscacert: Option<PathBuf>,
    /// Path to TLS certificate file
    #[arg(long, value_name = "file", value_parser = quoted_path)]
    pub(crate) tlscert: Option<PathBuf>,
    /// Path to TLS key file
    #[arg(long, value_name = "file", value_parser = quoted_path)]
    pub(crate) tlskey: Option<PathBuf>,
    /// Set default address or interface for swarm advertised address
    #[arg(long, value_name = "string", default_value = "")]
    pub(crate) swarm_default_advertise_addr: String,
    /// URL of the distributed storage backend
    #[arg(long, value_name = "string", default_value = "")]
    pub(crate) cluster_store: String,
    /// Address or interface name to advertise
    #[arg(long, value_name = "string", default_value = "")]
    pub(crate) cluster_advertise: String,
    /// Set cluster store options
    #[arg(long = "cluster-store-opt", value_name = "map")]
    pub(crate) cluster_store_options: Vec<String>,
    /// Set default address and port to serve the metrics api on
    #[arg(long, value_name = "ip:port")]
    pub(crate) metrics_addr: Option<String>,
    /// Preferred registry mirror
    #[arg(long = "registry-mirror", value_name = "list")]
    pub(crate) registry_mirrors: Vec<String>,
    /// Enable insecure registry communication
    #[arg(long = "insecure-registry", value_name = "list")]
    pub(crate) insecure_registries: Vec<String>,
    /// Get a registry's credentials for the images of tasks from docker-credential-NAME (registry=NAME)
    #[arg(long = "credential-helper", value_name = "list")]
    pub(crate) credential_helpers: Vec<swarm_registry::CredentialHelper>,
    /// Default OCI runtime for containers
    #[arg(long, value_name = "string")]
    pub(crate) default_runtime: Option<String>,
    /// Register an additional OCI compatible runtime (name=path)
    #[arg(long = "add-runtime", value_name = "runtime")]
    pub(crate) runtimes: Vec<String>,
    /// Add an argument to the command line of a runtime (name=argument)
    #[arg(long = "runtime-arg", value_name = "list")]
    pub(crate) runtime_arguments: Vec<String>,
    /// Set the max concurrent downloads for each pull [default: 3]
    #[arg(long, value_name = "int")]
    pub(crate) max_concurrent_downloads: Option<u16>,
    /// Set the max concurrent uploads for each push [default: 5]
    #[arg(long, value_name = "int")]
    pub(crate) max_concurrent_uploads: Option<u16>,
    /// Set the max download attempts for each layer [default: 5]
    #[arg(long, value_name = "int")]
    pub(crate) max_download_attempts: Option<u16>,
    /// HTTP proxy URL for registries
    #[arg(long, value_name = "url")]
    pub(crate) http_proxy: Option<String>,
    /// HTTPS proxy URL for registries
    #[arg(long, value_name = "url")]
    pub(crate) https_proxy: Option<String>,
    /// Comma-separated hosts or addresses that are reached without a proxy
    #[arg(long, value_name = "string")]
    pub(crate) no_proxy: Option<String>,
    #[command(flatten)]
    pub(crate) containers: containers::ContainerFlags,
    #[command(flatten)]
    pub(crate) networks: networks::NetworkFlags,
    #[command(flatten)]
    pub(crate) foreign: foreign::ForeignFlags,
    /// Settings of the builder, as JSON: the value of "builder" in daemon.json
    #[arg(long, value_name = "json")]
    builder: Option<String>,
    /// Keep containers running while the daemon is down; always enabled, accepted for compatibility with dockerd
    #[arg(long, value_name = "bool", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) live_restore: bool,
    /// Attach containers to a network bridge of this name ("none" for no bridge)
    #[arg(short = 'b', long, value_name = "string")]
    pub(crate) bridge: Option<String>,
    /// IPv4 address and subnet of the bridge
    #[arg(long, value_name = "cidr")]
    pub(crate) bip: Option<Ipv4Net>,
    /// Set the bridge's MTU
    #[arg(long, value_name = "int", default_value_t = 1500)]
    pub(crate) mtu: u32,
    /// Enable inter-container communication
    #[arg(long, value_name = "bool", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) icc: bool,
    /// Enable IP masquerading
    #[arg(long, value_name = "bool", default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) ip_masq: bool,
    /// Set parent cgroup for all containers
    #[arg(long, value_name = "string", default_value = "/swarm")]
    pub(crate) cgroup_parent: PathBuf,
    /// DNS server to use
    #[arg(long = "dns", value_name = "list")]
    pub(crate) dns: Vec<String>,
    /// Default driver for container logs
    #[arg(long, value_name = "string", default_value = "json-file")]
    pub(crate) log_driver: String,
    /// Default log driver options for containers
    #[arg(long = "log-opt", value_name = "map")]
    pub(crate) log_options: Vec<String>,
    /// Directory for automatic backups of the swarm's state, created while this node is a manager
    #[arg(long, value_name = "path")]
    pub(crate) backup_dir: Option<PathBuf>,
    /// Interval between automatic backups
    #[arg(long, value_name = "duration", default_value = "1h")]
    pub(crate) backup_interval: String,
    /// Number of automatic backups to keep
    #[arg(long, value_name = "int", default_value_t = 24, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) backup_keep: u32,
    /// Group for the unix socket
    #[arg(short = 'G', long, value_name = "string")]
    pub(crate) group: Option<String>,
    /// Also serve /var/run/docker.sock and link /var/lib/docker/volumes, unless dockerd is installed
    #[arg(long, value_name = "bool", default_value_t = false, action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = boolean)]
    pub(crate) docker_paths: bool,
}

/// Parses a boolean in all forms that dockerd accepts.
fn boolean(text: &str) -> Result<bool, &'static str> {
    swarm_base::boolean(text).ok_or("expected true or false")
}

fn device_pattern(text: &str) -> Result<String, &'static str> {
    swarm_task_rules::labels::access::check_pattern(text).map(|()| text.to_owned())
}

/// Parses a path that may be quoted, as docker-machine writes it.
fn quoted_path(text: &str) -> Result<PathBuf, !> {
    let inner = |quote: char| text.strip_circumfix(quote, quote);
    Ok(inner('"').or_else(|| inner('\'')).unwrap_or(text).into())
}

impl Flags {
    /// Adds the options of the configuration file, if there is one.
    pub(crate) fn with_config_file(self, arguments: &[String]) -> anyhow::Result<Self> {
        let Some(path) = &self.config_file else { return self.checked() };
        let command = Self::augment_args(clap::Command::new("daemon"));
        let given = command.clone().try_get_matches_from(arguments)?;
        let of =
            |name: &str| command.get_arguments().find(|argument| argument.get_long() == Some(name));
        let value = |name: &str| {
            let id = of(name)?.get_id().as_str();
            given.value_source(id).filter(|source| *source == ValueSource::CommandLine)?;
            let values = given.get_raw(id).into_iter().flatten();
            Some(values.map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(" "))
        };
        let from_file = config_file::arguments(path, |name| of(name).is_some(), value)?;
        // In the file, a second value is a mistake, such as a list for `data-root`.
        let strict = command.clone().args_override_self(false).no_binary_name(true);
        let merged = match strict.try_get_matches_from(&from_file) {
            Err(error) if error.kind() == ErrorKind::ArgumentConflict => Err(error),
            _ => command.try_get_matches_from(arguments.iter().chain(&from_file)),
        };
        let merged = merged.with_context(|| {
            format!("unable to configure the Docker daemon with file {}", path.display())
        })?;
        Self::from_arg_matches(&merged)?.checked()
    }

    pub(crate) fn checked(mut self) -> anyhow::Result<Self> {
        // Shims have other working directories.
        self.data_root = std::path::absolute(&self.data_root).context("invalid --data-root")?;
        self.exec_root = std::path::absolute(&self.exec_root).context("invalid --exec-root")?;
        self.registry_mirrors = mirror::checked(&self.registry_mirrors)?;
        self.insecure_registries = crate::insecure_registry::checked(&self.insecure_registries)?;
        self.foreign.check()?;
        self.networks.check(self.bip)?;
        Ok(self)
    }

    /// The options that are accepted but have no effect.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.foreign.check().unwrap_or_default();
        warnings.extend(self.containers.warnings());
        if !self.live_restore {
            warnings.push(
                "live-restore=false has no effect: containers always outlive the daemon".to_owned(),
            );
        }
        warnings
    }

    /// The settings of the builder.
    pub(crate) fn builder(&self) -> anyhow::Result<swarm_builder::Settings> {
        let settings = self.builder.as_deref().map(swarm_builder::Settings::parse).transpose();
        Ok(settings.context("builder has an invalid value")?.unwrap_or_default())
    }

    /// The daemon's labels.
    pub(crate) fn labels(&self) -> anyhow::Result<HashMap<String, String>> {
        let mut labels = HashMap::new();
        for label in &self.labels {
            let (key, value) = label
                .split_once('=')
                .filter(|(key, value)| !key.is_empty() && !value.is_empty())
                .with_context(|| format!("bad attribute format: {label}"))?;
            if let Some(other) = labels.insert(key.to_owned(), value.to_owned())
                && other != value
            {
                bail!("conflict labels for {key}={value} and {key}={other}");
            }
        }
        Ok(labels)
    }

    /// The directory and the schedule of automatic backups.
    pub(crate) fn backups(&self) -> anyhow::Result<Option<BackupDirectory>> {
        let interval = duration(&self.backup_interval)
            .filter(|interval| *interval >= BACKUP_INTERVAL_MIN)
            .with_context(|| {
                let given = &self.backup_interval;
                format!(
                    "invalid --backup-interval {given:?}: expected a duration such as 1h30m, at least 10s"
                )
            })?;
        let keep = usize::try_from(self.backup_keep)?;
        Ok(self.backup_dir.clone().map(|path| BackupDirectory { path, interval, keep }))
    }

    /// Names and paths of additional runtimes.
    pub(crate) fn runtimes(&self) -> anyhow::Result<HashMap<String, PathBuf>> {
        pairs(&self.runtimes, "runtime")
            .map(|pairs| pairs.into_iter().map(|(name, path)| (name, path.into())).collect())
    }

    /// The default log driver's options.
    pub(crate) fn log_options(&self) -> anyhow::Result<HashMap<String, String>> {
        pairs(&self.log_options, "log option")
    }

    pub(crate) fn builds_kept(&self) -> Option<NonZeroUsize> {
        NonZeroUsize::new(self.keep_builds)
    }
}

/// Parses a duration in Go's format, in whole hours, minutes and seconds; also accepts days.
fn duration(text: &str) -> Option<Duration> {
    let mut seconds = 0_u64;
    let mut rest = text;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = rest[..digits].parse().ok()?;
        let unit = match rest.as_bytes()[digits] {
            b's' => 1,
            b'm' => 60,
            b'h' => 60 * 60,
            b'd' => 24 * 60 * 60,
            _ => return None,
        };
        seconds = seconds.checked_add(number.checked_mul(unit)?)?;
        rest = &rest[digits + 1..];
    }
    (!text.is_empty()).then_some(Duration::from_secs(seconds))
}

fn pairs(texts: &[String], what: &str) -> anyhow::Result<HashMap<String, String>> {
    let pair = |text: &String| {
        text.split_once('=')
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .with_context(|| format!("invalid {what} {text:?}: expected name=value"))
    };
    texts.iter().map(pair).collect()
}

/// Parses the flags of a command line, for tests.
#[cfg(test)]
pub(crate) fn parsed(line: &str) -> Result<Flags, clap::Error> {
    let command = Flags::augment_args(clap::Command::new("daemon"));
    let words = ["daemon"].into_iter().chain(line.split_whitespace());
    Flags::from_arg_matches(&command.try_get_matches_from(words)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<Flags, clap::Error> {
        parsed(&arguments.join(" "))
    }

    #[test]
    fn only_the_command_line_may_set_an_option_twice() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let line = format!("--pidfile=/a --pidfile=/b --config-file={}", file.path().display());
        let words: Vec<String> =
            ["daemon"].into_iter().chain(line.split(' ')).map(String::from).collect();
        for (text, is_valid) in [
            (r#"{"data-root": "/a"}"#, true),
            (r#"{"data-root": ["/a", "/b"]}"#, false),
            (r#"{"data-root": "/a", "graph": "/b"}"#, false),
        ] {
            std::fs::write(&file, text).expect("written");
            let flags = parsed(&line).expect("valid flags").with_config_file(&words);
            assert_eq!(flags.is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn accepts_dockerds_flags_and_refuses_others() {
        let flags = parse(&["-H", "tcp://127.0.0.1:1", "-H", "unix:///x", "--icc=false", "-D"]);
        let flags = flags.expect("known flags");
        assert_eq!(flags.host, ["tcp://127.0.0.1:1", "unix:///x"]);
        assert!(!flags.icc && flags.ip_masq && flags.debug);
        assert!(parse(&["--nope"]).is_err());
        let twice =
            parse(&["--data-root=/a --icc=false --data-root=/b --icc"]).expect("the last counts");
        assert!(twice.icc && twice.data_root.as_os_str() == "/b");
        for (flag, expect) in [
            ("--iptables", Ok(0)),
            ("-soverlay2", Ok(0)),
            ("--userns-remap=", Ok(0)),
            ("--experimental", Ok(1)),
            ("--live-restore=false", Ok(1)),
            ("--storage-opt=overlay2.override_kernel_check=true", Ok(1)),
            ("--storage-opt=overlay2.size=1G", Err(())),
            ("--nri-opts=enable=true", Err(())),
            ("--userns-remap=x", Err(())),
            ("--bip=10.0.0.1/24 --fixed-cidr=10.1.0.0/25", Err(())),
        ] {
            let checked = parse(&[flag]).expect(flag).checked();
            assert_eq!(checked.map(|flags| flags.warnings().len()).map_err(drop), expect, "{flag}");
        }
    }

    #[test]
    fn parses_the_flags_for_backups() {
        for (arguments, expect) in [
            (&[][..], Ok(None)),
            (&["--backup-dir=/b"], Ok(Some((3600, 24)))),
            (
                &["--backup-dir=/b", "--backup-interval=1d1h30m", "--backup-keep=3"],
                Ok(Some((91_800, 3))),
            ),
            (&["--backup-interval=5s"], Err("at least 10s")),
            (&["--backup-interval="], Err("invalid --backup-interval")),
            (&["--backup-interval=1"], Err("invalid --backup-interval")),
            (&["--backup-interval=1w"], Err("invalid --backup-interval")),
            (&["--backup-interval=99999999999999999d"], Err("invalid --backup-interval")),
        ] {
            let found = parse(arguments).expect("flags").backups();
            match (found, expect) {
                (Ok(found), Ok(expect)) => {
                    let found =
                        found.map(|directory| (directory.interval.as_secs(), directory.keep));
                    assert_eq!(found, expect);
                }
                (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
                (found, _) => panic!("{arguments:?}: {found:?}"),
            }
        }
        assert!(parse(&["--backup-keep=0"]).is_err());
    }

    #[test]
    fn labels_are_checked() {
        for (labels, expect) in [
            (&["a=1", "b=2"][..], Ok(2)),
            (&["a=1", "a=1"], Ok(1)),
            (&["a=1", "a=2"], Err("conflict labels for a=2 and a=1")),
            (&["a"], Err("bad attribute format: a")),
        ] {
            let arguments: Vec<&str> = labels.iter().flat_map(|label| ["--label", label]).collect();
            let found = parse(&arguments).expect("flags").labels();
            let found = found.map(|labels| labels.len()).map_err(|error| error.to_string());
            assert_eq!(found, expect.map_err(str::to_owned));
        }
    }
}
