//! Volumes of all engines. A volume of one engine has the engine's name in front of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use http::{HeaderMap, Method, Request, StatusCode};
use serde::Serialize;
use serde_json::Value;
use swarm_http::percent::encoded_name;

use super::forward::forward;
use super::images::all_or_lines;
use super::query::{Query, boolean};
use super::reply::{Failure, Reply, empty, json as json_reply, json_with};
use super::{Manager, accepted, body_object};
use crate::cluster::Found;
use crate::container_config::{Wishes, labels};
use crate::engine::{Engine, InOrder, Verbatim, read_volumes};
use crate::scheduler::Request as Placement;
use crate::text::parse_rfc3339;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// The list, in the format of an engine's answer.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Listed {
    volumes: Vec<InOrder>,
    warnings: (),
}

/// All volumes with their engines.
fn all(manager: &Manager) -> Vec<(Arc<Engine>, Verbatim)> {
    let of_engine = |engine: Arc<Engine>| {
        let volumes = engine.picture().volumes.to_vec();
        volumes.into_iter().map(move |volume| (engine.clone(), volume))
    };
    manager.cluster.engines().into_iter().flat_map(of_engine).collect()
}

fn is_named((engine, volume): &(Arc<Engine>, Verbatim), wanted: &str) -> bool {
    let own = volume["Name"].as_str().unwrap_or_default();
    own == wanted
        || wanted.split_once('/').is_some_and(|(node, name)| {
            name == own && (engine.name() == node || engine.id() == node)
        })
}

fn is_local(volume: &Value) -> bool {
    volume["Driver"] == "local"
}

pub(super) fn list(manager: &Manager, query: &Query) -> Reply {
    let filters = query.filters(accepted::VOLUMES)?;
    let dangling = boolean(&filters, "dangling")?;
    let mounted = if dangling.is_some() { mounted(manager) } else { BTreeSet::new() };
    let is_shown = |(engine, volume): &(Arc<Engine>, Verbatim)| {
        let name = volume["Name"].as_str().unwrap_or_default();
        filters.admits("name", |wanted| name.contains(wanted))
            && filters.admits("driver", |wanted| volume["Driver"] == wanted)
            && filters.admits("node", |wanted| engine.name() == wanted)
            && dangling.is_none_or(|dangling| {
                dangling != mounted.contains(&(engine.addr().to_owned(), name.to_owned()))
            })
            && filters.allows_labels(|name| volume["Labels"][name].as_str())
    };
    let shown = all(manager).into_iter().filter(is_shown).map(|(engine, told)| {
        let mut volume = Value::clone(&told);
        if is_local(&volume) {
            let name = volume["Name"].as_str().unwrap_or_default();
            volume["Name"] = format!("{}/{name}", engine.name()).into();
        }
        InOrder::new(volume, told.text())
    });
    json_reply(&Listed { volumes: shown.collect(), warnings: () })
}

/// Volumes that a container uses, each with its engine's address.
fn mounted(manager: &Manager) -> BTreeSet<(String, String)> {
    let of_container = |found: Found| {
        let summary = found.record.summary.read();
        let mounts = summary["Mounts"].as_array().into_iter().flatten();
        let names = mounts.filter_map(|mount| mount["Name"].as_str().map(str::to_owned));
        let addr = found.engine.addr();
        names.map(|name| (addr.to_owned(), name)).collect::<Vec<_>>()
    };
    manager.cluster.containers().into_iter().flat_map(of_container).collect()
}

pub(super) async fn inspect(manager: &Manager, name: &str, request: Request<Body>) -> Reply {
    // A volume is created on all engines unless one is named. The oldest represents them all: it was created
    // explicitly, while a container that mounts a missing volume creates it without labels.
    let named = all(manager).into_iter().filter(|one| is_named(one, name));
    let first = named.min_by_key(|(engine, volume)| {
        let created = volume["CreatedAt"].as_str().and_then(parse_rfc3339);
        (!engine.is_healthy(), created.is_none(), created)
    });
    let (engine, volume) =
        first.ok_or_else(|| Failure::not_found(format!("No such volume: {name}")))?;
    let own = volume["Name"].as_str().unwrap_or_default();
    forward(&engine, request, &format!("/volumes/{}", encoded_name(own))).await
}

/// Creates a volume on the engine that its name begins with, or else on all engines that its label allows.
pub(super) async fn create(manager: &Manager, request: Request<Body>) -> Reply {
    let mut body = body_object(request).await?;
    let name: String = body.get("Name")?.unwrap_or_default();
    let engines = match name.split_once('/') {
        Some((node, bare)) => {
            body.set("Name", &bare)?;
            let engine = manager.cluster.engine(node);
            vec![engine.ok_or_else(|| Failure::internal(format!("no node is called {node}")))?]
        }
        None => {
            let wishes = Wishes::from_labels(&labels(&body)?);
            let wishes = wishes.map_err(|error| Failure::internal(error.to_string()))?;
            let whitelists = wishes.whitelists;
            let wishes = Wishes { whitelists, ..Wishes::default() };
            manager.cluster.candidates(&Placement { wishes, ..Placement::default() })?
        }
    };
    if name.is_empty() {
        let random: [u8; 32] = rand::random();
        let name = hex::encode(random);
        body.set("Name", &name)?;
    }
    let body = &body;
    let on_each = engines.iter().map(|engine| async move {
        let target = engine.target();
        let answer: Result<Value, _> = target
            .ask(
                Method::POST,
                "/volumes/create",
                HeaderMap::new(),
                Some(body.to_string()),
                ANSWER_TIMEOUT,
            )
            .await;
        engine.note(&answer);
        let made = answer?;
        read_volumes(engine).await?;
        Ok(made)
    });
    let made = all_or_lines(engines.iter(), join_all(on_each).await)?;
    json_with(StatusCode::CREATED, &made.first())
}

pub(super) async fn remove(manager: &Manager, name: &str, query: &str) -> Reply {
    let named: Vec<_> = all(manager).into_iter().filter(|one| is_named(one, name)).collect();
    if named.is_empty() {
        return Err(Failure::not_found(format!("No such volume {name}")));
    }
    let on_each = named.iter().map(|(engine, volume)| async move {
        let own = volume["Name"].as_str().unwrap_or_default();
        let path = format!("/volumes/{}{query}", encoded_name(own));
        let target = engine.target();
        let answer: Result<Value, _> =
            target.ask(Method::DELETE, &path, HeaderMap::new(), None, ANSWER_TIMEOUT).await;
        engine.note(&answer);
        answer?;
        read_volumes(engine).await
    });
    all_or_lines(named.iter().map(|(engine, _)| engine), join_all(on_each).await)?;
    empty(StatusCode::NO_CONTENT)
}
