//! Creates containers: picks an engine, and retries when the creation fails.

use std::time::{Duration, SystemTime};

use base64::Engine as _;
use http::{HeaderMap, HeaderValue, Method};
use serde_json::{Value, json};
use swarm_http::json::{self, Object};
use thiserror::Error;

use super::intents::Intent;
use super::{Cluster, Deed, Network, NotRemembered};
use crate::container_config::{ATTEMPT_LABEL, ConfigError, ID_LABEL, Wishes, labels};
use crate::engine::{Engine, EngineError, cpus_to_shares, read_container};
use crate::scheduler::{PlacementError, Request, is_same_image};

/// Timeout for creating a container: the engine copies image content into new volumes.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for asking an engine whether it created the container.
const LOOK_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for pulling an image.
const PULL_TIMEOUT: Duration = Duration::from_secs(3600);

/// A container to create.
#[derive(Debug, Clone)]
pub(crate) struct Creation {
    pub(crate) name: String,
    /// The request body.
    pub(crate) body: Object,
    /// The `X-Registry-Auth` header, for a pull.
    pub(crate) auth: Option<HeaderValue>,
    /// When rescheduling: the address of the engine whose container of this name is replaced.
    pub(crate) successor_to: Option<String>,
}

/// Why a container was not created.
#[derive(Debug, Error)]
pub(crate) enum CreateError {
    /// The name is taken.
    #[error(
        "Conflict: The name {0} is already assigned. You have to delete (or rename) that container to be able to assign {0} to a container again."
    )]
    NameTaken(String),
    /// The Swarm options are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The body is not valid for an engine.
    #[error("invalid JSON: {0}")]
    Body(#[from] json::Error),
    /// No engine is suitable.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// The engine refused.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The store is unavailable.
    #[error(transparent)]
    Store(#[from] NotRemembered),
}

impl Cluster {
    /// Creates a container on the best engine, or on the next best if that one can't be reached. Returns its ID.
    pub(crate) async fn create(&self, mut creation: Creation) -> Result<String, CreateError> {
        let mut wishes = Wishes::take(&mut creation.body)?;
        self.place_in_network(&mut creation.body, &mut wishes)?;
        let swarm_id = identify(&mut creation.body)?;
        let is_new = creation.successor_to.is_none();
        let _lock = if is_new { Some(self.lock_for_user(&swarm_id).await) } else { None };
        self.take_charge().await?;
        let image: String = creation.body.get("Image")?.unwrap_or_default();
        let mut tried: Vec<String> = creation.successor_to.iter().cloned().collect();
        let mut asked = Asked::of(self, &swarm_id, &creation);
        let mut retries = self.create_retry;
        loop {
            let request = Request::of(&creation.body, wishes.clone())?;
            let reservation = self.reserve(&request, &creation, &tried)?;
            let engine = reservation.engine.clone();
            let body = for_engine(&engine, &creation.body, &request)?;
            if wishes.is_rescheduled() {
                asked.announce().await?;
            }
            asked.begin(engine.addr());
            let error = match make(&engine, &creation, &body, &image, &swarm_id).await {
                // Without its details, the container could be neither rescheduled nor removed.
                Ok(id)
                    if wishes.is_rescheduled()
                        && !engine.picture().containers.contains_key(&id) =>
                {
                    EngineError::Silent { addr: engine.addr().to_owned() }
                }
                Ok(id) => {
                    asked.is_made = true;
                    if is_new {
                        self.cancel_intent(&swarm_id, &creation.name).await?;
                    }
                    return Ok(id);
                }
                Err(error) => error,
            };
            if error.is_uncertain() {
                count_attempt(&mut creation.body)?
            } else {
                drop(asked.addrs.pop())
            }
            tracing::error!(
                NodeID = engine.id(), NodeName = engine.name(), %error, "Failed to create container"
            );
            let addr = engine.addr().to_owned();
            let elsewhere = self.engines().iter().any(|engine| {
                engine.is_healthy()
                    && engine.addr() != addr
                    && !tried.contains(&engine.addr().to_owned())
            });
            let affinity = format!("image=={image}");
            if error.is_connection() && elsewhere && !wishes.names_node() {
                // Another engine may succeed. If this one creates the container after all, that copy is removed.
                tried.push(addr);
            } else if error.is_not_found()
                && !wishes.names_node()
                && !wishes.affinities.contains(&affinity)
                && self.has_image(&image)
            {
                wishes.affinities.push(affinity);
            } else if retries > 0 {
                retries -= 1;
            } else {
                drop(asked);
                self.save_intents().await;
                return Err(error.into());
            }
            tracing::warn!(Name = "Swarm", "Failed to create container: {error}, retrying");
        }
    }

    fn has_image(&self, name: &str) -> bool {
        let engines = self.engines();
        let mut images = engines.iter().flat_map(|engine| engine.picture().images.to_vec());
        images.any(|record| {
            record.image.is_named(name)
                || record.image.tags.iter().any(|tag| is_same_image(tag, name))
        })
    }

    /// Constrains a container to the engines that have its network: `node-1/net` to that engine, and the name or ID of
    /// a local network to the engines that have one.
    fn place_in_network(&self, body: &mut Object, wishes: &mut Wishes) -> Result<(), json::Error> {
        let mut host = body.object("HostConfig")?;
        let Some(mode) = host.get::<String>("NetworkMode")? else { return Ok(()) };
        let named = mode.split_once('/').and_then(|(node, name)| Some((self.engine(node)?, name)));
        if let Some((engine, name)) = named {
            if !wishes.names_node() {
                wishes.constraints.push(format!("node=={}", engine.name()));
            }
            host.set("NetworkMode", &name)?;
            body.set("HostConfig", &host)?;
        } else if !["default", "bridge", "host", "none"].contains(&mode.as_str()) {
            let networks = self.networks_called(&mode);
            // A network that spans engines is available on all of them.
            if !networks.is_empty() && networks.iter().all(Network::is_local) {
                let engines = networks.iter().flat_map(|network| &network.engines);
                let names: Vec<_> = engines.map(|engine| regex::escape(&engine.name())).collect();
                wishes.constraints.push(format!("node==~/^({})$/", names.join("|")));
            }
        }
        Ok(())
    }
}

/// Engines that were asked to create a container, and may have created it or may still do so. On drop, also after the
/// client has disconnected, all except the one that succeeded are watched for stray copies.
struct Asked<'c> {
    cluster: &'c Cluster,
    swarm_id: &'c str,
    /// None when rescheduling a lost container, which is retried, and once the creation is announced.
    name: Option<String>,
    addrs: Vec<String>,
    /// Whether the last engine created it.
    is_made: bool,
}

