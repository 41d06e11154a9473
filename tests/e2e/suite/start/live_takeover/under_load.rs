//! Every node of a swarm changes its daemon, and changes back, while clients use nginx and PostgreSQL.

#![expect(clippy::print_stdout, reason = "figures for runs with --nocapture")]

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::Ipv4Addr;
use std::time::Instant;

use swarm_e2e::{PATIENCE, await_running};
use swarm_testkit::{Engine, Host, Lab, Output, Software, require_command, wait_until};

use super::machine::{Machine, UNDO};
use super::{can_take_over, init, join};
use crate::support::probe::Place;
use crate::support::traffic::Traffic;

const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/live-takeover.yml");
const SERVICES: [(&str, usize); 5] =
    [("web", 2), ("edge", 4), ("visitor", 2), ("db", 1), ("writer", 2)];
const BALANCER: &str = "\
listen web
  bind :80
  mode http
  timeout connect 1s
  timeout client 30s
  timeout server 30s
  option httpchk GET /
  option redispatch 1
";

/// Starts HAProxy on port 80 of a host, with the settings that the guide shows.
fn start_balancer(host: &Host, machines: &[Machine]) {
    let servers = machines.iter().map(Machine::host).map(|node| {
        format!("  server {} {}:8080 check inter 2s fall 2\n", node.name(), node.address())
    });
    let settings = BALANCER.to_owned() + &servers.collect::<String>();
    let path = host.directory().join("haproxy.cfg");
    fs::write(&path, settings).expect("a file");
    Output::of(host.command("haproxy").args(["-D", "-f"]).arg(path)).ok();
}

fn fetch(balancer: &Place) -> io::Result<()> {
    let mut stream = balancer.connect((Ipv4Addr::LOCALHOST, 80))?.0;
    let mut page = String::new();
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut page)?;
    if page.contains("nginx on") { Ok(()) } else { Err(io::Error::other(page)) }
}

fn sql(machines: &[Machine], statement: &str) -> String {
    wait_until(PATIENCE * 2, "the database", || {
        machines.iter().find_map(|machine| {
            let task = machine.docker_line("ps --quiet --filter name=shop_writer").ok();
            let script = "PGPASSWORD=$(cat /run/secrets/password) psql -Atqc \"$0\"";
            let answer =
                machine.docker(&["exec", task.lines().next()?, "sh", "-c", script, statement]);
            answer.success().then(|| answer.ok())
        })
    })
}

#[test]
#[ignore = "long: eight changes of daemons under load"]
fn no_request_fails_and_no_row_is_lost() {
    if !(can_take_over() && Software::require_tools() && require_command("haproxy")) {
        return;
    }
    let lab = Lab::new();
    let mut machines =
        ["worker", "second", "third", "first"].map(|name| Machine::with_dockerd(&lab, name));
    let [worker, second, third, first] = &machines;
    init(first, "");
    for (node, role) in [(second, "manager"), (third, "manager"), (worker, "worker")] {
        join(node, first, role);
    }
    for software in [Software::Nginx, Software::Postgres, Software::GlibcClient] {
        machines.iter().for_each(|machine| software.load_into(machine));
    }
    let results = lab.directory().join("results");
    fs::create_dir(&results)
        .and_then(|()| fs::write(results.join("password"), "secret"))
        .expect("a file");
    let deploy = ["stack", "deploy", "--resolve-image", "never", "--compose-file", STACK, "shop"];
    Output::of(first.docker_command(&deploy).env("RESULTS", &results)).ok();
    for (name, count) in SERVICES {
        await_running(first, &format!("shop_{name}"), count);
    }
    sql(&machines, "create table if not exists rows (id serial)");
    let lines = |name| {
        fs::read_to_string(results.join(name))
            .unwrap_or_default()
            .lines()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    wait_until(PATIENCE, "pages", || {
        lines("pages").iter().rev().take_while(|it| it.contains("nginx on")).nth(20).map(drop)
    });
    let early = lines("pages").len();
    let outside = lab.host("outside");
    start_balancer(&outside, &machines);
    let balancer = Place::host(&outside);
    wait_until(PATIENCE, "the load balancer", || fetch(&balancer).ok());
    let visitors = Traffic::start(move || fetch(&balancer));

    let manager = format!("--host=unix://{}", first.socket().display());
    for flags in [&[manager.as_str()][..], &[&manager, UNDO]] {
        for machine in &mut machines {
            let start = Instant::now();
            machine.change(flags);
            println!("after {:.0?}, and {} pages", start.elapsed(), lines("pages").len());
        }
        let written = lines("rows").len();
        wait_until(PATIENCE, "more rows", || (lines("rows").len() > written).then_some(()));
    }

    for machine in &machines {
        let log = fs::read_to_string(machine.path("daemon.log")).expect("a log");
        assert!(
            !log.lines().any(|line| line.contains("Node swarm-")
                && line.contains("new incarnation")
                && line.contains(&format!("/{}, is", machine.host().address()))),
            "dockerd met our daemon at its own address"
        );
    }
    let pages = lines("pages").split_off(early);
    let failed: Vec<_> =
        pages.iter().enumerate().filter(|(_, page)| !page.contains("nginx on")).collect();
    assert!(
        failed.is_empty(),
        "of {} requests, after {early}, these failed: {failed:#?}",
        pages.len()
    );
    let acknowledged = lines("rows");
    let stored = sql(&machines, "select id from rows");
    let stored: BTreeSet<&str> = stored.lines().collect();
    assert_eq!(acknowledged.iter().find(|id| !stored.contains(id.as_str())), None);
    assert_eq!(
        acknowledged.iter().collect::<BTreeSet<_>>().len(),
        acknowledged.len(),
        "an ID was used twice"
    );
    println!(
        "{} requests from tasks, {} from outside, {} rows",
        pages.len(),
        visitors.end(),
        acknowledged.len()
    );
}
