//! `swarm proxy logs`.

use swarm_e2e::{await_running, can_run};
use swarm_testkit::Engine as _;

use super::{assert_refused, await_text, create, run, shell};

#[test]
fn the_log_of_one_site_has_the_lines_of_all_proxies() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(2);
    let manager = &cluster[0];
    assert_refused(run(manager, "swarm proxy logs"), "swarm proxy enable");
    run(manager, "swarm proxy enable").ok();
    create(manager, "web", "a.shop.test,b.shop.test,other.test", "--label swarm.http.tls=off").ok();
    await_running(manager, "web", 1);
    let logs = |arguments: &str| run(manager, &format!("swarm proxy logs {arguments}"));
    let urls = |text: &str| {
        let urls = text.lines().filter_map(|line| line.split(' ').nth(3)?.strip_prefix("http://"));
        urls.collect::<Vec<_>>().join(" ")
    };
    let ask = |node: usize, url: &str| {
        let host = cluster[node].host();
        let flags = format!(
            "-sS --noproxy '*' -m 40 -A 'x http://a.shop.test/' --connect-to ::{}:",
            host.address()
        );
        shell(host, &format!("curl {flags} http://{url}")).ok();
        await_text(url, || logs(""));
    };
    for (node, url) in
        [(0, "a.shop.test/1"), (1, "a.shop.test/api/2"), (0, "b.shop.test/3"), (1, "other.test/4")]
    {
        ask(node, url);
    }
    for (arguments, expect) in [
        ("a.shop.test", "a.shop.test/1 a.shop.test/api/2"),
        ("a.shop.test/api", "a.shop.test/api/2"),
        ("'*.shop.test' --tail 2", "a.shop.test/api/2 b.shop.test/3"),
        ("--tail 1", "other.test/4"),
        ("--tail 0", ""),
        ("a.shop.test --since 2100-01-01", ""),
    ] {
        assert_eq!(urls(&logs(arguments).ok()), expect, "{arguments}");
    }
    assert_refused(logs("https://a.shop.test"), "expected a host");

    // The follower ends with its host.
    run(manager, "exec >followed 2>&1; swarm proxy logs a.shop.test --tail 1 --follow &").ok();
    let followed = || shell(manager.host(), "cat followed");
    await_text("/api/2", followed);
    ask(0, "other.test/5");
    ask(1, "a.shop.test/6");
    await_text("/6", followed);
    assert_eq!(urls(&followed().ok()), "a.shop.test/api/2 a.shop.test/6");
}
