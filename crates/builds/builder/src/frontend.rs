//! Reads the Dockerfile of a build, and finds the bases that its plan needs.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::try_join_all;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::blocking;
use swarm_dockerfile::graph::{Base, Lines};
use swarm_dockerfile::{
    DOCKERFILE_BYTES_MAX, Dockerfile, ImageConfig, Options, Patterns, Plan, Planning,
};
use swarm_image::Platform;

use crate::failure::prefixed;
use crate::files::Files;
use crate::job::Job;
use crate::source::{Origin, ignored};
use crate::tree::resolve;
use crate::{Context, DirectoryView, Event, Failure, Location, Reporter};

pub(crate) const IGNORE_FILE: &str = ".dockerignore";

/// The text of a Dockerfile.
#[derive(Clone)]
pub(crate) struct Script {
    pub(crate) name: String,
    pub(crate) text: Bytes,
}

/// A plan, and where its files come from.
pub(crate) struct Planned {
    pub(crate) plan: Plan,
    pub(crate) script: Script,
    pub(crate) context: Origin,
    /// The patterns of `NAME.dockerignore`, which replace those of the context.
    pub(crate) ignore: Option<Patterns>,
    pub(crate) bases: BTreeMap<Base, Origin>,
}

impl Script {
    /// The failure of an instruction.
    pub(crate) fn at(&self, lines: &Option<Lines>, failure: impl Into<Failure>) -> Failure {
        let at = |lines| Location { file: self.name.clone(), text: self.text.clone(), lines };
        Failure { location: lines.clone().map(at).map(Box::new), ..failure.into() }
    }

    fn refused(&self, error: swarm_dockerfile::Error) -> Failure {
        self.at(&error.lines, Error::invalid(error.to_string()))
    }
}

impl Job {
    /// Dropping the future leaves nothing behind.
    pub(crate) async fn plan(self: &Arc<Self>) -> std::result::Result<Planned, Failure> {
        let options = self.options()?;
        let (context, _) = self.origin(&self.request.context, None).await?;
        let source = match &self.request.dockerfile_context {
            Some(own) => self.origin(own, None).await?.0,
            None => context.clone(),
        };
        let name = self.request.dockerfile.as_deref().filter(|name| !name.is_empty());
        let name = name.unwrap_or("Dockerfile");
        let read = |reporter: Reporter| async move {
            let read = self.read_script(&source, name, &reporter).await;
            read.map(|(script, ignore)| (script, ignore, reporter.id()))
        };
        let title = format!("[internal] load build definition from {name}");
        let (script, ignore, task) = self.progress.task(title, read).await?;
        if let (Context::Upload(upload), None) =
            (&self.request.context, &self.request.dockerfile_context)
        {
            let upload = upload.clone();
            let name = script.name.clone();
            let own_patterns = ignore.clone();
            blocking(move || ignored::remove(&upload.files(), &name, own_patterns)).await?;
        }

        let text = script.text.clone();
        let dockerfile = blocking(move || Ok(Dockerfile::parse(&text))).await?;
        let dockerfile = dockerfile.map_err(|error| script.refused(error))?;
        let mut configs = BTreeMap::new();
        let mut bases = BTreeMap::new();
        let plan = loop {
            let needs = match dockerfile.plan(&options, &configs).map_err(|e| script.refused(e))? {
                Planning::Done(plan) => break plan,
                Planning::Needs(needs) => needs,
            };
            let script = &script;
            let found = needs.into_iter().map(|(base, lines)| async move {
                let found = self.base(&base).await;
                found.map(|found| (base, found)).map_err(|error| script.at(&Some(lines), error))
            });
            for (base, (origin, config)) in try_join_all(found).await? {
                configs.insert(base.clone(), config);
                bases.insert(base, origin);
            }
        };
        for warning in &plan.warnings {
            self.progress.send(Event::Warning(task, warning.clone())).await;
        }
        Ok(Planned { plan, script, context, ignore, bases })
    }

    fn options(&self) -> Result<Options> {
        let request = &self.request;
        let host = Platform::host();
        let target = request.platform.as_deref().map(Platform::parse).transpose()?;
        Ok(Options {
            target: request.target.clone(),
            arguments: request.arguments.clone(),
            labels: request.labels.clone(),
            no_cache: request.no_cache.clone(),
            target_platform: target.as_ref().unwrap_or(&host).to_string(),
            build_platform: host.to_string(),
            contexts: request.contexts.keys().cloned().collect(),
        })
    }

    async fn base(&self, base: &Base) -> Result<(Origin, ImageConfig)> {
        match base {
            Base::Image { name, platform } => {
                self.origin(&Context::Image(name.clone()), platform.as_deref()).await
            }
            Base::Context(name) => {
                let missing = || Error::not_found(format!("the build has no context {name}"));
                self.origin(self.request.contexts.get(name).ok_or_else(missing)?, None).await
            }
        }
    }

    async fn read_script(
        &self,
        source: &Origin,
        name: &str,
        reporter: &Reporter,
    ) -> Result<(Script, Option<Patterns>)> {
        let mut names = vec![name.to_owned()];
        if Path::new(name).file_name().is_some_and(|last| last == "Dockerfile") {
            names.push(Path::new(name).with_file_name("dockerfile").display().to_string());
        }
        let ignore_file = format!("{name}{IGNORE_FILE}");
        let view = match source {
            Origin::Client(directory) => {
                let paths = [&names[..], std::slice::from_ref(&ignore_file)].concat();
                self.fetch(directory, paths, "dockerfile", reporter).await?
            }
            Origin::Files(files) => self.view(files).await?,
        };
        let read = move || {
            let found = names.iter().find_map(|name| {
                let text = read_small(view.path(), name).transpose()?;
                Some(text.map(|text| Script { name: name.clone(), text: text.into() }))
            });
            let missing =
                || Error::invalid(format!("open {}: no such file or directory", names[0]));
            Ok((found.ok_or_else(missing)??, read_patterns(view.path(), &ignore_file)?))
        };
        blocking(read).await.map_err(prefixed("failed to read dockerfile"))
    }

    pub(crate) async fn view(&self, files: &Files) -> Result<DirectoryView> {
        let files = files.clone();
        let cache = self.cache.clone();
        blocking(move || files.view(&cache)).await
    }
}

/// The patterns of an ignore file, if it exists.
pub(crate) fn read_patterns(root: &Path, name: &str) -> Result<Option<Patterns>> {
    let Some(text) = read_small(root, name)? else { return Ok(None) };
    let refused = |error| Error::invalid(format!("failed to parse {name}: {error}"));
    Patterns::from_ignore_file(&text).map(Some).map_err(refused)
}

/// The content of a regular file below `root`, if it exists.
pub(crate) fn read_small(root: &Path, name: &str) -> Result<Option<Vec<u8>>> {
    let failed = |error| io_error(format!("open {name}"))(error);
    let path = root.join(resolve(root, Path::new(name)).map_err(failed)?);
    // Merely opening a device may have effects, and a pipe would block.
    match fs::symlink_metadata(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(failed(error)),
        Ok(status) if status.is_file() => {}
        Ok(_) => return Err(Error::invalid(format!("{name} is not a regular file"))),
    }
    let mut text = Vec::new();
    let mut limited = File::open(path).map_err(failed)?.take(DOCKERFILE_BYTES_MAX as u64 + 1);
    limited.read_to_end(&mut text).map_err(failed)?;
    if limited.limit() == 0 {
        return Err(Error::invalid(format!("{name} has more than {DOCKERFILE_BYTES_MAX} bytes")));
    }
    Ok(Some(text))
}
