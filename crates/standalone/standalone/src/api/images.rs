//! Images of all engines: lists, tags and removes them everywhere, and passes other requests on to an engine with the
//! image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use http::{HeaderMap, Method, Request, StatusCode};
use serde_json::{Map, Value, json};
use swarm_docker_values::filter::FilterArgs;
use swarm_docker_values::pattern::Pattern;
use swarm_http::percent::encoded_name;

use super::forward::forward;
use super::query::{Query, boolean};
use super::reply::{Failure, Reply, empty, json as json_reply, json_list};
use super::{Manager, accepted};
use crate::engine::{Engine, ImageRecord, InOrder, Verbatim, read_images};
use crate::scheduler::is_same_image;

/// How long an engine may take to remove an image.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn list(manager: &Manager, query: &Query) -> Reply {
    let mut filters = query.filters(accepted::IMAGES)?;
    // Clients of API 1.24 and older filter by name with this parameter.
    match query.text("filter") {
        "" => {}
        name => filters.add("reference", name.to_owned()),
    }
    let dangling = boolean(&filters, "dangling")?;
    let before = created_of(manager, &filters, "before")?;
    let since = created_of(manager, &filters, "since")?;
    let references = patterns(&filters)?;
    let is_named =
        |name: &str| references.is_empty() || references.iter().any(|r| is_reference(name, r));
    let engines = manager.cluster.engines();
    let images: Vec<_> = engines.iter().map(|engine| engine.picture().images).collect();
    // Removing a dangling image removes it from all engines, so an image that has a tag on any engine isn't dangling.
    let is_tagged = |record: &&ImageRecord| !record.image.tags.is_empty();
    let tagged = images.iter().flat_map(|images| images.iter()).filter(is_tagged);
    let tagged: BTreeSet<&str> = tagged.map(|record| record.image.id.as_str()).collect();
    let mut merged = BTreeMap::new();
    for (engine, images) in engines.iter().zip(&images) {
        let on_node = |wanted: &str| engine.name() == wanted || engine.id() == wanted;
        if !filters.admits("node", on_node) {
            continue;
        }
        let parents = images.iter().filter_map(|record| record.summary["ParentId"].as_str());
        let parents: BTreeSet<&str> = parents.collect();
        for record in images.iter() {
            let id = record.image.id.as_str();
            let mut names = record.image.tags.iter().chain(&record.image.digests);
            let has_name = names.clone().next().is_some();
            let is_parent = parents.contains(id);
            let is_listed = match dangling {
                Some(true) => !is_parent && !tagged.contains(id),
                Some(false) => has_name,
                // An image without a name may be an intermediate layer of another image.
                None => has_name || !is_parent || query.flag("all"),
            };
            let created = record.summary["Created"].as_i64().unwrap_or_default();
            let wanted = is_listed
                && before.is_none_or(|before| created < before)
                && since.is_none_or(|since| created > since)
                && (filters.get("reference").is_empty() || names.any(|name| is_named(name)))
                && filters.allows_labels(|name| record.summary["Labels"][name].as_str());
            if wanted {
                merge(&mut merged, record, is_named);
            }
        }
    }
    let mut images: Vec<(Value, Arc<Verbatim>)> =
        merged.into_values().map(|(image, told)| (Value::Object(image), told)).collect();
    images.iter_mut().for_each(|(image, _)| name_nameless(image));
    images.sort_by_key(|(image, _)| std::cmp::Reverse(image["Created"].as_i64()));
    json_list(images.into_iter().map(|(image, told)| InOrder::new(image, told.text())))
}

/// The creation time of the image that a filter names.
fn created_of(
    manager: &Manager,
    filters: &FilterArgs,
    filter: &str,
) -> Result<Option<i64>, Failure> {
    let [name] = filters.get(filter) else { return Ok(None) };
    let holders = holders(manager, name);
    let record = holders.first().and_then(|(_, images)| images.first());
    let record = record.ok_or_else(|| {
        Failure::bad_request(format!(
            "Invalid filter: 'type'='{filter}': no such image found: '{name}'"
        ))
    })?;
    Ok(record.summary["Created"].as_i64())
}

fn patterns(filters: &FilterArgs) -> Result<Vec<Pattern>, Failure> {
    let wanted = filters.get("reference");
    let read = wanted.iter().map(|text| Pattern::parse(text));
    read.collect::<Result<_, _>>().map_err(|error| Failure::bad_request(error.to_string()))
}

/// Whether an image's name matches `name` or `name:tag`, either of which may be a pattern.
fn is_reference(own: &str, wanted: &Pattern) -> bool {
    let bare = own.split_once('@').or_else(|| own.rsplit_once(':')).map_or(own, |(name, _)| name);
    wanted.matches(own) || wanted.matches(bare)
}

/// Merges an image that several engines have into one entry, with all its names that match.
fn merge(
    merged: &mut BTreeMap<String, (Map<String, Value>, Arc<Verbatim>)>,
    record: &ImageRecord,
    is_named: impl Fn(&str) -> bool,
) {
    let Some(summary) = record.summary.as_object() else { return };
    let (image, _) = merged.entry(record.image.id.clone()).or_insert_with(|| {
        let mut image = summary.clone();
        image.retain(|field, _| !["RepoTags", "RepoDigests"].contains(&field.as_str()));
        (image, record.summary.clone())
    });
    for (field, own) in [("RepoTags", &record.image.tags), ("RepoDigests", &record.image.digests)] {
        let known = image.remove(field);
        let known = known.as_ref().and_then(Value::as_array).into_iter().flatten();
        let own = own.iter().map(String::as_str).filter(|name| is_named(name));
        let names: BTreeSet<&str> = known.filter_map(Value::as_str).chain(own).collect();
        image.insert(field.to_owned(), names.into_iter().collect());
    }
}

