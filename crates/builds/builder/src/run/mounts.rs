//! `RUN --mount`: prepares what a command sees beside its root, and holds it while the command runs.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bollard_stubs::models::MountPoint;
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::blocking;
use swarm_dockerfile::graph::{Access, Mount, Run, Sharing, Source};
use swarm_engine::build::Overlay;
use swarm_image::Digest;

use super::Agent;
use super::secrets::{SecretDirectory, grant};
use crate::cache::record::{Kind, Record};
use crate::files::Owner;
use crate::job::Job;
use crate::tree::resolve;
use crate::{DirectoryView, copy, step};

/// The mounts of one command.
#[derive(Default)]
pub(super) struct Mounts {
    pub(super) points: Vec<MountPoint>,
    /// The options of each tmpfs, by target.
    pub(super) tmpfs: HashMap<String, String>,
    /// Variables that those of the Dockerfile replace.
    pub(super) defaults: Vec<String>,
    /// Variables with secrets.
    pub(super) secrets: Vec<String>,
    owners: Vec<Owner>,
    secret_directory: Option<SecretDirectory>,
}

/// A cache mount that is not locked yet.
struct CacheMount<'a> {
    id: &'a str,
    sharing: Sharing,
    access: Access,
    seed: Option<(Source, DirectoryView)>,
    /// Each with whether it is writable.
    targets: Vec<(&'a str, bool)>,
}

/// The key of a cache mount's directories. Another owner or mode gives other directories, as in BuildKit.
pub(crate) fn cache_mount_key(id: &str, access: Access) -> Digest {
    Digest::of(format!("cache mount {} {} {} {id}", access.uid, access.gid, access.mode).as_bytes())
}

impl Mounts {
    /// `views` has the files of each mount with a source.
    pub(super) async fn prepare(
        job: &Arc<Job>,
        run: &Run,
        views: Vec<DirectoryView>,
    ) -> Result<Self> {
        let mut mounts = Self::default();
        let mut views = views.into_iter();
        let mut caches: BTreeMap<Digest, CacheMount<'_>> = BTreeMap::new();
        for mount in &run.mounts {
            let source = mount.source().and_then(|source| Some((source.clone(), views.next()?)));
            match mount {
                Mount::Bind { target, is_writable, .. } => {
                    let (source, view) =
                        source.ok_or_else(|| Error::system("a mount lacks its source"))?;
                    mounts.add_bind(job, &source, view, target, *is_writable).await?;
                }
                Mount::Cache { target, id, sharing, is_writable, access, .. } => {
                    let new = CacheMount {
                        id,
                        sharing: *sharing,
                        access: *access,
                        seed: source,
                        targets: Vec::new(),
                    };
                    let cache = caches.entry(cache_mount_key(id, *access)).or_insert(new);
                    cache.targets.push((target, *is_writable));
                }
                Mount::Tmpfs { target, size_bytes } => {
                    let size = size_bytes.map_or_default(|bytes| format!(",size={bytes}"));
                    mounts.tmpfs.insert(target.clone(), format!("exec{size}"));
                    mounts.points.push(point("tmpfs", Path::new(""), target, true));
                }
                Mount::Secret { id, target, variable, is_required, access } => {
                    match job.client.secret(id).await? {
                        Some(secret) => {
                            mounts.secrets.extend(
                                variable
                                    .as_ref()
                                    .map(|name| as_variable(name, id, &secret))
                                    .transpose()?,
                            );
                            target.iter().try_for_each(|target| {
                                mounts.add_secret(job, &secret, target, *access)
                            })?;
                        }
                        None if *is_required => {
                            return Err(Error::invalid(format!("secret {id}: not found")));
                        }
                        None => {}
                    }
                }
                Mount::Ssh { id, target, is_required, access } => {
                    match job.client.has_agent(id).await? {
                        true => mounts.add_agent(job, id, target, *access)?,
                        false if *is_required => {
                            return Err(Error::invalid(format!(
                                "no SSH key {id:?} forwarded from the client"
                            )));
                        }
                        false => {}
                    }
                }
            }
        }
        // All steps lock in the same order, so none waits for another in a circle.
        for (key, cache) in caches {
            mounts.add_cache(job, key, cache).await?;
        }
        if mounts.targets().iter().any(|target| Path::new(target) == Path::new("/")) {
            return Err(Error::invalid("invalid mount target \"/\""));
        }
        Ok(mounts)
    }

