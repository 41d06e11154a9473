//! User-defined bridge networks and the embedded DNS server. `data/like-docker/networks` compares the commands' output
//! with Docker's.

use std::collections::BTreeSet;

use swarm_e2e::{
    IMAGE, PATIENCE, await_output, await_running, can_run, load_image, request, single, swarm,
};
use swarm_testkit::{Daemon, Engine, Host, Lab, StockEngine, require_command, wait_until};

/// Starts a container whose web server shows its name at `/hostname`.
fn serve(engine: &impl Engine, name: &str, flags: &str) {
    engine
        .docker_line(&format!("run -d --name {name} -h h-{name} {flags} {IMAGE} httpd -f -h /etc"))
        .ok();
    await_page(engine, name, "127.0.0.1", name);
}

#[track_caller]
fn await_page(engine: &impl Engine, from: &str, address: &str, of: &str) {
    let url = format!("http://{address}/hostname");
    await_output(engine, &["exec", from, "timeout", "5", "wget", "-qO-", &url], |text| {
        text.trim() == format!("h-{of}")
    });
}

pub(crate) fn pings(engine: &impl Engine, from: &str, address: &str) -> bool {
    engine.docker_line(&format!("exec {from} ping -c 1 -W 1 {address}")).success()
}

pub(crate) fn pid(engine: &impl Engine, container: &str) -> String {
    engine.inspect(container, "{{.State.Pid}}")
}

/// The sorted records that the embedded server gives the process's namespace.
pub(crate) fn dig(host: &Host, pid: &str, query: &str) -> String {
    host.shell(&format!("nsenter -n -t {pid} dig +short @127.0.0.11 {query} | sort | xargs")).ok()
}

fn daemon(lab: &Lab) -> Daemon {
    let daemon = Daemon::start(lab.host("ours"), &[]);
    load_image(&daemon);
    daemon
}

#[test]
fn containers_find_each_other_as_on_docker() {
    if !(can_run() && ["dockerd", "dig", "dnsmasq"].into_iter().all(require_command)) {
        return;
    }
    let lab = Lab::new();
    find_each_other(&daemon(&lab));
    let stock = StockEngine::start(lab.host("stock"), &[]);
    load_image(&stock);
    find_each_other(&stock);
}

/// Gives a host a name server on its loopback address that knows `outside.test`.
fn serve_upstream(host: &Host) {
    let file = host.directory().join("resolv.conf");
    std::fs::write(&file, "nameserver 127.0.0.53\n").expect("write");
    host.shell(&format!("mount --bind {} /etc/resolv.conf", file.display())).ok();
    host.shell(
        "dnsmasq -C /dev/null --pid-file -R -h -z -a 127.0.0.53 -A /outside.test/10.9.9.9 -A '/#/'",
    )
    .ok();
}

fn find_each_other(engine: &impl Engine) {
    serve_upstream(engine.host());
    engine
        .docker_line("network create --ipv6 --subnet 10.1.0.0/24 --subnet fd00:1::/64 front")
        .ok();
    engine.docker_line("network create --subnet 10.2.0.0/24 back").ok();
    serve(engine, "web", "--network front --network-alias pool --link app:linked");
    serve(engine, "app", "--network front --network-alias pool");
    serve(engine, "db", "--network back");
    engine.docker_line("network connect back app").ok();
    let web = pid(engine, "web");
    let ask = |query: &str| dig(engine.host(), &web, query);
    let id = engine.docker_line("ps -q -f name=app").ok();
    for query in ["app", "APP", "h-app", "app.front", "linked", "+tcp app", &id] {
        assert_eq!(ask(query), "10.1.0.3", "{query}");
    }
    for (query, expect) in [
        ("pool", "10.1.0.2 10.1.0.3"),
        ("app AAAA", "fd00:1::3"),
        ("-x 10.1.0.3", "app.front."),
        ("db", ""),
        ("outside.test", "10.9.9.9"),
        ("+tcp outside.test", "10.9.9.9"),
    ] {
        assert_eq!(ask(query), expect, "{query}");
    }
    await_page(engine, "web", "[fd00:1::3]", "app");
    await_page(engine, "app", "db", "db");
    assert!(!pings(engine, "web", "10.2.0.2"), "networks are isolated");
    // Port 53 is free for the container.
    engine.docker_line("exec web httpd -p 53").ok();
    engine.docker_line("rename app renamed").ok();
    assert_eq!([ask("app"), ask("+tcp renamed")], ["", "10.1.0.3"]);
    engine.docker_line("network disconnect front renamed").ok();
    assert_eq!(ask("pool"), "10.1.0.2");
}

