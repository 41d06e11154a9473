//! What the nodes use and store, and a task's error on a phone.

use swarm_e2e::swarm;
use swarm_testkit::Dashboard;

use super::{can_browse, look};
use crate::operations::status::operate;

#[test]
fn shows_usage_volumes_secrets_and_errors() {
    if !can_browse() {
        return;
    }
    let cluster = swarm(2);
    let script = "echo hunter2 | docker secret create password -; echo hunter2 | docker config create spare -
        only node2 node1; serve db 'date >/data/rows; sleep 1d' --secret password --mount source=rows,target=/data
        runs db node2; eventually docker exec db.1 cat /data/rows; only node1 node2; runs db node1
        serve web 'echo no database; exit 3' --restart-condition none";
    operate(&cluster[0], script).ok();
    let dashboard = Dashboard::start(cluster.lab(), &cluster[0]);
    let browser = &mut dashboard.browse();
    for name in ["CPU", "Memory", "Disk"] {
        browser.sees(".gauges", name);
    }
    browser.sees(".finding samp", "no database");
    look(browser, "usage");

    browser.choose(".finding a", "service web");
    browser.sees("#tasks td.text", "non-zero exit (3)");
    browser.emulate(360, 740, "light");
    browser
        .wait_for("document.querySelector('#tasks td.text').getBoundingClientRect().right <= 360");
    look(browser, "error");

    browser.choose("#top a", "Volumes");
    browser.sees("tbody tr:first-child", "started empty");
    browser.sees("tbody tr:last-child", "left behind");
    look(browser, "volumes");

    browser.choose("#top a", "Secrets");
    browser.sees("tbody tr:first-child", "password");
    browser.sees("tbody tr:first-child a", "db");
    browser.sees("tbody tr:last-child", "no service");
    browser.sees_no("main", "hunter2");
    look(browser, "secrets");
}
