//! A stack with the shapes of popular ones: a reverse proxy, agents, exporters, and a site with its database.

use swarm_e2e::{PATIENCE, can_run, swarm};
use swarm_testkit::{Engine, wait_until};

use super::{Client, await_stack, inside};

#[test]
fn popular_shapes_run() {
    if !can_run() {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let mut client = Client::of(manager);
    client.variables.push(("HOST", manager.host().directory().display().to_string()));
    let refusal = client.deploy("shapes.yml", "s").refused();
    assert!(
        refusal.contains("\"public\" is declared as external, but could not be found"),
        "{refusal}"
    );
    client.docker_line("network create --driver overlay public").ok();
    client.deploy("shapes.yml", "s").ok();
    await_stack(manager, "s", 8);

    inside(manager, "s_proxy", "test -S /var/run/docker.sock").ok();
    let exporter =
        "echo $NODE; ip address | grep -o 10.77.0.2/; test -e /host/proc/1 -a -d /rootfs/etc";
    assert_eq!(inside(&cluster[1], "s_exporter", exporter).ok(), "node2\n10.77.0.2/");
    for (from, name, count) in
        [("s_console", "tasks.agent", 2), ("s_site", "$DATABASE", 1), ("s_proxy", "site", 1)]
    {
        let script = format!("nslookup -type=a {name}. | grep -c '^Address: 10\\.'");
        wait_until(PATIENCE, name, || {
            (inside(manager, from, &script).stdout == count.to_string()).then_some(())
        });
    }

    let tasks = client.tasks("s");
    client.deploy("shapes.yml", "s").ok();
    assert_eq!(client.tasks("s"), tasks);
    client.docker_line("stack rm s").ok();
    client.docker_line("network inspect public").ok();
}
