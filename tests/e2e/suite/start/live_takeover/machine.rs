//! A host with both daemons, and the user who starts one when `swarm takeover --swarm` asks for it.

#![expect(clippy::print_stdout, reason = "shows how far a test that fails has come")]

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use swarm_e2e::{PATIENCE, load_image};
use swarm_testkit::{Engine, Host, Lab, Output, swarm_binary, wait_until};

pub(super) const UNDO: &str = "--undo";

/// Both daemons serve the same socket, as they do after a takeover with the package.
pub(super) struct Machine {
    host: Host,
    daemon: Option<Child>,
    /// What the user enters when the command asks.
    pub(super) unlock_key: String,
    /// Further flags for our daemon.
    pub(super) own_flags: Vec<&'static str>,
    dockerd_flags: Vec<&'static str>,
    /// The executable that runs the command.
    pub(super) program: PathBuf,
}

impl Engine for Machine {
    fn host(&self) -> &Host {
        &self.host
    }
}

impl Machine {
    pub(super) fn with_dockerd(lab: &Lab, name: &str) -> Self {
        Self::with_flags(lab, name, &[])
    }

    pub(super) fn with_flags(lab: &Lab, name: &str, flags: &[&'static str]) -> Self {
        let host = lab.host(name);
        // dockerd uses these directories whatever its flags say.
        for directory in ["/run/containerd", "/var/lib/docker/network"] {
            host.shell(&format!("mkdir -p {directory} && mount -n -t tmpfs tmpfs {directory}"))
                .ok();
        }
        let mut machine = Self {
            host,
            daemon: None,
            unlock_key: String::new(),
            own_flags: Vec::new(),
            dockerd_flags: flags.to_vec(),
            program: swarm_binary(),
        };
        machine.start("dockerd");
        wait_until(PATIENCE * 2, "dockerd's API", || {
            machine.docker(&["version"]).success().then_some(())
        });
        load_image(&machine);
        machine
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.host.directory().join(name)
    }

    pub(super) fn runs_ours(&self) -> bool {
        self.docker_line("version --format {{.Server.Platform.Name}}").ok() == "swarm"
    }

    pub(super) fn command(&self, flags: &[&str]) -> Command {
        let mut command = self.host.command(&self.program);
        command.args(["takeover", "--swarm"]).args(flags).stdin(Stdio::null());
        for (flag, name) in [
            ("--from", "dockerd"),
            ("--data-root", "ours"),
            ("--exec-root", "ours-exec"),
            ("--docker-socket", "docker.sock"),
            ("--socket", "docker.sock"),
        ] {
            command.arg(flag).arg(self.path(name));
        }
        command
    }

    pub(super) fn try_plan(&self, flags: &[&str]) -> Output {
        Output::of(self.command(flags).arg("--dry-run"))
    }

    /// Runs the command to its end, and returns its output.
    #[track_caller]
    pub(super) fn change(&mut self, flags: &[&str]) -> String {
        let said = self.change_with_status(flags, 0);
        assert_eq!(self.runs_ours(), !flags.contains(&UNDO), "{said}");
        said
    }

    /// Runs the command until it ends with this status, and returns its output and its errors.
    #[track_caller]
    pub(super) fn change_with_status(&mut self, flags: &[&str], status: i32) -> String {
        let (said, code) = self.run(flags, None);
        assert_eq!(code, Some(status), "{said}");
        said
    }

    /// Kills the command when it prints a line with `fatal`.
    #[track_caller]
    pub(super) fn change_until(&mut self, flags: &[&str], fatal: &str) {
        let (said, code) = self.run(flags, Some(fatal));
        assert_eq!(code, None, "{said}");
    }

    fn run(&mut self, flags: &[&str], fatal: Option<&str>) -> (String, Option<i32>) {
        let errors = self.path("takeover.log");
        let mut command = self.command(flags);
        command.arg("--yes").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child =
            command.stderr(File::create(&errors).expect("a file")).spawn().expect("the command");
        let _ = writeln!(child.stdin.take().expect("a pipe"), "{}", self.unlock_key);
        let mut said = String::new();
        for line in
            BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok)
        {
            said += &format!("{line}\n");
            println!("{}: {line}", self.host.name());
            if fatal.is_some_and(|fatal| line.contains(fatal)) {
                child.kill().and_then(|()| child.wait()).expect("killed");
                return (said, None);
            }
            match line.strip_prefix("Start ").and_then(|rest| rest.split_once(" now.")) {
                Some(("dockerd", _)) => self.start("dockerd"),
                Some(_) => self.start("ours"),
                None => {}
            }
        }
        let code = child.wait().expect("an exit status").code();
        (said + &fs::read_to_string(errors).unwrap_or_default(), code)
    }

    /// Starts `dockerd` or `ours`.
    pub(super) fn start(&mut self, kind: &str) {
        self.start_with(kind, &[]);
    }

    /// Replaces a dockerd that runs by one with a single thread for its goroutines.
    pub(super) fn restart_dockerd_on_one_thread(&mut self) {
        if let Some(daemon) = &self.daemon {
            self.host.shell(&format!("kill {}", daemon.id()));
        }
        self.start_with("dockerd", &[("GOMAXPROCS", "1")]);
    }

    /// Enters the unlock key as soon as the daemon takes it.
    pub(super) fn unlock(&self) {
        let socket = self.socket();
        let line = format!(
            "echo {} | docker -H unix://{} swarm unlock",
            self.unlock_key,
            socket.display()
        );
        wait_until(PATIENCE * 2, "the unlocked manager", || {
            self.host.shell(&line).success().then_some(())
        });
    }

    fn start_with(&mut self, kind: &str, environment: &[(&str, &str)]) {
        if let Some(mut ended) = self.daemon.take() {
            ended.wait().expect("an exit status");
        }
        let mut command =
            self.host.command(if kind == "ours" { swarm_binary() } else { "dockerd".into() });
        if kind == "ours" {
            command.arg("daemon").args(&self.own_flags);
        } else {
            command.args(["--exec-opt", "native.cgroupdriver=cgroupfs"]).args(&self.dockerd_flags);
        }
        let derived = self.path("ours/daemon.json");
        if kind == "ours" && derived.exists() {
            command.arg("--config-file").arg(derived);
        } else {
            command.arg("--host").arg(format!("unix://{}", self.socket().display()));
            command.arg("--data-root").arg(self.path(kind));
            command.arg("--exec-root").arg(self.path(&format!("{kind}-exec")));
            command.arg("--cgroup-parent").arg(self.host.cgroup().path());
        }
        command.arg("--pidfile").arg(self.path(&format!("{kind}.pid")));
        let log =
            File::options().create(true).append(true).open(self.path("daemon.log")).expect("a log");
        command.envs(environment.iter().copied());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.daemon = Some(command.spawn().expect("a daemon"));
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            swarm_testkit::print_log(
                self.host.name(),
                &fs::read_to_string(self.path("daemon.log")).unwrap_or_default(),
            );
        }
        self.host.kill_all();
        let _ = self.daemon.take().map(|mut killed| killed.wait());
    }
}
