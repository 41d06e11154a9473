//! Names and virtual IPs, and what keeps networks apart.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use swarm_e2e::{PATIENCE, assert_networks_agree, await_output, can_run};
use swarm_testkit::{Engine, require_command, wait_until};

use super::{address_of, await_addresses, client, seen_by, serve, task_on};
use crate::networks::bridges::{dig, pid};
use crate::support::probe::{self, IMAGE, Place};

#[test]
fn services_have_names_and_virtual_ips() {
    if !(can_run() && require_command("dig")) {
        return;
    }
    let cluster = probe::swarm(1, 2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay --attachable --subnet 10.9.0.0/24 net").ok();
    serve(manager, "web", 3, "--network name=net,alias=www --hostname web-{{.Node.Hostname}}");
    serve(
        manager,
        "pool",
        2,
        "--network net --endpoint-mode dnsrr --host db:192.0.2.7 --dns-search example.test",
    );
    serve(manager, "idle", 0, "--network net");
    let caller = client(worker, "caller", "--network net");
    let own = IpAddr::from(address_of(worker, "caller", "net"));

    let tasks = await_addresses(&caller, "tasks.web", 3);
    let vip = await_addresses(&caller, "web", 1)[0];
    let inspected = manager.docker_line("service inspect -f {{.Endpoint.VirtualIPs}} web").ok();
    assert!(inspected.contains(&format!("{vip}/24")) && !tasks.contains(&vip), "{inspected}");
    for name in ["www", "WEB", "web.net"] {
        assert_eq!(caller.resolve(name).expect(name), [vip]);
    }
    assert_eq!(caller.resolve("tasks.www").expect("the tasks"), tasks);
    assert_eq!(await_addresses(&caller, "pool", 2), await_addresses(&caller, "tasks.pool", 2));

    // The names of a container on another node.
    let remote = task_on(&cluster[2], "web");
    let address = address_of(&cluster[2], &remote, "net");
    let short_id = cluster[2].docker_line(&format!("ps -q --filter name={remote}")).ok();
    for name in [&remote, &short_id, "web-node3"] {
        assert_eq!(caller.resolve(name).expect(name), [address]);
    }
    let reverse = dig(worker.host(), &pid(worker, "caller"), &format!("-x {address}"));
    assert_eq!(reverse, format!("{remote}.net."));

    for task in &tasks {
        assert_eq!(seen_by(&caller, *task, 80), [own; 2]);
    }
    assert_eq!(seen_by(&caller, vip, 80), [own; 2]);
    // A task reaches itself too.
    for from in [&caller, &Place::container(&cluster[2], &remote)] {
        let hosts: BTreeSet<_> =
            (0..60).map(|_| from.ask((vip, 80)).expect("an answer").host).collect();
        assert_eq!(Vec::from_iter(hosts), ["web-node1", "web-node2", "web-node3"]);
    }
    let idle = caller.resolve("idle").expect("a virtual IP")[0];
    assert_eq!(caller.ask((idle, 80)).expect_err("no task").kind(), ErrorKind::ConnectionRefused);

    // A UDP socket that was refused reaches the first task.
    let early = caller.udp((idle, 80)).expect("a socket");
    assert_eq!(early.ask(1).expect_err("no task").kind(), ErrorKind::ConnectionRefused);
    manager.docker_line("service scale -d idle=1").ok();
    let hasty = Some(Duration::from_millis(200));
    early.0.set_read_timeout(hasty).expect("an option");
    wait_until(PATIENCE, "an answer to the early socket", || early.ask(1).ok());

    let (node, task) = cluster
        .daemons()
        .iter()
        .map(|node| (node, task_on(node, "pool")))
        .find(|(_, task)| !task.is_empty())
        .expect("a task");
    let files = node.docker_line(&format!("exec {task} cat /etc/hosts /etc/resolv.conf")).ok();
    for line in ["192.0.2.7\tdb", "search example.test", "nameserver 127.0.0.11"] {
        assert!(files.contains(line), "{files}");
    }
    assert!(!files.contains("172.18."), "{files}");

    let services =
        "{{range $name, $it := .Services}}{{$name}}={{len $it.Tasks}} {{end}}{{len .Peers}}";
    let verbose = ["network", "inspect", "--verbose", "--format", services, "net"];
    await_output(worker, &verbose, |text| text == "=1 idle=1 pool=2 web=3 3");
    assert_networks_agree(manager);
}

#[test]
fn a_service_leads_to_a_task_only_while_it_is_healthy() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay --attachable net").ok();
    let caller = client(manager, "caller", "--network net");
    let create = "service create -d --no-resolve-image --name web --network net --constraint node.role==worker \
                  --stop-grace-period 1h --health-interval 100ms --health-start-period 1h --health-cmd";
    let create: Vec<_> = create
        .split_whitespace()
        .chain(["test -e /tmp/ok", probe::IMAGE, "sh", "-c", "probe --tcp 80 & wait"])
        .collect();
    manager.docker(&create).ok();
    await_output(worker, &["ps", "--format", "{{.Status}}"], |text| text.contains("starting"));
    let task = task_on(worker, "web");
    let address = address_of(worker, &task, "net");
    // It can be reached, and so it gets answers, but nothing leads to it.
    caller.await_answer((address, 80));
    let vip = await_addresses(&caller, "web", 1)[0];
    assert!(caller.resolve("tasks.web").expect("no error").is_empty());
    assert!(caller.ask((vip, 80)).is_err());

    worker.docker_line(&format!("exec {task} touch /tmp/ok")).ok();
    assert_eq!(await_addresses(&caller, "tasks.web", 1), [address]);
    caller.ask((vip, 80)).expect("an answer");

    // Its shell ignores the stop signal, so it keeps running while it is unhealthy.
    worker.docker_line(&format!("exec {task} rm /tmp/ok")).ok();
    await_addresses(&caller, "tasks.web", 0);
    assert!(caller.ask((vip, 80)).is_err());
    caller.ask((address, 80)).expect("an answer");
}

