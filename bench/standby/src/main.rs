//! Makes the passes of a standby in the way of a node, and prints what they cost. `run` prepares the disk.

use std::error::Error;
use std::fs;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use swarm_volume_copy::{Pass, Replica, Wire, send};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const INTERVAL: Duration = Duration::from_secs(10);
const ROUNDS: usize = 5;
/// As in the agent's `snapshot.rs`.
const SHORT_PASS: Duration = Duration::from_millis(200);
const LIVE_PASSES_MAX: usize = 4;
/// After this long, a pass trusts a file's ctime.
const SETTLING: Duration = Duration::from_secs(3);

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["files", disk] => {
            [10_000, 100_000].into_iter().try_for_each(|count| files(Path::new(disk), count))
        }
        ["postgres", disk, group] => postgres(Path::new(disk), Path::new(group)),
        _ => Err("usage: standby-bench files DISK | postgres DISK CGROUP".into()),
    }
}

/// Small files, a hundred in each directory, of which ten change before each final pass.
fn files(disk: &Path, count: usize) -> Result<()> {
    let volume = disk.join(format!("volume-{count}"));
    let path = |number: usize| volume.join(format!("{}/{number}", number / 100));
    for number in 0..count {
        if number % 100 == 0 {
            fs::create_dir_all(volume.join((number / 100).to_string()))?;
        }
        fs::write(path(number), [1; 2000])?;
    }
    sleep(SETTLING);
    let replica = Replica::create(disk.join(format!("copy-{count}")))?;
    let pass = |pass| timed(|| Ok(replica.mirror(&volume, pass, &|| false).map(drop)?));
    pass(Pass::Live)?;
    output(Command::new("sync").arg("-f").arg(disk))?;
    let [mut live, mut last, mut beside] = [const { Vec::new() }; 3];
    for round in 0..11 {
        live.push(pass(Pass::Live)?);
        (0..count)
            .step_by(count / 10)
            .try_for_each(|number| fs::write(path(number), [round; 2000]))?;
        last.push(pass(Pass::Final)?);
    }
    for _ in 0..ROUNDS {
        fs::write(disk.join("neighbour"), vec![1; 500_000_000])?;
        beside.push(pass(Pass::Live)?);
        fs::remove_file(disk.join("neighbour"))?;
    }
    show(&format!("{count} files: final pass, ms"), last);
    show(&format!("{count} files: live pass, ms"), live);
    show(&format!("{count} files: live pass beside 500 MB of dirty pages, ms"), beside);
    Ok(())
}

