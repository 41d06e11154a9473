//! Networks of all engines. A network of one engine has the engine's name in front of its own: `node-1/bridge`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, Method, Request, StatusCode};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::containers::find;
use super::forward::versioned;
use super::query::{Query, boolean, expressions};
use super::reply::{Failure, Reply, empty, json as json_reply, json_with};
use super::{Manager, accepted, body_object};
use crate::cluster::{Network, Unclear};
use crate::container_config::Wishes;
use crate::engine::{EngineError, InOrder, read_container, read_networks};
use crate::scheduler::Request as Placement;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Networks that every engine creates for itself.
const BUILT_IN: [&str; 3] = ["none", "host", "bridge"];

/// Finds the network with this name or identifier.
async fn lookup(manager: &Manager, wanted: &str, missing: String) -> Result<Network, Failure> {
    manager.cluster.catch_up_on_networks().await;
    let mut meant = manager.cluster.networks_called(wanted);
    let why = match meant.len() {
        1 => return Ok(meant.remove(0)),
        0 => Unclear::Nothing,
        _ => Unclear::Several(meant.iter().map(sure_name).collect()),
    };
    Err(Failure::unclear(wanted, why, missing))
}

/// A name or identifier that only this network has.
fn sure_name(found: &Network) -> String {
    if found.is_local() { shown_name(found) } else { found.text("Id").to_owned() }
}

pub(super) async fn list(manager: &Manager, query: &Query) -> Reply {
    let filters = query.filters(accepted::NETWORKS)?;
    for kind in filters.get("type") {
        if kind != "custom" && kind != "builtin" {
            return Err(Failure::bad_request(format!("Invalid filter: 'type'='{kind}'")));
        }
    }
    let dangling = boolean(&filters, "dangling")?;
    manager.cluster.catch_up_on_networks().await;
    let used = if dangling.is_some() { used(manager) } else { BTreeSet::new() };
    let names = expressions(&filters, "name");
    let is_shown = |found: &Network| {
        let name = found.text("Name");
        let kind = if BUILT_IN.contains(&name) { "builtin" } else { "custom" };
        filters.admits("type", |wanted| wanted == kind)
            && (names.admit(name) || names.admit(&shown_name(found)))
            && filters.admits("id", |wanted| found.text("Id").starts_with(wanted))
            && filters.admits("driver", |wanted| wanted == found.text("Driver"))
            && filters.admits("scope", |wanted| wanted == found.text("Scope"))
            && filters
                .admits("node", |wanted| found.engines.iter().any(|engine| engine.name() == wanted))
            && dangling.is_none_or(|dangling| {
                dangling == (kind == "custom" && !used.contains(found.text("Id")))
            })
            && filters.allows_labels(|name| found.details["Labels"][name].as_str())
    };
    let shown = manager.cluster.networks().into_iter().filter(is_shown).map(|found| {
        let name = shown_name(&found);
        let mut network = found.details;
        network["Name"] = name.into();
        InOrder::new(network, &found.text)
    });
    json_reply(&shown.collect::<Vec<_>>())
}

