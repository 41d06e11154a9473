//! `docker stack`, with the default client and with Debian's 20.10 if that is another one.
//!
//! The stack files are in `data/stacks`, or in the tests.

#![expect(clippy::print_stdout, reason = "the tests print which clients they use")]

mod bad_input;
mod keys;
mod shapes;
mod volumes;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use swarm_e2e::{PATIENCE, await_output};
use swarm_testkit::{Engine, Output, wait_until, words};

/// Debian's client.
const PACKAGED: &str = "/usr/bin/docker";
/// A service's keys for a task that sleeps, and ends at once when it is stopped.
const SLEEPS: &str = "image: alpine:latest, command: sleep 1000, stop_signal: SIGKILL";

/// A `docker` executable that talks to an engine.
struct Client<'a> {
    engine: &'a dyn Engine,
    program: OsString,
    /// Variables for stack files.
    variables: Vec<(&'static str, String)>,
}

impl<'a> Client<'a> {
    fn of(engine: &'a dyn Engine) -> Self {
        let program = engine.docker_command(&[]).get_program().to_owned();
        Self { engine, program, variables: Vec::new() }
    }

    /// The clients of this machine, the oldest first.
    fn all(engine: &'a dyn Engine) -> Vec<Self> {
        let packaged = Self { program: PACKAGED.into(), ..Self::of(engine) };
        let mut all: Vec<Self> =
            Path::new(PACKAGED).exists().then_some(packaged).into_iter().collect();
        all.push(Self::of(engine));
        all.dedup_by_key(|client| client.major());
        println!("clients: {:?}", all.iter().map(Self::major).collect::<Vec<_>>());
        all
    }

    fn major(&self) -> u32 {
        let version = self.docker_line("version --format {{.Client.Version}}").ok();
        version.split('.').next().and_then(|major| major.parse().ok()).expect("a version")
    }

    /// Runs a command, whose words are separated by spaces, in the directory of the stack files.
    fn docker_line(&self, line: &str) -> Output {
        let mut command = Command::new(&self.program);
        let usual = self.engine.docker_command(&[]);
        for (name, value) in usual.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command.envs(self.variables.iter().cloned()).current_dir(data());
        Output::of(command.args(words(line)))
    }

    /// Deploys a file. No registry has the tests' image.
    fn deploy(&self, file: &str, flags_and_name: &str) -> Output {
        self.docker_line(&format!("stack deploy --resolve-image never -c {file} {flags_and_name}"))
    }

    /// Deploys a file with this content, from the directory of the engine's host.
    fn deploy_text(&self, text: impl AsRef<[u8]>, flags_and_name: &str) -> Output {
        let path = self.engine.host().directory().join("stack.yml");
        std::fs::write(&path, text).expect("write a stack file");
        self.deploy(&path.display().to_string(), flags_and_name)
    }

    /// The IDs of a stack's tasks, including those that have ended.
    fn tasks(&self, stack: &str) -> Vec<String> {
        sorted(&self.docker_line(&format!("stack ps --quiet {stack}")).ok())
    }
}

fn data() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("data/stacks")
}

fn sorted(lines: &str) -> Vec<String> {
    let mut lines: Vec<String> = lines.lines().map(|line| line.trim().to_owned()).collect();
    lines.sort();
    lines
}

/// Waits until this many tasks of a stack run.
#[track_caller]
fn await_stack(manager: &impl Engine, stack: &str, count: usize) {
    let ps =
        ["stack", "ps", stack, "--no-trunc", "--format", "{{.CurrentState}} {{.Name}} {{.Error}}"];
    await_output(manager, &ps, |tasks| {
        tasks.lines().filter(|it| it.starts_with("Running")).count() == count
    });
}

/// The running container of a service or a slot, such as `shop_db` or `shop_db.1`.
fn container(node: &impl Engine, name: &str) -> String {
    wait_until(PATIENCE, &format!("a container of {name}"), || {
        let found = node.docker(&["ps", "--quiet", "--filter", &format!("name=^{name}[.]")]).ok();
        found.lines().next().map(str::to_owned)
    })
}

/// Runs a script in the container of a service or a slot.
fn inside(node: &impl Engine, name: &str, script: &str) -> Output {
    node.docker(&["exec", &container(node, name), "sh", "-c", script])
}