fn postgres(disk: &Path, group: &Path) -> Result<()> {
    let mut load = Command::new("pgbench");
    let load = load.args(["--no-vacuum", "--client=4", "--time=3600"]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let measured = under_load(disk, group);
    load.kill()?;
    load.wait()?;
    measured
}

fn under_load(disk: &Path, group: &Path) -> Result<()> {
    let volume = disk.join("volume");
    let used = || number(Command::new("df").args(["--output=used", "-BMB"]).arg(disk));
    let size =
        || number(Command::new("du").args(["--summarize", "--apparent-size", "-BMB"]).arg(&volume));
    sleep(INTERVAL / 2);
    show("without a copy: transactions/s", (0..3).map(|_| rate(|| Ok(()))).collect::<Result<_>>()?);
    let overhead = used()? - size()?;
    let replica = Replica::create(disk.join("copy"))?;
    show(
        "first pass, ms",
        vec![timed(|| Ok(replica.mirror(&volume, Pass::Live, &|| false).map(drop)?))?],
    );
    let [mut rates, mut live, mut pauses, mut space] = [const { Vec::new() }; 4];
    for _ in 0..ROUNDS {
        space.push(used()? - size()? - overhead);
        rates.push(rate(|| {
            live.push(timed(|| catch_up(&replica, &volume))?);
            pauses.push(pause(&replica, &volume, group)?);
            Ok(())
        })?);
    }
    show("with a copy: transactions/s", rates);
    show("live passes, ms", live);
    show("pause, ms", pauses);
    show("the volume, MB", vec![size()?]);
    show("the copy before a round, MB", space);
    if std::env::var_os("WITH_SENDING").is_some() {
        sending(&replica, disk, group)?;
    }
    frozen(group, || {
        replica.mirror(&volume, Pass::Final, &|| false)?;
        output(Command::new("diff").arg("-rq").arg(&volume).arg(replica.data())).map(drop)
    })?;
    println!("the copy equals the frozen volume");
    Ok(())
}

/// Further rounds, each of which also sends the copy. The receiver shares the cores and the disk.
fn sending(replica: &Replica, disk: &Path, group: &Path) -> Result<()> {
    let standby = Replica::create(disk.join("standby"))?;
    let fetch = || {
        let (near, far) = UnixStream::pair()?;
        let data = replica.data();
        let sender = std::thread::spawn(move || send(&mut Wire::new(far), &data, Pass::Final));
        let mut total = 0;
        standby.receive(&mut Wire::new(near), &mut |bytes| total += bytes)?;
        sender.join().expect("no panic")?;
        Result::Ok(total as f64 / 1e6)
    };
    fetch()?;
    let mut sent = Vec::new();
    let mut round = || {
        catch_up(replica, &disk.join("volume"))?;
        pause(replica, &disk.join("volume"), group)?;
        sent.push(fetch()?);
        Ok(())
    };
    show("with sending: transactions/s", (0..3).map(|_| rate(&mut round)).collect::<Result<_>>()?);
    show("sent in a round, MB", sent);
    Ok(())
}

fn catch_up(replica: &Replica, volume: &Path) -> Result<()> {
    let mut last = Duration::MAX;
    for _ in 0..LIVE_PASSES_MAX {
        let began = Instant::now();
        replica.mirror(volume, Pass::Live, &|| false)?;
        let took = began.elapsed();
        if took < SHORT_PASS || took > last / 2 {
            break;
        }
        last = took;
    }
    Ok(())
}

/// Milliseconds from the request to freeze until the thaw.
fn pause(replica: &Replica, volume: &Path, group: &Path) -> Result<f64> {
    timed(|| frozen(group, || Ok(replica.mirror(volume, Pass::Final, &|| false).map(drop)?)))
}

fn frozen(group: &Path, work: impl FnOnce() -> Result<()>) -> Result<()> {
    fs::write(group.join("cgroup.freeze"), "1")?;
    while !fs::read_to_string(group.join("cgroup.events"))?.contains("frozen 1") {
        sleep(Duration::from_micros(200));
    }
    let result = work();
    fs::write(group.join("cgroup.freeze"), "0")?;
    result
}

/// Transactions per second during `work`, and for the rest of an interval.
fn rate(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let count = || number(Command::new("psql").args(["-Atc", "select txid_current()"]));
    let before = count()?;
    let began = Instant::now();
    work()?;
    sleep(INTERVAL.saturating_sub(began.elapsed()));
    Ok((count()? - before) / began.elapsed().as_secs_f64())
}

fn timed(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work().map(|()| began.elapsed().as_secs_f64() * 1e3)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let text = String::from_utf8(output.stdout)?;
    if output.status.success() {
        Ok(text)
    } else {
        Err(format!("{command:?} has failed: {text}").into())
    }
}

/// The first number that a command prints. `du` fails if a file disappears, and still prints the sum.
fn number(command: &mut Command) -> Result<f64> {
    let text = String::from_utf8(command.output()?.stdout)?;
    let mut numbers = text.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok());
    numbers.next().ok_or_else(|| format!("{command:?} has printed no number").into())
}

fn show(name: &str, values: Vec<f64>) {
    let mut sorted = values.clone();
    sorted.sort_by(f64::total_cmp);
    println!("{name}: median {:.0} of {values:.0?}", sorted[sorted.len() / 2]);
}
