//! Real software as other users than root: nginx, PostgreSQL, and clients with the resolvers of glibc and Go.

use swarm_e2e::{await_output, await_running, can_run};
use swarm_testkit::{Cluster, Engine, Output, Software};

fn has_tools() -> bool {
    can_run() && Software::require_tools()
}

#[test]
fn nginx_logs_to_its_streams_and_stops_gracefully() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::start(1);
    let node = &cluster[0];
    Software::Nginx.load_into(node);
    for (name, flags) in [("piped", ""), ("terminal", "--tty"), ("supervised", "--init")] {
        let run = format!("run --detach --name {name} --hostname {name} --publish 8080:80 {flags}");
        node.docker_line_with(&run, &[Software::Nginx.image()]).ok();
        await_output(node, &["logs", name], |log| log.contains("start worker process "));
        assert_eq!(node.docker(&["exec", name, "stat", "-c", "%u", "/proc/1"]).ok(), "101");

        let mut curl = node.host().command("curl");
        let page = Output::of(curl.args(["--silent", "--fail", "http://127.0.0.1:8080/"])).ok();
        assert_eq!(page, format!("nginx on {name}"));
        await_output(node, &["logs", name], |log| log.contains("\"GET / HTTP/1.1\" 200"));

        node.docker(&["stop", "--time", "60", name]).ok();
        assert_eq!(node.docker(&["wait", name]).ok(), "0");
        await_output(node, &["logs", name], |log| log.contains("gracefully shutting down"));
    }
    let log = node.docker(&["logs", "piped"]);
    assert!(log.stdout.contains("GET /") && !log.stdout.contains("[notice]"), "{log}");
    assert!(log.stderr.contains("[notice]") && !log.stderr.contains("GET /"), "{log}");
}

#[test]
fn other_users_than_root_open_their_streams_by_name() {
    const SCRIPT: &str = "echo out >/dev/stdout && echo err >/dev/stderr && cat /dev/stdin";
    if !has_tools() {
        return;
    }
    let cluster = Cluster::start(1);
    let node = &cluster[0];
    Software::GlibcClient.load_into(node);
    let image = Software::GlibcClient.image();
    let health = "--health-interval 100ms --health-timeout 30s --health-cmd";
    node.docker_line_with(
        &format!("run --detach --name app {health}"),
        &[SCRIPT, image, "sleep", "1000"],
    )
    .ok();
    for command in [["run", "--interactive", image], ["exec", "--interactive", "app"]] {
        let output = node.docker_given(&[&command[..], &["sh", "-c", SCRIPT]].concat(), "in");
        assert_eq!(output.stderr, "err", "{output}");
        assert_eq!(output.ok(), "out\nin");
    }
    for command in [["run", "--tty", image], ["exec", "--tty", "app"]] {
        let script = ["sh", "-c", "echo out >/dev/stdout"];
        assert_eq!(node.docker(&[&command[..], &script].concat()).ok(), "out");
    }
    let format = "{{.State.Health.Status}}";
    await_output(node, &["inspect", "--format", format, "app"], |status| status == "healthy");

    let dockerfile = format!("FROM {image}\nRUN {SCRIPT}\n");
    node.docker_given(&["build", "-"], &dockerfile).ok();
    // An empty input is the host's /dev/null, which must keep its owner.
    let mut stat = node.host().command("stat");
    assert_eq!(Output::of(stat.args(["-c", "%u", "/dev/null"])).ok(), "0");
}

#[test]
fn postgres_keeps_its_data_in_a_volume_and_stops_cleanly() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::start(1);
    let node = &cluster[0];
    Software::Postgres.load_into(node);
    let image = Software::Postgres.image();
    let sql = |container: &str, statement: &str| {
        await_output(node, &["exec", container, "pg_isready"], |said| said.contains("accepting"));
        node.docker_line_with(&format!("exec --user postgres {container} psql -Atc"), &[statement])
            .ok()
    };
    node.docker_line_with("run --detach --name first --env POSTGRES_PASSWORD=secret", &[image])
        .ok();
    sql("first", "CREATE TABLE notes AS SELECT 'kept' AS text");
    assert_eq!(node.docker(&["exec", "first", "stat", "-c", "%U", "/proc/1"]).ok(), "postgres");
    node.docker(&["stop", "--time", "60", "first"]).ok();
    assert_eq!(node.docker(&["wait", "first"]).ok(), "0");
    let log = node.docker(&["logs", "first"]);
    assert!(log.stderr.contains("received fast shutdown request"), "{log}");

    node.docker_line_with("run --detach --name second --volumes-from first", &[image]).ok();
    assert_eq!(sql("second", "SELECT text FROM notes"), "kept");
    let log = node.docker(&["logs", "second"]);
    assert!(log.stderr.contains("database system was shut down at"), "{log}");
}

#[test]
fn clients_of_glibc_and_go_reach_a_service_on_another_node() {
    if !has_tools() {
        return;
    }
    let cluster = Cluster::swarm(2);
    let manager = &cluster[0];
    Software::GlibcClient.load_into(manager);
    Software::GoClient.load_into(manager);
    Software::Nginx.load_into(&cluster[1]);
    manager.docker_line("network create --driver overlay --attachable shop").ok();
    let create = "service create --detach --no-resolve-image --name web --hostname web \
                  --network shop --replicas 2 --constraint node.role==worker";
    manager.docker_line_with(create, &[Software::Nginx.image()]).ok();
    await_running(manager, "web", 2);
    await_output(manager, &["service", "logs", "web"], |log| {
        log.matches("start worker process ").count() == 2
    });

    let run = |client: Software, arguments: &[&str]| {
        manager.docker_line_with(&format!("run --rm --network shop {}", client.image()), arguments)
    };
    assert_eq!(run(Software::GlibcClient, &["curl", "-fsS", "http://web/"]).ok(), "nginx on web");
    assert_eq!(run(Software::GoClient, &["get", "http://web/"]).ok(), "nginx on web");

    let of_go = run(Software::GoClient, &["lookup", "tasks.web"]).ok();
    assert_eq!(of_go.lines().count(), 2, "{of_go}");
    let script = "getent ahosts tasks.web | cut -d ' ' -f 1 | sort -u";
    assert_eq!(run(Software::GlibcClient, &["sh", "-c", script]).ok(), of_go);
}
