//! `swarm upgrade`, from a laptop, on servers that have the real package.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use swarm_e2e::{PATIENCE, await_nodes_as, await_running, create_idle_service, load_image};
use swarm_testkit::{Engine, Lab, Output, StockEngine, require_command, swarm_binary, wait_until};

use super::{calm_lab, release};
use crate::support::probe::{IMAGE, Place, image_tar};
use crate::support::servers::{ADMIN, Laptop, Server, can_make_servers, other_build, package};
use crate::support::traffic::Traffic;

const PORT: u16 = 8080;

/// The managers come first.
fn form_swarm(servers: &[Server], managers: usize, flags: &str) {
    let address = servers[0].host().address();
    servers[0].docker_line(&format!("swarm init --advertise-addr {address} {flags}")).ok();
    for (number, server) in servers.iter().enumerate().skip(1) {
        join(server, &servers[0], if number < managers { "manager" } else { "worker" });
    }
}

fn join(node: &impl Engine, manager: &Server, role: &str) {
    let token = manager.docker_line(&format!("swarm join-token --quiet {role}")).ok();
    node.docker_line(&format!("swarm join --token {token} {}", manager.host().address())).ok();
}

fn daemon(server: &Server) -> String {
    server.shell("systemctl show --property MainPID --value swarm").ok()
}

fn containers(servers: &[Server]) -> Vec<String> {
    let list = |server: &Server| server.docker_line("ps --quiet --filter name=^(web|site)[.]").ok();
    servers.iter().map(list).collect()
}

fn version(executable: &Path) -> String {
    let said = Output::of(Command::new(executable).arg("--version")).ok();
    said.rsplit(' ').next().expect("a word").to_owned()
}

/// The executable under test, with a later version than the release has. Only that makes the leader replace the proxies.
pub(crate) fn successor(lab: &Lab, release: &Path) -> PathBuf {
    let old = version(release);
    if version(&swarm_binary()) != old {
        return swarm_binary();
    }
    let path = lab.directory().join("successor");
    let edit = format!("s/{}/{}9/g", old.replace('.', r"\."), &old[..old.len() - 1]);
    let script = r#"strip -o "$1" "$0"; LC_ALL=C sed -i "$2" "$1""#;
    Output::of(Command::new("sh").args(["-ec", script]).arg(swarm_binary()).arg(&path).arg(edit))
        .ok();
    path
}

/// Asks a node's proxy for the site.
fn visit(from: &Place, node: Ipv4Addr) -> io::Result<()> {
    let mut stream = from.enter(|| TcpStream::connect_timeout(&(node, 80).into(), PATIENCE))?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: site.test\r\nConnection: close\r\n\r\n")?;
    let answer = io::read_to_string(stream)?;
    if answer.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(io::Error::other(answer)) }
}

/// Installs an executable as `swarm setup` does, which is quicker than a package.
fn install_plainly(server: &Server, executable: &Path) {
    let unit = include_str!("../../../../../packaging/files/swarm.service");
    let unit_file = server.host().directory().join("swarm.service");
    std::fs::write(&unit_file, unit.replace("/usr/bin/", "/usr/local/bin/")).expect("a file");
    let script = format!(
        "install -D -t /usr/local/lib/systemd/system {}; cp {} /usr/local/bin/swarm
        mkdir /etc/swarm; echo {{}} >/etc/swarm/daemon.json; systemctl enable --now swarm",
        unit_file.display(),
        executable.display()
    );
    server.shell(&script).ok();
}

/// Kills `swarm` as soon as a server has begun to install, and returns that server.
fn kill_during_first_step<'a>(laptop: &Laptop, line: &str, servers: &'a [Server]) -> &'a Server {
    let mut command = laptop.command("swarm");
    let mut child = command.args(line.split(' ')).stdout(Stdio::piped()).spawn().expect("swarm");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    assert!(lines.any(|line| line.is_ok_and(|it| it.starts_with("Upgrading "))));
    let installs = |server: &&Server| server.shell("test -e /var/cache/swarm-setup/lock").success();
    let first = wait_until(PATIENCE, "an installation", || servers.iter().find(installs));
    child.kill().expect("kill swarm");
    child.wait().expect("swarm ends");
    first
}

