//! A user's shell, in which `swarm` and `docker` lead to one daemon.

use std::path::{Path, PathBuf};

use swarm_proto::copies::{Copy, Listing, copy::Kind};
use swarm_testkit::{Daemon, Engine, Output, swarm_binary};

/// A script that waits for output which never comes must not hold up the whole run.
const SCRIPT_SECONDS_MAX: &str = "240";

/// Runs scripts on the machine of a daemon, in a directory named `shop`.
pub(crate) struct Terminal<'a> {
    daemon: &'a Daemon,
    pub(crate) directory: PathBuf,
}

impl<'a> Terminal<'a> {
    pub(crate) fn on(daemon: &'a Daemon) -> Self {
        let terminal = Self { daemon, directory: daemon.host().directory().join("shop") };
        terminal.install("swarm", &swarm_binary());
        terminal
    }

    /// Puts a program on the `PATH`, where `docker` also looks for plugins.
    pub(crate) fn install(&self, name: &str, program: &Path) {
        let programs = self.directory.join(".docker/cli-plugins");
        std::fs::create_dir_all(&programs).expect("create a directory");
        if !programs.join(name).exists() {
            std::os::unix::fs::symlink(program, programs.join(name)).expect("link a program");
        }
    }

    /// Ends at the first command that fails, also within a pipe.
    pub(crate) fn run(&self, script: &str) -> Output {
        let script = format!(
            "cd {}; export DOCKER_CONFIG=$PWD/.docker PATH=$PWD/.docker/cli-plugins:$PATH DOCKER_HOST=unix://{}\n{script}",
            self.directory.display(),
            self.daemon.socket().display()
        );
        self.daemon
            .host()
            .run("timeout", &[SCRIPT_SECONDS_MAX, "bash", "-eo", "pipefail", "-c", &script])
    }

    /// Runs a command at a terminal, and types what the script `answer` prints. All output is in `stdout`.
    pub(crate) fn answer(&self, command: &str, answer: &str) -> Output {
        self.run(&format!("{{ {answer}; }} | script -qefc '{command}' typescript"))
    }

    /// The copies of a service or a slot that are of this kind, the newest first.
    #[track_caller]
    pub(crate) fn copies(&self, name: &str, kind: Kind) -> Vec<Copy> {
        let text = self.run(&format!("swarm volume ls --format json {name}")).ok();
        let listing: Listing = serde_json::from_str(&text).expect("a listing");
        let copies = listing.slots.into_iter().flat_map(|slot| slot.copies);
        copies.filter(|copy| copy.kind() == kind).collect()
    }
}
