//! Two nodes that are far apart, each with a proxy and a task of the service.

use std::time::Duration;

use swarm_e2e::{PATIENCE, await_running, can_run, load_image};
use swarm_testkit::{Cluster, Conditions, Daemon, Engine as _, wait_until};

use super::{await_text, create, run, shell};

/// The answers to ten requests of a client on the node.
fn ask(node: &Daemon) -> String {
    let address = node.host().address();
    let flags = format!("-sS --noproxy '*' --max-time 40 --connect-to ::{address}:");
    shell(node.host(), &format!("curl {flags} 'http://shop.test/cgi-bin/who?[1-10]'")).stdout
}

fn await_answers(node: &Daemon, text: &str) {
    wait_until(PATIENCE, text, || (ask(node).matches(text).count() == 10).then_some(()));
}

/// Changes the program of the node's task.
fn edit(node: &Daemon, expression: &str) {
    let task = "$(docker ps -qf 'name=^web[.]')";
    run(node, &format!("docker exec {task} sed -i '{expression}' /var/www/cgi-bin/who")).ok();
}

#[test]
fn a_request_stays_on_its_node_unless_the_task_fails_or_an_update_runs() {
    if !can_run() {
        return;
    }
    let cluster = Cluster::rough_swarm(Conditions::distant(Duration::from_millis(80)), 1, 1);
    cluster.daemons().iter().for_each(load_image);
    let (first, second) = (&cluster[0], &cluster[1]);
    run(first, "swarm proxy enable").ok();
    let flags = "--mode global --label swarm.http.tls=off --label swarm.http.max-errors=5% --update-delay 1h";
    create(first, "web", "shop.test", flags).ok();
    await_running(first, "web", 2);
    await_running(first, "swarm-proxy", 2);
    for (node, name) in [(first, "first"), (second, "second")] {
        edit(node, &format!("s/$TEXT/{name}/"));
    }
    await_answers(first, "first");
    await_answers(second, "second");

    edit(first, "s/200/503/");
    await_answers(first, "second");
    edit(first, "s/503/200/");
    await_answers(first, "first");

    // Only the node with the old task gets requests, and the update would wait for an hour before it gets there.
    run(first, "docker service update --detach --env-add STATUS=500 web").ok();
    let is_new = |node: &Daemon| {
        run(node, "docker inspect $(docker ps -qf 'name=^web[.]')").stdout.contains("STATUS=500")
    };
    let old = wait_until(PATIENCE, "a new task", || {
        [(first, second), (second, first)].into_iter().find(|it| is_new(it.0)).map(|it| it.1)
    });
    await_text("rollback_", || {
        ask(old);
        first.docker_line("service inspect web")
    });
}
