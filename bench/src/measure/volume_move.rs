//! A drain of a node whose task has a large local volume, and the label `swarm.volumes=move`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::{Goal, Samples};
use crate::process::Process;
use crate::rounding;
use crate::service::{Service, spec};
use crate::side::Side;

/// `VOLUME_FILES` chooses another number.
const FILES: usize = 100_000;
const FILE_BYTES: usize = 20_000;
const FILES_PER_DIRECTORY: usize = 1000;
/// Enough for a slow disk.
const MOVE_MAX: Duration = Duration::from_secs(20 * 60);
/// A daemon's memory may grow by its buffers and the names of a large directory.
const GROWTH_MB_MAX: f64 = 50.0;

/// Keeps changing every hundredth file. It notes the machine's uptime at its start and in each step, in a directory
/// that both nodes share.
const WRITER: &str = r#"
    note() { read now _ </proc/uptime; echo $now >>/times/$HOSTNAME; }
    note; until [ -e /times/filled ]; do sleep 0.1; done
    while :; do for file in /data/*/*00; do echo $now 1<>$file; note; usleep 1000; done; done"#;

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let files = std::env::var("VOLUME_FILES").map_or(Ok(FILES), |text| text.parse())?;
    let times = side.engine(0).host().directory().join("times");
    fs::create_dir(&times)?;
    let mut manager = side.manager()?;
    let mut spec = spec("volume-move", &side.image, 1);
    spec["Labels"] = json!({ "swarm.volumes": "move" });
    spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    container["Command"] = json!(["sh", "-c", WRITER]);
    container["Hostname"] = json!("{{.Node.ID}}");
    container["Mounts"] = json!([
        { "Type": "volume", "Source": "data", "Target": "/data" },
        { "Type": "bind", "Source": times, "Target": "/times" },
    ]);
    let service = Service::create(&mut manager, &spec)?;
    service.running(&mut manager, 1, &[], Instant::now())?;
    let source = if side.client(1)?.get("/volumes/data").is_ok() { 1 } else { 2 };
    let target = 3 - source;
    fill(&mountpoint(side, source)?, files)?;
    nix::unistd::sync();
    let floor = copy_with_tar(&mountpoint(side, source)?, &times.with_file_name("copy"))?;
    fs::write(times.join("filled"), "")?;

    let source_id = node_id(side, source)?;
    let target_times = times.join(node_id(side, target)?);
    daemon(side, source)?.reset_peak()?;
    daemon(side, target)?.reset_peak()?;
    let peaks_before = [peak_mb(side, source)?, peak_mb(side, target)?];
    let began = Instant::now();
    side.engine(0).docker(&["node", "update", "--availability", "drain", &source_id]).ok();
    while !target_times.metadata().is_ok_and(|file| file.len() > 0) {
        ensure!(began.elapsed() < MOVE_MAX, "the task has not moved");
        std::thread::sleep(Duration::from_millis(100));
    }
    let whole = began.elapsed();
    let growth =
        [peak_mb(side, source)? - peaks_before[0], peak_mb(side, target)? - peaks_before[1]];
    let stopped: f64 =
        fs::read_to_string(times.join(source_id))?.lines().last().context("no time")?.parse()?;
    let started: f64 =
        fs::read_to_string(target_times)?.lines().next().context("no time")?.parse()?;
    // The first connection may have been idle for too long.
    service.remove(&mut side.manager()?)?;
    ensure!(count(&mountpoint(side, target)?)? == files, "files are missing");

    let figure =
        "moving a volume of 2 GB and 100,000 files, of which 1 % changes: the task is down";
    let (files, whole) = (rounding::count(files as f64), rounding::number(whole.as_secs_f64()));
    let floor = rounding::number(floor.as_secs_f64());
    let note = Some(format!(
        "moving {files} files took {whole} s in all, and `tar` through a pipe {floor} s"
    ));
    Ok(vec![
        Samples { note, ..Samples::new(figure, Goal::Seconds(3.0), vec![started - stopped]) },
        Samples::new(
            "that move: growth of the sender's peak memory",
            Goal::Megabytes(GROWTH_MB_MAX),
            vec![growth[0]],
        ),
        Samples::new(
            "that move: growth of the receiver's peak memory",
            Goal::Megabytes(GROWTH_MB_MAX),
            vec![growth[1]],
        ),
    ])
}

fn fill(directory: &Path, files: usize) -> Result<()> {
    let mut content = vec![1; FILE_BYTES];
    for number in 0..files {
        let parent = directory.join((number / FILES_PER_DIRECTORY).to_string());
        fs::create_dir_all(&parent)?;
        content[..size_of::<usize>()].copy_from_slice(&number.to_be_bytes());
        fs::write(parent.join(format!("{number:06}")), &content)?;
    }
    Ok(())
}

/// The time of a plain copy up to its flush, without a network or encryption. The copy stays until the end, since
/// removing it would slow the disk.
fn copy_with_tar(source: &Path, target: &Path) -> Result<Duration> {
    fs::create_dir(target)?;
    let script = r#"tar -c -C "$0" . | tar -x -C "$1" && sync -f "$1""#;
    let began = Instant::now();
    let status = Command::new("sh").args(["-c", script]).arg(source).arg(target).status()?;
    ensure!(status.success(), "tar has failed");
    Ok(began.elapsed())
}

fn count(directory: &Path) -> Result<usize> {
    fs::read_dir(directory)?.map(|parent| Ok(fs::read_dir(parent?.path())?.count())).sum()
}

fn mountpoint(side: &Side, index: usize) -> Result<std::path::PathBuf> {
    let volume = side.client(index)?.get("/volumes/data")?;
    Ok(volume["Mountpoint"].as_str().context("no mount point")?.into())
}

fn node_id(side: &Side, index: usize) -> Result<String> {
    let info = side.client(index)?.get("/info")?;
    Ok(info["Swarm"]["NodeID"].as_str().context("no node ID")?.to_owned())
}

fn peak_mb(side: &Side, index: usize) -> Result<f64> {
    daemon(side, index)?.peak_mb()
}

fn daemon(side: &Side, index: usize) -> Result<Process> {
    side.processes(index)?.first().copied().context("no daemon")
}
