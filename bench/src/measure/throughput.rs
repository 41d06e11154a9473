//! Service creations per second through the leader. The services have no replicas, so this measures the store, its log
//! and the disk.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use hyper::Method;

use super::{Goal, Samples};
use crate::api::Connection;
use crate::interrupt::check;
use crate::service::spec;
use crate::side::Side;

pub(crate) const THREE_MANAGERS_BUSY: &str =
    "three managers: service creates per second, 16 clients";
const ROUND: Duration = Duration::from_secs(3);
const ROUNDS: u32 = 3;

/// Measures a single manager, relative to Docker's rate.
pub(super) fn one_manager(side: &mut Side) -> Result<Vec<Samples>> {
    Ok(vec![
        with_clients(side, 1, "service creates per second, 1 client", Goal::TimesDocker(4.0))?,
        with_clients(side, 16, "service creates per second, 16 clients", Goal::TimesDocker(10.0))?,
    ])
}

/// Measures three managers, of which two must flush a write before it is acknowledged.
pub(super) fn three_managers(side: &mut Side) -> Result<Vec<Samples>> {
    let figure = "three managers: service creates per second, 1 client";
    let one = with_clients(side, 1, figure, Goal::TimesDocker(4.5))?;
    Ok(vec![one, with_clients(side, 16, THREE_MANAGERS_BUSY, Goal::TimesDocker(15.0))?])
}

fn with_clients(side: &Side, clients: u32, figure: &'static str, goal: Goal) -> Result<Samples> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = side.engine(0).socket();
    let mut values = Vec::new();
    for round in 0..ROUNDS {
        check()?;
        let created = runtime.block_on(async {
            let loops: Vec<_> = (0..clients)
                .map(|client| format!("c{clients}-{round}-{client}"))
                .map(|prefix| tokio::spawn(create(socket.clone(), side.image.clone(), prefix)))
                .collect();
            let mut created = 0;
            for client in loops {
                created += client.await??;
            }
            anyhow::Ok(created)
        })?;
        values.push(f64::from(created) / ROUND.as_secs_f64());
    }
    Ok(Samples::new(figure, goal, values))
}

/// Creates services one after another until the round ends.
async fn create(socket: PathBuf, image: String, prefix: String) -> Result<u32> {
    let mut connection = Connection::open(&socket).await?;
    let start = Instant::now();
    let mut created = 0;
    while start.elapsed() < ROUND {
        let body = serde_json::to_vec(&spec(&format!("{prefix}-{created}"), &image, 0))?;
        connection.send(Method::POST, "/services/create", body.into()).await?;
        created += 1;
    }
    Ok(created)
}
