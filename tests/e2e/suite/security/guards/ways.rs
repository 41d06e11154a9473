//! Runs one command on each way into a container.

use serde_json::json;
use swarm_e2e::{PATIENCE, request};
use swarm_testkit::{Engine, Output, wait_until};

use super::Site;

/// The ways that create a container. A plugin has no image, so it gets the root and the environment of one.
pub(super) const STARTS: [Way; 4] = [Way::Run, Way::RunWithInit, Way::BuildStep, Way::Plugin];
/// The ways into a container that runs. A readiness command takes that of a health check.
pub(super) const ENTRIES: [Way; 2] = [Way::Exec, Way::HealthCheck];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    Run,
    RunWithInit,
    BuildStep,
    Plugin,
    Exec,
    HealthCheck,
}

pub(super) fn all() -> impl Iterator<Item = Way> {
    STARTS.into_iter().chain(ENTRIES)
}

impl Site {
    /// Everything that the command and the engine print. The image must come from [`Site::image`].
    pub(super) fn enter(&self, way: Way, image: &str, command: &[&str]) -> String {
        let docker = |line: &str| text(&self.daemon.docker_line_with(line, command));
        match way {
            Way::Run => docker(&format!("run --rm --network none {image}")),
            Way::RunWithInit => docker(&format!("run --rm --init --network none {image}")),
            Way::BuildStep => {
                // The progress repeats the command, which must not pass for its output.
                let output = text(&self.build(&format!("FROM {image}\nRUN {}", json!(command))));
                let is_output =
                    |line: &&str| !line.contains("RUN [") && !line.contains("process \"");
                output.lines().filter(is_output).collect::<Vec<_>>().join("\n")
            }
            Way::Plugin => self.as_plugin(image, command),
            Way::Exec => {
                self.docker_line(&format!(
                    "run -d --name entered --network none {image} /bin/sleep 1000"
                ))
                .ok();
                let output = docker("exec entered");
                self.docker_line("rm -f entered").ok();
                output
            }
            Way::HealthCheck => {
                let config = json!({ "Image": image, "Cmd": ["/bin/sleep", "1000"] });
                self.as_health_check(config, command, || ())
            }
        }
    }

    /// The output of the first health check that begins after `prepare`, in the container `entered`.
    pub(super) fn as_health_check(
        &self,
        mut config: serde_json::Value,
        command: &[&str],
        prepare: impl FnOnce(),
    ) -> String {
        let test = [&["CMD"], command].concat();
        config["Healthcheck"] = json!({ "Test": test, "Interval": 100_000_000 });
        let path = "/containers/create?name=entered";
        let (status, answer) = request(&self.daemon, "POST", path, config.to_string().as_bytes());
        assert_eq!(status, 201, "{answer}");
        self.docker_line("start entered").ok();
        prepare();
        let last_check = || {
            let (_, container) = request(&self.daemon, "GET", "/containers/entered/json", b"");
            container["State"]["Health"]["Log"].as_array()?.last().cloned()
        };
        // The first new one may have begun earlier.
        let mut check = last_check();
        for _ in 0..2 {
            let is_new = |next: &_| Some(next) != check.as_ref();
            check = Some(wait_until(PATIENCE, "a health check", || last_check().filter(is_new)));
        }
        self.docker_line("rm -f entered").ok();
        check.and_then(|check| check["Output"].as_str().map(str::to_owned)).unwrap_or_default()
    }

    fn as_plugin(&self, image: &str, command: &[&str]) -> String {
        let (_, shown) = request(&self.daemon, "GET", &format!("/images/{image}/json"), b"");
        let variables = shown["Config"]["Env"].as_array().into_iter().flatten();
        let variables = variables.filter_map(|variable| variable.as_str()?.split_once('='));
        let env: Vec<_> =
            variables.map(|(name, value)| json!({ "name": name, "value": value })).collect();
        let interface = json!({ "types": ["docker.volumedriver/1.0"], "socket": "s.sock" });
        let config = json!({ "entrypoint": command, "env": env, "interface": interface });
        std::fs::write(self.path(&format!("{image}/config.json")), config.to_string())
            .expect("write the config");
        self.docker_line(&format!("plugin create entered {}", self.path(image))).ok();
        // It fails, since it never listens.
        let error = self.docker_line("plugin enable entered").refused();
        let log = self.sh("find data/plugins -maxdepth 2 -name '*-json.log' -exec cat {} +");
        self.docker_line("plugin rm -f entered").ok();
        error + &log
    }
}

fn text(output: &Output) -> String {
    format!("{}\n{}", output.stdout, output.stderr)
}