#[test]
fn a_locked_swarm_of_one_node_is_upgraded_and_keeps_its_containers() {
    if !can_make_servers() {
        return;
    }
    let lab = calm_lab();
    let laptop = Laptop::new(&lab);
    let servers = [laptop.server("one")];
    let [server] = &servers;
    let new = other_build(&lab);
    let old = lab.directory().join("old-build");
    server.shell(&format!("head -c -1 {} >{1}; chmod +x {1}", new.display(), old.display())).ok();
    install_plainly(server, &old);
    form_swarm(&servers, 1, "--autolock");
    load_image(server);
    create_idle_service(server, "web", &[]);
    await_running(server, "web", 1);
    let before = containers(&servers);

    let said = laptop.swarm(&format!("upgrade {ADMIN}@one --package {}", new.display())).ok();
    assert!(said.contains("accepts no changes") && said.ends_with("Upgraded 1 node."), "{said}");
    server.shell(&format!("cmp /proc/{}/exe {}", daemon(server), new.display())).ok();
    await_running(server, "web", 1);
    assert!(containers(&servers) == before && !before[0].is_empty());
    let files = server.shell("ls /var/backups/swarm /var/cache/swarm-setup").ok();
    assert!(
        files.contains("before-upgrade-") && files.ends_with(":\ninstall.log\nlock"),
        "{files}"
    );
}

#[test]
#[ignore = "long: needs the executable of a release"]
fn the_command_upgrades_a_locked_release_under_requests_although_it_is_killed() {
    let Some(release) = release().filter(|_| can_make_servers()) else { return };
    let lab = calm_lab();
    let laptop = Laptop::new(&lab);
    let servers = ["a", "b", "c", "d"].map(|name| laptop.server(name));
    let old = package(&lab, &release);
    let new = package(&lab, &successor(&lab, &release));
    let image = lab.directory().join("probe.tar");
    std::fs::write(&image, image_tar()).expect("write the image");
    for server in &servers {
        server.install(&old);
        server.docker_line(&format!("load --input {}", image.display())).ok();
    }
    form_swarm(&servers, 3, "--autolock");
    let manager = &servers[0];
    let create = format!("service create --detach --name web --mode global --publish {PORT}:80");
    manager.docker_line(&format!("{create} {IMAGE} probe --tcp 80")).ok();
    await_running(manager, "web", servers.len());
    manager.shell("swarm proxy enable").ok();
    let labels = "--label swarm.http=site.test --label swarm.http.tls=off";
    let serve = "mkdir /www; echo hello >/www/index.html; exec httpd -f -h /www";
    let create = format!("service create --detach --name site {labels} {IMAGE} sh -c");
    manager.docker_line_with(&create, &[serve]).ok();
    await_running(manager, "swarm-proxy", servers.len());
    let outside = Place::host(laptop.host());
    let start_client = |server: &Server| {
        let from = outside.clone();
        let to = (server.host().address(), PORT);
        let mut hosts = BTreeSet::new();
        wait_until(PATIENCE, "an answer of every task", || {
            hosts.insert(from.await_answer(to).host);
            (hosts.len() == servers.len()).then_some(())
        });
        wait_until(PATIENCE, "the site", || visit(&from, to.0).ok());
        let visitor = from.clone();
        [
            Traffic::start(move || from.ask(to).map(drop)),
            Traffic::start(move || visit(&visitor, to.0)),
        ]
    };
    let clients = servers.each_ref().map(start_client);
    let before = containers(&servers);
    let daemons = servers.each_ref().map(daemon);

    laptop
        .shell("docker context create far --docker host=ssh://root@a; docker context use far")
        .ok();
    let proxies = || {
        let list = "service ps --quiet --filter desired-state=running swarm-proxy";
        BTreeSet::from_iter(manager.docker_line(list).ok().lines().map(str::to_owned))
    };
    let old_proxies = proxies();
    let line = format!("upgrade --package {}", new.display());
    let first = kill_during_first_step(&laptop, &line, &servers);
    assert_eq!(first.host().name(), "b");
    let said = laptop.swarm(&line).ok();
    println!("{said}");
    let steps = said.lines().filter_map(|line| line.strip_prefix("Upgrading "));
    assert_eq!(Vec::from_iter(steps), ["c (1 of 3)", "a (2 of 3)", "d (3 of 3)"]);
    let requests: usize = clients.into_iter().flatten().map(Traffic::end).sum();
    println!("none of {requests} requests failed");
    assert_eq!(containers(&servers), before);
    assert!(proxies().is_disjoint(&old_proxies));
    assert!(servers.iter().zip(&daemons).all(|(server, old)| daemon(server) != *old));

    assert!(laptop.swarm(&line).ok().ends_with("There is nothing to upgrade."));
    let said = laptop.swarm(&format!("upgrade --package {}", old.display())).refused();
    assert!(said.contains("downgrade"), "{said}");
}