impl<'c> Asked<'c> {
    fn of(cluster: &'c Cluster, swarm_id: &'c str, creation: &Creation) -> Self {
        let name = creation.successor_to.is_none().then(|| creation.name.clone());
        Self { cluster, swarm_id, name, addrs: Vec::new(), is_made: false }
    }

    /// Records the creation as failed until it has succeeded. If this manager fails meanwhile, the client tries again,
    /// and the next primary has to know which container of that name to remove.
    async fn announce(&mut self) -> Result<(), NotRemembered> {
        let Some(name) = self.name.take_if(|name| !name.is_empty()) else { return Ok(()) };
        let intent = Intent::new(self.swarm_id, &name, "", Deed::NotMade, SystemTime::now());
        self.cluster.record(intent).await
    }

    fn begin(&mut self, addr: &str) {
        self.addrs.push(addr.to_owned());
    }
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        let mut addrs = std::mem::take(&mut self.addrs);
        let made_at = if self.is_made { addrs.pop() } else { None };
        if let (None, false, Some(name)) = (&made_at, addrs.is_empty(), &self.name) {
            self.cluster.note_not_made(self.swarm_id, name);
        }
        self.cluster.note_strays(addrs, made_at.as_deref(), self.swarm_id);
    }
}

/// Numbers the next attempt, to tell it from earlier ones whose outcome is unknown.
fn count_attempt(body: &mut Object) -> Result<(), json::Error> {
    let mut labels = labels(body)?;
    let before = labels.get(ATTEMPT_LABEL).and_then(|text| text.parse().ok()).unwrap_or(1_u32);
    labels.insert(ATTEMPT_LABEL.to_owned(), before.saturating_add(1).to_string());
    body.set("Labels", &labels)
}

/// Gives the container its Swarm ID, which it keeps when it is rescheduled.
fn identify(body: &mut Object) -> Result<String, json::Error> {
    let mut labels = labels(body)?;
    if let Some(id) = labels.get(ID_LABEL) {
        return Ok(id.clone());
    }
    let id: [u8; 32] = rand::random();
    let id = hex::encode(id);
    labels.insert(ID_LABEL.to_owned(), id.clone());
    body.set("Labels", &labels)?;
    Ok(id)
}

/// The request body for this engine, with CPU shares relative to its number of CPUs.
fn for_engine(engine: &Engine, body: &Object, request: &Request) -> Result<String, json::Error> {
    let mut host = body.object("HostConfig")?;
    if request.cpus == 0 || host.keys().next().is_none() {
        return Ok(body.to_string());
    }
    let mut body = body.clone();
    host.set("CpuShares", &cpus_to_shares(request.cpus, engine.picture().specs.cpus))?;
    body.set("HostConfig", &host)?;
    Ok(body.to_string())
}

