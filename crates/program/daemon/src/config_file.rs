//! The configuration file (`--config-file`): dockerd's `daemon.json`, converted to the equivalent flags.
//!
//! So the same rules check both. As in dockerd, an unknown key is refused, and so is an option that is set both in the
//! file and on the command line, since either might be the intended one.

use std::path::Path;

use anyhow::{Context as _, bail};
use serde_json::{Map, Value};
use swarm_http::url::masked;

/// Keys whose names differ from their flags'.
const PLURALS: &[(&str, &str)] = &[
    ("hosts", "host"),
    ("labels", "label"),
    ("node-generic-resources", "node-generic-resource"),
    ("registry-mirrors", "registry-mirror"),
    ("insecure-registries", "insecure-registry"),
    ("credential-helpers", "credential-helper"),
    ("runtimes", "add-runtime"),
    ("log-opts", "log-opt"),
    ("cluster-store-opts", "cluster-store-opt"),
    ("authorization-plugins", "authorization-plugin"),
    ("cdi-spec-dirs", "cdi-spec-dir"),
    ("containerd-plugin-namespace", "containerd-plugins-namespace"),
    ("default-address-pools", "default-address-pool"),
    ("default-network-opts", "default-network-opt"),
    ("default-ulimits", "default-ulimit"),
    ("dns-opts", "dns-opt"),
    ("exec-opts", "exec-opt"),
    ("features", "feature"),
    ("graph", "data-root"),
    ("host-gateway-ips", "host-gateway-ip"),
    ("storage-opts", "storage-opt"),
];

/// Converts the file at `path` to arguments. `is_flag` tells whether the daemon has a flag of this name, and `given`
/// returns its value if the command line already sets it.
pub(crate) fn arguments(
    path: &Path,
    is_flag: impl Fn(&str) -> bool,
    given: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Vec<String>> {
    let failed = || format!("unable to configure the Docker daemon with file {}", path.display());
    let text = swarm_base::read_text(path).with_context(failed)?;
    parse(&text, is_flag, given).with_context(failed)
}

/// The flag that a key stands for.
pub(crate) fn flag_of(key: &str) -> &str {
    PLURALS.iter().find(|(plural, _)| *plural == key).map_or(key, |(_, flag)| flag)
}

pub(crate) fn parse(
    text: &str,
    is_flag: impl Fn(&str) -> bool,
    given: impl Fn(&str) -> Option<String>,
) -> anyhow::Result<Vec<String>> {
    let mut options: Map<String, Value> = match text.trim() {
        "" => Map::new(),
        text => serde_json::from_str(text)?,
    };
    if let Some(proxies) = options.remove("proxies").filter(|proxies| !proxies.is_null()) {
        let proxies =
            proxies.as_object().filter(|all| all.keys().all(|key| key.ends_with("-proxy")));
        options.extend(
            proxies.context("proxies must have only http-proxy, https-proxy and no-proxy")?.clone(),
        );
    }
    let unknown: Vec<&str> =
        options.keys().filter(|key| !is_flag(flag_of(key))).map(String::as_str).collect();
    if !unknown.is_empty() {
        bail!(
            "the following directives don't match any configuration option: {}",
            unknown.join(", ")
        );
    }
    // dockerd's documentation shows every key with an empty value. An empty group is root's.
    options.retain(|key, value| !value.is_null() && (*value != "" || key == "group"));
    let mut twice = Vec::new();
    for (key, value) in &options {
        let Some(flag) = given(flag_of(key)) else { continue };
        let file = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        // Options of log drivers and stores may be secrets.
        if value.is_object() {
            twice.push(key.clone());
        } else {
            twice.push(format!(
                "{key}: (from flag: {}, from file: {})",
                masked(&flag),
                masked(&file)
            ));
        }
    }
    if !twice.is_empty() {
        bail!(
            "the following directives are specified both as a flag and in the configuration file: {}",
            twice.join(", ")
        );
    }
    let mut arguments = Vec::new();
    for (key, value) in &options {
        for text in structured(key, value).map_or_else(
            || texts(key, value),
            |texts| texts.with_context(|| format!("{key} has an invalid value: {value}")),
        )? {
            arguments.push(format!("--{}={text}", flag_of(key)));
        }
        if key == "runtimes" {
            arguments.extend(runtime_arguments(value)?);
        }
    }
    Ok(arguments)
}

/// The values of a key with a form of its own: `None` for other keys, `Some(None)` if the value is invalid.
fn structured(key: &str, value: &Value) -> Option<Option<Vec<String>>> {
    /// Go matches the names of fields in any letter case.
    fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
        object
            .as_object()?
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value)
    }
    let entries = |each: &dyn Fn(&str, &Value) -> Option<Vec<String>>| {
        let all = value.as_object()?.iter().map(|(name, value)| each(name, value));
        Some(all.collect::<Option<Vec<_>>>()?.concat())
    };
    let pool = |pool: &Value| {
        Some(format!(
            "base={},size={}",
            field(pool, "base")?.as_str()?,
            field(pool, "size")?.as_u64()?
        ))
    };
    Some(match key {
        "builder" => Some(vec![value.to_string()]),
        "cdi-spec-dirs" if value.as_array().is_some_and(Vec::is_empty) => Some(vec![String::new()]),
        "group" if *value == "" => Some(vec!["0".to_owned()]),
        "default-address-pools" => {
            value.as_array().and_then(|pools| pools.iter().map(pool).collect())
        }
        "default-network-opts" => entries(&|driver, options| {
            options
                .as_object()?
                .iter()
                .map(|(key, value)| Some(format!("{driver}={key}={}", value.as_str()?)))
                .collect()
        }),
        "default-ulimits" => entries(&|name, limit| {
            let number = |key| field(limit, key)?.as_i64();
            Some(vec![format!("{name}={}:{}", number("soft")?, number("hard")?)])
        }),
        "features" => entries(&|name, on| Some(vec![format!("{name}={}", on.as_bool()?)])),
        "nri-opts" => entries(&|name, value| Some(vec![format!("{name}={value}")])),
        _ => return None,
    })
}