/// Up to API 1.42, images without a name are listed under these names.
fn name_nameless(image: &mut Value) {
    if image["RepoTags"] == json!([]) && image["RepoDigests"] == json!([]) {
        image["RepoTags"] = json!(["<none>:<none>"]);
        image["RepoDigests"] = json!(["<none>@<none>"]);
    }
}

/// A name as engines list it: without the registry if that is Docker's own.
fn familiar(name: &str) -> &str {
    let bare = name.trim_prefix("docker.io/");
    bare.strip_prefix("library/").filter(|_| bare.len() < name.len()).unwrap_or(bare)
}

/// The engines that have the image.
fn holders(manager: &Manager, name: &str) -> Vec<(Arc<Engine>, Vec<ImageRecord>)> {
    let name = familiar(name);
    let on_engine = |engine: Arc<Engine>| {
        let images: Vec<ImageRecord> = engine
            .picture()
            .images
            .iter()
            .filter(|record| record.image.is_named(name))
            .cloned()
            .collect();
        (!images.is_empty()).then_some((engine, images))
    };
    manager.cluster.engines().into_iter().filter_map(on_engine).collect()
}

/// Passes a request on to an engine that has the image.
pub(super) async fn pass(
    manager: &Manager,
    name: &str,
    verb: &str,
    query: &Query,
    request: Request<Body>,
) -> Reply {
    // For a push, the tag is a separate parameter.
    let wanted = match query.text("tag") {
        "" => name.to_owned(),
        tag => format!("{name}:{tag}"),
    };
    let wanted = if verb == "push" { wanted } else { name.to_owned() };
    let holders = holders(manager, &wanted);
    let healthy = holders.iter().find(|(engine, _)| engine.is_healthy());
    let Some((engine, _)) = healthy.or(holders.first()) else {
        return Err(Failure::not_found(format!("No such image: {wanted}")));
    };
    forward(engine, request, &format!("/images/{}/{verb}", encoded_name(name))).await
}

/// Saves several images to one archive, from an engine that has them all.
pub(super) async fn save(manager: &Manager, query: &Query, request: Request<Body>) -> Reply {
    let names = query.all("names");
    let has_all = |engine: &Arc<Engine>| {
        let images = engine.picture().images;
        let has = |name: &String| images.iter().any(|record| record.image.is_named(familiar(name)));
        engine.is_healthy() && names.iter().all(has)
    };
    match manager.cluster.engines().into_iter().find(has_all) {
        Some(engine) if !names.is_empty() => forward(&engine, request, "/images/get").await,
        _ => Err(Failure::not_found(format!(
            "Unable to find a healthy engine containing all images: [{}]",
            names.join(" ")
        ))),
    }
}

pub(super) async fn tag(manager: &Manager, name: &str, query: &str) -> Reply {
    let holders = holders(manager, name);
    if holders.is_empty() {
        return Err(Failure::not_found(format!("No such image: {name}")));
    }
    let on_each = holders.iter().map(|(engine, _)| async move {
        let path = format!("/images/{}/tag{query}", encoded_name(name));
        let answer: Result<Value, _> =
            engine.target().ask(Method::POST, &path, HeaderMap::new(), None, REMOVE_TIMEOUT).await;
        engine.note(&answer);
        answer?;
        read_images(engine).await
    });
    all_or_lines(holders.iter().map(|(engine, _)| engine), join_all(on_each).await)?;
    empty(StatusCode::CREATED)
}

pub(super) async fn remove(manager: &Manager, name: &str, query: &Query) -> Reply {
    let holders = holders(manager, name);
    if holders.is_empty() {
        return Err(Failure::not_found(format!("No such image {name}")));
    }
    let flags = ["force", "noprune"].into_iter().filter(|flag| query.flag(flag));
    let flags: Vec<String> = flags.map(|flag| format!("{flag}=1")).collect();
    let flags = &flags.join("&");
    let on_each = holders.iter().map(|(engine, images)| async move {
        let mut removed = Vec::new();
        for record in images {
            // Remove the matching name if the client gave a name, otherwise the image itself.
            let own = record.image.tags.iter().find(|tag| is_same_image(tag, familiar(name)));
            let wanted = own.map_or(name, |own| own.as_str());
            let path = format!("/images/{}?{flags}", encoded_name(wanted));
            let answer: Result<Vec<Value>, _> = engine
                .target()
                .ask(Method::DELETE, &path, HeaderMap::new(), None, REMOVE_TIMEOUT)
                .await;
            engine.note(&answer);
            removed.extend(answer?);
        }
        read_images(engine).await?;
        Ok(removed)
    });
    let removed = all_or_lines(holders.iter().map(|(engine, _)| engine), join_all(on_each).await)?;
    json_reply(&removed.concat())
}

/// All results, or the errors, one line per engine.
pub(super) fn all_or_lines<'e, T>(
    engines: impl Iterator<Item = &'e Arc<Engine>>,
    results: Vec<Result<T, crate::engine::EngineError>>,
) -> Result<Vec<T>, Failure> {
    let mut lines = Vec::new();
    let mut fine = Vec::new();
    for (engine, result) in engines.zip(results) {
        match result {
            Ok(value) => fine.push(value),
            Err(error) => lines.push(format!("{}: {error}", engine.name())),
        }
    }
    if lines.is_empty() { Ok(fine) } else { Err(Failure::internal(lines.join("\n"))) }
}

#[cfg(test)]
mod tests;
