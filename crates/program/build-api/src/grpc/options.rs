//! Turns the options of BuildKit's Dockerfile front end into a request. Unknown options are refused.

use std::collections::HashMap;

use bollard_stubs::models::{HostConfig, ResourcesUlimits};
use swarm_base::error::{Error, Result};
use swarm_builder::{Context, Request};
use swarm_image::Reference;

use crate::unsupported;

/// The options that say, for a directory, which session serves it and what identifies it.
pub(super) const DIRECTORY_SESSION: &str = "local-sessionid:";
pub(super) const DIRECTORY_KEY: &str = "sharedkey:localdir:";

/// Options that are read elsewhere, or only describe the build.
const PASSED: [&str; 6] =
    ["context", "contextkey", "source", "cmdline", "frontend.caps", "cache-imports"];
const PASSED_PREFIXES: [&str; 5] =
    [DIRECTORY_SESSION, DIRECTORY_KEY, "vcs:", "input-metadata:", "input:"];
/// The build arguments with which `swarm manage` chooses an engine. It can't see those of the plugin.
const STEERING: [&str; 2] = ["constraint:", "affinity:"];

/// `input` finds a context that the client has passed as a definition.
pub(crate) fn request(
    frontend: &str,
    options: &HashMap<String, String>,
    input: impl Fn(&str) -> Option<Result<Context>>,
) -> Result<Request> {
    let option = |key: &str| options.get(key).filter(|value| !value.is_empty()).cloned();
    check_frontend(frontend, option("source"))?;
    let directory = option("contextkey").unwrap_or_else(|| "context".to_owned());
    let mut request = Request::new(match (input("context"), option(&directory)) {
        (Some(context), _) => context?,
        (None, Some(url)) => Context::Remote(url),
        (None, None) => Context::Directory(directory),
    });
    if matches!(request.context, Context::Directory(_)) {
        request.dockerfile_context = Some(Context::Directory("dockerfile".to_owned()));
    }
    for (key, value) in options {
        let is_passed = PASSED.contains(&key.as_str())
            || PASSED_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        match key.split_once(':') {
            _ if is_passed => {}
            Some(("build-arg", name)) if STEERING.iter().any(|it| name.starts_with(it)) => {
                return Err(Error::invalid(format!(
                    "the build argument {name} can't choose an engine for the buildx plugin: set DOCKER_BUILDKIT=0"
                )));
            }
            Some(("build-arg", name)) => drop(request.arguments.insert(name.into(), value.clone())),
            Some(("label", name)) => drop(request.labels.insert(name.into(), value.clone())),
            Some(("context", name)) => {
                request.contexts.insert(name.to_owned(), named_context(value, &input)?);
            }
            Some(("attest", _)) if value.split(',').any(|part| part == "disabled=true") => {}
            _ => set(&mut request, key, value)?,
        }
    }
    Ok(request)
}

/// Parses `name=soft[:hard]`.
pub fn ulimit(text: &str) -> Option<ResourcesUlimits> {
    let (name, limits) = text.split_once('=')?;
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    Some(ResourcesUlimits {
        name: Some(name.to_owned()),
        soft: Some(soft.parse().ok()?),
        hard: Some(hard.parse().ok()?),
    })
}

/// The build argument `BUILDKIT_SYNTAX` makes clients ask for the front end in an image.
fn check_frontend(frontend: &str, image: Option<String>) -> Result<()> {
    let is_built_in = |image: &str| {
        Reference::parse(image).is_ok_and(|image| image.familiar_name() == "docker/dockerfile")
    };
    match (frontend, image.as_deref()) {
        ("dockerfile.v0", _) => Ok(()),
        ("gateway.v0", Some(image)) if is_built_in(image) => Ok(()),
        (name, image) => Err(unsupported(format_args!("the front end {}", image.unwrap_or(name)))),
    }
}

fn named_context(value: &str, input: impl Fn(&str) -> Option<Result<Context>>) -> Result<Context> {
    match value.split_once(':') {
        Some(("local", name)) => Ok(Context::Directory(name.to_owned())),
        Some(("docker-image", name)) => Ok(Context::Image(name.trim_start_matches('/').to_owned())),
        Some(("input", name)) => {
            input(name).unwrap_or_else(|| Err(Error::invalid(format!("invalid input {name}"))))
        }
        Some(("oci-layout", _)) => Err(unsupported("a context of the type oci-layout")),
        _ => Ok(Context::Remote(value.to_owned())),
    }
}