#[test]
fn only_published_ports_lead_in_and_nothing_leaves_an_internal_network() {
    if !(can_run() && ["curl", "dig", "dnsmasq"].into_iter().all(require_command)) {
        return;
    }
    let lab = Lab::new();
    let engine = &daemon(&lab);
    let outside = lab.host("outside");
    let host = engine.host();
    let address = engine.host().address();
    serve_upstream(host);
    for (number, flags) in [(1, "a"), (2, "b"), (3, "--internal closed")] {
        engine.docker_line(&format!("network create --ipv6 --subnet 10.{number}.0.0/24 --subnet fd00:{number}::/64 {flags}")).ok();
        outside.shell(&format!("ip route add 10.{number}.0.0/24 via {address}")).ok();
    }
    serve(engine, "web", "--network a -p 8080:80 -p 81");
    let chosen = engine.docker_line("port web 81").ok();
    serve(engine, "other", "--network b");
    serve(engine, "db", "--network closed --cap-add NET_ADMIN");
    let is_published = || {
        assert_eq!(
            outside.shell(&format!("curl -s --noproxy '*' {address}:8080/hostname")).ok(),
            "h-web"
        );
        assert_eq!(host.shell("curl -s --noproxy '*' 'http://[::1]:8080/hostname'").ok(), "h-web");
    };
    is_published();
    assert!(!outside.shell("busybox ping -c 1 -W 1 10.1.0.2").success());
    assert!(!pings(engine, "other", "fd00:1::2"));
    let taken = engine.docker_line(&format!("run --rm -p 8080:80 {IMAGE} true")).refused();
    assert!(taken.contains("port is already allocated"), "{taken}");

    let reaches_outside = |name| pings(engine, name, &outside.address().to_string());
    engine.docker_line("exec db ip route add default via 10.3.0.1").ok();
    assert!(!reaches_outside("db"));
    assert_eq!(dig(host, &pid(engine, "db"), "outside.test"), "");

    // The port and the default route follow the container to its next network.
    for line in ["connect closed web", "connect b web", "disconnect a web"] {
        engine.docker_line(&format!("network {line}")).ok();
        is_published();
        assert_eq!(engine.docker_line("port web 81").ok(), chosen);
    }
    await_page(engine, "web", "db", "db");
    wait_until(PATIENCE, "a way out", || reaches_outside("web").then_some(()));

    // A connection that fails changes nothing.
    engine.docker_line("network disconnect b web").ok();
    serve(engine, "rival", "-p 8080:80");
    let state = || {
        engine.docker_line("inspect web").ok()
            + &engine.docker_line("exec web ls /sys/class/net").ok()
    };
    let before = state();
    assert!(
        engine.docker_line("network connect a web").refused().contains("port is already allocated")
    );
    assert_eq!(state(), before);
    engine.docker_line("network rm a").ok();
}

#[test]
fn names_survive_the_daemon_the_server_and_a_reboot() {
    if !(can_run() && require_command("dig")) {
        return;
    }
    let lab = Lab::new();
    let mut engine = daemon(&lab);
    engine.docker_line("network create --subnet 10.1.0.0/24 net").ok();
    serve(&engine, "web", "--network net --restart always");
    serve(&engine, "gone", "--network net");
    serve(&engine, "old", "--restart always");
    serve(&engine, "linking", "--link old:alias --restart always");
    engine
        .docker_line(&format!(
            "run -d --name side --network container:web --restart always {IMAGE} sleep 999"
        ))
        .ok();
    let web = pid(&engine, "web");
    let gone = pid(&engine, "gone");
    let server = engine.host().shell(&format!("pgrep -P {} swarm-dns", engine.pid())).ok();
    engine.kill();
    assert_eq!(dig(engine.host(), &web, "gone"), "10.1.0.3");
    engine.host().shell(&format!("kill -9 {gone}")).ok();
    engine.restart();
    let await_records = |name, expect| {
        wait_until(PATIENCE, name, || (dig(engine.host(), &web, name) == expect).then_some(()))
    };
    await_records("gone", "");
    engine.host().shell(&format!("kill -9 {server}")).ok();
    await_records("web", "10.1.0.2");
    engine.docker_line("restart -t 0 old").ok();
    await_page(&engine, "linking", "alias", "old");

    engine.docker_line("network disconnect bridge old").ok();
    engine.docker_line("network connect bridge old").ok();
    await_page(&engine, "linking", "alias", "old");

    let id = engine.docker_line("network ls -q -f name=net").ok();
    engine.kill_machine();
    engine.host().shell(&format!("ip link delete br-{id} && nft flush ruleset")).ok();
    engine.restart();
    await_page(&engine, "side", "web", "web");
    await_page(&engine, "linking", "alias", "old");
}

