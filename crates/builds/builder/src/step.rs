//! A step that changes files: finds its snapshot in the cache, or makes it.
//!
//! The key of a step is the digest of what it builds on, what it does, and the content of what it reads. If all that it
//! reads comes from images and snapshots, their keys give an *alias*, which finds the snapshot without reading a file.

use std::sync::Arc;

use serde::Serialize;
use swarm_base::error::{Error, Result};
use swarm_blocking::blocking;
use swarm_docker_values::timestamp;
use swarm_dockerfile::graph::{self, Copy, CopySource, NodeId, Operation, Run, Source};
use swarm_image::Digest;

use crate::cache::Held;
use crate::cache::record::{Kind, Record};
use crate::failure::prefixed;
use crate::files::{Files, Stack};
use crate::job::Job;
use crate::{DirectoryView, Failure, Outcome, Reporter, copy};

/// Increase this when the same step gives other files, so that older snapshots are not used.
const KEY_VERSION: u32 = 1;
/// The same for the copies that have a mode or unpack archives.
const COPY_VERSION: u32 = 2;

/// What a step does.
#[derive(Clone, Serialize)]
pub(crate) enum Work {
    Run(Box<Run>),
    Copy(Box<Copy>),
    /// The serialized name is part of the keys of cached steps.
    #[serde(rename = "Folder")]
    Directory(graph::Directory),
}

impl Work {
    /// What a node does, unless it is a source of files.
    pub(crate) fn of(operation: &Operation) -> Option<Self> {
        match operation {
            Operation::Run(_, run) => Some(Self::Run(run.clone())),
            Operation::Copy(_, copy) => Some(Self::Copy(copy.clone())),
            Operation::Directory(_, directory) => Some(Self::Directory(directory.clone())),
            _ => None,
        }
    }

    /// The cache key of this work on top of `below`. `kind` says what the `inputs` are digests of.
    pub(crate) fn key(
        &self,
        job: &Job,
        kind: &str,
        below: Option<&Digest>,
        inputs: &[Digest],
    ) -> Result<Digest> {
        let hosts = (&job.request.hostname, &job.request.host.extra_hosts);
        let hosts = matches!(self, Self::Run(_)).then_some(hosts);
        let parts = (kind, below, self, inputs, hosts);
        match self {
            Self::Copy(copy) if has_own_version(copy) => key(&(COPY_VERSION, parts)),
            _ => key(&parts),
        }
    }
}

fn has_own_version(copy: &Copy) -> bool {
    copy.mode.is_some() || copy.sources.iter().any(|source| source.unpacks)
}

/// Returns `base` with the step's snapshot on top. `sources` has the files of each source of the work.
#[swarm_base::boxed]
pub(crate) async fn take(
    job: &Arc<Job>,
    work: Work,
    base: Stack,
    sources: &[Files],
    ignores_cache: bool,
    reporter: &Reporter,
) -> std::result::Result<(Stack, Outcome), Failure> {
    let key_of = |kind: &str, inputs: &[Digest]| work.key(job, kind, Some(&base.key), inputs);
    // Without the cache, builds that run at the same time still share a step, as the targets of a bake file expect.
    let is_new =
        |snapshot: &Held| (job.started..=timestamp::now_nanos()).contains(&snapshot.created);
    let find = |key: &Digest| job.cache.find(key).filter(|it| !ignores_cache || is_new(it));

    let keys: Option<Vec<Digest>> = sources.iter().map(|files| files.key().cloned()).collect();
    let alias =
        keys.filter(|keys| !keys.is_empty()).map(|keys| key_of("alias", &keys)).transpose()?;
    // Other caches know a step by its content, so the alias is no shortcut if that is needed.
    let imports = job.imports.get().filter(|_| !ignores_cache);
    let lists_steps = job.request.cache.is_requested();
    if imports.is_none()
        && let Some(snapshot) = alias.as_ref().and_then(find)
        && (!lists_steps || snapshot.content().is_some())
    {
        return Ok((base.with(snapshot), Outcome::Cached));
    }
    let (views, digests) = read_sources(job, &work, sources).await?;
    let key = key_of("content", &digests)?;
    let content = work.key(job, "portable", None, &digests)?;
    // A build that needs the same step at the same time waits, and then finds it.
    let _turn = job.unless_cancelled(async { Ok(job.cache.turn(&key).await) }).await?;
    let own = find(&key);
    // As in BuildKit, the newer result wins, so that an old cache does not undo a build with `--no-cache`.
    if let Some(found) = imports.and_then(|imports| imports.find(&base, &content))
        && own.as_ref().is_none_or(|own| own.created <= found.step.created)
        && let Some(snapshot) = job.import(found, &base, key.clone(), reporter).await
    {
        return Ok((base.with(snapshot), Outcome::Cached));
    }
    if let Some(snapshot) = own {
        snapshot.add_alias(alias);
        if lists_steps {
            snapshot.set_content(content);
        }
        return Ok((base.with(snapshot), Outcome::Cached));
    }

    let aliases = alias.into_iter().collect();
    let record =
        Record { aliases, is_forced: ignores_cache, ..record(key, content, &base, reporter) };
    let draft = job.cache.draft()?;
    let own = job.clone();
    let stack = base.clone();
    let directory = draft.files();
    match work {
        Work::Run(run) => job.run_command(&run, &base, views, &directory, reporter).await?,
        Work::Copy(copy) => {
            blocking(move || {
                let overlay = stack.mount(&own.cache, None)?;
                copy::copy(&copy, &views, overlay.root(), &own.cancel)?;
                overlay.finish(&directory)
            })
            .await?;
        }
        Work::Directory(new) => {
            blocking(move || {
                let overlay = stack.mount(&own.cache, None)?;
                copy::create_directory(&new, overlay.root())?;
                overlay.finish(&directory)
            })
            .await?;
        }
    }
    Ok((base.with(job.cache.insert(draft, record).await?), Outcome::Done))
}

