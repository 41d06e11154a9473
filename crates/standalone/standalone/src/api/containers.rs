//! Containers of all engines: lists, inspects and creates them, and passes other requests on to their engines.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use http::{HeaderMap, Method, Request, StatusCode};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use swarm_docker_values::expressions::Expressions;
use swarm_docker_values::filter::FilterArgs;
use swarm_docker_values::human_duration;
use swarm_http::json::{self, Object};
use swarm_http::percent::encoded;

use super::forward::forward;
use super::listed_names::ListedNames;
use super::query::{Query, expressions, with_value};
use super::reply::{Failure, Reply, json as json_reply, json_list, json_with};
use super::{Manager, accepted, body_object};
use crate::cluster::{Creation, Found};
use crate::engine::{Depth, Engine, EngineError, InOrder, Run, read_all, read_images};
use crate::text::parse_rfc3339;

/// How long an engine may take to remove a container, or to answer a request about one.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn list(manager: &Manager, query: &Query, headers: &HeaderMap) -> Reply {
    let filters = query.filters(accepted::CONTAINERS)?;
    refresh(manager, &filters).await;
    let exited: Option<Vec<i64>> = match filters.get("exited") {
        [] => None,
        codes => {
            let codes = codes.iter().map(|code| code.parse());
            Some(
                codes
                    .collect::<Result<_, _>>()
                    .map_err(|_| Failure::internal("invalid filter 'exited'"))?,
            )
        }
    };
    let limit = query.number("limit");
    let all = query.flag("all") || !filters.get("status").is_empty() || exited.is_some();
    let before = match query.text("before") {
        "" => None,
        name => Some(called(manager, name, format!("No such container {name}"))?),
    };
    let created_of = |filter: &str| -> Result<Option<String>, Failure> {
        let Some(name) = filters.get(filter).first() else { return Ok(None) };
        let found = called(manager, name, format!("No such container {name}"))?;
        Ok(Some(found.record.created.clone()))
    };
    let made_before = created_of("before")?;
    let made_since = created_of("since")?;
    let patterns = Patterns::of(&filters);
    let is_shown = |found: &Found| {
        let created = &found.record.created;
        let is_in_time = made_before.as_ref().is_none_or(|before| created < before)
            && made_since.as_ref().is_none_or(|since| created > since);
        let runs = found.record.run.is_up() && found.engine.is_healthy();
        let is_of_swarm = {
            let image = found.record.image.as_str();
            image == "swarm" || image.starts_with("swarm:")
        };
        (all || ((runs || before.is_some() || limit > 0) && !is_of_swarm))
            && is_in_time
            && admits(&filters, &patterns, found)
            && exited.as_ref().is_none_or(|codes| {
                codes.contains(&found.record.state.exit_code) && !found.record.run.is_up()
            })
    };
    let mut found: Vec<Found> = manager.cluster.containers_once();
    found.retain(is_shown);
    found.sort_by(|one, other| other.record.created.cmp(&one.record.created));
    if let Some(before) = before {
        found.retain(|found| found.record.created < before.record.created);
    }
    if limit > 0 {
        found.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    }
    let now = SystemTime::now();
    let listed_names = ListedNames::for_client(headers);
    json_list(found.iter().map(|found| entry(found, listed_names, now)))
}

/// Refreshes engines first if the manager is configured to do so for these filters.
async fn refresh(manager: &Manager, filters: &FilterArgs) {
    let wants = &manager.refresh;
    let has = |name: &str, value: &str| filters.get(name).iter().any(|given| given == value);
    let is_all = !wants.name.is_empty() && has("name", &wants.name);
    let engines = manager.cluster.engines().into_iter().filter(|engine| {
        engine.is_healthy() && (is_all || (wants.node && has("node", &engine.name())))
    });
    let looks = engines.map(|engine| async move {
        note_failure(&engine, read_all(&engine, Depth::Full).await);
    });
    futures::future::join_all(looks).await;
}

/// The filters whose values may be regular expressions, compiled once for a list.
struct Patterns<'a> {
    name: Expressions<'a>,
    id: Expressions<'a>,
    status: Expressions<'a>,
    node: Expressions<'a>,
}

impl<'a> Patterns<'a> {
    fn of(filters: &'a FilterArgs) -> Self {
        Self {
            name: expressions(filters, "name"),
            id: expressions(filters, "id"),
            status: expressions(filters, "status"),
            node: expressions(filters, "node"),
        }
    }
}

