//! Joins the hosts into one swarm and creates the network and the services, through the Docker API only.

use anyhow::Context as _;
use hyper::body::Bytes;
use serde_json::{Value, json};

use super::hello;
use super::host::Host;

/// The overlay network of both services.
pub(crate) const NETWORK: &str = "demo";
/// The service with the published port. It calls [`BACKEND`] by name.
pub(crate) const WEB: &str = "web";
pub(crate) const BACKEND: &str = "backend";
/// The port on which every host answers.
pub(crate) const PUBLISHED_PORT: u16 = 8080;
/// The number of each service's tasks. With more, the commands would scroll off a small terminal.
const REPLICAS: u64 = 3;
const PORT: u16 = 2377;

/// The first host becomes the manager, the others its workers.
pub(crate) async fn form(hosts: &[Host]) -> anyhow::Result<()> {
    let Some((manager, workers)) = hosts.split_first() else { return Ok(()) };
    let listen = format!("0.0.0.0:{PORT}");
    let init = json!({
        "ListenAddr": listen,
        "AdvertiseAddr": manager.address(),
        "Spec": {},
    });
    manager.client().post("/swarm/init", &init).await?;
    let swarm = manager.client().get("/swarm").await?;
    let token = swarm["JoinTokens"]["Worker"].as_str().context("no join token")?;
    for worker in workers {
        let join = json!({
            "ListenAddr": listen,
            "AdvertiseAddr": worker.address(),
            "RemoteAddrs": [format!("{}:{PORT}", manager.address())],
            "JoinToken": token,
        });
        let joined = worker.client().post("/swarm/join", &join).await;
        joined.with_context(|| format!("joining {}", worker.name()))?;
    }
    Ok(())
}

/// Loads the image into every host's engine.
pub(crate) async fn load_image(hosts: &[Host]) -> anyhow::Result<()> {
    let archive = Bytes::from(hello::image_archive().context("building the image")?);
    for host in hosts {
        let loaded = host.client().post_archive("/images/load?quiet=1", archive.clone()).await;
        loaded.with_context(|| format!("loading the image on {}", host.name()))?;
    }
    Ok(())
}

/// Creates the network and the services on the manager.
pub(crate) async fn create_services(manager: &Host) -> anyhow::Result<()> {
    let client = manager.client();
    let network = json!({ "Name": NETWORK, "Driver": "overlay", "Attachable": true });
    client.post("/networks/create", &network).await?;
    client.post("/services/create", &service(BACKEND, &[])).await?;
    let mut web = service(WEB, &["--call", BACKEND]);
    let port = json!({ "TargetPort": hello::PORT, "PublishedPort": PUBLISHED_PORT });
    web["EndpointSpec"] = json!({ "Ports": [port] });
    client.post("/services/create", &web).await?;
    Ok(())
}

fn service(name: &str, arguments: &[&str]) -> Value {
    json!({
        "Name": name,
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": hello::IMAGE,
                "Args": arguments,
                "Env": [
                    format!("{}={{{{.Service.Name}}}}.{{{{.Task.Slot}}}}", hello::TASK),
                    format!("{}={{{{.Node.Hostname}}}}", hello::NODE),
                ],
            },
            "Networks": [{ "Target": NETWORK }],
        },
        "Mode": { "Replicated": { "Replicas": REPLICAS } },
    })
}
