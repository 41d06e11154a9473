//! Open connections outlast changes of virtual IPs and a restart of the daemon.

use swarm_e2e::{PATIENCE, allow_slow_restarts, assert_networks_agree, can_run};
use swarm_testkit::{Engine, wait_until};

use super::{await_addresses, client, serve};
use crate::support::probe::swarm;

#[test]
fn a_virtual_ip_that_comes_and_goes_breaks_no_connection() {
    if !can_run() {
        return;
    }
    let mut cluster = swarm(1, 1);
    allow_slow_restarts(&cluster[0]);
    cluster[0].docker_line("network create --driver overlay --attachable net").ok();
    let remote = "--network net --constraint node.role==worker";
    serve(&cluster[0], "direct", 1, &format!("{remote} --endpoint-mode dnsrr"));
    let from = client(&cluster[0], "client", "--network net");
    let task = (await_addresses(&from, "direct", 1)[0], 80);
    from.await_answer(task);
    let direct = from.connect(task).expect("a connection");

    // The task ignores this signal, and so outlasts its service.
    serve(
        &cluster[0],
        "balanced",
        1,
        &format!("{remote} --stop-signal WINCH --stop-grace-period 5m"),
    );
    let virtual_ip = (await_addresses(&from, "balanced", 1)[0], 80);
    from.await_answer(virtual_ip);
    let balanced = from.connect(virtual_ip).expect("a connection");
    direct.download(1 << 20).expect("the older connection");

    cluster[0].docker_line("service rm balanced").ok();
    wait_until(PATIENCE, "the end of the name", || from.resolve("balanced").err());
    assert_eq!(cluster[0].stop(), 0);
    cluster[0].restart();
    assert_networks_agree(&cluster[0]);
    balanced.ask(1).expect("an answer after the restart");
    direct.ask(1).expect("an answer after the restart");
}
