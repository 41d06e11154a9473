//! Runs shell commands on the machines of one page. `data/guide/machine.sh` gives each its own files.

use std::fs::{self, File};
use std::net::IpAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use regex::Regex;
use swarm_testkit::{Cgroup, Host, Lab, Nat, Output, Software, swarm_binary};

use super::page::squeeze;
use super::scene::Cue;
use super::setting::{Machine, Setting};
use crate::reference::documents::repository;
use crate::storage::cluster_volumes::serve_disks;

/// Far more than the slowest command takes on a busy machine: a rolling update with delays.
const TIME_LIMIT: Duration = Duration::from_secs(150);
const POLL: Duration = Duration::from_millis(10);
/// Each attempt starts processes, which must leave time for the daemons.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The machines of a page.
pub(super) struct Site {
    plugins: Option<Box<dyn Send>>,
    hosts: Vec<Host>,
    gateways: Vec<Nat>,
    setting: Setting,
    /// Each machine's address on the page, and its real one.
    addresses: Vec<(String, IpAddr)>,
    /// Commands that keep running.
    jobs: Vec<Job>,
    page: PathBuf,
    started: usize,
    lab: Lab,
}

struct Job {
    script: String,
    child: Child,
    output: PathBuf,
}

/// What a command did.
pub(super) struct Outcome {
    script: String,
    pub(super) succeeded: bool,
    /// Standard output and standard error.
    output: String,
}

impl Site {
    pub(super) fn new(page: &Path, machines: &[String], setting: Setting) -> Self {
        let mut site = Self {
            plugins: None,
            hosts: Vec::new(),
            gateways: Vec::new(),
            setting,
            addresses: Vec::new(),
            jobs: Vec::new(),
            page: page.into(),
            started: 0,
            lab: setting.lab(),
        };
        for (number, machine) in machines.iter().enumerate() {
            let usual = format!("192.168.99.{}", 100 + number);
            let (name, shown) = machine.split_once('=').unwrap_or((machine, &usual));
            let Machine { host, address, nat } = setting.machine(&site.lab, name, shown);
            let mut command = host.command("bash");
            command.arg(repository().join("tests/e2e/data/guide/machine.sh"));
            command.arg(site.lab.directory().join(name)).arg(address.to_string());
            Output::of(command.arg(swarm_binary()).arg(page).arg(repository())).ok();
            site.hosts.push(host);
            site.gateways.extend(nat);
            site.addresses.push((shown.to_owned(), address));
        }
        site
    }

    pub(super) fn lab(&self) -> &Lab {
        &self.lab
    }

    pub(super) fn number(&self, name: &str) -> usize {
        let number = self.hosts.iter().position(|host| host.name() == name);
        number.unwrap_or_else(|| panic!("the scene of {} lacks {name}", self.page.display()))
    }

    pub(super) fn start_csi_plugins(&mut self) {
        self.plugins = Some(Box::new(serve_disks(self.lab.directory(), &self.hosts)));
    }

    /// Gives the first machine Compose, and the lab the tutorial's project and PostgreSQL.
    pub(super) fn provide_compose(&self, plugin: &Path) {
        let plugins = self.hosts[0].directory().join("files/root/.docker/cli-plugins");
        fs::create_dir_all(&plugins).expect("create a directory");
        fs::copy(plugin, plugins.join("docker-compose")).expect("copy Compose");
        fs::copy(Software::Postgres.archive(), self.lab.directory().join("postgres.tar"))
            .expect("copy an image");
        Output::of(
            Command::new("cp")
                .arg("-r")
                .arg(repository().join("examples/visits"))
                .arg(self.lab.directory()),
        )
        .ok();
    }

    /// Runs a line of a scene, which fails with the first of its commands.
    pub(super) fn run_scene_line(&mut self, host: usize, script: &str) -> Result<Outcome, String> {
        self.spawn(host, &format!("set -e; {script}")).finish()
    }

    /// Runs a command of the page.
    pub(super) fn run_as_user(
        &mut self,
        host: usize,
        script: &str,
        cue: &Cue,
    ) -> Result<Outcome, String> {
        let mut script = format!("set -o pipefail; {script}");
        if cue.terminal {
            script = format!("in_terminal '{}'", script.replace('\'', r"'\''"));
        }
        if let Some(input) = &cue.input {
            script = format!("exec < <({input}); {script}");
        }
        let outcome = self.spawn(host, &script).finish();
        self.publish_output();
        outcome
    }

    /// Starts a command of the page that keeps running, and returns its number.
    pub(super) fn start(&mut self, host: usize, script: &str) -> usize {
        let job = self.spawn(host, script);
        self.jobs.push(job);
        self.publish_output();
        self.jobs.len() - 1
    }

    /// Returns what a started command has printed. It has succeeded if it still runs.
    pub(super) fn so_far(&mut self, job: usize) -> Outcome {
        let job = &mut self.jobs[job];
        let runs = job.child.try_wait().expect("look at a command").is_none();
        job.outcome(runs)
    }