/// Creates the container on this engine, and pulls its image first if it is missing.
async fn make(
    engine: &Engine,
    creation: &Creation,
    body: &str,
    image: &str,
    swarm_id: &str,
) -> Result<String, EngineError> {
    let first = post(engine, &creation.name, body).await;
    let made = match first {
        Err(error) if error.is_not_found() => {
            let pulled = pull(engine, image, creation.auth.as_ref()).await;
            pulled.map_err(|error| match error {
                // Whatever the reason is, another engine may have the image.
                EngineError::Refused { message, .. } => EngineError::NotPulled { message },
                other => other,
            })?;
            post(engine, &creation.name, body).await
        }
        made => made,
    };
    engine.note(&made);
    let made = match made {
        // The response was lost, but the container may exist.
        Err(error @ EngineError::Broken { .. }) => match with_label(engine, swarm_id).await {
            Some(made) => made,
            None => return Err(error),
        },
        made => made?,
    };
    let id = made["Id"].as_str().unwrap_or_default().to_owned();
    if id.is_empty() || !id.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err(engine.target().nonsense("a container without an identifier"));
    }
    if let Err(error) = read_container(engine, &id).await {
        // The container exists all the same. The engine's events or the next full refresh will fill in the details.
        tracing::warn!(
            "Created container {id}, but failed to inspect it on {}: {error}",
            engine.name()
        );
    }
    Ok(id)
}

/// The engine's list entry for the container with this Swarm ID.
async fn with_label(engine: &Engine, swarm_id: &str) -> Option<Value> {
    let filters = json!({ "label": [format!("{ID_LABEL}={swarm_id}")] }).to_string();
    let path = format!("/containers/json?all=1&filters={}", swarm_http::percent::encoded(&filters));
    let mut found: Vec<Value> = engine.target().get(&path, LOOK_TIMEOUT).await.ok()?;
    // An engine may ignore the filter.
    found.retain(|summary| summary["Labels"][ID_LABEL] == swarm_id);
    found.pop()
}

async fn post(engine: &Engine, name: &str, body: &str) -> Result<Value, EngineError> {
    let path = match name {
        "" => "/containers/create".to_owned(),
        name => format!("/containers/create?name={}", swarm_http::percent::encoded(name)),
    };
    engine
        .target()
        .ask(Method::POST, &path, HeaderMap::new(), Some(body.to_owned()), CREATE_TIMEOUT)
        .await
}

/// Pulls an image to one engine.
async fn pull(engine: &Engine, image: &str, auth: Option<&HeaderValue>) -> Result<(), EngineError> {
    let has_tag = image.contains('@') || image.rsplit('/').next().unwrap_or_default().contains(':');
    let tag = if has_tag { "" } else { "&tag=latest" };
    let path = format!("/images/create?fromImage={}{tag}", swarm_http::percent::encoded(image));
    let mut headers = HeaderMap::new();
    let none = base64::engine::general_purpose::URL_SAFE.encode("{}");
    let auth = auth.cloned().or_else(|| HeaderValue::from_str(&none).ok());
    if let Some(auth) = auth {
        headers.insert("X-Registry-Auth", auth);
    }
    engine.target().lines(Method::POST, &path, headers, PULL_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hostile::{Answer, engine, honest, manager, wait_for_rows};

    #[tokio::test(flavor = "multi_thread")]
    async fn containers_go_where_their_network_is() {
        let id = |name: &str| format!("{name:0<64}");
        let network =
            |id: String, name: &str, scope: &str| json!({"Id": id, "Name": name, "Scope": scope});
        let mut addrs = Vec::new();
        for (number, name) in ["a.1", "b", "c"].into_iter().enumerate() {
            let mut networks = vec![
                network(id(&format!("0{number}")), "bridge", "local"),
                network(id("ff"), "wide", "global"),
            ];
            if name != "c" {
                networks.push(network(id(&format!("1{number}")), "app", "local"));
            }
            let (addr, _) = engine(move |path| match path {
                "/networks" => Answer::Json(networks.clone().into()),
                _ => honest(name, path),
            })
            .await;
            addrs.push(addr);
        }
        let manager = manager(&addrs.iter().map(String::as_str).collect::<Vec<_>>());
        wait_for_rows(&manager, "Status", |rows| rows == ["Healthy"; 3]).await;
        for (mode, constraint, expect) in [
            ("bridge", "", "bridge"),
            ("wide", "", "wide"),
            ("none of these", "", "none of these"),
            // Several engines have a local network of this name.
            ("app", r"node==~/^(a\.1|b)$/", "app"),
            ("a.1/app", "node==a.1", "app"),
            ("b/bridge", "node==b", "bridge"),
            // By ID, and by ID prefix.
            (&id("11"), "node==~/^(b)$/", &id("11")),
            (&id("11")[..12], "node==~/^(b)$/", &id("11")[..12]),
            ("10", r"node==~/^(a\.1)$/", "10"),
            ("ff", "", "ff"),
        ] {
            let body = json!({"HostConfig": {"NetworkMode": mode}});
            let mut body = Object::of(&body).expect("an object");
            let mut wishes = Wishes::default();
            manager.cluster.place_in_network(&mut body, &mut wishes).expect("a body");
            assert_eq!(wishes.constraints.join(" "), constraint, "{mode}");
            assert_eq!(json!(body)["HostConfig"]["NetworkMode"], expect, "{mode}");
        }
    }
}
