//! Runs Docker Compose, which resolves the project and builds its images.

mod build_file;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use swarm_task_rules::labels::http::named_secret;

use crate::docker::Docker;
use crate::flags::ProjectFlags;
use crate::private_file::PrivateFile;
use crate::project::{Named, Project};
use crate::yaml;

const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
const MISSING: &str = "this command needs docker with Compose 2 or later; install the package docker-compose-plugin from \
                       Docker's repository, docker-compose-v2 on Ubuntu, or docker-compose on Debian 13 and Fedora; \
                       on macOS, install Docker Desktop, or Homebrew's docker and docker-compose";

/// A project that Compose has resolved.
pub(crate) struct Compose<'a> {
    flags: &'a ProjectFlags,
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

    /// Whether the program is installed, in version 2 or later.
    fn works(&self) -> bool {
        let answer = self.command(&Docker::none()).args(["version", "--short"]).output();
        answer.is_ok_and(|answer| answer.status.success() && !answer.stdout.starts_with(b"1."))
    }
}

impl<'a> Compose<'a> {
    pub(crate) fn load(flags: &'a ProjectFlags) -> anyhow::Result<Self> {
        let directory = project_directory(flags)?;
        for program in [Program::Plugin, Program::Standalone] {
            let mut compose =
                Self { flags, program, directory: directory.clone(), resolved: Value::Null };
            let output = config(compose.for_project().stdin(Stdio::inherit()));
            // Each start of Compose takes a noticeable time, so only a failure leads to the question whether it is there.
            if output.as_ref().is_ok_and(has_project) || program.works() {
                compose.resolved = resolved(&output?)?;
                compose.add_unmounted();
                return Ok(compose);
            }
        }
        bail!(MISSING)
    }

    /// Compose leaves out the secrets and volumes that no service mounts. But a label may name a secret with its site's
    /// certificate or passwords, and Compose does not count a mount with `type: cluster`.
    fn add_unmounted(&mut self) {
        let services =
            || self.resolved["services"].as_object().into_iter().flat_map(|all| all.values());
        let site_secrets = services()
            .flat_map(|service| [&service["labels"], &service["deploy"]["labels"]])
            .flat_map(|labels| labels.as_object().into_iter().flatten())
            .filter_map(|(label, value)| named_secret(label, value.as_str()?));
        let cluster_volumes = services()
            .flat_map(|service| service["volumes"].as_array().into_iter().flatten())
            .filter(|mount| mount["type"] == "cluster")
            .filter_map(|mount| mount["source"].as_str());
        let missing: Vec<(&str, String)> = site_secrets
            .map(|key| ("secrets", key.to_owned()))
            .chain(cluster_volumes.map(|key| ("volumes", key.to_owned())))
            .filter(|(section, key)| self.resolved[section][key].is_null())
            .collect();
        if missing.is_empty() {
            return;
        }
        // If Compose is too old for this flag, the name in a label stands for a secret of the swarm.
        let Ok(all) = resolve(self.for_project().arg("--all-resources")) else { return };
        for (section, key) in missing {
            if let Some(definition) = all[section].get(&key) {
                self.resolved[section][key] = definition.clone();
            }
        }
    }

    fn for_project(&self) -> Command {
        let mut command = self.command(&Docker::none());
        for file in &self.flags.files {
            command.arg("--file").arg(file);
        }
        command.args(self.flags.profiles.iter().map(|name| format!("--profile={name}")));
        command
    }

    pub(crate) fn project(&self) -> anyhow::Result<Project> {
        Project::read(&self.resolved).context("nothing was changed")
    }

    /// The project's name, which is known even if the project can't be deployed.
    pub(crate) fn name(&self) -> Option<String> {
        self.resolved["name"].as_str().map(str::to_owned)
    }

    /// All services in the files with their profiles, whether those are enabled or not.
    pub(crate) fn all_services(&self) -> anyhow::Result<Named<Vec<String>>> {
        let all = resolve(self.for_project().arg("--profile=*"))?;
        let services = all["services"].as_object().into_iter().flatten();
        let profiles = services.map(|(key, service)| {
            let profiles = serde_json::from_value(service["profiles"].clone());
            (key.clone(), profiles.unwrap_or_default())
        });
        Ok(profiles.collect())
    }

    /// The profiles that these services need. As with Compose, naming a service enables its profile.
    pub(crate) fn missing_profiles(&self, keys: &[String]) -> anyhow::Result<Vec<String>> {
        let missing =
            Vec::from_iter(keys.iter().filter(|key| self.resolved["services"][key].is_null()));
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        let all = self.all_services()?;
        Ok(missing.into_iter().filter_map(|key| all.get(key)).flatten().cloned().collect())
    }

    /// The value of a variable, from the environment or the project's `.env`. It is empty if the variable is unset.
    pub(crate) fn variable(&self, name: &str) -> anyhow::Result<String> {
        if let Ok(value) = std::env::var(name) {
            return Ok(value);
        }
        // `config --environment` prints the values unquoted, so one with several lines would be ambiguous.
        let question = json!({"name": "question", "services": {"it": {"image": "it", "user": format!("${{{name}-}}")}}});
        let (mut command, _file) = self.with_file(&Docker::none(), &question.to_string())?;
        Ok(resolve(&mut command)?["services"]["it"]["user"].as_str().unwrap_or_default().to_owned())
    }

    /// Builds services under these image names.
    pub(crate) fn build(
        &self,
        builder: &Docker,
        images: &Named<String>,
        pulls: bool,
    ) -> anyhow::Result<()> {
        let project = build_file::of(&self.resolved, images);
        let (mut command, _file) = self.with_file(builder, &yaml::document(&project))?;
        let _certificates = builder.export_tls(&mut command)?;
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

fn config(compose: &mut Command) -> io::Result<Output> {
    compose.args(["config", "--format", "json"]).output()
}

/// Compose 1 answers an unknown flag with its usage and the status 0.
fn has_project(output: &Output) -> bool {
    output.status.success() && !output.stdout.is_empty()
}

fn resolve(compose: &mut Command) -> anyhow::Result<Value> {
    resolved(&config(compose)?)
}

/// Shows Compose's messages, and returns its project.
fn resolved(output: &Output) -> anyhow::Result<Value> {
    let _ = io::stderr().write_all(&output.stderr);
    ensure!(output.status.success(), "nothing was changed: Compose can't read the project");
    // Compose doubles each dollar sign, so that its output can be interpolated again.
    Ok(serde_json::from_str(&String::from_utf8_lossy(&output.stdout).replace("$$", "$"))?)
}

/// Compose doesn't print this directory. It is that of the first file.
fn project_directory(flags: &ProjectFlags) -> anyhow::Result<PathBuf> {
    let current = std::env::current_dir().context("can't find the current directory")?;
    let listed =
        std::env::var_os("COMPOSE_FILE").and_then(|all| std::env::split_paths(&all).next());
    let named = flags.files.first().cloned().or(listed).filter(|file| file.file_name().is_some());
    let has_file =
        |directory: &&Path| DEFAULT_FILES.iter().any(|name| directory.join(name).exists());
    let directory = match named {
        Some(file) => {
            current.join(file).parent().and_then(|directory| directory.canonicalize().ok())
        }
        None => current.ancestors().find(has_file).map(Path::to_owned),
    };
    Ok(directory.unwrap_or(current))
}