#[test]
fn networks_are_kept_apart() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay --attachable front").ok();
    manager.docker_line("network create -d overlay --attachable --internal back").ok();
    let hasty = |place: Place| place.with_timeout(Duration::from_millis(500));
    let on_worker = "--constraint node.role==worker";
    serve(manager, "db", 1, &format!("--network back {on_worker}"));
    serve(
        manager,
        "admin",
        1,
        &format!("--network back -p 8080:80 -p mode=host,published=81,target=80 {on_worker}"),
    );
    serve(manager, "web", 1, &format!("--network front -p 8081:80 {on_worker}"));
    let [db, admin, web] = ["db", "admin", "web"].map(|service| task_on(worker, service));
    let outsider = hasty(client(worker, "outsider", "--network front"));
    let insider = client(manager, "insider", "--network back");
    let db_address = address_of(worker, &db, "back");
    insider.await_answer((db_address, 80));

    assert!(outsider.resolve("db").is_err());
    // Not even with a route of its own making.
    let add_route = |container: &str, route: &str| {
        let script = format!("nsenter -n -t {} ip route add {route}", pid(worker, container));
        worker.host().shell(&script).ok();
    };
    add_route("outsider", &format!("{db_address} via 10.0.0.1 dev eth0 onlink"));
    assert!(outsider.ask((db_address, 80)).is_err());
    let script = format!("nsenter -n -t {} ip -4 -o route get 192.0.2.1", pid(worker, &admin));
    let route = worker.host().shell(&script).ok();
    let on_gateway_bridge: IpAddr = route
        .split_whitespace()
        .skip_while(|word| *word != "src")
        .nth(1)
        .expect("a source")
        .parse()
        .expect("an address");
    Place::host(worker.host()).await_answer((on_gateway_bridge, 80));
    for setting in [0, 1] {
        // The setting exists only if the kernel has br_netfilter.
        worker.host().shell(&format!("sysctl -q net.bridge.bridge-nf-call-iptables={setting}"));
        outsider.await_answer((worker.host().address(), 81));
        assert!(outsider.ask((on_gateway_bridge, 80)).is_err());
    }
    let on_ingress = address_of(worker, &admin, "ingress");
    add_route(&web, &format!("{on_ingress} via 10.255.0.1 dev eth2 onlink"));
    assert!(hasty(Place::container(worker, &web)).ask((on_ingress, 80)).is_err());

    // An internal network has no way out, unless the task publishes a port.
    let published = (manager.host().address(), 8081);
    Place::container(worker, &admin).await_answer(published);
    outsider.await_answer(published);
    assert!(hasty(Place::container(worker, &db)).ask(published).is_err());
    assert!(hasty(insider).ask(published).is_err());
}

