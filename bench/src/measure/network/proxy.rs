//! The HTTP proxy beside Traefik, Caddy and HAProxy.
//!
//! Each proxy is behind an ingress port on the first node, ends TLS, and passes the requests to the same two tasks on the
//! second node. Only ours writes an access log.

mod page;

use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use swarm_testkit::Host;

use super::{Overlay, Place, share};
use crate::interrupt::wait;
use crate::measure::{Goal, Samples};
use crate::process::Process;
use crate::rounds::interleave;
use crate::service::Service;
use crate::side::Side;
use crate::table::median_of;

const ROUNDS: usize = 7;
const REQUESTS: usize = 20_000;
const PAGE_REQUESTS: usize = 2_000;
const TIMEOUT: Duration = Duration::from_secs(60);
const OUR_PORT: u16 = 443;

/// A command, and the text of the file that it gets. [`BACKENDS`] stand for the backends' addresses.
type Program = (&'static str, &'static str);

/// Two with short answers, and two with a page that the proxies compress.
const BACKENDS: [&str; 4] = ["FIRST", "SECOND", "THIRD", "FOURTH"];
const PAGE_BACKEND: Program = (
    "haproxy -f ",
    "global\n tune.bufsize 131072\n\
     frontend all\n mode http\n bind :80\n http-request return content-type text/html file page.html\n",
);
const BACKEND: Program = (
    "haproxy -f ",
    "frontend all\n mode http\n bind :80\n http-request return content-type text/plain string hello\n",
);
const TRAEFIK: Program = (
    "traefik --global.checknewversion=false --global.sendanonymoususage=false --entrypoints.web.address=:443 \
     --providers.file.filename=",
    "tls: {certificates: [{certFile: chain.pem, keyFile: key.pem}]}\n\
     http: {routers: {web: {rule: 'Host(`www.shop.test`)', service: web, tls: {}}, \
     pages: {rule: 'Host(`pages.shop.test`)', service: pages, middlewares: [gzip], tls: {}}}, \
     middlewares: {gzip: {compress: {}}}, \
     services: {web: {loadBalancer: {servers: [{url: 'http://FIRST'}, {url: 'http://SECOND'}]}}, \
     pages: {loadBalancer: {servers: [{url: 'http://THIRD'}, {url: 'http://FOURTH'}]}}}}",
);
const CADDY: Program = (
    "caddy run --adapter caddyfile --config ",
    "{\n admin off\n ocsp_stapling off\n auto_https off\n}\n\
     https://www.shop.test {\n tls chain.pem key.pem\n reverse_proxy FIRST:80 SECOND:80\n}\n\
     https://pages.shop.test {\n tls chain.pem key.pem\n encode gzip\n reverse_proxy THIRD:80 FOURTH:80\n}\n",
);
const HAPROXY: Program = (
    "haproxy -f ",
    "listen all\n mode http\n bind :443 ssl crt both.pem alpn h2,http/1.1\n option forwardfor\n http-reuse always\n \
     server first FIRST:80\n server second SECOND:80\n",
);

/// A process that ends when this is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

pub(crate) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let host = side.engine(0).host();
    let mut manager = side.manager()?;
    let overlay = Overlay::create(side, "proxied")?;
    let pem = shell(
        host,
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=shop \
         -addext 'subjectAltName=DNS:*.shop.test' -keyout key.pem -out chain.pem && cat chain.pem key.pem | tee both.pem | base64 -w0",
    )?;
    manager.post("/secrets/create", &json!({ "Name": "tls", "Data": pem }))?;
    manager.post("/swarm/proxy/enable", &json!({}))?;
    let web = Service::create(&mut manager, &routed(&overlay, "web", 2, "www.shop.test"))?;
    let mut pages = routed(&overlay, "pages", 2, "pages.shop.test");
    pages["Labels"]["swarm.http.compress"] = "true".into();
    Service::create(&mut manager, &pages)?;
    std::fs::write(host.directory().join("page.html"), page::html())?;
    // The tasks count as running only once something listens in them.
    let containers = wait("the backends", TIMEOUT, Duration::from_millis(50), || {
        let all = [overlay.containers("web", 1)?, overlay.containers("pages", 1)?].concat();
        Ok(Some(all).filter(|all| all.len() == BACKENDS.len()))
    })?;
    let backends = containers.iter().map(|it| overlay.place(it)).collect::<Result<Vec<_>>>()?;
    let mut running = backends
        .iter()
        .zip([BACKEND, BACKEND, PAGE_BACKEND, PAGE_BACKEND])
        .map(|(it, program)| start(host, it, program, &backends))
        .collect::<Result<Vec<_>>>()?;
    let ports = [OUR_PORT, 8001, 8002, 8003];
    for (port, program) in ports[1..].iter().zip([TRAEFIK, CADDY, HAPROXY]) {
        let endpoint = json!({ "Ports": [{ "TargetPort": 443, "PublishedPort": port }] });
        running.push(start(
            host,
            &overlay.start(&format!("peer{port}"), 0, 1, endpoint)?[0],
            program,
            &backends,
        )?);
    }
    // Ours has 1,000 further routes throughout.
    for service in 0..10 {
        let routes = Vec::from_iter((0..100).map(|route| format!("s{service}r{route}.shop.test")));
        Service::create(
            &mut manager,
            &routed(&overlay, &format!("idle{service}"), 0, &routes.join(",")),
        )?;
    }
    ports.iter().try_for_each(|port| await_answer(host, *port, "www.shop.test"))?;

    let mut samples = Vec::new();
    for (flags, [of_go, of_haproxy]) in [
        (
            "--h1 -c 32",
            ["HTTPS requests / the better of Traefik and Caddy", "HTTPS requests / HAProxy"],
        ),
        (
            "-c 4 -m 8",
            ["HTTP/2 requests / the better of Traefik and Caddy", "HTTP/2 requests / HAProxy"],
        ),
    ] {
        let rates = interleave(&ports, ROUNDS, |port| {
            requests_per_second(host, *port, "www", REQUESTS, flags)
        })?;
        let better =
            if median_of(&rates[1]) > median_of(&rates[2]) { &rates[1] } else { &rates[2] };
        samples.push(share(of_go, Some(1.5), &rates[0], better, "per second"));
        samples.push(share(of_haproxy, Some(0.8), &rates[0], &rates[3], "per second"));
    }
    let pid =
        overlay.containers("swarm-proxy", 0)?.first().and_then(|it| it["State"]["Pid"].as_u64());
    let memory = Process(pid.context("the proxy does not run")?).anonymous_mb()?;
    samples.push(Samples::new(
        "the proxy after that, with 1,000 routes and one certificate, without pages of files",
        Goal::Megabytes(20.0),
        vec![memory],
    ));
    samples.push(compression(host, &ports[..3])?);

    // The daemon has closed the idle connection by now.
    let mut manager = side.manager()?;
    let mut delays = Vec::new();
    for round in 0..ROUNDS {
        let name = format!("new{round}.shop.test");
        let began = Instant::now();
        web.update(&mut manager, &routed(&overlay, "web", 2, &name))?;
        await_answer(host, OUR_PORT, &name)?;
        delays.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    samples.push(Samples::new(
        "a changed route until curl gets an answer",
        Goal::Milliseconds(100.0),
        delays,
    ));
    Ok(samples)
}

