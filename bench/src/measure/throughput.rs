//! Service creations per second through the leader. The services have no replicas, so this measures the store, its log
//! and the disk. Both sides create the same number of services in alternating rounds, so their stores stay equal.

use std::time::Instant;

use anyhow::Result;
use futures::future::try_join_all;
use hyper::Method;

use super::{Goal, Samples, THREE_HOSTS};
use crate::api::Connection;
use crate::catch_panic;
use crate::rounds::interleave;
use crate::service::spec;
use crate::side::{Layout, Side};
use crate::table::Row;
use crate::usage::Usage;

pub(crate) const THREE_MANAGERS_BUSY: &str =
    "three managers: service creates per second, 16 clients";
/// A multiple of each number of clients.
const SERVICES_PER_ROUND: u32 = 480;
const ROUNDS: usize = 9;

/// A measurement on one layout.
pub(crate) struct Case {
    pub(crate) name: &'static str,
    layout: Layout,
    loads: [Load; 2],
}

struct Load {
    clients: u32,
    figure: &'static str,
    goal: Goal,
}

/// A single manager, and three managers of which two must flush a write before it is acknowledged.
pub(crate) const CASES: [Case; 2] = [
    Case {
        name: "throughput",
        layout: THREE_HOSTS,
        loads: [
            Load {
                clients: 1,
                figure: "service creates per second, 1 client",
                goal: Goal::TimesDocker(4.0),
            },
            Load {
                clients: 16,
                figure: "service creates per second, 16 clients",
                goal: Goal::TimesDocker(10.0),
            },
        ],
    },
    Case {
        name: "managers-throughput",
        layout: Layout { managers: 3, workers: 0, spares: 0 },
        loads: [
            Load {
                clients: 1,
                figure: "three managers: service creates per second, 1 client",
                goal: Goal::TimesDocker(4.5),
            },
            Load { clients: 16, figure: THREE_MANAGERS_BUSY, goal: Goal::TimesDocker(15.0) },
        ],
    },
];

impl Case {
    pub(crate) fn measure(&self, with_docker: bool) -> Vec<Row> {
        catch_panic(|| self.rows(with_docker))
            .unwrap_or_else(|error| Row::merge(self.name, Err(error), None))
    }

    fn rows(&self, with_docker: bool) -> Result<Vec<Row>> {
        let mut sides = vec![Side::ours(self.layout)?];
        if with_docker {
            sides.push(Side::stock(self.layout)?);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let mut rows = Vec::new();
        let mut round = 0;
        for load in &self.loads {
            let mut usages = [Usage::default(); 2];
            let rates = interleave(&sides, ROUNDS, |side| {
                round += 1;
                let usage = &mut usages[usize::from(side.is_stock())];
                usage.record(|| runtime.block_on(creates_per_second(side, load.clients, round)))
            })?;
            let samples = |side: usize| {
                let samples = Samples::new(load.figure, load.goal, rates[side].clone());
                Ok(vec![samples.with_usage(usages[side])])
            };
            rows.extend(Row::merge(self.name, samples(0), with_docker.then(|| samples(1))));
        }
        Ok(rows)
    }
}

/// Runs one round, in which each client creates its share of the services one after another.
async fn creates_per_second(side: &Side, clients: u32, round: u32) -> Result<f64> {
    let create_share = |client| async move {
        let mut connection = Connection::open(&side.engine(0).socket()).await?;
        for number in 0..SERVICES_PER_ROUND / clients {
            let name = format!("r{round}-{client}-{number}");
            let body = serde_json::to_vec(&spec(&name, &side.image, 0))?;
            connection.send(Method::POST, "/services/create", body.into()).await?;
        }
        anyhow::Ok(())
    };
    let start = Instant::now();
    try_join_all((0..clients).map(create_share)).await?;
    Ok(f64::from(SERVICES_PER_ROUND) / start.elapsed().as_secs_f64())
}
