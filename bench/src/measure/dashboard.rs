//! The dashboard of a large swarm, in Chromium: how soon it shows its first screen, and a change.

use std::time::Instant;

use anyhow::Result;
use serde_json::json;
use swarm_testkit::{Browser, Dashboard};

use super::nodes::{NODES, REST, start_nodes, start_tasks};
use super::{Goal, Samples};
use crate::interrupt::check;
use crate::service::{Service, spec};
use crate::side::Side;

const ROUNDS: usize = 9;
/// The files, and the page that has come over the websocket.
const LOADED_BYTES: &str = "performance.getEntries().reduce((sum, it) => sum + (it.transferSize ?? 0), new Blob([document.body.innerHTML]).size)";

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let _simulated_nodes = start_nodes(side, &mut manager, NODES)?;
    start_tasks(side, &mut manager)?;
    std::thread::sleep(REST);

    let start = Instant::now();
    let dashboard = Dashboard::start(side.lab(), side.engine(0));
    let starts = vec![start.elapsed().as_secs_f64()];
    let browser = &mut Browser::start(&dashboard.host);
    let mut screens = Vec::new();
    let mut sizes = Vec::new();
    let mut changes = Vec::new();
    for round in 0..ROUNDS {
        check()?;
        browser.open("about:blank");
        let start = Instant::now();
        browser.open(&dashboard.link());
        screens.push(seconds_until_painted(browser, start, ".tile", "many"));
        sizes.extend(browser.evaluate(LOADED_BYTES).as_f64().map(|bytes| bytes / 1e6));

        // The manager's card is on the first page.
        let name = format!("new{round}");
        let mut spec = spec(&name, &side.image, 1);
        spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role == manager"] });
        let start = Instant::now();
        Service::create(&mut manager, &spec)?;
        changes.push(seconds_until_painted(browser, start, ".tile.good", &name));
    }
    for page in ["", "services", "services/many0", "networks", "activity"] {
        browser.open(&format!("{}/{page}", dashboard.origin));
        browser.sees("#next", "");
        browser.screenshot(&format!("huge-{}", page.replace('/', "-")));
    }
    Ok(vec![
        Samples::new("dashboard with 30,000 tasks, start to link", Goal::Seconds(3.0), starts),
        Samples::new("its first screen", Goal::Seconds(1.0), screens),
        Samples::new("its first load", Goal::Megabytes(0.2), sizes),
        Samples::new("service create to a running task's tile", Goal::Seconds(0.5), changes),
    ])
}

fn seconds_until_painted(browser: &mut Browser, start: Instant, selector: &str, text: &str) -> f64 {
    browser.sees(selector, text);
    browser.evaluate("new Promise(done => requestAnimationFrame(() => setTimeout(done)))");
    start.elapsed().as_secs_f64()
}