/// The record of a step's snapshot on top of `base`.
pub(crate) fn record(key: Digest, content: Digest, base: &Stack, reporter: &Reporter) -> Record {
    Record {
        parent: base.top().map(|parent| parent.id.clone()),
        content: Some(content),
        ..Record::new(Kind::Snapshot, key, description(reporter))
    }
}

/// The step's instruction, without its stage and its number.
pub(crate) fn description(reporter: &Reporter) -> &str {
    reporter.title().split_once("] ").map_or(reporter.title(), |(_, rest)| rest)
}

/// Files to build on. A plain directory is copied into a snapshot first.
pub(crate) async fn as_stack(job: &Arc<Job>, files: &Files) -> std::result::Result<Stack, Failure> {
    if let Files::Stack(stack) = files {
        return Ok(stack.clone());
    }
    let work = Work::Copy(Box::new(everything("/")));
    let sources = std::slice::from_ref(files);
    let reporter = Reporter::silent();
    Ok(take(job, work, Stack::new(None), sources, false, &reporter).await?.0)
}

/// A copy of all that is at `path` into the root.
pub(crate) fn everything(path: &str) -> Copy {
    let source = Source { node: NodeId(0), path: path.to_owned() };
    let sources = vec![CopySource { source, is_literal: true, unpacks: false }];
    Copy { sources, destination: "/".to_owned(), ..Copy::default() }
}

/// The cache key of anything.
pub(crate) fn key(parts: &impl Serialize) -> Result<Digest> {
    let text = serde_json::to_vec(&(KEY_VERSION, parts));
    Ok(Digest::of(&text.map_err(|error| Error::system("encode cache key").with_source(error))?))
}

/// Mounts the sources, and computes the digests of the parts that the work reads.
pub(crate) async fn read_sources(
    job: &Arc<Job>,
    work: &Work,
    sources: &[Files],
) -> Result<(Vec<DirectoryView>, Vec<Digest>)> {
    if sources.is_empty() {
        return Ok(Default::default());
    }
    let job = job.clone();
    let work = work.clone();
    let sources = sources.to_vec();
    let read = move || {
        let mut views: Vec<DirectoryView> = Vec::new();
        for (index, files) in sources.iter().enumerate() {
            // All sources of a copy are usually in one file system.
            let is_same = matches!(work, Work::Copy(_))
                && index > 0
                && files.key().is_some_and(|key| sources[index - 1].key() == Some(key));
            views.push(if is_same { views[index - 1].clone() } else { files.view(&job.cache)? });
        }
        let digests = match &work {
            Work::Copy(copy) => vec![copy::digest(copy, &views, &job.cancel)?],
            Work::Run(run) => {
                let mounts = run.mounts.iter().filter_map(graph::Mount::source);
                let digests = mounts.zip(&sources).zip(&views).map(|((source, files), view)| {
                    digest_of_path(&job, files, &source.path, || Ok(view.clone()))
                });
                digests.collect::<Result<_>>()?
            }
            Work::Directory(_) => Vec::new(),
        };
        Ok((views, digests))
    };
    blocking(read).await.map_err(prefixed("failed to compute cache key"))
}

/// The digest of all that is at a path.
pub(crate) async fn read_path(job: &Arc<Job>, files: &Files, path: &str) -> Result<Digest> {
    let job = job.clone();
    let files = files.clone();
    let path = path.to_owned();
    blocking(move || digest_of_path(&job, &files, &path, || files.view(&job.cache))).await
}

fn digest_of_path(
    job: &Job,
    files: &Files,
    path: &str,
    view: impl FnOnce() -> Result<DirectoryView>,
) -> Result<Digest> {
    match files {
        // Reading a whole image takes longer than most commands.
        Files::Stack(stack) if path == "/" => Ok(stack.key.clone()),
        _ => copy::digest(&everything(path), &[view()?], &job.cancel),
    }
}
