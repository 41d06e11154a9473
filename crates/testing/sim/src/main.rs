//! `swarm-sim --seeds 0..` runs one seed after another until a check fails or it is stopped. `swarm-sim --seed N`
//! replays one seed and prints everything that happens.
#![expect(clippy::print_stdout, reason = "a command's output")]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use swarm_sim::{Bug, Options, Report, leases, run};

const USAGE: &str = "\
Simulates whole clusters in one thread, each from a seed.

Usage: swarm-sim [--seeds FROM..[TO] | --seed N] [--seconds N] [--bug NAME] [--labels] [--lose-admissions] [--keep-going] [--quiet]

  --seeds FROM..TO  Run these seeds, or all from FROM on until stopped (default 0..20)
  --seed N          Replay one seed and print its events to standard error
  --seconds N       Duration of the faults in each run, in virtual time (default 60)
  --bug NAME        Inject a bug, to test the checks
  --labels          Let clients use features that Docker doesn't have, such as schedules
  --lose-admissions Lose the answers to new managers that join
  --expire          Let certificates expire, and restore old backups
  --night           Continue with a half-open session, a stopped daemon, a restore and a rejoin
  --rough           Put the machines far apart, with lossy links and slow disks
  --chunks          Send entries and snapshots in small chunks, on streams that may break
  --releases        Let a client deploy a stack with releases, and roll it back
  --leases          Simulate the leases of failovers instead; takes only seeds and --quiet
  --keep-going      Continue after a failure
  --quiet           Don't print events in a replay";

/// The command-line arguments.
struct Arguments {
    from: u64,
    to: u64,
    options: Options,
    continues: bool,
    has_leases: bool,
}

fn main() -> ExitCode {
    match command() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn command() -> anyhow::Result<()> {
    let Arguments { from, to, options, continues, has_leases } = parse(std::env::args().skip(1))?;
    if has_leases {
        let options = leases::Options { is_verbose: options.is_verbose, ..Default::default() };
        return (from..to).try_for_each(|seed| run_leases(seed, options));
    }
    let mut failures = 0;
    for seed in from..to {
        let start = Instant::now();
        match run(seed, options) {
            Ok(report) => println!("{} in {:.1?}", describe(&report), start.elapsed()),
            Err(failure) if options.is_verbose => bail!("{}", failure.violation),
            Err(failure) if continues => {
                failures += 1;
                println!("{failure}");
            }
            Err(failure) => bail!("{failure}"),
        }
    }
    match failures {
        0 => Ok(()),
        _ => bail!("{failures} seeds failed"),
    }
}

fn run_leases(seed: u64, options: leases::Options) -> anyhow::Result<()> {
    let leases::Report { failovers, aborts, witnessed, digest } =
        leases::run(seed, options).map_err(anyhow::Error::msg)?;
    println!(
        "seed {seed}: {failovers} failovers, {aborts} given up, {witnessed} grants by witnesses, digest {digest:016x}"
    );
    Ok(())
}

fn parse(mut arguments: impl Iterator<Item = String>) -> anyhow::Result<Arguments> {
    let mut parsed = Arguments {
        from: 0,
        to: 20,
        options: Options::default(),
        continues: false,
        has_leases: false,
    };
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().with_context(|| format!("{argument} needs a value"));
        match argument.as_str() {
            "--seed" => {
                parsed.from = value()?.parse().context("a seed must be a number")?;
                parsed.to = parsed.from.saturating_add(1);
                parsed.options.is_verbose = true;
            }
            "--seeds" => (parsed.from, parsed.to) = range(&value()?)?,
            "--seconds" => {
                let seconds = value()?.parse().context("seconds must be a number")?;
                parsed.options.fault_time = Duration::from_secs(seconds);
            }
            "--bug" => {
                parsed.options.bug = Some(value()?.parse::<Bug>()?);
            }
            "--labels" => parsed.options.has_labels = true,
            "--lose-admissions" => parsed.options.loses_admissions = true,
            "--leases" => parsed.has_leases = true,
            "--night" => parsed.options.has_night = true,
            "--chunks" => parsed.options.has_chunks = true,
            "--releases" => parsed.options.has_releases = true,
            "--rough" => parsed.options.is_rough = true,
            "--expire" => parsed.options.expires_certificates = true,
            "--keep-going" => parsed.continues = true,
            "--quiet" => parsed.options.is_verbose = false,
            _ => bail!("{USAGE}"),
        }
    }
    Ok(parsed)
}

/// Parses `FROM..TO`, or `FROM..` for all seeds from there on.
fn range(text: &str) -> anyhow::Result<(u64, u64)> {
    let (from, to) =
        text.split_once("..").context("seeds must have the form FROM..TO or FROM..")?;
    let number = |text: &str| text.parse::<u64>().context("a seed must be a number");
    let to = if to.is_empty() { u64::MAX } else { number(to)? };
    Ok((number(from)?, to))
}

fn describe(report: &Report) -> String {
    let Report {
        seed,
        digest,
        events,
        entries,
        terms,
        acknowledged,
        reads,
        tasks,
        virtual_time,
        ..
    } = report;
    let Report {
        endpoints, drains, reuses, replacements, scalings, deployments, rollbacks, ..
    } = report;
    let seconds = virtual_time.as_secs();
    format!(
        "seed {seed}: {seconds} s of virtual time, {events} events, {terms} terms, {entries} entries, \
         {acknowledged} acknowledged writes, {reads} reads, {tasks} tasks, {endpoints} endpoints, \
         {drains} drains, {reuses} reused addresses, {replacements} replaced configs, \
         {scalings} scalings, {deployments} deployments, {rollbacks} rollbacks, digest {digest:016x}"
    )
}
