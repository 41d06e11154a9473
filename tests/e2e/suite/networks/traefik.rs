//! Updates behind the real Traefik, whose Swarm provider polls the API, with and without `swarm.stop-delay`.

#![expect(clippy::print_stdout, reason = "the test prints how many requests were lost")]

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use swarm_e2e::{PATIENCE, await_running, can_run};
use swarm_testkit::{Cluster, Daemon, Engine, optional_tool, program_image_tar, wait_until};

use crate::support::probe::Place;

/// The name has a registry on loopback, so no node asks a public one for it.
const IMAGE: &str = "127.0.0.1:5000/busybox:latest";
/// The time until Traefik has noticed a change: it polls every 15 s, and may hold a change back for 2 s.
const NOTICED_AFTER: Duration = Duration::from_secs(17);
/// The pause between two requests to a service.
const PAUSE: Duration = Duration::from_millis(100);
/// A request without an answer for this long is lost.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The services, each with its update order and its stop delay.
const SERVICES: [(&str, &str, Option<&str>); 4] = [
    ("plain-stop-first", "stop-first", None),
    ("plain-start-first", "start-first", None),
    ("delayed-stop-first", "stop-first", Some("20s")),
    ("delayed-start-first", "start-first", Some("20s")),
];

#[test]
#[ignore = "long: Traefik polls every 15 s"]
fn an_update_with_a_stop_delay_loses_no_request() {
    let traefik = find_program("traefik");
    if !(can_run() && optional_tool(traefik.is_some(), "needs the command traefik")) {
        return;
    }
    let cluster = Cluster::swarm(2);
    // Any program brings the dynamic loader into the image, which some builds of Traefik need.
    cluster.load(&program_image_tar(IMAGE, env!("CARGO_BIN_EXE_probe").as_ref()));
    let manager = &cluster[0];
    manager.docker_line("network create --driver overlay net").ok();
    for (name, order, delay) in SERVICES {
        create_backend(manager, name, order, delay);
    }
    create_proxy(manager, &traefik.expect("found"));
    for (name, ..) in SERVICES {
        wait_until(PATIENCE * 2, &format!("Traefik to serve {name}"), || get(manager, name).ok());
    }

    // Traefik has just polled, so it learns of the updates as late as possible.
    let results = thread::scope(|scope| {
        let updates =
            SERVICES.map(|(name, ..)| scope.spawn(move || update_under_load(manager, name)));
        updates.map(|update| update.join().expect("the update succeeds"))
    });
    for ((name, ..), (sent, lost)) in SERVICES.iter().zip(&results) {
        println!("{name}: lost {} of {sent} requests", lost.len());
    }
    for ((name, _, delay), (_, lost)) in SERVICES.iter().zip(&results) {
        assert_eq!(lost.is_empty(), delay.is_some(), "{name}: {lost:?}");
    }
}

pub(crate) fn find_program(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).find_map(|directory| directory.join(name).canonicalize().ok())
}

/// Creates a service of two web servers that answer with its name.
fn create_backend(manager: &Daemon, name: &str, order: &str, delay: Option<&str>) {
    let delay = delay.map_or_default(|delay| format!("--label swarm.stop-delay={delay}"));
    let create = format!(
        "service create --detach --no-resolve-image --name {name} --replicas 2 --network net --update-order {order} \
         --label traefik.http.services.{name}.loadbalancer.server.port=80 {delay} {IMAGE} sh -c"
    );
    let script = format!(
        "trap 'exit 0' TERM; echo {name} >/var/www/index.html; httpd -f -h /var/www & wait"
    );
    manager.docker_line_with(&create, &[&script]).ok();
    await_running(manager, name, 2);
}

/// Runs Traefik as a service on a worker. Its default rule routes by the names of services.
fn create_proxy(manager: &Daemon, traefik: &Path) {
    let traefik = traefik.display();
    let create = format!(
        "service create --detach --no-resolve-image --name proxy --network net --publish 8080:80 \
         --constraint node.role==worker --mount type=bind,source={traefik},target=/traefik,readonly \
         --label swarm.api=read {IMAGE} /traefik --providers.swarm=true \
         --global.checknewversion=false --global.sendanonymoususage=false"
    );
    manager.docker_line(&create).ok();
}

/// Updates a service under steady requests, until Traefik knows the result. Returns their number, and the failures.
fn update_under_load(manager: &Daemon, name: &str) -> (usize, Vec<io::Error>) {
    thread::scope(|scope| {
        let update = scope.spawn(|| {
            manager.docker(&["service", "update", "--quiet", "--env-add", "VERSION=2", name]).ok();
            thread::sleep(NOTICED_AFTER);
        });
        // A request that hangs must not hold back the next ones.
        let mut requests = Vec::new();
        while !update.is_finished() {
            requests.push(scope.spawn(|| get(manager, name)));
            thread::sleep(PAUSE);
        }
        let sent = requests.len();
        let results = requests.into_iter().map(|request| request.join().expect("no panic"));
        (sent, results.filter_map(Result::err).collect())
    })
}

/// Asks Traefik for a service. An answer from another service is a failure too.
fn get(manager: &Daemon, name: &str) -> io::Result<()> {
    let proxy = (Ipv4Addr::LOCALHOST, 8080).into();
    let place = Place::host(manager.host());
    let mut stream = place.enter(|| TcpStream::connect_timeout(&proxy, TIMEOUT))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(format!("GET / HTTP/1.0\r\nHost: {name}\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    if answer.ends_with(&format!("\r\n{name}\n")) {
        return Ok(());
    }
    Err(io::Error::other(answer.lines().next().unwrap_or_default()))
}
