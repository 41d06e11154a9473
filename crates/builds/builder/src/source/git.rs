//! Checkouts of Git repositories, cached by commit. Like dockerd, this runs the machine's `git`.
//!
//! Git gets none of the machine's configuration or credentials: only the client's SSH agent `default`, and its secret
//! `GIT_AUTH_TOKEN`.

mod login;

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{fs, io};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::blocking;
use swarm_docker_values::digest::is_lower_hex;
use swarm_dockerfile::Patterns;
use swarm_dockerfile::graph::Git;
use swarm_files::tree_removal::remove_tree;
use swarm_registry::web::without_password;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

use self::login::Login;
use crate::cache::record::{Kind, Record};
use crate::files::Files;
use crate::job::Job;
use crate::run::Agent;
use crate::tree::walk::{Visit, walk};
use crate::tree::{resolve, status};
use crate::{copy, step};

/// The machine's keys stay out. As in BuildKit, the server's key is not known beforehand.
const SSH: &str = "ssh -F /dev/null -o IdentityFile=none -o BatchMode=yes -o StrictHostKeyChecking=no \
                   -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR";
const FIXED: [(&str, &str); 8] = [
    ("HOME", "/dev/null"),
    ("LC_ALL", "C"),
    ("GIT_CONFIG_NOSYSTEM", "1"),
    ("GIT_TERMINAL_PROMPT", "0"),
    // Neither a URL nor a submodule may name a directory or a program of this machine.
    ("GIT_ALLOW_PROTOCOL", "http:https:git:ssh"),
    ("GIT_SSH_COMMAND", SSH),
    // Like a registry, a web server that sends nothing for a minute counts as dead.
    ("GIT_HTTP_LOW_SPEED_LIMIT", "1"),
    ("GIT_HTTP_LOW_SPEED_TIME", "60"),
];
const INHERITED: [&str; 5] = ["path", "http_proxy", "https_proxy", "no_proxy", "ssl_cert_file"];
/// Git passes on whatever a server says, and is stopped beyond this.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

/// Runs `git` for one repository.
struct Repository<'a> {
    remote: &'a str,
    options: Vec<String>,
    directory: PathBuf,
    variables: Vec<(&'static str, String)>,
}

/// Kills Git and its helpers if the build ends before they do.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = killpg(group, Signal::SIGKILL);
        }
    }
}

impl Job {
    pub(crate) async fn check_out(&self, git: &Git) -> Result<Files> {
        let draft = self.cache.draft()?;
        let work = self.engine.scratch().create()?;
        let directory = work.path().join("repository");
        copy::create_root(&directory)?;
        let Login { url, options, mut variables } = Login::of(&git.remote);
        variables.extend(self.token(&url).await?);
        let mut repository = Repository { remote: &url, options, directory, variables };
        let needs_agent = !url.starts_with("http") && self.client.has_agent("default").await?;
        let agent = needs_agent
            .then(|| Agent::listen(self.client.clone(), "default", work.path(), "agent"));
        let agent = agent.transpose()?;
        repository
            .variables
            .extend(agent.as_ref().map(|it| ("SSH_AUTH_SOCK", it.short_path().to_owned())));

        let reference = if git.reference.is_empty() { "HEAD" } else { &git.reference };
        let (commit, object) = repository.find(reference).await?;
        if let Some(expected) =
            git.checksum.as_deref().filter(|it| !commit.starts_with(it) && !object.starts_with(it))
        {
            return Err(Error::invalid(format!(
                "expected checksum to match {expected}, got {commit}"
            )));
        }
        let key = step::key(&("verified git", git, &commit))?;
        if let Some(known) = self.cache.find(&key) {
            return Ok(known.into());
        }
        repository.fetch(reference, &commit, !git.skips_submodules).await?;
        // So far, only the server has said what these IDs stand for.
        repository.verify("HEAD", &commit).await?;
        if git.checksum.as_deref().is_some_and(|expected| !commit.starts_with(expected)) {
            repository.verify(&object, &commit).await?;
        }
        let checkout = repository.directory;
        let git_owned = git.clone();
        let target = draft.files();
        blocking(move || keep(&checkout, &git_owned, &target).map(|()| drop(work))).await?;
        let description = format!("git snapshot for {}#{reference}", without_password(&git.remote));
        Ok(self.cache.insert(draft, Record::new(Kind::Checkout, key, &description)).await?.into())
    }

