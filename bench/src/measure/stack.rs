//! The time to deploy a stack of 20 services on three hosts with the `docker` command line, and to remove it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Map, Value, json};

use super::{Goal, Samples};
use crate::api::Client;
use crate::interrupt::wait;
use crate::side::Side;

pub(crate) const DEPLOY: &str = "deploy a stack of 20 services";
const SERVICES: usize = 20;
const ROUNDS: usize = 5;
/// The pause between rounds, so that the cleanup of one round does not slow down the next.
const PAUSE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(15);
const TIMEOUT: Duration = Duration::from_secs(90);

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let path = side.engine(0).host().directory().join("stack.yml");
    std::fs::write(&path, stack_file(&side.image).to_string())?;
    let path = path.display().to_string();
    let mut nodes = (0..side.len()).map(|node| side.client(node)).collect::<Result<Vec<_>>>()?;
    let mut deploys = Vec::new();
    let mut removals = Vec::new();
    for round in 0..ROUNDS {
        // Docker can't deploy a stack while the network of its predecessor is being removed.
        let name = format!("stack{round}");
        let deploy = ["stack", "deploy", "--resolve-image", "never", "-c", &path, &name];
        deploys.push(time(side, &deploy, || {
            let tasks = list(&mut nodes[0], "/tasks")?;
            Ok(tasks.iter().filter(|task| task["Status"]["State"] == "running").count() == SERVICES)
        })?);
        removals.push(time(side, &["stack", "rm", &name], || is_empty(&mut nodes))?);
        std::thread::sleep(PAUSE);
    }
    Ok(vec![
        Samples::new(DEPLOY, Goal::ShareOfDocker(0.2), deploys),
        Samples::new("remove that stack", Goal::UnboundMilliseconds, removals),
    ])
}

/// JSON is valid YAML. The services have no virtual IPs, for which Docker needs IPVS.
fn stack_file(image: &str) -> Value {
    let service = json!({
        "image": image,
        "command": ["sleep", "1000000"],
        "stop_signal": "SIGKILL",
        "deploy": { "endpoint_mode": "dnsrr" },
    });
    let services = (0..SERVICES).map(|number| (format!("service{number}"), service.clone()));
    json!({ "version": "3.8", "services": services.collect::<Map<_, _>>() })
}

/// Returns the milliseconds from the start of a command until a state is reached.
fn time(side: &Side, command: &[&str], mut is_done: impl FnMut() -> Result<bool>) -> Result<f64> {
    let start = Instant::now();
    let output = side.engine(0).docker(command);
    ensure!(output.success(), "{output}");
    wait(&output.command, TIMEOUT, POLL, || Ok(is_done()?.then_some(())))?;
    Ok(start.elapsed().as_secs_f64() * 1000.0)
}

/// Whether the manager has no tasks, and no node has a container.
fn is_empty(nodes: &mut [Client]) -> Result<bool> {
    if !list(&mut nodes[0], "/tasks")?.is_empty() {
        return Ok(false);
    }
    for node in nodes {
        if !list(node, "/containers/json?all=1")?.is_empty() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn list(client: &mut Client, path: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_slice(&client.read(path)?)?)
}
