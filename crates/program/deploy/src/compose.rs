//! Runs Docker Compose, which resolves the project and builds its images.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use swarm_task_rules::labels::http::TLS;

use crate::docker::Docker;
use crate::flags::Flags;
use crate::private_file::PrivateFile;
use crate::project::{Named, Project};
use crate::yaml;

const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const MISSING: &str = "this command needs docker with Compose 2 or later; install the package docker-compose-plugin from \
                       Docker's repository, docker-compose-v2 on Ubuntu, or docker-compose on Debian 13 and Fedora";

/// A project that Compose has resolved.
pub(crate) struct Compose<'a> {
    flags: &'a Flags,
    program: Program,
    /// What the project's relative paths start from.
    pub(crate) directory: PathBuf,
    resolved: Value,
}

#[derive(Clone, Copy)]
enum Program {
    Plugin,
    Standalone,
}

impl Program {
    fn command(self, docker: &Docker) -> Command {
        match self {
            Self::Plugin => docker.command(&["compose"]),
            Self::Standalone => docker.program("docker-compose"),
        }
    }

    fn works(&self) -> bool {
        let answer = self.command(&Docker::default()).args(["version", "--short"]).output();
        answer.is_ok_and(|it| it.status.success() && !it.stdout.starts_with(b"1."))
    }
}

impl<'a> Compose<'a> {
    pub(crate) fn load(flags: &'a Flags) -> anyhow::Result<Self> {
        let program = [Program::Plugin, Program::Standalone]
            .into_iter()
            .find(Program::works)
            .context(MISSING)?;
        let mut compose =
            Self { flags, program, directory: project_directory(flags)?, resolved: Value::Null };
        compose.resolved = resolve(compose.for_project().stdin(Stdio::inherit()))?;
        compose.add_certificates();
        Ok(compose)
    }

    /// Compose leaves out the secrets that no service mounts, but a label may name one as its site's certificate.
    fn add_certificates(&mut self) {
        let services =
            self.resolved["services"].as_object().into_iter().flat_map(|all| all.values());
        let missing: Vec<String> = services
            .flat_map(|service| [&service["labels"][TLS], &service["deploy"]["labels"][TLS]])
            .filter_map(|label| label.as_str()?.trim().strip_prefix("secret:"))
            .filter(|key| self.resolved["secrets"][key].is_null())
            .map(str::to_owned)
            .collect();
        if missing.is_empty() {
            return;
        }
        // If Compose is too old for this flag, the name stands for a secret of the swarm.
        let Ok(all) = resolve(self.for_project().arg("--all-resources")) else { return };
        for key in missing {
            if let Some(secret) = all["secrets"].get(&key) {
                self.resolved["secrets"][key] = secret.clone();
            }
        }
    }

    fn for_project(&self) -> Command {
        let mut command = self.command(&Docker::default());
        for file in &self.flags.files {
            command.arg("--file").arg(file);
        }
        command.args(self.flags.profiles.iter().map(|name| format!("--profile={name}")));
        command
    }

    pub(crate) fn project(&self) -> anyhow::Result<Project> {
        parse(&self.resolved)
            .context("Compose has resolved the file into something that this version can't read")
    }

    /// The value of a variable, from the environment or the project's `.env`. It is empty if the variable is unset.
    pub(crate) fn variable(&self, name: &str) -> anyhow::Result<String> {
        // `config --environment` prints the values unquoted, so one with several lines would be ambiguous.
        let question = json!({"name": "question", "services": {"it": {"image": "it", "user": format!("${{{name}-}}")}}});
        let (mut command, _file) = self.with_file(&Docker::default(), &question.to_string())?;
        Ok(resolve(&mut command)?["services"]["it"]["user"].as_str().unwrap_or_default().to_owned())
    }

    /// Builds services under these image names.
    pub(crate) fn build(
        &self,
        builder: &Docker,
        images: &Named<String>,
        pulls: bool,
    ) -> anyhow::Result<()> {
        let mut project = self.resolved.clone();
        for service in
            project["services"].as_object_mut().into_iter().flat_map(|all| all.values_mut())
        {
            // The profiles have had their effect, and the dependencies may name services that they left out.
            service
                .as_object_mut()
                .into_iter()
                .for_each(|it| it.retain(|key, value| key != "profiles" && !value.is_null()));
            service["depends_on"] = json!({});
        }
        for (key, image) in images {
            let service = &mut project["services"][key];
            // Another Dockerfile may start from the name that the file gives.
            let mut tags: Vec<String> = parse(&service["build"]["tags"]).unwrap_or_default();
            tags.extend(service["image"].as_str().map(str::to_owned));
            service["build"]["tags"] = tags.into();
            service["image"] = json!(image);
        }
        let (mut command, _file) = self.with_file(builder, &yaml::document(&project))?;
        // An attestation has the time of the build, which would give an unchanged image a new ID.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        let status =
            command.arg("build").args(pulls.then_some("--pull")).args(images.keys()).status()?;
        ensure!(status.success(), "the build has failed");
        Ok(())
    }

    fn command(&self, docker: &Docker) -> Command {
        let mut command = self.program.command(docker);
        command.args(self.flags.project_name.iter().map(|name| format!("--project-name={name}")));
        for file in &self.flags.env_files {
            command.arg("--env-file").arg(file);
        }
        command
    }

    /// A command for another file with the project's variables. The file must outlive the command.
    fn with_file(&self, docker: &Docker, text: &str) -> anyhow::Result<(Command, PrivateFile)> {
        let file = PrivateFile::new(text.as_bytes())?;
        let mut command = self.command(docker);
        command.arg("--project-directory").arg(&self.directory).arg("--file").arg(file.path());
        Ok((command, file))
    }
}

fn parse<T: DeserializeOwned>(value: &Value) -> serde_json::Result<T> {
    T::deserialize(value)
}

fn resolve(compose: &mut Command) -> anyhow::Result<Value> {
    let output = compose.args(["config", "--format", "json"]).stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "nothing was changed: Compose can't read the project");
    // Compose doubles each dollar sign, so that its output can be interpolated again.
    Ok(serde_json::from_str(&String::from_utf8_lossy(&output.stdout).replace("$$", "$"))?)
}

/// Compose doesn't print this directory. It is that of the first file.
fn project_directory(flags: &Flags) -> anyhow::Result<PathBuf> {
    let current = std::env::current_dir().context("can't find the current directory")?;
    let listed =
        std::env::var_os("COMPOSE_FILE").and_then(|all| std::env::split_paths(&all).next());
    let named = flags.files.first().cloned().or(listed).filter(|file| file.file_name().is_some());
    let has_file =
        |directory: &&Path| DEFAULT_FILES.iter().any(|name| directory.join(name).exists());
    let directory = match named {
        Some(file) => current.join(file).parent().and_then(|it| it.canonicalize().ok()),
        None => current.ancestors().find(has_file).map(Path::to_owned),
    };
    Ok(directory.unwrap_or(current))
}