fn admits(filters: &FilterArgs, patterns: &Patterns<'_>, found: &Found) -> bool {
    let container = &found.record.container;
    let record = &found.record;
    let name = record.name();
    let health = Some(record.state.health.as_str()).filter(|health| !health.is_empty());
    let health = health.unwrap_or("none");
    let is_task = container.labels.contains_key("com.docker.swarm.task").to_string();
    let has_mount = |wanted: &str| {
        let summary = record.summary.read();
        let mut mounts = summary["Mounts"].as_array().into_iter().flatten();
        mounts.any(|mount| mount["Name"] == wanted || mount["Destination"] == wanted)
    };
    let in_network = |wanted: &str| {
        let summary = record.summary.read();
        let networks = summary["NetworkSettings"]["Networks"].as_object();
        networks.into_iter().flatten().any(|(name, network)| {
            let id = network["NetworkID"].as_str().unwrap_or_default();
            name == wanted || (!wanted.is_empty() && id.starts_with(wanted))
        })
    };
    let has_port = |wanted: &str, field: &str| {
        let summary = record.summary.read();
        let mut ports = summary["Ports"].as_array().into_iter().flatten();
        ports.any(|port| is_port(wanted, &port[field], port["Type"].as_str().unwrap_or_default()))
    };
    let is_exposed = |wanted: &str| {
        container.exposed_ports.iter().any(|port| {
            let (number, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
            is_port(wanted, &number.parse::<u16>().unwrap_or_default().into(), protocol)
        })
    };
    // An engine matches the name with and without its slash, and scripts rely on `name=^/web$`.
    (patterns.name.admit(name) || patterns.name.admit(&format!("/{name}")))
        && patterns.id.admit(&container.id)
        && patterns.status.admit(record.run.name())
        && patterns.node.admit(&found.engine.name())
        && filters.allows_labels(|name| container.labels.get(name).map(String::as_str))
        && filters.admits("health", |wanted| wanted == health)
        && filters.admits("is-task", |wanted| wanted == is_task)
        && filters.admits("volume", has_mount)
        && filters.admits("network", in_network)
        && filters.admits("publish", |wanted| has_port(wanted, "PublicPort"))
        && filters.admits("expose", |wanted| is_exposed(wanted) || has_port(wanted, "PrivatePort"))
        && filters
            .admits("ancestor", |wanted| crate::scheduler::is_same_image(&record.image, wanted))
}

/// Whether a port matches `80`, `80/udp` or `8000-8010/tcp`.
fn is_port(wanted: &str, port: &Value, protocol: &str) -> bool {
    let (ports, wanted_protocol) = wanted.split_once('/').unwrap_or((wanted, "tcp"));
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let bounds = (first.parse::<u64>(), last.parse::<u64>());
    let (Ok(first), Ok(last)) = bounds else { return false };
    wanted_protocol == protocol && port.as_u64().is_some_and(|port| (first..=last).contains(&port))
}

/// A container's entry in the list.
fn entry(found: &Found, listed_names: ListedNames, now: SystemTime) -> InOrder {
    let mut entry = found.record.summary.read();
    let names = entry["Names"].as_array().into_iter().flatten();
    let names: Vec<&str> = names.map(|name| name.as_str().unwrap_or_default()).collect();
    entry["Names"] = listed_names.of(&found.engine.name(), &names).into();
    entry["Status"] =
        if found.engine.is_healthy() { status(found, now).into() } else { "Host Down".into() };
    let ip = found.engine.ip();
    for port in entry["Ports"].as_array_mut().into_iter().flatten() {
        if port.get("IP").is_some_and(|ip| ip == "0.0.0.0" || ip == "::") {
            port["IP"] = ip.clone().into();
        }
    }
    if let Some(ports) = entry["Ports"].as_array_mut() {
        merge_families(ports);
    }
    InOrder::new(entry, found.record.summary.text())
}

/// Removes duplicates: a port published for both IPv4 and IPv6 appears twice with the engine's own address.
fn merge_families(ports: &mut Vec<Value>) {
    let mut told = Vec::new();
    ports.retain(|port| {
        let is_new = !told.contains(port);
        told.push(port.clone());
        is_new
    });
}

/// The status text: the container's state, and for how long it has been in it.
fn status(found: &Found, now: SystemTime) -> String {
    let state = &found.record.state;
    let since = |at: &str| {
        let at = parse_rfc3339(at);
        human_duration(at.and_then(|at| now.duration_since(at).ok()).unwrap_or_default())
    };
    let code = state.exit_code;
    match found.record.run {
        Run::Created => "Created".to_owned(),
        Run::Dead => "Dead".to_owned(),
        Run::Exited => format!("Exited ({code}) {} ago", since(&state.finished_at)),
        Run::Restarting => format!("Restarting ({code}) {} ago", since(&state.finished_at)),
        Run::Paused => format!("Up {} (Paused)", since(&state.started_at)),
        Run::Running => match state.health.as_str() {
            "starting" => format!("Up {} (health: starting)", since(&state.started_at)),
            health @ ("healthy" | "unhealthy") => {
                format!("Up {} ({health})", since(&state.started_at))
            }
            _ => format!("Up {}", since(&state.started_at)),
        },
    }
}

pub(super) async fn inspect(manager: &Manager, name: &str, query: &str) -> Reply {
    let found = find(manager, name, format!("No such container {name}"))?;
    let path = format!("/containers/{}/json{query}", found.record.container.id);
    let answer: Result<Box<RawValue>, EngineError> =
        found.engine.target().get(&path, ANSWER_TIMEOUT).await;
    found.engine.note(&answer);
    let details = Object::from_text(answer?.get()).and_then(|details| located(&found, details));
    json_reply(&details.map_err(|error| found.engine.target().nonsense(error))?)
}

/// Adds the engine to the details of a container; everything else keeps its original text.
fn located(found: &Found, mut details: Object) -> Result<Object, json::Error> {
    let picture = found.engine.picture();
    let ip = found.engine.ip();
    let node = json!({
        "ID": found.engine.id(),
        "IP": ip,
        "Addr": found.engine.addr(),
        "Name": picture.specs.name,
        "Cpus": picture.specs.cpus,
        "Memory": picture.specs.memory,
        "Labels": picture.specs.labels,
    });
    details.set("Node", &node)?;
    let mut settings = details.object("NetworkSettings")?;
    let Some(Value::Object(mut ports)) = settings.get("Ports")? else { return Ok(details) };
    for bindings in ports.values_mut().filter_map(Value::as_array_mut) {
        for binding in bindings.iter_mut().filter(|binding| binding.is_object()) {
            if binding["HostIp"].as_str().is_none_or(|ip| ["", "0.0.0.0", "::"].contains(&ip)) {
                binding["HostIp"] = ip.clone().into();
            }
        }
        merge_families(bindings);
    }
    settings.set("Ports", &ports)?;
    details.set("NetworkSettings", &settings)?;
    Ok(details)
}

pub(super) async fn create(manager: &Manager, query: &Query, request: Request<Body>) -> Reply {
    let auth = request.headers().get("X-Registry-Auth").cloned();
    let mut body = body_object(request).await?;
    if body.keys().next().is_none() {
        return Err(Failure::bad_request("config cannot be empty in order to create a container"));
    }
    localize_endpoints(manager, &mut body)?;
    let name = query.text("name").trim_start_matches('/').to_owned();
    let creation = Creation { name, body, auth, successor_to: None };
    let id = manager.cluster.create(creation).await?;
    if let Some(made) = manager.cluster.container(&id) {
        manager.cluster.remember(&made).await?;
    }
    let warnings: &[&str] = match query.text("platform") {
        "" => &[],
        _ => &["standalone Swarm ignores the platform: choose an engine with a constraint"],
    };
    json_with(StatusCode::CREATED, &json!({ "Id": id, "Warnings": warnings }))
}

/// Removes the engine's name from the names of networks: engines know their networks without it.
fn localize_endpoints(manager: &Manager, body: &mut Object) -> Result<(), json::Error> {
    let mut config = body.object("NetworkingConfig")?;
    let mut endpoints = config.object("EndpointsConfig")?;
    let local = |name: &str| {
        let (node, network) = name.split_once('/')?;
        manager.cluster.engine(node).map(|_| network.to_owned())
    };
    if endpoints.keys().any(|name| local(name).is_some()) {
        endpoints.rename_keys(local);
        config.set("EndpointsConfig", &endpoints)?;
        body.set("NetworkingConfig", &config)?;
    }
    Ok(())
}

/// Passes a request that changes nothing on to the container's engine, and returns the response.
pub(super) async fn pass(
    manager: &Manager,
    name: &str,
    verb: &str,
    request: Request<Body>,
) -> Reply {
    let found = find(manager, name, format!("No such container: {name}"))?;
    forward(&found.engine, request, &format!("/containers/{}/{verb}", found.record.container.id))
        .await
}

/// Creates an image from a container, on the container's engine.
pub(super) async fn commit(manager: &Manager, query: &Query, mut request: Request<Body>) -> Reply {
    let name = query.text("container");
    let found = find(manager, name, format!("No such container: {name}"))?;
    let id = &found.record.container.id;
    let uri = with_value(request.uri().query().unwrap_or_default(), "container", id);
    let uri = format!("{}?{uri}", request.uri().path());
    *request.uri_mut() = uri.parse().map_err(|_| Failure::bad_request("invalid parameters"))?;
    let response = forward(&found.engine, request, "/commit").await?;
    if response.status() == StatusCode::CREATED {
        note_failure(&found.engine, read_images(&found.engine).await);
    }
    Ok(response)
}

/// Logs a failed refresh. The engine has done its work, so the request still succeeds.
pub(super) fn note_failure(engine: &Engine, read: Result<(), EngineError>) {
    if let Err(error) = read {
        tracing::debug!(addr = engine.addr(), %error, "Engine refresh failed");
    }
}

/// Creates a command in a container, and records its engine so that the command's identifier is enough to find it.
pub(super) async fn exec_create(manager: &Manager, name: &str, request: Request<Body>) -> Reply {
    let found = find(manager, name, format!("No such container {name}"))?;
    let body = body_object(request).await?;
    if body.get::<Vec<String>>("Cmd")?.is_none_or(|command| command.is_empty()) {
        return Err(Failure::bad_request("No exec command specified"));
    }
    let path = format!("/containers/{}/exec", found.record.container.id);
    let target = found.engine.target();
    let answer: Result<Value, EngineError> = target
        .ask(Method::POST, &path, HeaderMap::new(), Some(body.to_string()), ANSWER_TIMEOUT)
        .await;
    found.engine.note(&answer);
    let answer = answer?;
    manager.note_exec(answer["Id"].as_str().unwrap_or_default(), found.engine.addr());
    json_with(StatusCode::CREATED, &answer)
}

pub(super) async fn exec_pass(
    manager: &Manager,
    id: &str,
    verb: &str,
    request: Request<Body>,
) -> Reply {
    let engine = match manager.exec_engine(id) {
        Some(engine) => engine,
        None => find_exec(manager, id).await?,
    };
    forward(&engine, request, &format!("/exec/{}/{verb}", encoded(id))).await
}

/// Asks all engines for a command that this manager has no record of.
async fn find_exec(manager: &Manager, id: &str) -> Result<Arc<Engine>, Failure> {
    for engine in manager.cluster.engines().into_iter().filter(|engine| engine.is_healthy()) {
        let path = format!("/exec/{}/json", encoded(id));
        if engine.target().get::<Value>(&path, ANSWER_TIMEOUT).await.is_ok() {
            return Ok(engine);
        }
    }
    Err(Failure::not_found(format!("Exec {id} not found")))
}

/// Finds the container with this name.
pub(super) fn called(manager: &Manager, name: &str, missing: String) -> Result<Found, Failure> {
    manager.cluster.container_called(name).map_err(|why| Failure::unclear(name, why, missing))
}

/// Finds the container with this name, and fails if its engine does not answer.
pub(super) fn find(manager: &Manager, name: &str, missing: String) -> Result<Found, Failure> {
    let found = called(manager, name, missing)?;
    if found.engine.is_healthy() {
        Ok(found)
    } else {
        Err(Failure::internal(format!(
            "Container {name} running on unhealthy node {}",
            found.engine.name()
        )))
    }
}

#[cfg(test)]
mod tests {

    use http_body_util::BodyExt as _;
    use parking_lot::Mutex;

    use super::*;
    use crate::hostile::{Answer, engine, honest, manager, wait_for_rows};

    #[test]
    fn ports_are_meant_by_numbers_and_spans() {
        for (wanted, expect) in [
            ("80", true),
            ("80/tcp", true),
            ("80/udp", false),
            ("79-81", true),
            ("81-90/tcp", false),
            ("http", false),
        ] {
            assert_eq!(is_port(wanted, &json!(80), "tcp"), expect, "{wanted}");
        }
        assert!(!is_port("80", &json!(null), "tcp"));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_an_engine_says_keeps_its_order() {
        let id = format!("{:0<64}", "n");
        let told = |ip: &str, more: &str| {
            let one = format!(r#"{{"HostIp":"{ip}","HostPort":"1"}}"#);
            format!(
                r#"{{"Id":"{id}","Created":"2026-01-01","Config":{{"Labels":{{}}}},"State":null,"NetworkSettings":{{"Z":[ 1 ],"Ports":{{"1/tcp":null,"80/tcp":[{one}{more}]}},"A":1}},"B":1.0"#
            )
        };
        let whole = told("0.0.0.0", r#",{"HostIp":"::","HostPort":"1"}"#) + "}";
        let (addr, _) = engine(move |path| match path {
            one if one.starts_with("/containers/n") => Answer::Raw(
                format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{whole}", whole.len()).into(),
            ),
            _ => honest("n", path),
        })
        .await;
        let manager = manager(&[&addr]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
        let request = Request::get("/containers/on-n/json").body(Body::empty());
        let answer = manager.serve(request.expect("a request")).await;
        let text = answer.into_body().collect().await.expect("a body").to_bytes();
        let text = String::from_utf8_lossy(&text);
        assert!(text.starts_with(&(told("127.0.0.1", "") + r#","Node":{"Addr""#)), "{text}");
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn lists_keep_the_order_of_engines() {
        let id = format!("{:0<64}", "n");
        let container = format!(
            r#"{{"Id":"{id}","Names":["/web"],"State":"running","Status":"x","Ports":[{{"IP":"1.1.1.1","A":1}}],"B":1}}"#
        );
        let image = r#"{"Z":1,"Id":"i","RepoTags":["a:1"],"Created":5,"RepoDigests":[],"B":2}"#;
        let network = r#"{"Name":"net","Id":"w","Scope":"global","Containers":{},"B":[]}"#;
        let volume = r#"{"Name":"v","Driver":"other","B":null}"#;
        let event = r#"{"status":"x","from":"f","Type":"t","Actor":{"ID":"1","Attributes":{"z":"1","a":"2"}},"timeNano":1000000005}"#;
        let whole = |text: String| {
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", text.len());
            Answer::Raw((head + &text).into())
        };
        let told = container.clone();
        let (addr, _) = engine(move |path| match path.split('?').next().unwrap_or_default() {
            "/containers/json" => whole(format!("[{told}]")),
            "/images/json" => whole(format!("[{image}]")),
            "/networks" => whole(format!("[{network}]")),
            "/volumes" => whole(format!(r#"{{"Volumes":[{volume}]}}"#)),
            "/events" => whole(format!("{event}\n")),
            _ => honest("n", path),
        })
        .await;
        let manager = manager(&[&addr]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
        for (path, expect) in [
            ("/containers/json", format!("[{container}]").replace("/web", "/n/web")),
            ("/images/json", format!("[{image}]")),
            ("/networks", format!("[{network}]")),
            ("/volumes", format!(r#"{{"Volumes":[{volume}],"Warnings":null}}"#)),
            ("/events?since=1&until=2", event.to_owned()),
        ] {
            let request = Request::get(path).body(Body::empty()).expect("a request");
            let answer = manager.serve(request).await.into_body().collect().await.expect("a body");
            let text = String::from_utf8_lossy(&answer.to_bytes()).into_owned();
            // The values may differ, so compare only the keys.
            let keys = |text: &str| {
                let words: Vec<&str> = text.split('"').collect();
                let is_key = |pair: &&[&str]| pair[1].starts_with(':');
                words.windows(2).filter(is_key).map(|pair| pair[0].to_owned()).collect::<Vec<_>>()
            };
            let told = keys(&text);
            let expect = keys(&expect);
            let told: Vec<_> = told.into_iter().filter(|key| expect.contains(key)).collect();
            assert_eq!(told, expect, "{path}: {text}");
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_link_is_removed_by_its_name() {
        let removed = Arc::new(Mutex::new(Vec::new()));
        let told = removed.clone();
        let (addr, _) = engine(move |path| match path.split('?').next() {
            Some("/containers/json") => Answer::Json(json!([{"Id": format!("{:0<64}", "n"),
                "Names": ["/web/db", "/web/other/db", "/db"]}])),
            Some(one) if one.starts_with("/containers/") && !one.ends_with("/json") => {
                told.lock().push(path.to_owned());
                Answer::Json(json!(null))
            }
            _ => honest("n", path),
        })
        .await;
        let manager = manager(&[&addr]);
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"]).await;
        let id = format!("{:0<64}", "n");
        for (path, expect) in [
            ("/containers/web/db?link=1", "/containers/web/db?link=1"),
            ("/containers/n/web/db?link=1", "/containers/web/db?link=1"),
            ("/containers/db?link=1", "/containers/db?link=1"),
            ("/containers/web/db?link=0&v=1", &format!("/containers/{id}?link=0&v=1")),
        ] {
            let request = Request::delete(path).body(Body::empty()).expect("a request");
            assert_eq!(manager.serve(request).await.status(), StatusCode::NO_CONTENT, "{path}");
            assert_eq!(removed.lock().pop().as_deref(), Some(expect));
        }
        assert!(manager.cluster.container("db").is_none());
    }
}