    pub(super) fn targets(&self) -> Vec<String> {
        self.points.iter().filter_map(|point| point.destination.clone()).collect()
    }

    async fn add_bind(
        &mut self,
        job: &Arc<Job>,
        source: &Source,
        view: DirectoryView,
        target: &str,
        is_writable: bool,
    ) -> Result<()> {
        let engine = job.engine.clone();
        let path = source.path.clone();
        let (path, view) = blocking(move || {
            let failed = |error| io_error(format!("mounting {path}"))(error);
            let real = resolve(view.path(), Path::new(&path)).map_err(failed)?;
            // A mount's source is text. Another name would be another file, which may be a link to the host.
            if real.to_str().is_none() {
                return Err(Error::invalid(format!("mounting {path}: {real:?} is not UTF-8")));
            }
            if !is_writable {
                return Ok((view.path().join(real), view));
            }
            let overlay = Overlay::mount(&engine, &[File::open(view.path()).map_err(failed)?])?;
            Ok((overlay.root().join(real), DirectoryView::new(PathBuf::new(), (overlay, view))))
        })
        .await?;
        self.points.push(point("bind", &path, target, is_writable));
        self.owners.push(Arc::new(view));
        Ok(())
    }

    async fn add_cache(
        &mut self,
        job: &Arc<Job>,
        key: Digest,
        cache: CacheMount<'_>,
    ) -> Result<()> {
        let CacheMount { id, sharing, access, seed, targets } = cache;
        let cancel = job.cancel.clone();
        let create = move |directory: &Path| {
            match seed {
                Some((source, view)) => {
                    copy::into_empty(&step::everything(&source.path), &[view], directory, &cancel)?
                }
                None => copy::create_root(directory)?,
            }
            grant(directory, access).map_err(io_error("creating a cache mount"))
        };
        let record = Record::new(Kind::CacheMount, key, &format!("cached mount {id}"));
        let directory = job.cache.lock_directory(record, sharing, create).await?;
        for (target, is_writable) in targets {
            self.points.push(point("bind", &directory.path(), target, is_writable));
        }
        self.owners.push(Arc::new(directory));
        Ok(())
    }

    fn add_secret(&mut self, job: &Job, secret: &[u8], target: &str, access: Access) -> Result<()> {
        let path = self.secret_directory(job)?.join(self.points.len().to_string());
        let written = fs::write(&path, secret).and_then(|()| grant(&path, access));
        written.map_err(io_error(format!("writing the secret for {target}")))?;
        self.points.push(point("bind", &path, target, false));
        Ok(())
    }

    fn add_agent(&mut self, job: &Job, id: &str, target: &str, access: Access) -> Result<()> {
        let directory = self.secret_directory(job)?;
        let name = self.points.len().to_string();
        self.owners.push(Arc::new(Agent::listen(job.client.clone(), id, &directory, &name)?));
        grant(&directory.join(&name), access).map_err(io_error(format!("creating {target}")))?;
        self.points.push(point("bind", &directory.join(name), target, false));
        if self.defaults.is_empty() {
            self.defaults.push(format!("SSH_AUTH_SOCK={target}"));
        }
        Ok(())
    }

    fn secret_directory(&mut self, job: &Job) -> Result<PathBuf> {
        let directory =
            self.secret_directory.take().map_or_else(|| SecretDirectory::mount(&job.engine), Ok)?;
        Ok(self.secret_directory.insert(directory).path().to_owned())
    }
}

/// The error does not show the secret.
fn as_variable(name: &str, id: &str, secret: &[u8]) -> Result<String> {
    let text = str::from_utf8(secret).ok().filter(|text| !text.contains('\0'));
    let refused = || Error::invalid(format!("secret {id} is not text, so it can't be a variable"));
    text.map(|text| format!("{name}={text}")).ok_or_else(refused)
}

fn point(kind: &str, source: &Path, target: &str, is_writable: bool) -> MountPoint {
    MountPoint {
        typ: Some(kind.to_owned()),
        source: Some(source.display().to_string()),
        destination: Some(target.to_owned()),
        rw: Some(is_writable),
        ..MountPoint::default()
    }
}