/// The ports are ours, Traefik's and Caddy's. A weaker compression is faster, so the note has the sizes.
fn compression(host: &Host, ports: &[u16]) -> Result<Samples> {
    let mut sizes = Vec::new();
    for port in ports {
        let command = format!(
            "curl --noproxy '*' -m 5 --cacert chain.pem --connect-to ::{}:{port} -H 'Accept-Encoding: gzip' -o page.gz \
             https://pages.shop.test && gunzip <page.gz | cmp - page.html && wc -c <page.gz",
            host.address()
        );
        let what = format!("a compressed page on port {port}");
        let size =
            wait(&what, TIMEOUT, Duration::from_millis(50), || Ok(shell(host, &command).ok()))?;
        sizes.push(format!("{:.1}", size.trim().parse::<f64>()? / 1000.0));
    }
    let flags = "--h1 -c 32 -H 'Accept-Encoding: gzip'";
    let rates = interleave(ports, ROUNDS, |port| {
        requests_per_second(host, *port, "pages", PAGE_REQUESTS, flags)
    })?;
    let better = if median_of(&rates[1]) > median_of(&rates[2]) { &rates[1] } else { &rates[2] };
    let figure = "pages of 75 kB with gzip / the better of Traefik and Caddy";
    let unit = format!("per second; ours, Traefik's and Caddy's have {} kB", sizes.join(", "));
    Ok(share(figure, None, &rates[0], better, &unit))
}

fn routed(overlay: &Overlay, name: &str, replicas: u64, routes: &str) -> Value {
    let mut spec = overlay.spec(name, 1, replicas, json!({}));
    spec["Labels"] = json!({ "swarm.http": routes, "swarm.http.tls": "secret:tls" });
    spec
}

/// Runs one of the machine's programs in a task's network namespace.
fn start(
    host: &Host,
    task: &Place,
    (command, text): Program,
    backends: &[Place],
) -> Result<Running> {
    // Traefik chooses the format by the file's name.
    let file = format!("{}.yml", task.address);
    let text = BACKENDS.iter().zip(backends).fold(text.to_owned(), |text, (word, backend)| {
        text.replace(word, &backend.address.to_string())
    });
    std::fs::write(host.directory().join(&file), text)?;
    let script = format!(
        "cd {} && HOME=$PWD exec nsenter --net={} {command}{file}",
        host.directory().display(),
        task.netns.display()
    );
    Ok(Running(
        host.command("sh")
            .args(["-c", &script])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?,
    ))
}

fn await_answer(host: &Host, port: u16, name: &str) -> Result<()> {
    let command = format!(
        "curl --noproxy '*' -m 5 --cacert chain.pem --connect-to ::{}:{port} https://{name}",
        host.address()
    );
    wait(&format!("an answer on port {port}"), TIMEOUT, Duration::from_millis(1), || {
        Ok(shell(host, &command).is_ok_and(|answer| answer == "hello").then_some(()))
    })
}

fn requests_per_second(
    host: &Host,
    port: u16,
    site: &str,
    count: usize,
    flags: &str,
) -> Result<f64> {
    let report = shell(
        host,
        &format!(
            "h2load -n {count} -T 60 {flags} --connect-to {}:{port} https://{site}.shop.test/",
            host.address()
        ),
    )?;
    ensure!(
        report.contains(&format!("{count} 2xx")),
        "requests to port {port} have failed: {report}"
    );
    let rate = report.split_once(" req/s").and_then(|(before, _)| before.rsplit(' ').next());
    Ok(rate.context("h2load has printed no rate")?.parse()?)
}

fn shell(host: &Host, script: &str) -> Result<String> {
    let output = host
        .command("sh")
        .args(["-c", &format!("cd {} && {script}", host.directory().display())])
        .output()?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}