    /// The variables that make Git send the client's token, to this server only.
    async fn token(&self, remote: &str) -> Result<Vec<(&'static str, String)>> {
        let Some((scheme @ ("http" | "https"), rest)) = remote.split_once("://") else {
            return Ok(Vec::new());
        };
        let host =
            rest.split('/').next().unwrap_or_default().rsplit('@').next().unwrap_or_default();
        for id in [format!("GIT_AUTH_TOKEN.{host}"), "GIT_AUTH_TOKEN".to_owned()] {
            if let Some(token) = self.client.secret(&id).await? {
                let pair =
                    BASE64_STANDARD.encode([b"x-access-token:", token.trim_ascii()].concat());
                return Ok(vec![
                    ("GIT_CONFIG_COUNT", "1".to_owned()),
                    ("GIT_CONFIG_KEY_0", format!("http.{scheme}://{host}/.extraheader")),
                    ("GIT_CONFIG_VALUE_0", format!("Authorization: basic {pair}")),
                ]);
            }
        }
        Ok(Vec::new())
    }
}

impl Repository<'_> {
    /// The commit of a reference, and the object that it names, which differs for an annotated tag.
    async fn find(&self, reference: &str) -> Result<(String, String)> {
        if is_object_id(reference) {
            return Ok((reference.to_owned(), reference.to_owned()));
        }
        let listed = self
            .git(&["ls-remote", "--", self.remote, reference, &format!("{reference}^{{}}")])
            .await?;
        find_reference(&listed, reference)
            .ok_or_else(|| Error::invalid(format!("repository does not contain ref {reference}")))
    }

    async fn fetch(&self, reference: &str, commit: &str, with_submodules: bool) -> Result<()> {
        self.git(&["init", "--quiet", "--template="]).await?;
        self.git(&["remote", "add", "--", "origin", self.remote]).await?;
        // Some servers refuse shallow fetches, or commits that no branch points at.
        let shallow = self.git(&["fetch", "--quiet", "--depth=1", "--", "origin", reference]).await;
        if shallow.is_err() {
            self.git(&["fetch", "--quiet", "--tags", "origin"]).await?;
        }
        self.git(&["checkout", "--quiet", "--detach", commit]).await?;
        if with_submodules && self.directory.join(".gitmodules").exists() {
            self.git(&["submodule", "--quiet", "update", "--init", "--recursive"]).await?;
        }
        self.git(&["remote", "set-url", "--", "origin", &without_password(self.remote)]).await?;
        let _ = fs::remove_file(self.directory.join(".git/FETCH_HEAD"));
        Ok(())
    }

    /// Checks that a name leads to the commit in what was fetched.
    async fn verify(&self, name: &str, commit: &str) -> Result<()> {
        let found = self.git(&["rev-parse", "--verify", &format!("{name}^{{commit}}")]).await;
        if found.is_ok_and(|found| found.trim() == commit) {
            Ok(())
        } else {
            Err(self.failure(&format!("{name} does not lead to commit {commit}")))
        }
    }

    fn failure(&self, why: &str) -> Error {
        let shown = without_password(self.remote);
        let why = why.trim().replace(self.remote, &shown);
        Error::invalid(format!("failed to fetch remote {shown}: {why}"))
    }

    async fn git(&self, arguments: &[&str]) -> Result<String> {
        let is_inherited =
            |name: &std::ffi::OsStr| INHERITED.iter().any(|it| name.eq_ignore_ascii_case(it));
        let mut command = Command::new("git");
        command.args(&self.options).args(arguments).current_dir(&self.directory).process_group(0);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_clear().envs(std::env::vars_os().filter(|(name, _)| is_inherited(name)));
        command.envs(FIXED).envs(self.variables.iter().cloned());
        // The directories above this one may belong to a repository.
        command.env("GIT_CEILING_DIRECTORIES", self.directory.parent().unwrap_or(&self.directory));
        let mut child =
            command.spawn().map_err(io_error("a Git source needs the program git on the node"))?;
        let mut group = Group(child.id().and_then(|id| id.try_into().ok()).map(Pid::from_raw));
        let ended =
            tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()), child.wait());
        let (output, errors, status) = ended.map_err(|error| self.failure(&error.to_string()))?;
        group.0 = None;
        if status.success() { Ok(output) } else { Err(self.failure(&errors)) }
    }
}

