//! The project with the database, and what its operator sees of it.

use std::ops::Range;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use swarm_base::calendar::parse_rfc3339;
use swarm_e2e::PATIENCE;
use swarm_proto::copies::copy::Kind;
use swarm_testkit::{Cluster, Daemon, Engine as _, Software, wait_until};

use super::clients::Row;
use super::{NODES, RECOVERY_MAX};
use crate::support::cli_plugins::compose_for_stacks;
use crate::support::terminal::Terminal;

const PROJECT: &str = r#"
services:
  web:
    build: .
    scale: 3
    restart: always
    labels: {swarm.http: shop.test, swarm.http.port: 8000, swarm.http.tls: "off", swarm.deploy.scratch: /var/lib/postgresql/data}
    depends_on: {db: {condition: service_healthy}}
  db:
    image: IMAGE
    restart: always
    environment: {POSTGRES_PASSWORD: secret}
    labels: {swarm.volumes.standby: 10s, swarm.volumes.failover: 5m}
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}
volumes: {data: {}}
"#;
const DOCKERFILE: &str = r#"FROM IMAGE
COPY busybox /usr/local/bin/
COPY --chmod=755 rows /www/cgi-bin/rows
STOPSIGNAL SIGKILL
ENTRYPOINT ["busybox", "httpd", "-f", "-p", "8000", "-h", "/www"]
"#;
/// With a number, it adds that row and answers with the database's start. Without one, it lists all rows.
const PAGE: &str = r#"#!/bin/sh
sql="SELECT n FROM rows"
[ -z "$QUERY_STRING" ] ||
  sql="INSERT INTO rows VALUES ($QUERY_STRING) RETURNING (extract(epoch FROM pg_postmaster_start_time()) * 1000)::bigint"
if said=$(PGPASSWORD=secret busybox timeout 3 psql -h db -U postgres -qAt -c "$sql"); then
  printf 'Content-Type: text/plain\r\n\r\n%s' "$said"
else
  printf 'Status: 503 Service Unavailable\r\n\r\n'
fi
"#;

pub(super) fn deploy(cluster: &Cluster) {
    let manager = &cluster[0];
    Software::Postgres.load_into(manager);
    let terminal = Terminal::on(manager);
    terminal.install("docker-compose", &compose_for_stacks().expect("Compose"));
    for (name, text) in [
        ("compose.yaml", PROJECT),
        ("Dockerfile", DOCKERFILE),
        ("rows", PAGE),
        (".dockerignore", ".docker"),
    ] {
        let text = text.replace("IMAGE", Software::Postgres.image());
        std::fs::write(terminal.directory.join(name), text).expect("write a file");
    }
    let address = manager.host().address();
    terminal
        .run(&format!(
            "cp $(command -v busybox) .
            swarm proxy enable --accept-terms --acme-directory https://{address}:1/dir
            swarm deploy
            swarm exec db psql -U postgres -c 'CREATE TABLE rows (n int)'"
        ))
        .ok();
}

/// The machine that runs the database.
pub(super) fn home(cluster: &Cluster) -> usize {
    let runs = |node: &usize| !cluster[*node].docker_line("ps -q -f name=^shop_db").ok().is_empty();
    NODES.into_iter().find(runs).expect("a database")
}

/// Waits until the database has a new standby, and the status has no doubt about it.
#[track_caller]
pub(super) fn await_protection(manager: &Daemon) {
    let terminal = Terminal::on(manager);
    let now_ms = swarm_proto::timestamp::unix_ms(SystemTime::now());
    wait_until(RECOVERY_MAX, "a standby", || {
        let is_new = terminal.copies("shop_db", Kind::Standby).iter().any(|it| it.time_ms > now_ms);
        let kinds = ["standby-overdue", "failover-blocked"];
        (is_new && kinds.iter().all(|kind| problem(manager, kind).is_none())).then_some(())
    });
}

/// The span of writes that the status calls missing. It gives whole seconds.
#[track_caller]
pub(super) fn missing_span(manager: &Daemon) -> Range<SystemTime> {
    let text = wait_until(PATIENCE, "the report of a failover", || problem(manager, "failed-over"));
    let times = Vec::from_iter(text.split(' ').filter_map(parse_rfc3339));
    assert_eq!(times.len(), 2, "{text}");
    times[0]..times[1] + Duration::from_secs(1)
}

/// Finds the lost rows in the copy that a node has brought back, and removes it, which ends the findings.
#[track_caller]
pub(super) fn dispose_of_returned_copy(node: &Daemon, lost: &[Row]) {
    let terminal = Terminal::on(node);
    let id = wait_until(PATIENCE, "the returned copy", || {
        terminal.copies("shop_db", Kind::Returned).pop()
    })
    .id;
    let kept = terminal
        .run(&format!("swarm volume try shop_db {id} psql -U postgres -Atc 'TABLE rows'"))
        .ok();
    for row in lost {
        assert!(kept.lines().any(|it| it == row.number.to_string()), "{row:?} is in no copy");
    }
    terminal.run(&format!("swarm volume rm --yes {id}")).ok();
    wait_until(PATIENCE, "the end of the finding", || {
        problem(node, "failed-over").is_none().then_some(())
    });
}

fn problem(manager: &Daemon, kind: &str) -> Option<String> {
    let text = Terminal::on(manager).run("swarm status --format json").stdout;
    let report: Value = serde_json::from_str(&text).expect("a report");
    let finding = report["Findings"].as_array()?.iter().find(|it| it["Kind"] == kind)?;
    finding["Problem"].as_str().map(str::to_owned)
}
