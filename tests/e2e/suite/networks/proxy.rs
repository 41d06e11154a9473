//! The HTTP proxy, with curl and h2load as clients.

mod certificates;
mod isolation;
mod load;
mod logs;
mod memory;
mod near;
mod options;
mod primaries;

use std::net::Ipv4Addr;
use std::thread;

use swarm_e2e::{IMAGE, PATIENCE, await_output, await_running, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, Host, Output, swarm_binary, wait_until};

/// A server that is slow to start, dies at once with all its requests, and answers a program's request with `$STATUS`.
const SERVER: &str = r#"cd /var/www; mkdir cgi-bin; echo $TEXT >index.html
    printf '#!/bin/sh\necho "Status: ${STATUS:-200} X"; echo; echo $TEXT $HTTP_X_REAL_IP' >cgi-bin/who; chmod +x cgi-bin/who
    sleep 1; exec httpd -f -p 8080"#;

/// Runs a script in the directory that all hosts of the lab share.
fn shell(host: &Host, script: &str) -> Output {
    host.strict_shell(&format!("cd {}/..; {script}", host.directory().display()))
}

fn run(daemon: &Daemon, script: &str) -> Output {
    let socket = daemon.socket();
    let swarm = swarm_binary();
    shell(
        daemon.host(),
        &format!(
            "export DOCKER_HOST=unix://{}; swarm() {{ {} \"$@\"; }}; {script}",
            socket.display(),
            swarm.display()
        ),
    )
}

fn assert_refused(output: Output, text: &str) {
    assert!(!output.success() && output.stderr.contains(text), "{output}");
}

fn await_text(what: &str, command: impl Fn() -> Output) {
    wait_until(PATIENCE * 3, what, || command().stdout.contains(what).then_some(()));
}

fn create(manager: &Daemon, name: &str, routes: &str, flags: &str) -> Output {
    let line = format!(
        "service create --detach --no-resolve-image --stop-signal KILL --name {name} --env TEXT={name} \
         --label swarm.http={routes} --label swarm.http.port=8080 {flags} {IMAGE} sh -c"
    );
    manager.docker_line_with(&line, &[SERVER])
}

/// Writes `own.pem` and `own.key`.
fn sign(host: &Host, name: &str) {
    let key = "-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout own.key";
    let extensions = format!("-addext subjectAltName={name} -addext basicConstraints=CA:FALSE");
    shell(
        host,
        &format!(
            "openssl req -x509 {key} -out own.pem -subj /CN=own {extensions}; cp own.pem roots.pem"
        ),
    )
    .ok();
}

fn curl(client: &Host, node: Ipv4Addr, arguments: &str) -> Output {
    shell(
        client,
        &format!(
            "curl -sS --noproxy '*' --max-time 40 --cacert roots.pem --connect-to ::{node}: {arguments}"
        ),
    )
}

/// Sends requests with a body, which can't be repeated, and returns how many it has sent. All of those must succeed.
fn h2load(client: &Host, node: Ipv4Addr, count: usize, arguments: &str) -> usize {
    // In h2load's log, a request that was prepared but never sent has the start time 0.
    let command = format!(
        "echo >body; rm -f h2load.log; h2load -n {count} -T 60 -d body --log-file h2load.log --connect-to {node}:443 {arguments}
         echo ' '$(grep -c '^0\\s' h2load.log) unsent"
    );
    let output = shell(client, &command).ok();
    let number = |word| output.split_once(word)?.0.rsplit(' ').next()?.parse::<usize>().ok();
    let sent = number(" started").unwrap_or_default() - number(" unsent").unwrap_or_default();
    // A proxy that stops asks its clients of HTTP/2 to go elsewhere. h2load then gives up the requests that it has not sent.
    let was_sent_away = !arguments.contains("--h1") && sent > 0;
    assert!(number(" 2xx") == Some(sent) && (sent == count || was_sent_away), "{output}");
    sent
}

/// Sends such requests until `work` has ended.
fn without_loss(client: &Host, node: Ipv4Addr, host: &str, work: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let work = scope.spawn(work);
        while !work.is_finished() {
            for protocol in ["--h1", ""] {
                h2load(client, node, 40, &format!("-c 4 {protocol} https://{host}/cgi-bin/who"));
            }
        }
    });
}

/// A manager and two workers, with the proxy and a certificate for `*.shop.test` in the secret `tls`.
fn with_secret() -> (Cluster, Host) {
    let cluster = swarm_e2e::swarm(3);
    let client = cluster.lab().host("client");
    sign(&client, "DNS:*.shop.test");
    run(&cluster[0], "cat own.key own.pem | docker secret create tls -; swarm proxy enable").ok();
    (cluster, client)
}

const ON_WORKER: &str = "--label swarm.http.tls=secret:tls --constraint node.role==worker";

