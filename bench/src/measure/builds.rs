//! `docker build` on a single engine, with the BuildKit client of CLI 20.10: many small steps, and a large context.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use swarm_testkit::{Engine, Output, require_buildkit_client};

use super::images::{MEMORY_MEGABYTES_MAX, setting, time_command};
use super::{Goal, Samples, floor};
use crate::side::Side;

pub(crate) const SMALL_STEPS: &str = "build 30 small steps";
const ROUNDS: usize = 3;
const STEPS: usize = 30;
const CACHED_ROUNDS: usize = 20;
const FILES: usize = 20_000;
const FILES_PER_DIRECTORY: usize = 100;
const FILE_BYTES: usize = 25_000;

/// Builds a Dockerfile of small commands without the cache, then repeats one request that the cache has in full.
pub(super) fn steps(side: &mut Side) -> Result<Vec<Samples>> {
    ensure!(require_buildkit_client(), "this needs Docker's command line 20.10");
    let engine = side.engine(0);
    let directory = side.engine(0).host().directory().join("steps");
    let steps: String = (0..STEPS).map(|step| format!("RUN echo {step} > /step{step}\n")).collect();
    fs::create_dir(&directory)?;
    fs::write(directory.join("Dockerfile"), format!("{}{steps}", from(side)))?;
    let mut fresh = Vec::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        fresh.push(build(engine, &["--no-cache"], &directory)?);
        ensure!(run(engine, "ls /step* | wc -l") == STEPS.to_string(), "the image lacks files");
    }

    // The command line takes longer to start than a cached build, so the same bytes are sent again and again.
    let archive = directory.with_extension("tar");
    Output::of(
        engine.host().command("tar").arg("-cf").arg(&archive).arg("-C").arg(&directory).arg("."),
    )
    .ok();
    let archive = bytes::Bytes::from(fs::read(archive)?);
    let mut client = side.manager()?;
    let id = || engine.docker(&["inspect", "--format", "{{.RootFS.Layers}}", "built"]).ok();
    let before = id();
    let mut cached = Vec::new();
    for _ in 0..CACHED_ROUNDS {
        let start = Instant::now();
        let answer = client.upload("/build?version=2&t=built", archive.clone())?;
        cached.push(start.elapsed().as_secs_f64() * 1000.0);
        let answer = String::from_utf8_lossy(&answer);
        ensure!(answer.contains("moby.image.id") && !answer.contains("errorDetail"), "{answer}");
    }
    ensure!(id() == before, "the cache was not used");
    Ok(vec![
        Samples::new(SMALL_STEPS, Goal::ShareOfDocker(0.3), fresh),
        Samples::new("build them from the cache", Goal::ShareOfDocker(0.2), cached),
    ])
}

/// Copies a large context into an image: with an empty cache, and after one file has changed.
pub(super) fn context(side: &mut Side) -> Result<Vec<Samples>> {
    ensure!(require_buildkit_client(), "this needs Docker's command line 20.10");
    let engine = side.engine(0);
    let directory = side.engine(0).host().directory().join("context");
    let files = setting("BENCH_CONTEXT_FILES", FILES)?;
    for file in 0..files {
        let path = directory.join(format!("{}/{file}", file / FILES_PER_DIRECTORY));
        fs::create_dir_all(path.parent().unwrap_or(&directory))?;
        fs::write(path, format!("{file:9}\n").repeat(FILE_BYTES / 10))?;
    }
    fs::write(directory.join("Dockerfile"), format!("{}COPY . /app\n", from(side)))?;
    let mut first = Vec::new();
    let mut changed = Vec::new();
    for round in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        first.push(build(engine, &[], &directory)?);
        fs::write(directory.join("0/0"), format!("round {round}\n"))?;
        changed.push(build(engine, &[], &directory)?);
        let found = run(engine, "cat /app/0/0; find /app -type f | wc -l");
        ensure!(found == format!("round {round}\n{}", files + 1), "the image has {found}");
        engine.docker(&["rmi", "built"]).ok();
        engine.docker(&["image", "prune", "--force"]).ok();
        engine.docker(&["builder", "prune", "--all", "--force"]).ok();
    }
    let first_floor = floor::of_new_context(side, &directory)?;
    let changed_floor = floor::of_directory(side, &directory)?;
    fs::remove_dir_all(directory)?;
    let peak = vec![side.processes(0)?[0].peak_mb()?];
    Ok(vec![
        Samples::new("build a context of 20,000 files", Goal::ShareOfDocker(0.3), first)
            .with_note(first_floor),
        Samples::new("build it with one file changed", Goal::ShareOfDocker(0.2), changed)
            .with_note(changed_floor),
        Samples::new(
            "the daemon's peak memory in builds",
            Goal::Megabytes(MEMORY_MEGABYTES_MAX),
            peak,
        ),
    ])
}

/// The first line of a Dockerfile. Docker would look for an image's ID in a registry.
fn from(side: &Side) -> &'static str {
    side.engine(0).docker(&["tag", &side.image, "base"]).ok();
    "FROM base\n"
}

fn build(engine: &dyn Engine, flags: &[&str], directory: &Path) -> Result<f64> {
    time_command(engine.buildkit_command(&["build", "--tag", "built"]).args(flags).arg(directory))
}

fn run(engine: &dyn Engine, script: &str) -> String {
    engine.docker(&["run", "--rm", "--network=none", "built", "sh", "-c", script]).ok()
}
