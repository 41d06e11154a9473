//! `swarm dashboard publish` and `unpublish`: keep the dashboard's service, and the secret with its login.

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use serde_json::{Value, json};
use swarm_base::terminal;
use swarm_client::objects::{Availability, Node, Service, StoredFile, Task, User};
use swarm_client::{Client, EndpointFlags};
use swarm_dashboard::Login;
use swarm_http::percent::encoded;
use swarm_proto::reports::Observations;
use swarm_task_rules::dashboard::{IMAGE, SERVICE};
use swarm_task_rules::labels::http::ROUTES;

use super::service::Settings;
use crate::proxy::{explained, warn};

/// The name of each secret begins with it. Without an underscore, it is the name of no deployer's secret.
const SECRET_PREFIX: &str = "swarm-dashboard-login-";
const START_MAX: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct Flags {
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    daemon: EndpointFlags,
}

pub(super) async fn publish(Flags { settings, daemon }: &Flags) -> anyhow::Result<()> {
    let client = &mut Client::connect(&daemon.endpoint()?).await?;
    let present = find(client).await?;
    check(client, settings, present.as_ref()).await?;
    let (login, password) = Login::generate();
    let name = format!("{SECRET_PREFIX}{:.8}", swarm_proto::id::new_id());
    let secret =
        json!({ "Name": name, "Data": BASE64_STANDARD.encode(serde_json::to_vec(&login)?) });
    let created: Value = client.post("/secrets/create", Some(&secret)).await.map_err(explained)?;
    let secret_id = created["ID"].as_str().context("the manager has not named the secret")?;
    let path = match &present {
        Some(it) => format!("/services/{}/update?version={}", encoded(&it.id.0), it.version.index),
        None => "/services/create".to_owned(),
    };
    let answer = client.post::<Value>(&path, Some(&settings.spec(secret_id, &name))).await;
    remove_unused_secrets(client).await;
    warn(&answer.map_err(explained)?);

    // The password is in force from here on, even if the wait fails.
    terminal::line(&format!("Address:  https://{}\nPassword: {password}", settings.host));
    terminal::line(if settings.allows_changes {
        "The password gives an admin's rights, and so root on every node."
    } else {
        "The password gives a viewer's rights: it shows the swarm and its logs, and changes nothing."
    });
    terminal::line("It is not shown again. Publishing again replaces it, and signs everybody out.");
    await_tasks(client, secret_id).await?;
    terminal::line(
        "The dashboard is running. \"swarm proxy ls\" shows the state of its certificate.",
    );
    Ok(())
}

pub(super) async fn unpublish(daemon: &EndpointFlags) -> anyhow::Result<()> {
    let client = &mut Client::connect(&daemon.endpoint()?).await?;
    // A deployer does not see the service, and would be told that there is none.
    users(client).await?;
    let present = find(client).await?;
    if let Some(service) = &present {
        client.delete(&format!("/services/{}", encoded(&service.id.0))).await.map_err(explained)?;
    }
    remove_unused_secrets(client).await;
    terminal::line(match present {
        Some(_) => "The dashboard is no longer published, and its password has ended.",
        None => "The dashboard is not published.",
    });
    Ok(())
}

async fn check(
    client: &mut Client,
    settings: &Settings,
    present: Option<&Service>,
) -> anyhow::Result<()> {
    let observations: Observations = client.get("/swarm/observations").await.map_err(explained)?;
    let users = users(client).await?;
    // A later grant gives no route on the dashboard's host, and must not prevent a new password.
    if present.and_then(|it| it.spec.labels.get(ROUTES)) != Some(&settings.host) {
        settings.check_deployers(&users)?;
    }
    ensure!(
        observations.has_proxy,
        "the dashboard is published through the proxy; \"swarm proxy enable --accept-terms\" starts it"
    );
    let nodes: Vec<Node> = client.get("/nodes").await.map_err(explained)?;
    let mut managers = nodes.iter().filter(|it| it.manager_status.is_some());
    ensure!(
        managers.any(|it| it.spec.availability == Availability::Active),
        "the dashboard runs on the managers, and all are drained or paused; activate one with \"docker node update --availability active\""
    );
    Ok(())
}

/// Only an admin gets this list.
async fn users(client: &mut Client) -> anyhow::Result<Vec<User>> {
    client.get("/swarm/users").await.map_err(explained)
}

async fn find(client: &mut Client) -> anyhow::Result<Option<Service>> {
    let path = format!("/services?filters={}", encoded(&json!({ "name": [SERVICE] }).to_string()));
    let services: Vec<Service> = client.get(&path).await.map_err(explained)?;
    match services.into_iter().find(|it| it.spec.name == SERVICE) {
        Some(it) if it.spec.task_template.container.image != IMAGE => {
            bail!("the service {SERVICE} is not the built-in dashboard, which needs that name")
        }
        found => Ok(found),
    }
}

/// The next command removes what this one can't.
async fn remove_unused_secrets(client: &mut Client) {
    let used = find(client).await.ok().flatten();
    let used = used.iter().flat_map(|it| &it.spec.task_template.container.secrets);
    let used = Vec::from_iter(used.map(|it| &it.secret_id));
    let secrets: Vec<StoredFile> = client.get("/secrets").await.unwrap_or_default();
    for secret in secrets {
        if secret.spec.name.starts_with(SECRET_PREFIX) && !used.contains(&&secret.id) {
            let _ = client.delete(&format!("/secrets/{}", encoded(&secret.id))).await;
        }
    }
}

/// Waits until all tasks run with this secret.
async fn await_tasks(client: &mut Client, secret_id: &str) -> anyhow::Result<()> {
    let path = format!("/tasks?filters={}", encoded(&json!({ "service": [SERVICE] }).to_string()));
    let is_new =
        |task: &Task| task.spec.container.secrets.iter().any(|it| it.secret_id == secret_id);
    let began = Instant::now();
    loop {
        // The request fails while the managers elect a leader.
        let mut wanted: Vec<Task> = client.get(&path).await.unwrap_or_default();
        wanted.retain(Task::is_wanted);
        let running = wanted.iter().filter(|task| task.runs() && is_new(task)).count();
        if running > 0 && running == wanted.len() {
            return Ok(());
        }
        ensure!(
            began.elapsed() < START_MAX,
            "the dashboard is published, but only {running} of its {} tasks run; \"swarm status\" shows why",
            wanted.len()
        );
        tokio::time::sleep(PAUSE).await;
    }
}
