//! Deploys a Compose project of five services on one machine again and again: with `swarm deploy` on our daemon, and with
//! `docker compose up --build --wait` on dockerd. The directory `project` has its files.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use swarm_testkit::{Engine, Software, swarm_binary};

use super::images::setting;
use super::{Goal, Samples};
use crate::interrupt::wait;
use crate::side::Side;
use crate::usage::await_quiet;

const FILES: [(&str, &str); 5] = [
    ("compose.yaml", include_str!("project/compose.yaml")),
    ("Dockerfile", include_str!("project/Dockerfile")),
    ("site.conf", include_str!("project/site.conf")),
    ("migrate", include_str!("project/migrate")),
    ("work", include_str!("project/work")),
];
/// The port that the project publishes.
const PORT: u16 = 8080;
const ROUNDS: usize = 5;
const POLL: Duration = Duration::from_millis(10);
/// A packet may be lost while a container is replaced. Its retransmission would add a second.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(300);
/// `swarm deploy` watches new tasks for this long before it calls them deployed. Compose does not.
const WATCH_MILLISECONDS: f64 = 5000.0;

/// The project on the machine of one side.
struct Project<'a> {
    side: &'a Side,
    directory: PathBuf,
}

pub(super) fn measure(side: &mut Side) -> Result<Vec<Samples>> {
    let project = Project::create(side)?;
    project.change("first")?;
    let mut serving = Vec::new();
    let mut ended = Vec::new();
    let mut unchanged = Vec::new();
    for round in 0..setting("BENCH_PROJECT_ROUNDS", ROUNDS)? {
        await_quiet()?;
        let (served, end) = project.change(&format!("round {round}"))?;
        serving.push(served);
        ended.push(end);
        await_quiet()?;
        unchanged.push(project.deploy(Instant::now())?);
    }
    Ok(vec![
        Samples::new(
            "five services, one line changed: the new version serves",
            Goal::ShareOfDocker(1.0),
            serving,
        ),
        Samples::new(
            "five services, one line changed: the command ends",
            Goal::MillisecondsAfterDocker(WATCH_MILLISECONDS),
            ended,
        ),
        Samples::new(
            "five services, unchanged: the command ends",
            Goal::ShareOfDocker(0.75),
            unchanged,
        ),
    ])
}

impl<'a> Project<'a> {
    fn create(side: &'a Side) -> Result<Self> {
        let engine = side.engine(0);
        link_plugins(engine)?;
        ensure!(Software::require_tools(), "the images can't be built");
        for software in [Software::Postgres, Software::Nginx] {
            engine.docker(&["load", "--input", &software.archive().to_string_lossy()]).ok();
        }
        let directory = engine.host().directory().join("shop");
        fs::create_dir(&directory)?;
        for (name, text) in FILES {
            fs::write(directory.join(name), text)?;
        }
        Ok(Self { side, directory })
    }

    /// Changes the version, and deploys it. Returns the milliseconds until it serves, and until the command ends.
    fn change(&self, version: &str) -> Result<(f64, f64)> {
        fs::write(self.directory.join("version"), version)?;
        let host = self.side.engine(0).host();
        let address = SocketAddr::from((host.address(), PORT));
        let serves = || get_version(address).is_ok_and(|served| served == version);
        let start = Instant::now();
        let times = std::thread::scope(|scope| {
            let command = scope.spawn(|| self.deploy(start));
            let served = host.in_network(|| {
                wait("the new version", TIMEOUT, POLL, || {
                    let has_ended = command.is_finished();
                    if serves() {
                        return Ok(Some(milliseconds(start)));
                    }
                    ensure!(!has_ended, "the command has ended, but {version:?} does not serve");
                    Ok(None)
                })
            });
            let ended = command.join().expect("running a command does not panic")?;
            Ok::<_, anyhow::Error>((served?, ended))
        })?;
        self.check_migration(version)?;
        Ok(times)
    }

    /// Runs the side's command, and returns the milliseconds from `start` to its end.
    fn deploy(&self, start: Instant) -> Result<f64> {
        let path = self.directory.with_extension("log");
        let log = File::create(&path)?;
        let mut child =
            self.command().stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let status = wait("the deployment", TIMEOUT, POLL, || Ok(child.try_wait()?));
        let elapsed = milliseconds(start);
        if status.is_err() {
            child.kill()?;
            child.wait()?;
        }
        let output = fs::read_to_string(path)?;
        let status = status.with_context(|| output.clone())?;
        ensure!(status.success(), "the deployment has ended with {status}:\n{output}");
        Ok(elapsed)
    }

    fn command(&self) -> Command {
        let engine = self.side.engine(0);
        let file = self.directory.join("compose.yaml").display().to_string();
        let compose = engine.docker_command(&["compose", "-f", &file, "up", "--build", "--wait"]);
        if self.side.is_stock() {
            return compose;
        }
        // The children of `swarm deploy` get the same daemon, settings and plugins as Compose on the other side.
        let mut deploy = Command::new(swarm_binary());
        for (name, value) in compose.get_envs() {
            match value {
                Some(value) => deploy.env(name, value),
                None => deploy.env_remove(name),
            };
        }
        deploy.args(["deploy", "-f", &file]);
        deploy
    }

    fn check_migration(&self, version: &str) -> Result<()> {
        let engine = self.side.engine(0);
        let database = engine.docker(&["ps", "--quiet", "--filter", "name=shop[-_]db[-_.]"]).ok();
        let query = ["exec", "--user=postgres", &database, "psql", "-Atc", "TABLE versions"];
        let migrated = engine.docker(&query).ok();
        ensure!(
            migrated.lines().any(|it| it == version),
            "the migration of {version:?} has not run"
        );
        Ok(())
    }
}

/// Gives the engine's `docker` command the plugins that `COMPOSE` and `BUILDX` name. It finds those of packages itself.
fn link_plugins(engine: &dyn Engine) -> Result<()> {
    let plugins = engine.host().directory().join("docker-config/cli-plugins");
    fs::create_dir_all(&plugins)?;
    for (variable, name) in [("COMPOSE", "docker-compose"), ("BUILDX", "docker-buildx")] {
        if let Some(path) = std::env::var_os(variable) {
            std::os::unix::fs::symlink(std::path::absolute(path)?, plugins.join(name))?;
        }
    }
    let has_compose = engine.docker(&["compose", "version"]).success();
    ensure!(has_compose, "this needs Compose v2: install it, or set COMPOSE to its path");
    Ok(())
}

/// The body of the web service's answer.
fn get_version(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(b"GET /version HTTP/1.0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split_once("\r\n\r\n").map_or("", |(_head, body)| body).to_owned())
}

fn milliseconds(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1000.0
}