    /// Ends the commands that keep running, and waits for them.
    pub(super) fn interrupt(&mut self) -> Result<(), String> {
        while let Some(mut job) = self.jobs.pop() {
            if job.child.try_wait().expect("look at a command").is_none() {
                job.signal(Signal::SIGTERM);
                job.finish()?;
            }
        }
        Ok(())
    }

    /// Lets the scene read the output of the last command, as `$OUTPUT`.
    fn publish_output(&self) {
        let link = self.lab.directory().join("output");
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(format!("{}.out", self.started), link).expect("link the output");
    }

    fn spawn(&mut self, host: usize, script: &str) -> Job {
        self.started += 1;
        let script = self.addresses.iter().fold(script.to_owned(), |script, (shown, real)| {
            self.setting.adapt(&script, shown, *real)
        });
        let host = &self.hosts[host];
        let path = self.lab.directory().join(self.started.to_string());
        fs::write(&path, format!(". /run/guide/shell.sh\n{script}\n")).expect("write a script");
        let output = path.with_extension("out");
        let file = File::create(&output).expect("create a file for the output");
        let mut command = host.command("bash");
        command.arg(&path);
        // The user's settings, such as proxies and `DOCKER_HOST`, must not reach the machines.
        let kept = ["PATH", "DOCKER_BIN"].map(|name| Some((name, std::env::var_os(name)?)));
        command.env_clear().envs(kept.into_iter().flatten()).process_group(0);
        command.stdin(Stdio::null()).stdout(file.try_clone().expect("a second handle"));
        let child = command.stderr(file).spawn().expect("start a shell");
        Job { script, child, output }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // After a failure, a command may still have something to clean up.
        let _ = self.interrupt();
        self.hosts.iter().for_each(remove_cgroups);
    }
}

/// The engines of a page use their default cgroup parents, which they share with others. So this removes the cgroup of
/// each container, which remains if the container ends while its engine is stopped.
fn remove_cgroups(host: &Host) {
    host.kill_all();
    for engine in ["swarm", "docker"] {
        let containers = host.directory().join(format!("files/var/lib/{engine}/containers"));
        for container in fs::read_dir(containers).into_iter().flatten().flatten() {
            Cgroup::new(Path::new(engine).join(container.file_name())).destroy();
        }
    }
}

impl Job {
    fn finish(mut self) -> Result<Outcome, String> {
        let deadline = Instant::now() + TIME_LIMIT;
        while Instant::now() < deadline {
            if let Some(status) = self.child.try_wait().expect("look at a command") {
                return Ok(self.outcome(status.success()));
            }
            std::thread::sleep(POLL);
        }
        self.signal(Signal::SIGKILL);
        self.child.wait().expect("wait for a command");
        Err(self.outcome(false).complaint("does not end"))
    }

    fn signal(&self, signal: Signal) {
        let group = Pid::from_raw(i32::try_from(self.child.id()).expect("a process ID"));
        let _ = killpg(group, signal);
    }

    fn outcome(&self, succeeded: bool) -> Outcome {
        let output = fs::read(&self.output).expect("read the output");
        let output = String::from_utf8_lossy(&output).into_owned();
        Outcome { script: self.script.clone(), succeeded, output }
    }
}

impl Outcome {
    /// Checks the status, and that each pattern matches a line. The command may print more than the page shows.
    pub(super) fn check(&self, succeeds: bool, shown: &[Regex]) -> Result<(), String> {
        if self.succeeded != succeeds {
            return Err(self.complaint(if succeeds { "failed" } else { "must fail" }));
        }
        let lines: Vec<String> = self.output.lines().map(squeeze).collect();
        match shown.iter().find(|pattern| !lines.iter().any(|line| pattern.is_match(line))) {
            Some(pattern) => Err(self.complaint(&format!("printed no line like {pattern}"))),
            None => Ok(()),
        }
    }

    /// Whether the swarm changed an object between the client's read and its write. A user repeats such a command.
    pub(super) fn is_out_of_sequence(&self) -> bool {
        !self.succeeded && self.output.contains("update out of sequence")
    }

    fn complaint(&self, problem: &str) -> String {
        const LINES_MAX: usize = 40;
        let lines: Vec<&str> = self.output.lines().collect();
        let end = lines[lines.len().saturating_sub(LINES_MAX)..].join("\n");
        format!("`{}` {problem}:\n{end}", self.script)
    }
}

/// Repeats an attempt until it succeeds. After twice the usual patience, returns its last error.
pub(super) fn retry(mut attempt: impl FnMut() -> Result<(), String>) -> Result<(), String> {
    let deadline = Instant::now() + 2 * swarm_e2e::PATIENCE;
    loop {
        let result = attempt();
        if result.is_ok() || Instant::now() > deadline {
            return result;
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}
