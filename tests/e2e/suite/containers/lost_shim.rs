//! A shim that dies after it has created its container, and before it has started it.
//!
//! The container's first process then waits for a start that never comes. The hook of a CDI device holds the launch at
//! that point until the test has killed the shim.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarm_e2e::{IMAGE, PATIENCE, can_run, load_image};
use swarm_testkit::{Cgroup, Daemon, Engine, Lab, Output, wait_until};

/// The shim runs the first kind of hook, and the container's first process runs the second.
const HOOKS: [&str; 2] = ["createRuntime", "createContainer"];

#[test]
fn the_daemon_removes_what_the_shim_had_created() {
    let Some(site) = Site::start() else { return };
    for hook in HOOKS {
        for flags in [&[][..], &["--tty"], &["--pid=host"]] {
            let mut launch = site.hold_launch(hook, flags);
            site.kill_shim(&launch);
            let ended = wait_until(PATIENCE, "docker start to end", || {
                launch.client.try_wait().expect("wait for the client")
            });
            assert!(!ended.success(), "{hook} {flags:?}");
            site.check_recovery(&launch);
        }
    }
}

#[test]
fn the_next_daemon_removes_what_the_shim_had_created() {
    let Some(mut site) = Site::start() else { return };
    for hook in HOOKS {
        let mut launch = site.hold_launch(hook, &[]);
        site.daemon.kill();
        site.kill_shim(&launch);
        launch.client.wait().expect("wait for the client");
        site.daemon.restart();
        site.check_recovery(&launch);
    }
}

/// A daemon with a device for each of [`HOOKS`].
struct Site {
    daemon: Daemon,
    /// The hooks create this file, and wait until it is gone.
    held: PathBuf,
}

/// A `docker start` that is in progress.
struct Launch {
    container: String,
    client: Child,
}

impl Site {
    fn start() -> Option<Self> {
        let host = can_run().then(|| Lab::new().host("node"))?;
        let directory = host.directory().join("cdi");
        let held = directory.join("held");
        let script = format!(
            "[ -e {0}.done ] || : >{0}; while [ -e {0} ]; do /bin/sleep 0.05; done",
            held.display()
        );
        let devices = HOOKS.map(|name| {
            let hook = serde_json::json!({ "hookName": name, "path": "/bin/sh", "args": ["sh", "-c", script] });
            serde_json::json!({ "name": name, "containerEdits": { "hooks": [hook] } })
        });
        let spec = serde_json::json!({ "cdiVersion": "0.7.0", "kind": "example.org/hook", "devices": devices });
        fs::create_dir(&directory).expect("create a directory");
        fs::write(directory.join("hook.json"), spec.to_string()).expect("write the devices");
        let daemon = Daemon::start(host, &["--cdi-spec-dir", &directory.to_string_lossy()]);
        load_image(&daemon);
        Some(Self { daemon, held })
    }

    fn hold_launch(&self, hook: &str, flags: &[&str]) -> Launch {
        let _ = fs::remove_file(self.held.with_extension("done"));
        let device = format!("--gpus=driver=cdi,device=example.org/hook={hook}");
        let container =
            self.daemon.docker(&[&["create", &device], flags, &[IMAGE, "true"]].concat()).ok();
        let mut start = self.daemon.docker_command(&["start", &container]);
        let client = start.stderr(Stdio::null()).spawn().expect("run docker start");
        wait_until(PATIENCE, "the hook", || self.held.exists().then_some(()));
        Launch { container, client }
    }

    /// Kills the shim, and lets this hook and later ones pass.
    fn kill_shim(&self, launch: &Launch) {
        let shim = self.processes(launch, &["--oldest"]).ok();
        kill(Pid::from_raw(shim.parse().expect("a process")), Signal::SIGKILL).expect("kill");
        fs::rename(&self.held, self.held.with_extension("done")).expect("release the hook");
    }

    /// Checks that nothing is left of the launch, and that the container can start.
    fn check_recovery(&self, launch: &Launch) {
        let id = launch.container.as_str();
        assert_eq!(self.daemon.inspect(id, "{{.State.Status}}"), "created");
        assert_eq!(self.processes(launch, &["--list-full"]).stdout, "");
        let cgroup = Cgroup::new(self.daemon.host().cgroup().path().join(id));
        assert_eq!(cgroup.directories(), [] as [PathBuf; 0]);
        self.daemon.docker(&["start", "--attach", id]).ok();
    }

    /// Finds the shim and the container's first process, which has the shim's command line until its start.
    fn processes(&self, launch: &Launch, flags: &[&str]) -> Output {
        let pattern = format!("shim .*run .*{}", launch.container);
        Output::of(self.daemon.host().command("pgrep").args(flags).args(["--full", &pattern]))
    }
}