#[test]
#[ignore = "long: waits for a node that does not come back"]
fn the_command_refuses_what_it_would_harm_and_stops_at_new_trouble() {
    if !(can_make_servers() && require_command("dockerd")) {
        return;
    }
    let lab = calm_lab();
    let laptop = Laptop::new(&lab);
    let servers = ["a", "b", "c", "d"].map(|name| laptop.server(name));
    let stranger = laptop.server("stranger");
    let new = other_build(&lab);
    let old = lab.directory().join("old-build");
    stranger.shell(&format!("head -c -1 {} >{1}; chmod +x {1}", new.display(), old.display())).ok();
    servers.iter().chain([&stranger]).for_each(|server| install_plainly(server, &old));
    form_swarm(&servers, 3, "");
    form_swarm(std::slice::from_ref(&stranger), 1, "");
    let [a, b, c, d] = &servers;
    let stock = StockEngine::start(lab.host("stock"), &[]);
    join(&stock, a, "worker");
    let upgrade =
        |words: &str| laptop.swarm(&format!("upgrade --package {} {words}", new.display()));
    let refuses = |words: &str, expect: &str| {
        let daemons = servers.each_ref().map(daemon);
        let said = upgrade(words).refused();
        assert!(said.contains("nothing was changed") && said.contains(expect), "{said}");
        assert_eq!(servers.each_ref().map(daemon), daemons);
    };
    let await_states = |expect: [&str; 5]| {
        await_nodes_as(a, &expect, |line| line.replace("Leader", "Reachable"));
    };

    refuses("root@a root@stranger", "root@stranger is in another swarm");
    // The node's address leads to another machine.
    let detour =
        format!("printf 'Host {}\\nHostName stranger\\n' >.ssh/config", d.host().address());
    laptop.shell(&detour).ok();
    refuses("root@a", "is another node");
    laptop.shell("rm .ssh/config").ok();
    d.shell(r#"echo '{"no-such-key": 1}' >/etc/swarm/daemon.json"#).ok();
    refuses("root@d", "no-such-key");
    d.shell("echo {} >/etc/swarm/daemon.json").ok();
    c.host().cut_off();
    let ready = ["a: Ready Reachable", "b: Ready Reachable", "c: Ready Reachable"];
    await_states([ready[0], ready[1], "c: Down Unreachable", "d: Ready", "stock: Ready"]);
    refuses("root@a --force", "would lose its quorum");
    c.host().reconnect();
    await_states([ready[0], ready[1], ready[2], "d: Ready", "stock: Ready"]);

    // The first node to be upgraded can't start again.
    let breakage = "mkdir /etc/systemd/system/swarm.service.d
        printf 'ExecStart=\\nExecStart=/bin/false\\n' >/etc/systemd/system/swarm.service.d/broken.conf";
    let is_leader = b.docker_line("node inspect self --format {{.ManagerStatus.Leader}}").ok();
    assert_eq!(is_leader, "false");
    b.shell(breakage).ok();
    let said = upgrade("root@a").refused();
    println!("{said}");
    assert!(said.contains("Stopped at:   b") && said.contains("Not upgraded: a, c, d"), "{said}");
    refuses("root@a", "node b is down");
    b.shell("rm -r /etc/systemd/system/swarm.service.d; systemctl start swarm").ok();
    d.host().cut_off();
    await_states([ready[0], ready[1], ready[2], "d: Down", "stock: Ready"]);
    refuses("root@a", "node d is down");
    let output = upgrade("root@a --force");
    println!("{output}");
    assert!(output.stderr.ends_with("when these nodes are back: d"), "{output}");
    let said = output.ok();
    assert!(said.contains("runs Docker Engine") && said.ends_with("Upgraded 2 nodes."), "{said}");
}