/// Finds the commit of a reference, and the object that it names, in the output of `git ls-remote`.
fn find_reference(listing: &str, reference: &str) -> Option<(String, String)> {
    // If a tag and a branch have the same name, the tag wins.
    for prefix in ["", "refs/", "refs/tags/", "refs/heads/"] {
        let name = format!("{prefix}{reference}");
        if let Some(object) = listed_id(listing, &name) {
            // An annotated tag has a second line, `NAME^{}`, with the commit that it points at.
            let commit = listed_id(listing, &format!("{name}^{{}}")).unwrap_or(object);
            return Some((commit.to_owned(), object.to_owned()));
        }
    }
    None
}

/// The first well-formed ID that the output of `git ls-remote` has for exactly this name.
fn listed_id<'a>(listing: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = listing.lines().filter_map(|line| line.split_once('\t'));
    lines.find(|(id, listed)| *listed == name && is_object_id(id)).map(|(id, _)| id)
}

fn is_object_id(text: &str) -> bool {
    [40, 64].contains(&text.len()) && is_lower_hex(text)
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream
        && stream.take(OUTPUT_BYTES_MAX + 1).read_to_end(&mut bytes).await? as u64
            > OUTPUT_BYTES_MAX
    {
        return Err(io::Error::other("git has printed more than 1 MiB"));
    }
    Ok(String::from_utf8_lossy_owned(bytes))
}

/// Moves the wanted part of a checkout to `target`.
fn keep(checkout: &Path, git: &Git, target: &Path) -> Result<()> {
    let failed = |error| {
        io_error(format!("reading the folder {:?} of the repository", git.directory))(error)
    };
    let mut hidden = Vec::new();
    let found = walk(checkout, &Patterns::default(), |visit| {
        if let Visit::Entry(path, status) = visit
            && path.ends_with(".git")
            && !git.keeps_git_directory
        {
            hidden.push((checkout.join(path), status.is_dir()));
        }
        Ok(())
    });
    found.map_err(|(_, error)| failed(error))?;
    for (path, is_directory) in hidden.into_iter().rev() {
        if is_directory { remove_tree(path) } else { fs::remove_file(path) }.map_err(failed)?;
    }
    let directory = checkout.join(resolve(checkout, Path::new(&git.directory)).map_err(failed)?);
    if !status(&directory).map_err(failed)?.is_some_and(|status| status.is_dir()) {
        return Err(Error::invalid(format!("the repository has no folder {:?}", git.directory)));
    }
    fs::rename(directory, target).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(digit: &str) -> String {
        digit.repeat(40)
    }

    #[test]
    fn a_reference_gives_its_commit_and_the_object_that_it_names() {
        let listing = [
            (id("1"), "HEAD"),
            (id("2"), "refs/heads/main"),
            (id("3"), "refs/heads/v1"),
            (id("4"), "refs/tags/v1"),
            (id("5"), "refs/tags/v1^{}"),
            (id("6"), "refs/pull/7/head"),
            (id("7"), "refs/heads/team/topic"),
            (id("A"), "refs/heads/upper"),
            ("abc123".to_owned(), "refs/heads/short"),
        ];
        let listing = listing.map(|(id, name)| format!("{id}\t{name}\n")).concat();
        for (reference, expect) in [
            ("HEAD", Some(("1", "1"))),
            ("main", Some(("2", "2"))),
            ("refs/heads/main", Some(("2", "2"))),
            ("v1", Some(("5", "4"))),
            ("heads/v1", Some(("3", "3"))),
            ("pull/7/head", Some(("6", "6"))),
            ("topic", None),
            ("upper", None),
            ("short", None),
        ] {
            let expect = expect.map(|(commit, object)| (id(commit), id(object)));
            assert_eq!(find_reference(&listing, reference), expect, "{reference}");
        }
    }

    #[test]
    fn an_object_id_is_a_whole_sha1_or_sha256() {
        for (length, expect) in [(0, false), (39, false), (40, true), (41, false), (64, true)] {
            assert_eq!(is_object_id(&"a".repeat(length)), expect, "{length}");
        }
    }
}
