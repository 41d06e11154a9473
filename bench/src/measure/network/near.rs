//! What distant nodes add to a request that arrives on a node with a proxy and a task.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::interrupt::wait;
use crate::measure::{Goal, Samples, THREE_HOSTS, distance};
use crate::rounds::interleave;
use crate::service::{Service, spec};
use crate::side::{Layout, Side};
use crate::table::median_of;

pub(crate) const NAME: &str = "distant-request";
const ROUNDS: usize = 7;
const REQUESTS: usize = 40;
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn measure() -> Result<Vec<Samples>> {
    let alone = Side::ours(Layout { managers: 1, workers: 0, spares: 0 })?;
    let sides = [alone, Side::ours_in(distance::lab(), THREE_HOSTS)?];
    sides.iter().try_for_each(serve)?;
    let times = interleave(&sides, ROUNDS, |side| {
        let times: Result<Vec<_>> = (0..REQUESTS).map(|_| time_request(side)).collect();
        // A median would hide the requests that travel, as long as they are less than half.
        Ok(times?.iter().sum::<f64>() / REQUESTS as f64)
    })?;
    let [alone, distant] = [&times[0], &times[1]];
    let added = distant.iter().zip(alone).map(|(it, base)| it - base).collect();
    let note = format!("medians of {:.1} and {:.1} ms", median_of(distant), median_of(alone));
    let figure = "nodes 80 ms apart: a request through the proxy, more than on one machine";
    Ok(vec![Samples::new(figure, Goal::Milliseconds(5.0), added).with_note(Some(note))])
}

/// Starts a proxy and a web server on every node.
fn serve(side: &Side) -> Result<()> {
    let mut manager = side.manager()?;
    manager.post("/swarm/proxy/enable", &json!({}))?;
    let mut web = spec("web", &side.image, 0);
    web["Mode"] = json!({ "Global": {} });
    web["Labels"] = json!({ "swarm.http": "shop.test", "swarm.http.tls": "off" });
    web["TaskTemplate"]["ContainerSpec"]["Command"] =
        json!(["sh", "-c", "mkdir /site; echo hello >/site/index.html; exec httpd -f -h /site"]);
    Service::create(&mut manager, &web)?.running(&mut manager, side.len(), &[], Instant::now())?;
    wait("an answer", TIMEOUT, Duration::from_millis(50), || Ok(time_request(side).ok().map(drop)))
}

/// The milliseconds of a request on a new connection, from a client on the first node.
fn time_request(side: &Side) -> Result<f64> {
    let host = side.engine(0).host();
    host.in_network(|| {
        let began = Instant::now();
        let mut stream = TcpStream::connect_timeout(&(host.address(), 80).into(), TIMEOUT)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(b"GET / HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        ensure!(answer.starts_with("HTTP/1.1 200"), "the proxy answers {answer:?}");
        Ok(began.elapsed().as_secs_f64() * 1000.0)
    })
}