#[test]
fn the_networks_of_a_containers_own_project_answer_first() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 0);
    let node = &cluster[0];
    for (shared, own, driver, label) in [
        ("a", "b", "-d overlay --attachable", "--label com.docker.stack.namespace"),
        ("c", "d", "", "--label com.docker.compose.project"),
    ] {
        node.docker_line(&format!("network create {label}=other {driver} {shared}")).ok();
        node.docker_line(&format!("network create {label}=own {driver} {own}")).ok();
        for network in [shared, own] {
            client(
                node,
                &format!("db-{network}"),
                &format!("--network {network} --network-alias db"),
            );
        }
        let name = format!("app-{own}");
        let app = client(node, &name, &format!("--network {shared} {label}=own"));
        node.docker_line(&format!("network connect {own} {name}")).ok();
        assert_eq!(await_addresses(&app, "db", 1), [address_of(node, &format!("db-{own}"), own)]);
        let other = address_of(node, &format!("db-{shared}"), shared);
        assert_eq!(await_addresses(&app, &format!("db.{shared}"), 1), [other]);
    }
}

#[test]
fn tasks_find_their_peers_before_they_are_healthy() {
    if !can_run() {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    manager.docker_line("network create -d overlay --attachable net").ok();
    let caller = client(manager, "caller", "--network net");
    let health = "--health-cmd=false --health-interval 1s --health-start-period 10m";
    let flags = format!("-d --no-resolve-image --name db --mode global --network net {health}");
    manager.docker_line(&format!("service create {flags} {IMAGE} probe --tcp 80")).ok();
    for address in await_addresses(&caller, "peers.db", 2) {
        caller.await_answer((address, 80));
    }
    assert!(caller.resolve("tasks.db").expect("the name exists").is_empty());
    manager.docker_line("node update --availability drain node2").ok();
    await_addresses(&caller, "peers.db", 1);
}

#[test]
fn a_slots_host_name_resolves_from_its_start_and_never_goes_upstream() {
    if !(can_run() && require_command("dig")) {
        return;
    }
    let cluster = probe::swarm(1, 1);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create -d overlay --attachable --subnet 10.9.0.0/24 net").ok();
    // Nothing listens upstream, so a query that goes there fails.
    let caller = client(manager, "caller", "--network net --dns 127.0.0.1 --dns-search a.test");
    let inside = pid(manager, "caller");
    // Whether all of some queries get an answer without a record.
    let are_vacant = |queries: &[&str]| {
        let dig = format!("nsenter -n -t {inside} dig @127.0.0.11 {} || true", queries.join(" "));
        let output = manager.host().shell(&dig).ok();
        ["NOERROR", "ANSWER: 0"].iter().all(|it| output.matches(it).count() == queries.len())
    };
    let await_vacant = || {
        wait_until(PATIENCE, "an empty answer", || are_vacant(&["db1", "db1.a.test"]).then_some(()))
    };
    let update = |flags: &str| {
        manager.docker_line(&format!("service update -d --no-resolve-image {flags} db")).ok()
    };

    let flags = "-d --no-resolve-image --name db --network net --hostname db{{.Task.Slot}} --constraint node.role==worker";
    manager
        .docker_line(&format!(
            "service create {flags} --update-order start-first {IMAGE} probe --tcp 80"
        ))
        .ok();
    let serving = await_addresses(&caller, "tasks.db", 1);
    update("--health-cmd=false --health-interval 1s --health-start-period 10m");
    let mut started = await_addresses(&caller, "peers.db", 2);
    started.retain(|address| !serving.contains(address));
    assert_eq!(caller.resolve("db1").expect("the serving task"), serving);
    let reverse = dig(manager.host(), &inside, &format!("-x {}", started[0]));
    assert!(reverse.starts_with("db.1."), "{reverse}");

    manager.docker_line("node update --availability drain node2").ok();
    wait_until(PATIENCE, "the end of the tasks", || task_on(worker, "db").is_empty().then_some(()));
    await_vacant();
    assert!(are_vacant(&["-x 10.9.0.200"]) && !are_vacant(&["db2"]));

    manager.docker_line("node update --availability active node2").ok();
    caller.await_answer((await_addresses(&caller, "db1", 1)[0], 80));
    assert!(caller.resolve("tasks.db").expect("the name exists").is_empty());
    assert_networks_agree(manager);

    manager.docker_line("service rm db").ok();
    wait_until(PATIENCE, "the end of the name", || (!are_vacant(&["db1"])).then_some(()));
}