fn set(request: &mut Request, key: &str, value: &str) -> Result<()> {
    let text = Some(value.to_owned()).filter(|value| !value.is_empty());
    match (key, value) {
        ("filename", _) => request.dockerfile = text.filter(|name| name != "Dockerfile"),
        ("dockerfilekey", _) => request.dockerfile_context = text.map(Context::Directory),
        ("cache-from", _) => request.cache.imports = list(value).map(str::to_owned).collect(),
        ("target", _) => request.target = text,
        ("hostname", _) => request.hostname = text,
        ("no-cache", _) => request.no_cache = Some(list(value).map(str::to_owned).collect()),
        ("image-resolve-mode", "" | "default" | "local" | "pull") => request.pull = value == "pull",
        ("platform", _) if value.contains(',') => {
            return Err(unsupported("a build for several platforms"));
        }
        ("platform", _) => request.platform = text,
        ("multi-platform", "false") => {}
        ("requestid", _) => {
            let name = value.trim_start_matches("frontend.").replace("lint", "check");
            return Err(unsupported(format_args!("--call={name}")));
        }
        _ => return set_host(&mut request.host, key, value),
    }
    Ok(())
}

fn set_host(host: &mut HostConfig, key: &str, value: &str) -> Result<()> {
    let invalid = || Error::invalid(format!("invalid value for {key}: {value:?}"));
    let number = || value.parse::<i64>().map(Some).map_err(|_| invalid());
    let text = Some(value.to_owned()).filter(|value| !value.is_empty());
    match key {
        "force-network-mode" => match value {
            "host" | "none" => host.network_mode = text,
            "" | "sandbox" => {}
            _ => return Err(invalid()),
        },
        "add-hosts" => {
            let entry = |text: &str| text.split_once('=').map(|(name, ip)| format!("{name}:{ip}"));
            host.extra_hosts =
                Some(list(value).map(entry).collect::<Option<_>>().ok_or_else(invalid)?);
        }
        "ulimit" => {
            host.ulimits =
                Some(list(value).map(ulimit).collect::<Option<_>>().ok_or_else(invalid)?);
        }
        "cgroup-parent" => host.cgroup_parent = text,
        "cpusetcpus" => host.cpuset_cpus = text,
        "cpusetmems" => host.cpuset_mems = text,
        "shm-size" => host.shm_size = number()?,
        "memory" => host.memory = number()?,
        "memswap" => host.memory_swap = number()?,
        "cpushares" => host.cpu_shares = number()?,
        "cpuperiod" => host.cpu_period = number()?,
        "cpuquota" => host.cpu_quota = number()?,
        _ => return Err(unsupported(format_args!("the build option {key}={value}"))),
    }
    Ok(())
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').filter(|part| !part.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[(&str, &str)]) -> Result<Request> {
        let options = options.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        request("dockerfile.v0", &options, |_| None)
    }

    #[test]
    fn options_become_a_request() {
        let request = parse(&[
            ("build-arg:A", "1"),
            ("no-cache", ""),
            ("add-hosts", "a=10.0.0.1,b=fd00::1"),
            ("context:base", "docker-image://box"),
            ("vcs:revision", "abc"),
        ]);
        let request = request.unwrap();
        assert_eq!((&request.arguments["A"], request.no_cache), (&"1".to_owned(), Some(vec![])));
        assert_eq!(request.host.extra_hosts.unwrap(), ["a:10.0.0.1", "b:fd00::1"]);
        assert!(matches!(&request.contexts["base"], Context::Image(name) if name == "box"));
        assert!(matches!(request.dockerfile_context, Some(Context::Directory(_))));
        assert!(
            parse(&[("context", "https://a.test/b.git")]).unwrap().dockerfile_context.is_none()
        );
    }

    #[test]
    fn what_can_not_be_honoured_is_refused_by_name() {
        for (option, expect) in [
            (("platform", "linux/amd64,linux/arm64"), "several platforms is not supported"),
            (("attest:sbom", ""), "option attest:sbom= is not supported"),
            (("requestid", "frontend.lint"), "--call=check is not supported"),
            (("context:a", "oci-layout://b"), "oci-layout is not supported"),
            (("context:a", "input:b"), "invalid input b"),
            (("ulimit", "nofile"), "invalid value for ulimit"),
            (("build-arg:constraint:node", "=a"), "set DOCKER_BUILDKIT=0"),
        ] {
            let error = parse(&[option]).err().unwrap().to_string();
            assert!(error.contains(expect), "{error}");
        }
        assert!(check_frontend("gateway.v0", Some("docker/dockerfile:1".into())).is_ok());
        assert!(check_frontend("gateway.v0", Some("own/syntax".into())).is_err());
    }
}