#[test]
fn routes_serve_on_every_node_and_outlast_the_daemon() {
    if !can_run() {
        return;
    }
    let (mut cluster, client) = with_secret();
    let manager = &cluster[0];
    create(manager, "web", "www.shop.test", ON_WORKER).ok();
    run(manager, "swarm proxy disable").ok();
    await_text("web is not served", || run(manager, "swarm status"));
    let early = create(manager, "api", "www.shop.test/cgi-bin", "--label swarm.http.tls=off");
    assert!(early.success() && early.stderr.contains("no effect until"), "{early}");
    run(manager, "docker service update -d --env-add TEXT=wrong api; swarm proxy enable; docker service rollback -q api").ok();
    for node in cluster.daemons() {
        await_text("web", || {
            curl(&client, node.host().address(), "--location http://www.shop.test")
        });
        assert_eq!(
            curl(&client, node.host().address(), "http://www.shop.test/cgi-bin/who").ok(),
            format!("api {}", client.address())
        );
    }
    await_text("GET https://www.shop.test/ 200", || {
        run(manager, "docker service logs swarm-proxy")
    });
    await_text("\"Requests\":3", || run(manager, "swarm proxy ls --format json"));

    assert_refused(create(manager, "other", "WWW.shop.test", ""), "belongs to another service");
    assert_refused(create(manager, "other", "shop.test", ON_WORKER), "not valid for shop.test");
    assert_refused(run(manager, "docker secret rm tls"), "certificate of service web");
    let status = run(
        manager,
        "cat /proc/$(docker inspect -f {{.State.Pid}} $(docker ps -lqf name=swarm-proxy))/status",
    )
    .ok();
    assert!(
        status.contains("Uid:\t65530") && status.contains("CapBnd:\t0000000000000000"),
        "{status}"
    );

    // Even with a route through the ingress network, one routed task does not reach another.
    let address =
        run(manager, r"docker exec web.1 ip -4 address | grep -o '10\.255\.[0-9.]*' | head -n 1")
            .ok();
    let node = cluster
        .daemons()
        .iter()
        .find(|it| !it.docker_line("ps -qf name=api").ok().is_empty())
        .expect("a node");
    let inside = "nsenter -n -t $(docker inspect -f {{.State.Pid}} $(docker ps -lqf name=api))";
    let attempt = format!(
        "{inside} sh -c 'ip rule add to {address} table 83 && curl -sS --noproxy {address} -m 2 {address}:8080'"
    );
    assert_refused(run(node, &attempt), "(28)");

    cluster[0].kill();
    assert_eq!(curl(&client, cluster[1].host().address(), "https://www.shop.test").ok(), "web");
    cluster[0].restart();
    await_running(&cluster[0], "web", 1);
    run(&cluster[0], "docker service update -d --label-add swarm.http=new.shop.test web").ok();
    await_text("web", || curl(&client, cluster[1].host().address(), "https://new.shop.test"));

    assert_refused(
        run(&cluster[0], "swarm proxy enable --constraint node.role==x"),
        "no node meets",
    );
    run(&cluster[0], "swarm proxy enable --constraint node.role==worker; swarm proxy disable").ok();
    run(&cluster[0], "swarm proxy enable").ok();
    await_running(&cluster[0], "swarm-proxy", 2);
    assert_refused(
        run(&cluster[0], "swarm proxy enable --constraint node.role==manager"),
        "would stop all proxies",
    );
    await_text("web", || curl(&client, cluster[0].host().address(), "https://new.shop.test"));
    cluster[0].kill_machine();
    for node in 1..3 {
        assert_eq!(
            curl(&client, cluster[node].host().address(), "https://new.shop.test").ok(),
            "web"
        );
    }
}

#[test]
fn a_single_replica_loses_no_request() {
    if !can_run() {
        return;
    }
    let (cluster, client) = with_secret();
    let node = cluster[1].host().address();
    create(&cluster[0], "web", "www.shop.test", ON_WORKER).ok();
    await_text("web", || curl(&client, node, "https://www.shop.test"));
    without_loss(&client, node, "www.shop.test", || replace_all(&cluster[0], &client, node));
}

/// Updates the service `web` and rolls it back, drains its node, and replaces the proxies.
fn replace_all(manager: &Daemon, client: &Host, node: Ipv4Addr) {
    for (command, text) in [("update --env-add TEXT=new", "new"), ("rollback", "web")] {
        run(manager, &format!("docker service {command} --detach web")).ok();
        await_text(text, || curl(client, node, "https://www.shop.test"));
    }
    let home =
        run(manager, "docker service ps -f desired-state=running --format {{.Node}} web").ok();
    run(manager, &format!("docker node update --availability drain {home}")).ok();
    run(manager, "docker service update --quiet --force swarm-proxy").ok();
    run(manager, &format!("docker node update --availability active {home}")).ok();
}

#[test]
fn a_release_that_answers_with_errors_is_rolled_back() {
    if !can_run() {
        return;
    }
    let (cluster, client) = with_secret();
    let manager = &cluster[0];
    let ask =
        || curl(&client, manager.host().address(), "'https://www.shop.test/cgi-bin/who?[1-10]'");
    create(
        manager,
        "web",
        "www.shop.test",
        &format!("{ON_WORKER} --label swarm.http.max-errors=5% --update-monitor 5m"),
    )
    .ok();
    await_text("web", ask);
    run(manager, "docker service update --detach --env-add STATUS=500 --env-add TEXT=broken web")
        .ok();
    await_text("broken", ask);
    await_text("web", ask);
    await_output(manager, &["service", "inspect", "web"], |it| it.contains("rollback_completed"));
    await_text("requests with errors, which exceeds", || run(manager, "swarm status"));

    create(
        manager,
        "grpc",
        "grpc.shop.test",
        &format!("{ON_WORKER} --label swarm.http.protocol=h2c"),
    )
    .ok();
    swarm_e2e::await_task_error(manager, "grpc", "port 8080 does not answer in HTTP/2");

    let silent = format!(
        "service create --detach --no-resolve-image --name silent --label swarm.http=silent.shop.test \
         --label swarm.http.port=8080 {ON_WORKER} {IMAGE} nc -ll -p 8080 -e sleep 1000"
    );
    manager.docker_line(&silent).ok();

    // The proxy's own errors count too, once it no longer holds the requests.
    run(manager, "docker service update --detach --label-add swarm.http.port=81 web").ok();
    swarm_e2e::await_task_error(manager, "web", "nothing listens on 0.0.0.0:81");
    await_text("web", ask);

    // This report takes about a minute, since each probe runs into its timeout.
    await_text("but has not answered", || run(manager, "docker service ps --no-trunc silent"));
}
