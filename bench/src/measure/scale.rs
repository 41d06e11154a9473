//! The time to scale a service from 5 to 50 replicas on three hosts.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::{Goal, Samples};
use crate::service::{Service, spec};
use crate::side::Side;
use crate::usage::Usage;

pub(crate) const FIGURE: &str = "scale 5 to 50 over three hosts";
const ROUNDS: usize = 3;
/// The pause between rounds, so that the cleanup of one round does not slow down the next.
const PAUSE: Duration = Duration::from_secs(6);

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let mut manager = side.manager()?;
    let mut values = Vec::new();
    let mut usage = Usage::default();
    for round in 0..ROUNDS {
        let name = format!("scale{round}");
        let service = Service::create(&mut manager, &spec(&name, &side.image, 5))?;
        service.running(&mut manager, 5, &[], Instant::now())?;
        let elapsed = usage.record(|| {
            let start = Instant::now();
            service.update(&mut manager, &spec(&name, &side.image, 50))?;
            service.running(&mut manager, 50, &[], start)
        })?;
        values.push(elapsed.as_secs_f64() * 1000.0);
        service.remove(&mut manager)?;
        std::thread::sleep(PAUSE);
    }
    Ok(vec![Samples::new(FIGURE, Goal::ShareOfDocker(0.07), values).with_usage(usage)])
}