fn runtime_arguments(runtimes: &Value) -> anyhow::Result<Vec<String>> {
    let mut all = Vec::new();
    for (name, runtime) in runtimes.as_object().into_iter().flatten() {
        if let Some(list) = runtime.get("runtimeArgs").filter(|list| !list.is_null()) {
            all.extend(
                texts("runtimeArgs", list)?
                    .iter()
                    .map(|text| format!("--runtime-arg={name}={text}")),
            );
        }
    }
    Ok(all)
}

/// A value as one or several values of a flag.
fn texts(key: &str, value: &Value) -> anyhow::Result<Vec<String>> {
    Ok(match value {
        Value::String(text) => vec![text.clone()],
        Value::Bool(flag) => vec![flag.to_string()],
        Value::Number(number) => vec![number.to_string()],
        Value::Array(items) => items
            .iter()
            .map(|item| item.as_str().map(str::to_owned))
            .collect::<Option<_>>()
            .with_context(|| format!("{key} must be a list of strings"))?,
        Value::Object(entries) => entries
            .iter()
            .map(|(name, value)| {
                let text = entry(value).with_context(|| format!("{key}: {name} is not supported"));
                text.map(|text| format!("{name}={text}"))
            })
            .collect::<Result<_, _>>()?,
        Value::Null => bail!("{key} has no value"),
    })
}

/// The value of an entry: a string, or the path of a runtime. A runtime's other options may confine containers, so they
/// are refused rather than ignored.
fn entry(value: &Value) -> anyhow::Result<&str> {
    let Value::Object(runtime) = value else { return value.as_str().context("expected a string") };
    let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
    let mut others = runtime.iter().filter(|(key, value)| {
        !["path", "runtimeArgs"].contains(&key.as_str()) && !is_empty(value)
    });
    if let Some((key, _)) = others.next() {
        bail!("a runtime can have a path and runtimeArgs, but no {key}");
    }
    runtime.get("path").and_then(Value::as_str).context("expected a path")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let flags = [
            "debug",
            "host",
            "label",
            "mtu",
            "add-runtime",
            "log-opt",
            "bip",
            "default-ulimit",
            "no-proxy",
        ];
        parse(
            text,
            |name| flags.contains(&name),
            |name| (name == "bip").then(|| "a:b@c".to_owned()),
        )
        .map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn options_become_flags() {
        for (text, expect) in [
            ("", &[][..]),
            ("{}", &[]),
            (r#"{"mtu": null, "bip": ""}"#, &[]),
            (r#"{"proxies": {"no-proxy": "a"}}"#, &["--no-proxy=a"]),
            (
                r#"{"default-ulimits": {"nproc": {"Name": "nproc", "Soft": 1, "hard": 2}}}"#,
                &["--default-ulimit=nproc=1:2"],
            ),
            (
                r#"{"runtimes": {"r": {"path": "/r", "runtimeArgs": ["-a"]}}}"#,
                &["--add-runtime=r=/r", "--runtime-arg=r=-a"],
            ),
            (r#"{"debug": true, "mtu": 1400}"#, &["--debug=true", "--mtu=1400"]),
            (r#"{"hosts": ["unix:///a", "tcp://b:1"]}"#, &["--host=unix:///a", "--host=tcp://b:1"]),
            (r#"{"runtimes": {"runc": {"path": "/r"}}}"#, &["--add-runtime=runc=/r"]),
            (
                r#"{"runtimes": {"runc": {"path": "/r", "runtimeArgs": []}}}"#,
                &["--add-runtime=runc=/r"],
            ),
            (r#"{"log-opts": {"max-size": "1m"}}"#, &["--log-opt=max-size=1m"]),
        ] {
            assert_eq!(read(text).expect(text), expect);
        }
    }

    #[test]
    fn errors_name_the_option() {
        for (text, expect) in [
            (r#"{"nope": 1}"#, "don't match any configuration option: nope"),
            (
                r#"{"bip": "10.0.0.1/8"}"#,
                "both as a flag and in the configuration file: bip: (from flag: xxxxx:xxxxx@c, from file: 10.0.0.1/8)",
            ),
            (r#"{"labels": [1]}"#, "labels must be a list of strings"),
            (
                r#"{"default-ulimits": {"nproc": {"Soft": 1}}}"#,
                "default-ulimits has an invalid value",
            ),
            (r#"{"log-opts": {"max-file": 3}}"#, "log-opts: max-file is not supported"),
            (
                r#"{"runtimes": {"runsc": {"path": "/r", "options": {"a": 1}}}}"#,
                "runtimes: runsc is not supported: a runtime can have a path and runtimeArgs, but no options",
            ),
            ("{", "EOF"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.contains(expect), "{error}");
        }
    }
}
