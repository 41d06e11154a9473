//! The log of a container that keeps writing while the disk is full.

use super::*;

/// More than fits into a pipe and the last block of a file.
const BYTES_LOST: u64 = 100_000;

/// Bytes that a process has written.
fn written(pid: i64) -> u64 {
    let counts = std::fs::read_to_string(format!("/proc/{pid}/io")).expect("a running process");
    let count = counts.lines().find_map(|line| line.strip_prefix("wchar: "));
    count.and_then(|count| count.parse().ok()).expect("a count")
}

/// The numbers in the log. The container counts up and prints each number.
async fn numbers(engine: &Engine) -> Vec<u64> {
    let text = logs(engine, "talker", LogSource::Stdout).await;
    text.lines().filter_map(|line| line.split(' ').next()?.parse().ok()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_reports_how_many_lines_a_full_disk_lost() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path().join("small");
    std::fs::create_dir(&directory).expect("directory");
    let disk = Disk::small(directory.join("data"));
    let engine = open(&directory).await;
    import_busybox(&engine).await;
    let script = format!("n=0; while sleep 0; do n=$((n+1)); echo $n {}; done", "x".repeat(500));
    let body = ContainerCreateBody { cmd: sh(&script), ..body(HostConfig::default()) };
    engine.create(Some("talker".to_owned()), body).await.expect("create");
    engine.start("talker").await.expect("start");
    let pid = pid(&engine, "talker");

    let filler = disk.0.join("filler");
    std::io::copy(&mut std::io::repeat(0), &mut append(&filler)).expect_err("a full disk");
    let before = written(pid);
    until("lines to be lost", || (written(pid) > before + BYTES_LOST).then_some(())).await;
    let last = numbers(&engine).await.last().copied();
    std::fs::remove_file(&filler).expect("remove");
    let deadline = Instant::now() + TIMEOUT;
    while numbers(&engine).await.last().copied() == last {
        assert!(Instant::now() < deadline, "the log does not continue");
    }
    engine.kill("talker", None).await.expect("kill");
    wait(&engine, "talker").await;

    let numbers = numbers(&engine).await;
    let reported = logs(&engine, "talker", LogSource::Stderr).await;
    let lost = reported.lines().filter_map(|line| line.strip_prefix("swarm: ")?.split(' ').next());
    let lost: u64 = lost.map(|count| count.parse::<u64>().expect("a number")).sum();
    assert!(lost > 0 && reported.contains("missing here: No space left on device"), "{reported}");
    assert_eq!(numbers.last().copied(), Some(numbers.len() as u64 + lost));
    engine.remove("talker", true, true).await.expect("remove");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_run_reports_the_lines_that_a_container_lost_at_its_end() {
    let Some(fixture) = Fixture::open().await else { return };
    let directory = fixture.directory.path().join("small");
    std::fs::create_dir(&directory).expect("directory");
    let disk = Disk::small(directory.join("data"));
    let engine = open(&directory).await;
    import_busybox(&engine).await;
    let script = "until [ -e /dev/go ]; do sleep 0.01; done; seq 1000";
    let body = ContainerCreateBody { cmd: sh(script), ..body(HostConfig::default()) };
    engine.create(Some("talker".to_owned()), body).await.expect("create");

    let filler = disk.0.join("filler");
    for is_full in [true, false, false] {
        engine.start("talker").await.expect("start");
        if is_full {
            std::io::copy(&mut std::io::repeat(0), &mut append(&filler)).expect_err("a full disk");
        }
        std::fs::write(format!("/proc/{}/root/dev/go", pid(&engine, "talker")), "").expect("write");
        wait(&engine, "talker").await;
        std::fs::write(&filler, "").expect("truncate");
    }

    assert_eq!(numbers(&engine).await.len(), 2000);
    assert_eq!(
        logs(&engine, "talker", LogSource::Stderr).await.trim_end(),
        "swarm: 1000 lines are missing here: the log could not be written when the previous run ended"
    );
    engine.remove("talker", true, true).await.expect("remove");
}
