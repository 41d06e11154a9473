//! The labels that set options of routes.

use std::collections::BTreeSet;

use swarm_e2e::{IMAGE, PATIENCE, await_running, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, Host, Output, wait_until};

use super::{assert_refused, curl, run, sign};
use crate::support::cli_plugins::compose_for_stacks;

/// Serves the text `main` on port 80, and `second` on port 81. `who` names the task and the path that it has got.
const SERVER: &str = r#"mkdir -p /main/cgi-bin /main/admin /second; cd /main
    echo main >index.html; echo admin >admin/index.html; echo second >/second/index.html; seq 2000 >long.html
    printf '#!/bin/sh\ncat >/dev/null; echo; echo $(hostname) $REQUEST_URI' >cgi-bin/who
    printf '#!/bin/sh\nsleep 1000; echo; echo late' >cgi-bin/slow; chmod +x cgi-bin/*
    httpd -p 81 -h /second; exec httpd -f -p 80"#;

/// The password of `ann` is `open sesame`.
const USERS: &str =
    "ann:$2y$05$abcdefghijklmnopqrstuupx2xBUC4954936wVIjyyPHmUBFu0wCW\nbob:plain text\n";

/// `labels` has the routes, and then the labels `swarm.http.*`, all separated by spaces.
fn create(manager: &Daemon, name: &str, replicas: usize, labels: &str) -> Output {
    create_with(manager, name, &format!("--replicas {replicas}"), labels)
}

fn create_with(manager: &Daemon, name: &str, flags: &str, labels: &str) -> Output {
    let labels = labels.replace(' ', " --label swarm.http.");
    let line = format!(
        "service create --detach --no-resolve-image --stop-signal KILL --name {name} {flags} \
         --label swarm.http.tls=secret:tls --label swarm.http={labels} {IMAGE} sh -c"
    );
    manager.docker_line_with(&line, &[SERVER])
}

/// Enables the proxy, stores the secrets `tls` and `users`, and returns a client.
fn prepare(cluster: &Cluster) -> Host {
    let client = cluster.lab().host("client");
    sign(&client, "DNS:*.shop.test");
    let script = format!(
        "cat own.key own.pem | docker secret create tls -; printf %s '{USERS}' | docker secret create users -
         swarm proxy enable"
    );
    run(&cluster[0], &script).ok();
    client
}

fn status(client: &Host, node: &Daemon, arguments: &str) -> String {
    let arguments = format!("--output /dev/null --write-out '%{{http_code}}' {arguments}");
    curl(client, node.host().address(), &arguments).stdout.trim().to_owned()
}

fn await_status(client: &Host, node: &Daemon, arguments: &str, expected: &str) {
    let what = format!("{expected} for {arguments}");
    wait_until(PATIENCE * 3, &what, || (status(client, node, arguments) == expected).then_some(()));
}

#[test]
fn each_label_has_its_effect_on_every_node() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(2);
    let client = prepare(&cluster);
    let stranger = cluster.lab().host("stranger");
    let manager = &cluster[0];
    let labels = format!(
        "a.shop.test,a.shop.test/app,b.shop.test compress=on header.X-Frame-Options=DENY header.Last-Modified= \
         redirect-from=www.shop.test password@/admin=secret:users allow@b.shop.test={} strip-prefix=true \
         port@a.shop.test/second=81 strip-prefix@a.shop.test/second=true max-body=1KB timeout@/cgi-bin/slow=1s \
         sticky@a.shop.test/app=cookie sticky@b.shop.test=address password@a.shop.test/app/admin=secret:users",
        client.address()
    );
    // A proxy prefers the nearest tasks, so both must be equally near.
    create_with(manager, "web", "--replicas 2 --constraint node.role==manager", &labels).ok();
    await_running(manager, "web", 2);
    for node in cluster.daemons() {
        let ask = |arguments: &str| curl(&client, node.host().address(), arguments).ok();
        let tasks = |arguments: &str| BTreeSet::from_iter(ask(arguments).lines().map(String::from));
        await_status(&client, node, "https://a.shop.test", "200");
        wait_until(PATIENCE, "both tasks", || {
            (tasks("'https://a.shop.test/cgi-bin/who#[1-8]'").len() == 2).then_some(())
        });

        let long = ask("--compressed --include https://a.shop.test/long.html");
        assert!(long.contains("content-encoding: gzip") && long.ends_with("\n2000"), "{long}");
        assert!(
            long.contains("x-frame-options: DENY") && !long.contains("last-modified"),
            "{long}"
        );
        let moved = ask("--include 'https://www.shop.test/admin/?a=b'");
        for part in [" 308", "location: https://a.shop.test/admin/?a=b", "x-frame-options: DENY"] {
            assert!(moved.contains(part), "{moved}");
        }
        assert!(ask("https://a.shop.test/app/cgi-bin/who?a").ends_with(" /cgi-bin/who?a"));
        assert_eq!(ask("https://a.shop.test/second/"), "second");
        for (arguments, expected) in [
            ("https://a.shop.test/admin/", "401"),
            ("https://b.shop.test/ADMIN/", "401"),
            ("https://a.shop.test/%61dmin/", "401"),
            ("https://a.shop.test/app/admin/", "401"),
            ("-u ann:wrong https://a.shop.test/admin/", "401"),
            ("-u 'ann:open sesame' https://a.shop.test/admin/", "200"),
            ("-u 'bob:plain text' https://b.shop.test/admin/", "200"),
            ("-d $(seq -s, 100) https://a.shop.test/cgi-bin/who", "200"),
            ("-d $(seq -s, 1000) https://a.shop.test/cgi-bin/who", "413"),
            ("https://a.shop.test/cgi-bin/slow", "504"),
            ("http://any.test/.well-known/swarm/health", "200"),
        ] {
            assert_eq!(status(&client, node, arguments), expected, "{arguments}");
        }
        assert_eq!(status(&stranger, node, "https://a.shop.test"), "200");
        assert_eq!(status(&stranger, node, "https://b.shop.test"), "403");
        let forged = format!("-H 'X-Forwarded-For: {}' https://b.shop.test", client.address());
        assert_eq!(status(&stranger, node, &forged), "403");

        assert!(ask("--include https://a.shop.test/app/").contains("set-cookie: swarm-task-"));
        assert_eq!(tasks("-b '' 'https://a.shop.test/app/cgi-bin/who#[1-8]'").len(), 1);
        assert_eq!(tasks("'https://b.shop.test/cgi-bin/who#[1-8]'").len(), 1);
    }

    run(manager, "echo 'ann:$apr1$salt$hash' | docker secret create md5 -").ok();
    for (labels, text) in [
        ("www.shop.test", "belongs to another service"),
        ("a.shop.test/Admin", "belongs to another service"),
        ("c.shop.test redirect-from=other.test", "not valid for other.test"),
        ("c.shop.test pasword=secret:users", "swarm.http.password"),
        ("c.shop.test password=secret:md5", "htpasswd"),
        ("c.shop.test strip-prefix@/v1=on allow@/a=::1", "same path from c.shop.test/v1/a"),
        ("c.shop.test allow=", "expected addresses"),
        ("c.shop.test allow@d.shop.test=::1", "in none of the routes"),
    ] {
        assert_refused(create(manager, "other", 1, labels), text);
    }
    assert_refused(run(manager, "docker secret rm users"), "passwords of service web");

    let tasks = || run(manager, "docker service ps --quiet web | sort").ok();
    let before = tasks();
    let removals = "--label-rm swarm.http.password@/admin --label-rm swarm.http.password@a.shop.test/app/admin";
    run(manager, &format!("docker service update -d {removals} web")).ok();
    await_status(&client, &cluster[1], "https://a.shop.test/admin/", "200");
    run(manager, "docker secret rm users").ok();
    assert_eq!(tasks(), before);
}

#[test]
fn a_project_brings_its_passwords_and_replaces_them() {
    let Some(compose) = can_run().then(compose_for_stacks).flatten() else { return };
    let cluster = swarm_e2e::swarm(1);
    let client = prepare(&cluster);
    let manager = &cluster[0];
    let file = format!(
        "services:
  web:
    image: {IMAGE}
    command: sh -c 'mkdir -p /a/admin; echo a | tee /a/index.html >/a/admin/index.html; exec httpd -f -h /a'
    stop_signal: KILL
    labels:
      swarm.http: a.shop.test
      swarm.http.tls: secret:tls
      swarm.http.redirect-from: www.shop.test
      swarm.http.compress: true
      swarm.http.password: secret:staff
      swarm.http.password@/admin: secret:admins
secrets:
  staff: {{file: staff}}
  admins: {{file: admins}}"
    );
    let in_project = |script: &str| {
        let script = format!(
            "mkdir -p shop/cli-plugins; cd shop; ln -sf {} cli-plugins/docker-compose; export DOCKER_CONFIG=$PWD
             echo \"{file}\" >compose.yaml; echo bob:1 >staff; {script}",
            compose.display()
        );
        run(manager, &script)
    };
    let deploy =
        |admins: &str| in_project(&format!("echo '{admins}' >admins; swarm deploy --prune"));
    let said = deploy("ann:2").ok();
    assert!(said.contains("web: https://a.shop.test\n") && !said.contains("test/admin"), "{said}");
    assert!(said.contains("web: https://www.shop.test redirects to a.shop.test"), "{said}");
    await_status(&client, manager, "-u bob:1 https://a.shop.test/", "200");
    assert_eq!(status(&client, manager, "-u bob:1 https://a.shop.test/admin/"), "401");
    assert_refused(deploy("ann:{SHA}aGFzaA=="), "secret shop_admins is no list of passwords");
    assert_eq!(status(&client, manager, "-u ann:2 https://a.shop.test/admin/"), "200");
    let said = deploy("ann:3").ok();
    assert!(said.contains("web: secret shop_admins\n"), "{said}");
    await_status(&client, manager, "-u ann:2 https://a.shop.test/admin/", "401");
    assert_eq!(status(&client, manager, "-u ann:3 https://a.shop.test/admin/"), "200");
    assert!(deploy("ann:3").ok().contains("changes no service"));
    let said = in_project("swarm rollback 2>&1").ok();
    assert!(said.contains("keep the present passwords in secret shop_admins"), "{said}");
    assert!(said.contains("changes no service"), "{said}");
    assert_eq!(status(&client, manager, "-u ann:2 https://a.shop.test/admin/"), "401");

    in_project("sed -i 's|compress: true|allow@/x: 10.0.0.0/8|' compose.yaml; swarm deploy").ok();
    let said = in_project("swarm rollback 2>&1").ok();
    assert!(said.contains("a.shop.test/x loses its password or its list of allowed"), "{said}");

    let failed = in_project(
        "sed -i 's|compress: true|port@/x: 9999|' compose.yaml; swarm deploy --timeout 6s 2>&1 || true",
    );
    let said = failed.ok();
    assert!(said.contains("web: ports, labels") && said.contains("it was rolled back"), "{said}");
    assert!(
        !run(manager, "docker service inspect -f '{{.Spec.Labels}}' shop_web")
            .ok()
            .contains("9999")
    );
}

#[test]
fn a_redirect_has_its_own_certificate() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(1);
    let client = prepare(&cluster);
    let manager = &cluster[0];
    run(manager, "cp roots.pem first.pem").ok();
    sign(&client, "DNS:old.test");
    run(manager, "cat own.key own.pem | docker secret create old -").ok();
    let labels = "a.shop.test redirect-from=old.test tls@old.test=";
    assert_refused(
        create(manager, "web", 1, &format!("{labels}secret:tls")),
        "not valid for old.test",
    );
    assert_refused(create(manager, "web", 1, &format!("{labels}off")), "for the whole service");
    create(manager, "web", 1, &format!("{labels}secret:old")).ok();
    await_status(&client, manager, "https://old.test", "308");
    await_status(&client, manager, "--cacert first.pem https://a.shop.test", "200");
    assert_refused(run(manager, "docker secret rm old"), "certificate of service web");
}

#[test]
fn an_update_that_removes_a_guard_does_not_open_the_old_version() {
    if !can_run() {
        return;
    }
    let cluster = swarm_e2e::swarm(1);
    let client = prepare(&cluster);
    let manager = &cluster[0];
    let admin = "https://a.shop.test/admin/";
    create(manager, "web", 1, "a.shop.test password@/admin=secret:users").ok();
    await_status(&client, manager, "https://a.shop.test/", "200");
    // An update starts the new task first only if the leader knows that the old one runs.
    await_running(manager, "web", 1);

    let update = "docker service update --detach --update-order start-first --update-monitor 1s";
    run(
        manager,
        &format!("{update} --label-rm swarm.http.password@/admin --workdir /dev/null web"),
    )
    .ok();
    wait_until(PATIENCE, "the update's pause", || {
        assert_eq!(status(&client, manager, admin), "401");
        run(manager, "docker service inspect --format {{.UpdateStatus.State}} web")
            .stdout
            .contains("paused")
            .then_some(())
    });
    assert_eq!(status(&client, manager, admin), "401");

    // This update completes although its task fails, and leaves the old task running.
    run(manager, &format!("{update} --update-failure-action continue --env-add SECOND=1 web")).ok();
    wait_until(PATIENCE, "the second update's end", || {
        assert_eq!(status(&client, manager, admin), "401");
        run(manager, "docker service inspect --format {{.UpdateStatus}} web")
            .stdout
            .contains("completed")
            .then_some(())
    });
    assert_eq!(status(&client, manager, admin), "401");

    run(manager, &format!("{update} --workdir / web")).ok();
    await_status(&client, manager, admin, "200");
}
