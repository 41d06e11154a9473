//! The metrics of the HTTP proxy's routes. The leader has counted them already, so they bypass the registry.

use std::io::{self, Write};

use swarm_proto::reports::ObservedRoute;
use swarm_proto::traffic::LATENCY_BOUNDS_MS;

pub(crate) fn write(out: &mut impl Write, routes: &[ObservedRoute]) -> io::Result<()> {
    // The names of routes and services have only characters that need no escaping.
    let routes: Vec<_> = routes
        .iter()
        .filter(|it| it.error.is_empty())
        .map(|it| {
            (
                format!("route={:?},service={:?}", it.name, it.service_name),
                it.traffic.clone().unwrap_or_default(),
                it.expires_ms,
            )
        })
        .collect();
    if routes.is_empty() {
        return Ok(());
    }
    let name = declare(out, "swarm_proxy_requests_total", "counter", "The requests of a route")?;
    for (labels, traffic, _) in &routes {
        writeln!(out, "{name}{{{labels}}} {}", traffic.requests)?;
    }
    let name = declare(
        out,
        "swarm_proxy_errors_total",
        "counter",
        "The answers with a status of 500 or more",
    )?;
    for (labels, traffic, _) in &routes {
        writeln!(out, "{name}{{{labels}}} {}", traffic.errors)?;
    }
    let name = declare(
        out,
        "swarm_proxy_latency_seconds",
        "histogram",
        "The time until the head of an answer",
    )?;
    for (labels, traffic, _) in &routes {
        for (index, bound) in LATENCY_BOUNDS_MS.into_iter().enumerate() {
            let count =
                traffic.latency_counts.iter().copied().take(index + 1).fold(0, u64::saturating_add);
            writeln!(out, "{name}_bucket{{{labels},le=\"{}\"}} {count}", bound as f64 / 1e3)?;
        }
        writeln!(out, "{name}_bucket{{{labels},le=\"+Inf\"}} {}", traffic.requests)?;
        writeln!(out, "{name}_sum{{{labels}}} {}", traffic.latency_us as f64 / 1e6)?;
        writeln!(out, "{name}_count{{{labels}}} {}", traffic.requests)?;
    }
    let name = declare(
        out,
        "swarm_proxy_certificate_expiry_timestamp_seconds",
        "gauge",
        "The end of a route's certificate",
    )?;
    for (labels, _, expires_ms) in routes.iter().filter(|(.., expires_ms)| *expires_ms > 0) {
        writeln!(out, "{name}{{{labels}}} {}", expires_ms / 1000)?;
    }
    Ok(())
}

fn declare<'a>(out: &mut impl Write, name: &'a str, kind: &str, help: &str) -> io::Result<&'a str> {
    writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}").map(|()| name)
}
