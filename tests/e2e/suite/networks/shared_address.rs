//! The example `keepalived`, with the distribution's keepalived in place of its build.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use swarm_e2e::{IMAGE, PATIENCE, await_running, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, Host, Software, busybox_image_tar, wait_until};

use crate::support::cli_plugins::compose_for_stacks;
use crate::support::terminal::Terminal;

/// VRRP needs 3.6 s. The rest is for a busy machine.
const TAKEOVER_MAX: Duration = Duration::from_secs(10);

fn holds(node: &Daemon, address: Ipv4Addr) -> bool {
    node.host().shell("ip -4 address show dev eth0").ok().contains(&format!(" {address}/"))
}

/// Waits until exactly one of these nodes has the address, and returns its index.
fn await_holder(cluster: &Cluster, among: &[usize], address: Ipv4Addr) -> usize {
    wait_until(PATIENCE, "one holder of the address", || {
        match Vec::from_iter(among.iter().filter(|it| holds(&cluster[**it], address)))[..] {
            [only] => Some(*only),
            _ => None,
        }
    })
}

fn await_answer(client: &Host, address: Ipv4Addr) {
    let get = format!("curl --silent --fail --max-time 0.5 http://{address}:8080/");
    wait_until(PATIENCE, "an answer", || client.shell(&get).success().then_some(()));
}

#[test]
#[expect(clippy::print_stdout, reason = "the guide states these times")]
#[ignore = "long: three managers, of which one dies and one is drained"]
fn a_published_port_answers_on_one_address_whichever_node_dies() {
    if !(can_run() && Software::require_tools()) {
        return;
    }
    let Some(compose) = compose_for_stacks() else { return };
    let mut cluster = Cluster::swarm_of(3, 0);
    cluster.load(&busybox_image_tar(IMAGE));
    cluster.daemons().iter().for_each(|node| Software::Keepalived.load_into(node));
    let client = cluster.lab().host("client");
    let [a, b, c, _] = client.address().octets();
    let address = Ipv4Addr::new(a, b, c, 250);
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/keepalived");
    let terminal = Terminal::on(&cluster[0]);
    terminal.install("docker-compose", &compose);
    let deploy = format!(
        "sed 's|build: .|image: {}|' {1}/compose.yaml >compose.yaml
         sed s/192.168.99.50/{address}/ {1}/keepalived.conf >keepalived.conf
         swarm deploy
         docker service create -d --no-resolve-image --name web --mode global -p 8080:80 --stop-signal KILL {IMAGE} \
             sh -c 'echo hello >/var/www/index.html; exec httpd -f -h /var/www'",
        Software::Keepalived.image(),
        example.display()
    );
    terminal.run(&deploy).ok();
    await_running(&cluster[0], "web", 3);
    let first = await_holder(&cluster, &[0, 1, 2], address);
    await_answer(&client, address);

    // The kernel of a simulated host outlives its processes, and would go on answering for the address.
    let began = Instant::now();
    cluster[first].host().cut_off();
    cluster[first].kill_machine();
    let others = [(first + 1) % 3, (first + 2) % 3];
    let second = await_holder(&cluster, &others, address);
    let moved = began.elapsed();
    await_answer(&client, address);
    println!("the address moved after {moved:?}, and answered after {:?}", began.elapsed());
    assert!(moved < TAKEOVER_MAX, "{moved:?}");

    cluster[first].host().reconnect();
    cluster[first].restart();
    wait_until(PATIENCE, "keepalived on the node that is back", || {
        let id = cluster[first].docker_line("ps --quiet --filter name=keepalived").ok();
        let log = cluster[first].docker(&["logs", &id]);
        (log.stdout + &log.stderr).contains("Entering BACKUP STATE").then_some(())
    });
    assert_eq!(await_holder(&cluster, &[0, 1, 2], address), second);

    let name = cluster[second].host().name();
    cluster[second].docker(&["node", "update", "--availability", "drain", name]).ok();
    wait_until(PATIENCE, "the drained node to let go", || {
        (!holds(&cluster[second], address)).then_some(())
    });
    await_holder(&cluster, &[0, 1, 2], address);
    await_answer(&client, address);
}
