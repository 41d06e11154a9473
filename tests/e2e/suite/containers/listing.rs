//! The list of containers follows every change, although the daemon reuses its entries.

use swarm_e2e::{IMAGE, await_output, can_run, single};
use swarm_testkit::Engine;

/// Checks a column. This also leaves an entry that the next change has to replace.
#[track_caller]
fn check(engine: &impl Engine, column: &str, expect: &str) {
    let shown =
        engine.docker_line(&format!("ps -a --no-trunc -f label=Status --format {{{{.{column}}}}}"));
    assert_eq!(shown.ok(), expect);
}

#[track_caller]
fn await_status(engine: &impl Engine, condition: impl Fn(&str) -> bool) {
    await_output(engine, &["ps", "-a", "-f", "label=Status", "--format", "{{.Status}}"], condition);
}

#[test]
fn the_list_follows_every_change() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    engine.docker_line(&format!("tag {IMAGE} app:1")).ok();
    engine.docker_line("create --name one -l Status= -p 127.0.0.1:8080:80 app:1 sleep 1000").ok();
    check(engine, "Status", "Created");
    engine.docker_line("start one").ok();
    check(engine, "Ports", "127.0.0.1:8080->80/tcp");
    check(engine, "Labels", "Status=");
    await_status(engine, |status| status.starts_with("Up ") && status.trim().ends_with("seconds"));
    engine.docker_line("rename one two").ok();
    check(engine, "Names", "two");

    engine.docker_line("rmi app:1").ok();
    check(engine, "Image", &engine.docker_line("inspect -f {{.Image}} two").ok());
    engine.docker_line(&format!("tag {IMAGE} app:1")).ok();
    check(engine, "Image", "app:1");

    engine.docker_line(&format!("run -d --name parent --link two:db {IMAGE} sleep 1000")).ok();
    check(engine, "Names", "two,parent/db");
    engine.docker_line("rename parent other").ok();
    check(engine, "Names", "two,other/db");
    engine.docker_line("rm -f other").ok();
    check(engine, "Names", "two");

    let network = engine.docker_line("network create back").ok();
    engine.docker_line("network disconnect bridge two").ok();
    check(engine, "Networks", "");
    engine.docker_line("network connect back two").ok();
    check(engine, "Networks", "back");
    engine.docker_line("kill two").ok();
    await_status(engine, |status| status.starts_with("Exited (137) "));

    // A stopped container names its network, whose ID can change.
    let list = || {
        let (_, entries) = swarm_e2e::request(engine, "GET", "/containers/json?all=1", b"");
        entries[0]["NetworkSettings"]["Networks"]["back"]["NetworkID"].clone()
    };
    assert_eq!(list(), network);
    engine.docker_line("network rm back").ok();
    let network = engine.docker_line("network create back").ok();
    assert_eq!(list(), network);
    engine.docker_line("rm two").ok();
    check(engine, "Names", "");

    let health = ["--health-cmd", "test -e /well", "--health-interval", "100ms"];
    let run = ["run", "-d", "--name", "checked", "-l", "Status="];
    engine.docker(&[&run[..], &health, &[IMAGE, "sleep", "1000"]].concat()).ok();
    await_status(engine, |status| status.contains("(unhealthy)"));
    engine.docker_line("exec checked touch /well").ok();
    await_status(engine, |status| status.contains("(healthy)"));
}
