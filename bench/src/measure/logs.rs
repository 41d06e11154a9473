//! A container's log: a million lines written, and read again.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::containers::start;
use super::images::time_command;
use super::{Goal, Samples};
use crate::side::Side;

const ROUNDS: usize = 5;
const LINES: usize = 1_000_000;
const LINE: &str =
    r#"192.0.2.7 - - [01/Jan/2026:00:00:00 +0000] "GET /index.html HTTP/1.1" 200 615"#;

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let mut client = side.manager()?;
    let script = format!("yes '{LINE}' | head -n {LINES}");
    let frame = [&[1, 0, 0, 0, 0, 0, 0, LINE.len() as u8 + 1], LINE.as_bytes(), b"\n"].concat();
    let milliseconds = |since: Instant| since.elapsed().as_secs_f64() * 1000.0;
    let mut written = Vec::new();
    let mut served = Vec::new();
    let mut printed = Vec::new();
    for _ in 0..ROUNDS {
        let began = Instant::now();
        let id = start(&mut client, "", &side.image, "none", &["sh", "-c", &script])?;
        client.post_empty(&format!("/containers/{id}/wait"))?;
        written.push(milliseconds(began));

        printed.push(time_command(&mut side.engine(0).docker_command(&["logs", &id]))?);

        let began = Instant::now();
        let log = client.read(&format!("/containers/{id}/logs?stdout=1"))?;
        served.push(milliseconds(began));
        ensure!(log == frame.repeat(LINES), "the log is wrong, and has {} bytes", log.len());
        client.delete(&format!("/containers/{id}"))?;
    }
    Ok(vec![
        Samples::new("a container writes a million log lines", Goal::ShareOfDocker(0.25), written),
        Samples::new("docker logs of them", Goal::ShareOfDocker(0.2), printed),
        Samples::new("read a million log lines over the API", Goal::ShareOfDocker(0.2), served),
    ])
}
