//! `swarm restore --repository`: reads the swarm's state and its builds from a repository. There is no swarm yet, so
//! restic runs in a container of the daemon.

use std::collections::BTreeSet;

use anyhow::{Context as _, anyhow, bail};
use serde_json::{Value, json};
use swarm_base::log::shown;
use swarm_base::terminal;
use swarm_client::{Client, Endpoint, Error};
use swarm_http::percent::encoded;
use swarm_project::note;
use swarm_proto::repository::{Backup, Credentials, Run, SetRequest, Settings};
use swarm_repository::report::Report;
use swarm_repository::requests::DEFAULT_IMAGE;
use swarm_repository::{access, explained, jobs, password};
use swarm_task_rules::labels::backup::STATE_SLOT;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::runs::Repository;
use super::{AccessFlags, summary};
use crate::status::ERROR_CHARS_MAX;
use crate::volume::words::now_ms;

const STATE_FILE: &str = "swarm.backup";
const BUILDS_FILE: &str = "builds.tar";
/// The script's status if the backup has no such file.
const NO_FILE: i64 = 23;
const PIPE_BYTES: usize = 256 << 10;
/// Far more than restic's errors or an engine's progress need.
const MESSAGES_BYTES_MAX: u64 = 4 << 20;

/// A repository that no swarm has opened.
pub(crate) struct Source<'a> {
    endpoint: &'a Endpoint,
    url: &'a str,
    image: Option<&'a str>,
    credentials: Credentials,
}

impl<'a> Source<'a> {
    pub(crate) fn new(
        endpoint: &'a Endpoint,
        url: &'a str,
        flags: &'a AccessFlags,
    ) -> anyhow::Result<Self> {
        let credentials = flags.credentials(url)?;
        Ok(Self { endpoint, url, image: flags.image.as_deref(), credentials })
    }

    /// The password, which also encrypts the backups of the swarm's state.
    pub(crate) fn password(&self) -> &str {
        password::trimmed(&self.credentials.password)
    }

    /// Returns a backup's ID and the swarm's state in it. That is the newest backup, unless `wanted` names another.
    pub(crate) async fn read_state(
        &self,
        wanted: Option<&str>,
    ) -> anyhow::Result<(String, Vec<u8>)> {
        self.pull().await?;
        let mut list = Vec::new();
        self.run(&["print-list"], &mut list).await?;
        let report = Report::read(&list).context("restic has sent no list of backups")?;
        let backup = choose(report.backups, wanted, now_ms())?;
        note(&format!("Restoring the swarm from {}.", summary::backup(&backup, now_ms())));
        let mut state = Vec::new();
        if !self.run(&["print-file", &backup.id, STATE_FILE], &mut state).await? {
            bail!("backup {} lacks the swarm's state", backup.id);
        }
        Ok((backup.id, state))
    }

