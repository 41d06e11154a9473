//! Derives our `daemon.json` from the settings of a dockerd, for `swarm takeover --swarm`.

use std::path::Path;

use anyhow::Context as _;
use clap::parser::ValueSource;
use clap::{ArgAction, Args as _, Command, FromArgMatches as _};
use serde_json::{Map, Value};

use crate::config_file::{self, flag_of};
use crate::flags::{Flags, foreign};

/// The flags that concern only dockerd's own process and files.
const NOT_INHERITED: [&str; 7] =
    ["config-file", "data-root", "exec-root", "host", "live-restore", "pidfile", "raw-logs"];
/// The package's unit serves Docker's socket with `--docker-paths`.
const DOCKERS_HOSTS: [&str; 3] =
    ["unix://", "unix:///var/run/docker.sock", "unix:///run/docker.sock"];

/// The content of a `daemon.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings(pub Map<String, Value>);

impl Settings {
    /// Reads a file. A missing one has no settings.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let read = || {
            let text = if path.exists() { swarm_base::read_text(path)? } else { String::new() };
            anyhow::Ok(if text.trim().is_empty() {
                Map::new()
            } else {
                serde_json::from_str(&text)?
            })
        };
        read().map(Self).with_context(|| format!("reading {}", path.display()))
    }

    /// The settings that have the effect of dockerd's arguments.
    pub fn of_arguments(arguments: &[String]) -> anyhow::Result<Self> {
        let command = command();
        let given = matches(arguments)?;
        let mut settings = Map::new();
        for flag in command.get_arguments() {
            let id = flag.get_id().as_str();
            if let (Some(name), Some(ValueSource::CommandLine)) =
                (flag.get_long(), given.value_source(id))
            {
                let mut values = given
                    .get_raw(id)
                    .into_iter()
                    .flatten()
                    .map(|it| Value::from(it.to_string_lossy()));
                let is_list = matches!(flag.get_action(), ArgAction::Append);
                settings.insert(
                    name.to_owned(),
                    if is_list { values.collect() } else { values.next_back().into() },
                );
            }
        }
        Ok(Self(settings))
    }

    /// The values of a flag, under any of its keys.
    pub fn texts<'a>(&'a self, flag: &'a str) -> impl Iterator<Item = &'a str> {
        let values =
            self.0.iter().filter(move |(key, _)| flag_of(key) == flag).map(|(_, value)| value);
        let items = values
            .flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
        items.filter_map(Value::as_str).filter(|text| !text.is_empty())
    }

    /// These settings of ours, with those of dockerd on top. The daemon is going to serve the socket `own_host`. Fails if
    /// it would refuse a setting of either.
    pub fn inherit(&self, dockerd: &Self, own_host: &str) -> anyhow::Result<Self> {
        dockerd.flags()?;
        let mut next = self.clone();
        if dockerd
            .texts("log-driver")
            .any(|driver| self.texts("log-driver").all(|own| own != driver))
        {
            next.remove("log-opt");
        }
        for (key, value) in
            dockerd.0.iter().filter(|(key, value)| is_inherited(flag_of(key), value))
        {
            next.remove(flag_of(key));
            next.0.insert(key.clone(), value.clone());
        }

        let further = dockerd.texts("host").filter(|host| !DOCKERS_HOSTS.contains(host));
        let mut hosts = Vec::new();
        for host in self.texts("host").chain(further).chain([own_host]) {
            if !hosts.contains(&host) && !host.starts_with("fd://") {
                hosts.push(host);
            }
        }
        next.remove("host");
        if hosts != [format!("unix://{}", crate::DEFAULT_SOCKET)] {
            next.0.insert("hosts".to_owned(), hosts.into());
        }

        let flags = next.flags()?;
        crate::validate(&flags)?;
        crate::listen::Sockets::from_flags(&flags)?;
        Ok(next)
    }

    fn remove(&mut self, flag: &str) {
        self.0.retain(|key, _| flag_of(key) != flag);
    }

    fn flags(&self) -> anyhow::Result<Flags> {
        let command = command();
        let is_flag =
            |name: &str| command.get_arguments().any(|flag| flag.get_long() == Some(name));
        let arguments = config_file::parse(&serde_json::to_string(&self.0)?, is_flag, |_| None)?;
        Flags::from_arg_matches(&matches(&arguments)?)?.checked()
    }
}

fn is_inherited(flag: &str, value: &Value) -> bool {
    !NOT_INHERITED.contains(&flag)
        && foreign::names().all(|name| name != flag)
        && !value.is_null()
        && *value != ""
}

fn command() -> Command {
    Flags::augment_args(Command::new("daemon")).no_binary_name(true)
}

/// The error has no advice on usage, since the user has not typed these arguments.
fn matches(arguments: &[String]) -> anyhow::Result<clap::ArgMatches> {
    command().try_get_matches_from(arguments).map_err(|error| {
        anyhow::anyhow!(
            "{}",
            error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: ")
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn inherited(ours: Value, line: &str, file: Value) -> anyhow::Result<Value> {
        let mut dockerd = Settings::of_arguments(
            &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>(),
        )?;
        dockerd.0.extend(from_value::<Map<_, _>>(file)?);
        let host = format!("unix://{}", crate::DEFAULT_SOCKET);
        Ok(Settings(from_value(ours)?).inherit(&dockerd, &host)?.0.into())
    }

    #[test]
    fn dockerds_flags_and_file_replace_our_settings_of_the_same_names() {
        let ours = json!({ "log-driver": "json-file", "log-opts": { "max-size": "10m" }, "labels": ["a=1"], "keep-builds": 3 });
        let line = "-H fd:// --containerd=/run/containerd/containerd.sock --label a=2 --icc=false";
        let file = json!({ "data-root": "/big", "log-driver": "syslog", "mtu": 1400, "storage-driver": "overlay2" });
        let expected = json!({ "label": ["a=2"], "icc": "false", "log-driver": "syslog", "mtu": 1400, "keep-builds": 3 });
        assert_eq!(inherited(ours, line, file).unwrap(), expected);
    }

    #[test]
    fn the_daemon_keeps_its_own_socket_among_copied_hosts() {
        let hosts = json!({ "hosts": ["fd://", "unix:///srv/api.sock"] });
        let expected = json!({ "hosts": ["unix:///srv/api.sock", format!("unix://{}", crate::DEFAULT_SOCKET)] });
        assert_eq!(inherited(hosts.clone(), "", json!({})).unwrap(), expected);
        assert_eq!(inherited(json!({}), "", hosts).unwrap(), expected);
    }

    #[test]
    fn a_setting_that_the_daemon_would_refuse_is_named() {
        for (line, file, cause) in [
            ("--userns-remap default", json!({}), "userns-remap"),
            ("", json!({ "authorization-plugins": ["gate"] }), "authorization-plugin"),
            ("--novel", json!({}), "--novel"),
        ] {
            let error = format!("{:#}", inherited(json!({}), line, file).unwrap_err());
            assert!(error.contains(cause), "{error}");
        }
    }
}
