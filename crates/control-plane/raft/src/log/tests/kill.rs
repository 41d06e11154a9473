//! Tests `kill -9` at random times, including new segments and compactions: no acknowledged entry may be lost.
//!
//! The test runs its own executable as the writer, which prints each acknowledged index.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use super::power::{random, write_some};
use super::*;

const DIRECTORY: &str = "SWARM_LOG_KILL_DIRECTORY";

fn last(recovered: &Recovered) -> u64 {
    recovered.compacted.index + recovered.entries.len() as u64
}

/// Not a test itself: the child process runs this.
#[test]
fn child() {
    let Ok(dir) = std::env::var(DIRECTORY) else { return };
    let mut log = open_small(Path::new(&dir));
    let mut last = last(&log.recover().expect("is sound"));
    let mut random = random(last + 88_172_645_463_325_252);
    loop {
        last = write_some(&mut log, last, &mut random);
        let mut out = std::io::stdout();
        writeln!(out, "acknowledged {last}").and_then(|()| out.flush()).expect("the parent reads");
    }
}

#[test]
fn kill_nine_loses_no_acknowledged_entry() {
    let dir = tempfile::tempdir().expect("a directory");
    for lines in [1, 40, 3, 17, 90, 5, 64, 8] {
        let mut child = Command::new(std::env::current_exe().expect("is known"))
            .args(["log::tests::kill::child", "--exact", "--nocapture"])
            .env(DIRECTORY, dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .expect("starts");
        let output =
            BufReader::new(child.stdout.take().expect("is piped")).lines().map_while(Result::ok);
        let mut numbers =
            output.filter_map(|line| line.rsplit_once("acknowledged ")?.1.parse::<u64>().ok());
        let seen = numbers.by_ref().nth(lines - 1).expect("acknowledges");
        child.kill().expect("is killed");
        // What it printed before it died counts too.
        let acknowledged = numbers.last().unwrap_or(seen);
        child.wait().expect("is gone");
        let found = last(&open_small(dir.path()).recover().expect("is sound"));
        // Another batch of up to three entries may have been in progress.
        assert!((acknowledged..=acknowledged + 3).contains(&found), "{found} for {acknowledged}");
    }
    assert!(files(dir.path(), ".wal").iter().all(|path| !path.ends_with("00000001.wal")));
}
