//! `docker info` and `docker version` for a whole pool.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, HeaderValue, Method};
use serde_json::{Value, json};
use swarm_docker_values::format_size;
use swarm_http::url::masked;

use super::Manager;
use crate::engine::{Engine, Health, Picture, api_versions};
use crate::leadership::Role;
use crate::text::{natural_order, rfc3339};

/// The version that the manager reports: that of the original it behaves like.
pub(crate) const SERVER_VERSION: &str = "swarm/1.2.9";
/// Stands for a value that is not known.
const UNKNOWN: &str = "<unknown>";

fn api_version(manager: &Manager) -> &'static str {
    let engines = manager.cluster.engines();
    api_versions::of_pool(engines.iter().filter_map(|engine| engine.target().api_versions()))
}

/// Adds the headers that describe the manager to each response, as engines do. The stock command line refuses
/// `--device` without the operating system. An engine's own answer keeps its values: the engine may run on Windows.
pub(super) fn add_headers(manager: &Manager, headers: &mut HeaderMap) {
    headers.insert("Api-Version", HeaderValue::from_static(api_version(manager)));
    for (name, value) in [
        ("Ostype", "linux"),
        ("Server", "swarm/1.2.9 (linux)"),
        ("Docker-Experimental", if manager.is_experimental { "true" } else { "false" }),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

/// Answers a ping, with the headers that clients read before anything else.
pub(super) fn ping(method: &Method) -> Response<Body> {
    let headers = [
        ("Cache-Control", "no-cache, no-store, must-revalidate"),
        ("Pragma", "no-cache"),
        // BuildKit works for clients that ask for it.
        ("Builder-Version", "1"),
        ("Swarm", "inactive"),
        ("Content-Type", "text/plain; charset=utf-8"),
    ];
    let body = if method == Method::HEAD { "" } else { "OK" };
    (headers, body).into_response()
}

/// There is no Go version, and the executable does not know its commit and date. They are reported as the original
/// does, because the command line prints a line for each.
pub(super) fn version(manager: &Manager) -> Value {
    json!({
        "Platform": {"Name": "Docker Swarm - Community"},
        "Version": SERVER_VERSION,
        "ApiVersion": api_version(manager),
        "GitCommit": UNKNOWN,
        "GoVersion": "none",
        "Os": "linux",
        "Arch": architecture(),
        "Experimental": manager.is_experimental,
        "KernelVersion": read_line("/proc/sys/kernel/osrelease"),
        "BuildTime": UNKNOWN,
    })
}

/// The architecture, as Docker's engines name it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn read_line(path: &str) -> String {
    let line = std::fs::read_to_string(path).map(|text| text.trim().to_owned());
    line.unwrap_or_else(|_| UNKNOWN.to_owned())
}

pub(super) fn info(manager: &Manager) -> Value {
    let mut engines: Vec<Seen> = manager.cluster.engines().into_iter().map(Seen::at_once).collect();
    let counted = |names: &[&str]| engines.iter().map(|seen| seen.count(names)).sum::<usize>();
    let known = || engines.iter().filter(|seen| seen.picture.health != Health::Pending);
    let images: usize = engines.iter().map(|seen| seen.picture.images.len()).sum();
    let env = |name: &str| std::env::var(name).unwrap_or_default();
    let mut info = json!({
        "ID": "",
        "Containers": counted(&["created", "running", "paused", "restarting", "exited", "dead"]),
        "ContainersRunning": counted(&["running", "restarting"]),
        "ContainersPaused": counted(&["paused"]),
        "ContainersStopped": counted(&["created", "exited", "dead"]),
        "Images": images,
        "Driver": "",
        "DriverStatus": null,
        "Plugins": {"Volume": null, "Network": null, "Authorization": null, "Log": null},
        "NEventsListener": manager.cluster.events.followers(),
        "KernelVersion": read_line("/proc/sys/kernel/osrelease"),
        "OperatingSystem": "linux",
        "OSType": "linux",
        "Architecture": architecture(),
        "NCPU": known().map(|seen| seen.total.1).fold(0, i64::saturating_add),
        "MemTotal": known().map(|seen| seen.total.0).fold(0, i64::saturating_add),
        "Name": read_line("/proc/sys/kernel/hostname"),
        "ServerVersion": SERVER_VERSION,
        "SystemTime": rfc3339(std::time::SystemTime::now()),
        "HttpProxy": masked(&env("http_proxy")),
        "HttpsProxy": masked(&env("https_proxy")),
        "NoProxy": masked(&env("no_proxy")),
        "Debug": manager.is_debug,
        "ExperimentalBuild": manager.is_experimental,
        "Labels": null,
        "Swarm": {"NodeID": "", "NodeAddr": "", "LocalNodeState": "inactive", "ControlAvailable": false,
            "Error": "", "RemoteManagers": null},
    });
    info["SystemStatus"] = json!(rows(manager, &mut engines));
    // These depend on the engines, so clients must not be warned that the manager lacks them.
    for can in [
        "MemoryLimit",
        "SwapLimit",
        "CpuCfsPeriod",
        "CpuCfsQuota",
        "CPUShares",
        "CPUSet",
        "IPv4Forwarding",
        "BridgeNfIptables",
        "BridgeNfIp6tables",
        "OomKillDisable",
        "PidsLimit",
    ] {
        info[can] = true.into();
    }
    info
}

/// An engine's state at the time of the request.
struct Seen {
    engine: Arc<Engine>,
    picture: Picture,
    counts: BTreeMap<&'static str, usize>,
    /// Memory in bytes, and processors: what containers have reserved, and what is available.
    used: (i64, i64),
    total: (i64, i64),
}

impl Seen {
    fn at_once(engine: Arc<Engine>) -> Self {
        let picture = engine.picture();
        let counts = picture.count();
        let used = picture.used();
        let specs = &picture.specs;
        let total = (engine.with_overcommit(specs.memory), engine.with_overcommit(specs.cpus));
        Self { engine, picture, counts, used, total }
    }

    fn count(&self, names: &[&str]) -> usize {
        names.iter().filter_map(|name| self.counts.get(name)).sum()
    }
}

/// Describes the pool, in rows of a name and a value.
fn rows(manager: &Manager, engines: &mut [Seen]) -> Vec<[String; 2]> {
    let row = |name: &str, value: String| [name.to_owned(), value];
    let mut rows = match manager.leadership.role() {
        Role::Primary => std::iter::once(row("Role", "primary".to_owned()))
            .chain(manager.advertised.iter().map(|own| row("Primary", own.clone())))
            .collect(),
        Role::Replica { primary } => {
            vec![row("Role", "replica".to_owned()), row("Primary", primary.unwrap_or_default())]
        }
    };
    let scheduler = &manager.cluster.scheduler;
    let filters: Vec<_> = scheduler.filters.iter().map(|filter| filter.name()).collect();
    rows.push(row("Strategy", scheduler.strategy.name().to_owned()));
    rows.push(row("Filters", filters.join(", ")));
    rows.push(row("Nodes", engines.len().to_string()));
    engines.sort_by(|one, other| {
        natural_order(&one.picture.specs.name, &other.picture.specs.name)
            .then_with(|| one.engine.addr().cmp(other.engine.addr()))
    });
    rows.extend(engines.iter().flat_map(engine_rows));
    rows.extend(manager.cluster.discovery_error().map(|error| row("Discovery Error", error)));
    let doubled = manager.cluster.namesakes();
    if !doubled.is_empty() {
        let doubled = doubled.iter().map(|(name, all)| format!("{name} ({})", all.join(", ")));
        rows.push(row("Names Taken Twice", doubled.collect::<Vec<_>>().join(", ")));
    }
    rows
}

fn engine_rows(seen: &Seen) -> Vec<[String; 2]> {
    let Seen { engine, picture, used, total, .. } = seen;
    let row = |name: &str, value: String| [format!("  └ {name}"), value];
    let name = if picture.specs.name.is_empty() { "(unknown)" } else { &picture.specs.name };
    let labels: Vec<String> =
        picture.specs.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    let mut rows = vec![
        [format!(" {name}"), engine.addr().to_owned()],
        row("ID", engine.id()),
        row("Status", picture.health.name().to_owned()),
        row("Containers", containers(seen)),
        row("Reserved CPUs", format!("{} / {}", used.1, total.1)),
        row("Reserved Memory", format!("{} / {}", format_size(used.0), format_size(total.0))),
        row("Labels", labels.join(", ")),
    ];
    if !picture.error.is_empty() {
        rows.push(row("Error", picture.error.trim().to_owned()));
    }
    rows.push(row("UpdatedAt", rfc3339(picture.updated_at)));
    rows.push(row("ServerVersion", picture.specs.version.clone()));
    rows
}

fn containers(seen: &Seen) -> String {
    let total = seen.picture.containers.len();
    if seen.picture.health != Health::Healthy {
        return total.to_string();
    }
    let running = seen.count(&["running", "restarting"]);
    let paused = seen.count(&["paused"]);
    let stopped = total.saturating_sub(running + paused);
    format!("{total} ({running} Running, {paused} Paused, {stopped} Stopped)")
}

#[cfg(test)]
mod tests {
    use http::Request;
    use http_body_util::BodyExt as _;

    use crate::hostile::new_manager;

    #[tokio::test]
    async fn answers_have_the_headers_of_an_engine() {
        let manager = new_manager();
        let ask = async |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path);
            let answer = manager.serve(request.body("".into()).expect("a request")).await;
            let (parts, body) = answer.into_parts();
            (parts.headers, body.collect().await.expect("a body").to_bytes())
        };
        for (method, path, is_ping, expect) in [
            ("GET", "/_ping", true, Some("OK")),
            ("HEAD", "/v1.40/_ping", true, Some("")),
            ("GET", "/version", false, None),
            ("GET", "/nothing", false, None),
        ] {
            let (headers, body) = ask(method, path).await;
            for (name, value, is_of_all) in [
                ("api-version", "1.44", true),
                ("ostype", "linux", true),
                ("server", "swarm/1.2.9 (linux)", true),
                ("docker-experimental", "false", true),
                ("builder-version", "1", false),
                ("swarm", "inactive", false),
                ("cache-control", "no-cache, no-store, must-revalidate", false),
                ("pragma", "no-cache", false),
            ] {
                let expect = (is_of_all || is_ping).then_some(value);
                let given = headers.get_all(name).iter().map(|value| value.to_str().ok());
                assert_eq!(
                    given.collect::<Vec<_>>(),
                    Vec::from_iter(expect.map(Some)),
                    "{path} {name}"
                );
            }
            assert!(expect.is_none_or(|expect| body == expect), "{method} {path}: {body:?}");
        }
    }
}