    /// Loads the builds in a backup into the daemon.
    pub(crate) async fn load_builds(&self, id: &str) -> anyhow::Result<()> {
        let (mut writer, reader) = tokio::io::duplex(PIPE_BYTES);
        let dump = async move { self.run(&["print-file", id, BUILDS_FILE], &mut writer).await };
        let load = async {
            let client = Client::connect(self.endpoint).await?;
            read_progress(client.upload("/images/load?quiet=1", reader).await?).await
        };
        match tokio::join!(dump, load) {
            (Ok(false), _) => Ok(()),
            (Ok(true), Ok(())) => {
                note("Loaded the builds of its services.");
                Ok(())
            }
            (Err(dump), Err(load)) => Err(dump.context(load)),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Gives the restored swarm this address and these credentials, which may be newer than those in its state.
    pub(crate) async fn hand_over(self) -> anyhow::Result<()> {
        let mut repository = Repository::new(self.endpoint).patient();
        let old = repository.overview().await?.settings.unwrap_or_default();
        let image = self.image.map_or(old.image, str::to_owned);
        let settings = Some(Settings { url: self.url.to_owned(), image, ..old });
        let request = SetRequest { settings, credentials: Some(self.credentials) };
        let run: Run = repository.post("", &request).await?;
        repository.finish(&run).await?;
        terminal::line(&format!(
            "\nThe volumes are not restored yet: once the nodes have joined, run \"swarm volume recover\".\n\n{}",
            summary::HELD
        ));
        Ok(())
    }

    fn image(&self) -> &str {
        self.image.unwrap_or(DEFAULT_IMAGE)
    }

    async fn pull(&self) -> anyhow::Result<()> {
        let image = self.image();
        let mut client = Client::connect(self.endpoint).await?;
        match client.get::<Value>(&format!("/images/{}/json", encoded(image))).await {
            Err(Error::Refused { status, .. }) if status == 404 => {}
            answer => return Ok(answer.map(drop)?),
        }
        note(&format!("Pulling {image}."));
        // Without a tag, the daemon would pull all of them.
        let has_tag = image.rsplit('/').next().is_some_and(|it| it.contains(':'));
        let tag = if has_tag { "" } else { "&tag=latest" };
        let path = format!("/images/create?fromImage={}{tag}", encoded(image));
        let pulled = async { read_progress(client.upload(&path, tokio::io::empty()).await?).await };
        pulled.await.with_context(|| format!("can't pull {image}; --image names another image"))
    }

    /// Runs the script, and returns whether it has found its file.
    async fn run(
        &self,
        arguments: &[&str],
        output: &mut (impl AsyncWrite + Unpin),
    ) -> anyhow::Result<bool> {
        let mut client = Client::connect(self.endpoint).await?;
        let created: Value = client.post("/containers/create", Some(&self.container())).await?;
        let path = format!("/containers/{}", created["Id"].as_str().unwrap_or_default());
        let outcome = self.execute(&path, arguments, output).await;
        let mut client = Client::connect(self.endpoint).await?;
        client.delete(&format!("{path}?force=1&v=1")).await?;
        match outcome? {
            (0, _) => Ok(true),
            (NO_FILE, _) => Ok(false),
            (status, errors) => {
                let lines = Vec::from_iter(errors.lines().filter(|it| !it.is_empty()));
                for line in &lines[lines.len().saturating_sub(5)..] {
                    note(&format!("  {}", shown(line, ERROR_CHARS_MAX)));
                }
                Err(anyhow!(explained(&status.to_string())))
            }
        }
    }

    /// The credentials come on standard input, so neither the container's configuration nor a disk has them.
    fn container(&self) -> Value {
        let mounts = access::is_directory(self.url).then(|| {
            json!([{"Type": "bind", "Source": self.url, "Target": access::MOUNT_POINT, "ReadOnly": true}])
        });
        json!({
            "Image": self.image(),
            "Entrypoint": ["sh", "-s"],
            "User": "0",
            "Env": [format!("{}={}", jobs::URL_VARIABLE, access::inner_url(self.url))],
            "OpenStdin": true,
            "StdinOnce": true,
            "HostConfig": {"Mounts": mounts, "Tmpfs": {access::SECRETS: ""}, "LogConfig": {"Type": "none"}},
        })
    }

    /// Returns the exit status and the standard error.
    async fn execute(
        &self,
        container: &str,
        arguments: &[&str],
        output: &mut (impl AsyncWrite + Unpin),
    ) -> anyhow::Result<(i64, String)> {
        let mut input = "umask 077\n".to_owned();
        for (name, text) in access::files(self.url, &self.credentials)? {
            input += &format!("printf %s {} >{}/{name}\n", access::quoted(&text), access::SECRETS);
        }
        let script = access::quoted(jobs::SCRIPT);
        input += &format!("exec sh -c {script} restic.sh {} </dev/null\n", arguments.join(" "));

        let mut attached = Client::connect(self.endpoint).await?;
        let attach = format!("{container}/attach?stream=1&stdin=1&stdout=1&stderr=1");
        let mut stream = attached.hijack(&attach, &Value::Null).await?;
        let mut client = Client::connect(self.endpoint).await?;
        client.post::<Value>(&format!("{container}/start"), None).await?;
        stream.write_all(input.as_bytes()).await?;
        stream.flush().await?;
        let errors = split_streams(&mut stream, output).await?;
        let mut client = Client::connect(self.endpoint).await?;
        let ended: Value = client.post(&format!("{container}/wait"), None).await?;
        Ok((ended["StatusCode"].as_i64().unwrap_or(-1), errors))
    }
}

/// Copies a container's standard output, and returns its standard error.
async fn split_streams(
    stream: &mut (impl AsyncRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
) -> std::io::Result<String> {
    let mut errors = Vec::new();
    loop {
        // A frame begins with its channel and three zeros.
        let channel = match stream.read_u32_le().await {
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => break,
            channel => channel?,
        };
        let length = stream.read_u32().await?;
        let mut frame = (&mut *stream).take(length.into());
        if channel == 1 {
            tokio::io::copy(&mut frame, output).await?;
        } else {
            errors.drain(..errors.len().saturating_sub(PIPE_BYTES));
            frame.read_to_end(&mut errors).await?;
        }
    }
    Ok(String::from_utf8_lossy_owned(errors))
}

/// Waits for the end of a pull or a load, whose error comes as one of its messages.
async fn read_progress(stream: impl AsyncRead + Unpin) -> anyhow::Result<()> {
    use tokio::io::AsyncBufReadExt as _;
    let mut stream = tokio::io::BufReader::new(stream);
    let mut line = Vec::new();
    while (&mut stream).take(MESSAGES_BYTES_MAX).read_until(b'\n', &mut line).await? > 0 {
        let message: Value = serde_json::from_slice(&line).unwrap_or_default();
        if let Some(error) = message["errorDetail"]["message"].as_str() {
            bail!(shown(error, ERROR_CHARS_MAX));
        }
        line.clear();
    }
    Ok(())
}

/// Never guesses between swarms.
fn choose(mut backups: Vec<Backup>, wanted: Option<&str>, now_ms: i64) -> anyhow::Result<Backup> {
    let swarm_of = |it: &Backup| it.manifest.clone().unwrap_or_default().swarm_id;
    backups.retain(|it| it.manifest.as_ref().is_some_and(|it| it.slot == STATE_SLOT));
    backups.sort_by_key(|it| std::cmp::Reverse(it.manifest.as_ref().map(|it| it.taken_ms)));
    if let Some(found) = wanted.and_then(|id| backups.iter().find(|it| id.starts_with(&it.id))) {
        return Ok(found.clone());
    }
    let mut swarms = BTreeSet::new();
    backups.retain(|it| swarms.insert(swarm_of(it)));
    let problem = match (&backups[..], wanted) {
        ([], _) => bail!("the repository has no backup of a swarm's state"),
        ([only], None) => return Ok(only.clone()),
        (_, None) => "the repository has backups of several swarms".to_owned(),
        (_, Some(id)) => format!("the repository has no backup {id} of a swarm's state"),
    };
    let lines = backups.iter().map(|it| {
        let line = format!("swarm {}, {}", swarm_of(it), summary::backup(it, now_ms));
        format!("\n  {}", shown(&line, ERROR_CHARS_MAX))
    });
    bail!("{problem}; name one with --backup. The newest are:{}", String::from_iter(lines))
}

#[cfg(test)]
mod tests {
    use swarm_proto::copies::Manifest;

    use super::*;

    #[test]
    fn the_newest_state_is_chosen_only_among_those_of_one_swarm() {
        let all = [
            ("a1", "a", "swarm", 1),
            ("a2", "a", "swarm", 2),
            ("a3", "a", "db.1", 3),
            ("b1", "b", "swarm", 4),
        ];
        let all = all.map(|(id, swarm_id, slot, taken_ms)| Backup {
            id: id.into(),
            manifest: Some(Manifest {
                swarm_id: swarm_id.into(),
                slot: slot.into(),
                taken_ms,
                ..Manifest::default()
            }),
            ..Backup::default()
        });
        for (count, wanted, expect) in [
            (3, None, Some("a2")),
            (4, None, None),
            (4, Some("a1"), Some("a1")),
            (3, Some("a3"), None),
            (0, None, None),
        ] {
            let chosen = choose(all[..count].to_vec(), wanted, 0).ok().map(|it| it.id);
            assert_eq!(chosen.as_deref(), expect, "{count} {wanted:?}");
        }
    }
}
