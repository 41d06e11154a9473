//! Images of a single engine, with the `docker` command line: load, save, push and pull of a large one, and commit.

use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use swarm_testkit::{Engine, Output, start_registry, write_large_image};

use super::{Goal, Samples, floor};
use crate::interrupt;
use crate::side::Side;

pub(super) const ROUNDS: usize = 3;
const PORT: u16 = 5000;
pub(super) const LAYERS: usize = 8;
pub(super) const IMAGE_MEGABYTES: usize = 1024;
const CHANGED_FILES: usize = 20_000;
/// A bound for the daemon that does not depend on the size of the image.
pub(super) const MEMORY_MEGABYTES_MAX: f64 = 100.0;

/// Each round loads the image, saves it, pushes it to an empty registry, removes it, and pulls it.
pub(super) fn transfer(side: &mut Side) -> Result<Vec<Samples>> {
    let engine = side.engine(0);
    let name = format!("127.0.0.1:{PORT}/large:1");
    let megabytes = setting("BENCH_IMAGE_MB", IMAGE_MEGABYTES)?;
    let archive = engine.host().directory().join("large.tar");
    write_large_image(&archive, &name, LAYERS, (megabytes << 20) / LAYERS);
    let content = start_registry(engine.host(), PORT, None);
    let id = || engine.docker(&["image", "inspect", "--format", "{{.Id}}", &name]).ok();
    let mut load = vec![];
    let mut save = vec![];
    let mut push = vec![];
    let mut pull = vec![];
    let mut pushed = String::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        load.push(time(engine, &["load", "--input", archive.to_str().context("a plain path")?])?);
        let loaded = id();
        save.push(time(engine, &["save", &name])?);
        push.push(time(engine, &["push", &name])?);
        engine.docker(&["rmi", &name]).ok();
        pull.push(time(engine, &["pull", &name])?);
        ensure!(id() == loaded, "the pulled image is not the pushed one");
        engine.docker(&["rmi", &name]).ok();
        pushed = Output::of(engine.host().command("du").arg("-sm").arg(&content)).ok();
        std::fs::remove_dir_all(&content)?;
    }
    let floor = floor::of_archive(side, &archive)?;
    std::fs::remove_file(archive)?;
    let pushed = pushed.split_whitespace().next().unwrap_or_default();
    let note = Some(format!("{megabytes} MiB became {pushed} MiB"));
    let peak = side.processes(0)?[0].peak_mb()?;
    Ok(vec![
        Samples::new("pull a large image", Goal::ShareOfDocker(0.5), pull),
        Samples::new("push a large image", Goal::ShareOfDocker(0.7), push).with_note(note),
        Samples::new("save a large image", Goal::ShareOfDocker(0.7), save),
        Samples::new("load a large image", Goal::ShareOfDocker(0.25), load).with_note(floor),
        Samples::new(
            "the daemon's peak memory meanwhile",
            Goal::Megabytes(MEMORY_MEGABYTES_MAX),
            vec![peak],
        ),
    ])
}

/// Commits a running container that has written many small files.
pub(super) fn commit(side: &mut Side) -> Result<Vec<Samples>> {
    let engine = side.engine(0);
    let container = super::containers::start_idle(&mut side.manager()?, "", &side.image, "none")?;
    let write = format!(
        "text=$(seq 500); for d in $(seq {}); do mkdir /tmp/$d; \
         for f in $(seq 100); do echo \"$d $f $text\" > /tmp/$d/$f; done; done",
        CHANGED_FILES / 100
    );
    engine.docker(&["exec", &container, "sh", "-c", &write]).ok();
    let mut values = Vec::new();
    for _ in 0..setting("BENCH_IMAGE_ROUNDS", ROUNDS)? {
        values.push(time(engine, &["commit", &container, "committed"])?);
        let count =
            ["run", "--rm", "--network=none", "committed", "sh", "-c", "find /tmp -type f | wc -l"];
        ensure!(engine.docker(&count).ok() == CHANGED_FILES.to_string(), "the image lacks files");
        engine.docker(&["rmi", "committed"]).ok();
    }
    let files = engine.host().directory().join("files");
    Output::of(engine.docker_command(&["cp", &format!("{container}:/tmp")]).arg(&files)).ok();
    let floor = floor::of_directory(side, &files)?;
    engine.docker(&["rm", "--force", &container]).ok();
    Ok(vec![
        Samples::new("commit 20,000 files", Goal::ShareOfDocker(0.35), values).with_note(floor),
    ])
}

fn time(engine: &dyn Engine, arguments: &[&str]) -> Result<f64> {
    time_command(&mut engine.docker_command(arguments))
}

/// The milliseconds of a command. It does not pay for what earlier ones have left to be written.
pub(super) fn time_command(command: &mut Command) -> Result<f64> {
    interrupt::check()?;
    nix::unistd::sync();
    let start = Instant::now();
    let output = Output::of(command.stdout(Stdio::null()));
    let milliseconds = start.elapsed().as_secs_f64() * 1000.0;
    ensure!(output.success(), "{output}");
    Ok(milliseconds)
}

pub(super) fn setting(variable: &str, default: usize) -> Result<usize> {
    std::env::var(variable).map_or(Ok(default), |text| text.parse().context(variable.to_owned()))
}