/// The identifiers of networks that have containers.
fn used(manager: &Manager) -> BTreeSet<String> {
    let of_container = |found: crate::cluster::Found| {
        let summary = found.record.summary.read();
        let networks = summary["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
        let ids = networks.filter_map(|(_, network)| network["NetworkID"].as_str());
        ids.map(str::to_owned).collect::<Vec<_>>()
    };
    manager.cluster.containers().into_iter().flat_map(of_container).collect()
}

fn shown_name(found: &Network) -> String {
    if found.is_local() {
        format!("{}/{}", found.engines[0].name(), found.text("Name"))
    } else {
        found.text("Name").to_owned()
    }
}

pub(super) async fn inspect(manager: &Manager, name: &str, request: Request<Body>) -> Reply {
    let found = lookup(manager, name, format!("No such network: {name}")).await?;
    let query = request.uri().query().map_or_default(|query| format!("?{query}"));
    let path = versioned(&request, &format!("/networks/{}{query}", found.text("Id")));
    for engine in found.engines.iter().filter(|engine| engine.is_healthy()) {
        // Keep the answer's original text.
        let answer: Result<Box<RawValue>, _> = engine.target().get(&path, ANSWER_TIMEOUT).await;
        engine.note(&answer);
        match answer {
            Err(error) if error.is_connection() => {}
            answer => return json_reply(&answer?),
        }
    }
    // No engine that has the network answers, so return what the manager knows.
    json_reply(&InOrder::new(found.details, &found.text))
}

pub(super) async fn create(manager: &Manager, request: Request<Body>) -> Reply {
    let mut body = body_object(request).await?;
    let name: String = body.get("Name")?.unwrap_or_default();
    if body.get::<String>("Driver")?.is_none_or(|driver| driver.is_empty()) {
        body.set("Driver", &"overlay")?;
    }
    let engine = match name.split_once('/') {
        Some((node, bare)) => {
            body.set("Name", &bare)?;
            let constraints = vec![format!("node=={node}")];
            let wishes = Wishes { constraints, ..Wishes::default() };
            let placement = Placement { wishes, ..Placement::default() };
            manager.cluster.choose(&placement)?
        }
        None => manager.cluster.any_engine()?,
    };
    let answer = engine
        .target()
        .ask::<Value>(
            Method::POST,
            "/networks/create",
            HeaderMap::new(),
            Some(body.to_string()),
            ANSWER_TIMEOUT,
        )
        .await;
    engine.note(&answer);
    let answer = answer.map_err(|error| without_swarm_mode(error, &engine.name()))?;
    refresh(manager).await;
    json_with(StatusCode::CREATED, &answer)
}

/// Replaces an engine's advice about networks that span engines. An engine without a store for them tells the user to
/// create a swarm, which does not help here. Compose asks for such a network unless a driver is set.
fn without_swarm_mode(error: EngineError, engine: &str) -> Failure {
    let mut failure = Failure::from(error);
    if failure.message.contains("not a swarm manager") {
        failure.message = format!(
            "{engine} can't make a network across engines: it has no --cluster-store. \
             Ask for a network of one engine with the driver bridge: `docker network create --driver bridge`, \
             or `driver: bridge` for the network `default` in a Compose file"
        );
    }
    failure
}

/// Reads the networks of all engines again: one that spans engines appears on all of them.
async fn refresh(manager: &Manager) {
    let engines = manager.cluster.engines();
    let reads = engines.iter().filter(|engine| engine.is_healthy()).map(|engine| async move {
        if let Err(error) = read_networks(engine).await {
            tracing::debug!(%error, "could not read networks");
        }
    });
    futures::future::join_all(reads).await;
}

pub(super) async fn remove(manager: &Manager, name: &str) -> Reply {
    let found = lookup(manager, name, format!("No such network {name}")).await?;
    remove_from_any(&found).await?;
    for engine in &found.engines {
        // An engine that is lost can't be asked whether it still has the network.
        engine.change(|picture| {
            Arc::make_mut(&mut picture.networks)
                .retain(|network| network["Id"] != found.details["Id"]);
        });
    }
    refresh(manager).await;
    empty(StatusCode::NO_CONTENT)
}

/// Removes a network through any engine that has it. If one can't be reached, tries the next.
async fn remove_from_any(found: &Network) -> Result<(), EngineError> {
    let path = format!("/networks/{}", found.text("Id"));
    let mut failed = None;
    for engine in &found.engines {
        let target = engine.target();
        let answer: Result<Value, _> =
            target.ask(Method::DELETE, &path, HeaderMap::new(), None, ANSWER_TIMEOUT).await;
        engine.note(&answer);
        match answer {
            Err(error) if error.is_connection() => failed = Some(error),
            // The engine that did not answer has removed it.
            Err(error) if error.is_not_found() && failed.is_some() => return Ok(()),
            answer => return answer.map(drop),
        }
    }
    failed.map_or(Ok(()), Err)
}

/// Connects a container to a network, or disconnects it, through the container's engine.
pub(super) async fn pass(
    manager: &Manager,
    name: &str,
    verb: &str,
    request: Request<Body>,
) -> Reply {
    let network = lookup(manager, name, format!("No such network: {name}")).await?;
    let mut body = body_object(request).await?;
    let Some(wanted) = body.get::<String>("Container")? else {
        return Err(Failure::not_found("Container is not specified"));
    };
    let is_forced = verb == "disconnect" && body.get("Force")? == Some(true);
    let container = match find(manager, &wanted, format!("No such container: {wanted}")) {
        Err(failure) if is_forced => {
            return disconnect_lost(manager, &network, &wanted).await.unwrap_or(Err(failure));
        }
        found => found?,
    };
    let id = &container.record.container.id;
    body.set("Container", id)?;
    let path = format!("/networks/{}/{verb}", network.text("Id"));
    let target = container.engine.target();
    let answer: Result<Value, _> = target
        .ask(Method::POST, &path, HeaderMap::new(), Some(body.to_string()), ANSWER_TIMEOUT)
        .await;
    container.engine.note(&answer);
    match answer {
        Err(error) if is_forced && error.is_loss() => {
            let elsewhere = disconnect_lost(manager, &network, &wanted).await;
            return elsewhere.unwrap_or_else(|| Err(error.into()));
        }
        answer => answer?,
    };
    // If the engine is lost right after this, the container is recreated from this state.
    if let Err(error) = read_container(&container.engine, id).await {
        tracing::debug!(%error, "could not read a container");
    }
    json_reply(&json!(null))
}

/// Disconnects a container whose engine does not answer, from a network that other engines have too; none if it isn't
/// in one.
async fn disconnect_lost(manager: &Manager, network: &Network, wanted: &str) -> Option<Reply> {
    let known = manager.cluster.container(wanted);
    let name = known.and_then(|found| found.record.container.names.first().cloned());
    let name = name.as_deref().unwrap_or(wanted).trim_start_matches('/');
    let freed = manager.cluster.free_endpoint(network.text("Id"), name).await?;
    match freed {
        Err(error) if error.is_not_found() => None,
        freed => Some(freed.map_err(Failure::from).and_then(|()| json_reply(&json!(null)))),
    }
}

#[cfg(test)]
mod tests;
