//! Only the holder of the link gets in, and only from the dashboard's own pages.

use swarm_testkit::{Browser, Cluster, Dashboard, Engine};

use super::{can_browse, look};

#[test]
fn refuses_other_users_sites_and_hosts() {
    if !can_browse() {
        return;
    }
    let cluster = Cluster::swarm(1);
    let dashboard = Dashboard::start(cluster.lab(), &cluster[0]);
    let origin = &dashboard.origin;
    let curl =
        |flags: &str| dashboard.host.shell(&format!("curl --noproxy '*' -si {flags}")).stdout;
    let page = curl(origin);
    assert!(page.contains("frame-ancestors 'none'") && !page.contains("node1"), "{page}");
    assert!(
        curl(&format!("-H 'Host: 127.0.0.1.example.com' {origin}")).starts_with("HTTP/1.1 403")
    );
    assert!(curl(&format!("-d x {origin}")).starts_with("HTTP/1.1 405"));
    assert_eq!(curl(&origin.replace("127.0.0.1", &dashboard.host.address().to_string())), "");
    let upgrade = "-H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: a'";
    for other in ["", "null", "http://example.com", "http://127.0.0.1:1"] {
        assert!(
            curl(&format!("{upgrade} -H 'Origin:{other}' {origin}/session"))
                .starts_with("HTTP/1.1 403"),
            "{other}"
        );
    }

    let browser = &mut Browser::start(&dashboard.host);
    browser.open(origin);
    browser.sees("h1", "Not signed in");
    look(browser, "signed-out");
    let node = cluster[0].inspect_object("node", "self", "{{.ID}}");
    let drain = |token: &str| {
        format!(
        "new Promise(done => {{
            const socket = new WebSocket(`ws://${{location.host}}/session`);
            const messages = [{{ token: '{token}', path: '/', query: '' }}, {{ ask: {{ Drain: '{node}' }} }}, 'confirm', 'end'];
            socket.onopen = () => messages.forEach(it => socket.send(JSON.stringify(it)));
            socket.onclose = () => done(true);
        }})"
    )
    };
    browser.wait_for(&drain("wrong"));

    browser.open(&dashboard.link());
    browser.sees(".node", "node1");
    assert_eq!(browser.evaluate("location.hash + document.cookie"), "");
    assert_eq!(cluster[0].inspect_object("node", "self", "{{.Spec.Availability}}"), "active");
    browser.wait_for(&drain(&dashboard.token));
    browser.sees(".node", "drain");
}