#[test]
fn killed_daemons_and_bad_requests_leave_nothing_behind() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let engine = &mut cluster[0];
    serve(engine, "web", "-p 8080:80");
    let kernel =
        |engine: &Daemon| engine.host().shell("ip -o link | cut -d: -f2; nft list tables").ok();
    let before = kernel(engine);
    for (fields, status) in [
        (r#""Options":{"com.docker.network.bridge.name":"a\" drop"}"#, 400),
        (r#""Options":{"com.docker.network.bridge.name":"swarm0"}"#, 403),
        (r#""Options":{"com.docker.network.driver.mtu":"1"}"#, 400),
        (r#""Options":{"com.docker.network.bridge.enable_icc":"nope"}"#, 400),
        (r#""IPAM":{"Config":[{"Subnet":"172.17.5.0/24"}]}"#, 403),
        (r#""Driver":"overlay""#, 403),
        (r#""EnableIPv4":false"#, 400),
    ] {
        let body = format!(r#"{{"Name":"bad",{fields}}}"#);
        assert_eq!(
            request(engine, "POST", "/networks/create", body.as_bytes()).0,
            status,
            "{fields}"
        );
    }
    let container = r#"{"Container":"web","EndpointConfig":{"GwPriority":1}}"#;
    let steps = [
        ("POST", "/networks/create", r#"{"Name":"net"}"#),
        ("POST", "/networks/net/connect", container),
        ("POST", "/networks/net/disconnect", container),
        ("DELETE", "/networks/net", ""),
    ];
    for round in 1..=12 {
        let socket = engine.socket();
        let client = std::thread::spawn(move || {
            let mut steps = steps.iter().cycle().take(1000);
            steps.all(|(method, path, body)| {
                swarm_e2e::try_request(&socket, method, path, body.as_bytes()).is_some()
            })
        });
        std::thread::sleep(std::time::Duration::from_millis(round * 23));
        engine.kill();
        client.join().expect("a client");
        engine.restart();
        let count = engine.inspect("web", "{{len .NetworkSettings.Networks}}");
        let links = engine.docker_line("exec web ls /sys/class/net").ok();
        assert_eq!(links.matches("eth").count().to_string(), count, "round {round}");
        await_page(engine, "web", &format!("{}:8080", engine.host().address()), "web");
    }
    for (method, path, body) in &steps[2..] {
        request(engine, method, path, body.as_bytes());
    }
    assert_eq!(kernel(engine), before);
}

#[test]
fn a_full_disk_refuses_new_networks_and_nothing_else() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let engine = &cluster[0];
    let in_directories = |script: &str| {
        let root = engine.data_root();
        engine.host().shell(&format!(
            "cd {} && for f in network containers; do {script}; done",
            root.display()
        ))
    };
    in_directories("mount -t tmpfs -o size=1m tmpfs $f").ok();
    engine.docker_line("network create net").ok();
    serve(engine, "web", "");
    in_directories("cat /dev/zero > $f/filler");
    let refused = engine.docker_line("network create other").refused();
    assert!(refused.contains("no space left on device"), "{refused}");
    engine.docker_line("network connect net web").ok();
    await_page(engine, "web", "web", "web");
    engine.docker_line("network disconnect net web").ok();
    engine.docker_line("network rm net").ok();
    assert!(!engine.host().shell("ip link; nft list tables").ok().contains("br-"));
}

#[test]
fn services_use_bridges_of_the_swarm() {
    if !(can_run() && require_command("dig")) {
        return;
    }
    let cluster = swarm(2);
    let manager = &cluster[0];
    let worker = &cluster[1];
    manager.docker_line("network create own").ok();
    let create = |network: &str| {
        manager.docker_line(&format!(
                "service create -d --name web --mode global --stop-signal KILL --network {network} {IMAGE} sleep 999"
            ))
    };
    create("own").refused();
    manager.docker_line("network create --scope swarm --subnet 10.1.0.0/24 shared").ok();
    create("name=shared,alias=www").ok();
    await_running(manager, "web", 2);
    let task = pid(worker, &worker.docker_line("ps -q").ok());
    let found: BTreeSet<_> =
        ["web", "tasks.web", "www"].map(|name| dig(worker.host(), &task, name)).into();
    assert_eq!(found, ["10.1.0.2".to_owned()].into());
    let manual = worker.docker_line(&format!("run --network shared {IMAGE} true")).refused();
    assert!(manual.contains("not manually attachable"), "{manual}");
    assert!(manager.docker_line("network rm shared").refused().contains("is in use by service"));
    manager.docker_line("service rm web").ok();
    manager.docker_line("network rm shared").ok();
    for node in [manager, worker] {
        await_output(node, &["network", "ls"], |list| {
            list.contains("bridge") && !list.contains("shared")
        });
    }
}
