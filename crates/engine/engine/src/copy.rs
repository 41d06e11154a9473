//! `docker cp` and `docker export`: a container's files as tar archives, whether or not it runs.
//!
//! Each copy has a thread with a [`MountView`] of the container's root and mounts. Unlike in moby's `daemon/archive.go`, a
//! copy holds no lock while it waits for its client.

pub(crate) mod extract;
mod mounts;
mod stat;
mod view;

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use futures::{FutureExt, StreamExt, stream};
use swarm_archive::pack::{Packer, Source};
use swarm_archive::transfer::{Archive, Transfer};
use swarm_base::error::{Error, Result, io as io_error};
use swarm_blocking::aside;
use swarm_docker_values::copy::{ExtractOptions, PathStat};
use swarm_events::EventBus;
use swarm_files::root::Root;
use tokio::io::AsyncRead;
use tokio::sync::oneshot;

use self::view::MountView;
use crate::container::{Container, Containers, Record, Status};
use crate::mounts::Mounts;
use crate::volume::Volumes;

/// What a copy sees.
#[derive(Debug, Clone, Copy)]
enum Scope {
    RootOnly,
    WithMounts,
}

/// Copies files into and out of containers.
#[derive(Clone)]
pub struct ContainerFiles {
    containers: Containers,
    mounts: Mounts,
    volumes: Arc<Volumes>,
    events: EventBus,
}

impl ContainerFiles {
    pub(crate) fn new(
        containers: Containers,
        mounts: Mounts,
        volumes: Arc<Volumes>,
        events: EventBus,
    ) -> Self {
        Self { containers, mounts, volumes, events }
    }

    /// Describes a path in a container.
    pub async fn stat_path(&self, reference: &str, path: &str) -> Result<PathStat> {
        let container = self.containers.get(reference)?;
        let failed = lookup_error(reference, path);
        let path = path.to_owned();
        let work = move |view: &MountView| Ok(stat::find(view.root(), &path).map_err(failed)?.1);
        self.in_view(&container, Scope::WithMounts, work).await
    }

    /// Describes and packs a path in a container.
    pub async fn archive_path(&self, reference: &str, path: &str) -> Result<(PathStat, Archive)> {
        let container = self.containers.get(reference)?;
        let failed = lookup_error(reference, path);
        let path = path.to_owned();
        let find = move |view: &MountView| stat::find(view.root(), &path).map_err(failed);
        let found = self.pack(&container, Scope::WithMounts, find).await?;
        container.publish(&self.events, "archive-path", &[]);
        Ok(found)
    }

    /// Packs a container's root, without its mounts.
    pub async fn export(&self, reference: &str) -> Result<Archive> {
        let container = self.containers.get(reference)?;
        let find = |view: &MountView| stat::find(view.root(), "/").map_err(io_error("lstat /"));
        let (_, archive) = self.pack(&container, Scope::RootOnly, find).await?;
        container.publish(&self.events, "export", &[]);
        Ok(archive)
    }

    /// Unpacks an archive, which may be compressed, into a directory of a container.
    pub async fn extract_archive(
        &self,
        reference: &str,
        path: &str,
        options: ExtractOptions,
        archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<()> {
        let container = self.containers.get(reference)?;
        let failed = lookup_error(reference, path);
        let path = path.to_owned();
        let user = container.read(|record| record.config.user.clone().unwrap_or_default());
        let transfer = Transfer::new(container.copies.removal.clone());
        let work = move |view: &MountView| {
            let directory = stat::resolve(view.root(), Path::new(&path)).map_err(failed)?;
            view.check_writable(&directory)?;
            let archive = transfer.upload(archive).map_err(io_error("reading the archive"))?;
            extract::extract(view, &directory, archive, options, &user)
        };
        self.in_view(&container, Scope::WithMounts, work).await?;
        container.publish(&self.events, "extract-to-dir", &[]);
        Ok(())
    }

    /// Runs `work` on a thread that sees the container's root, without its mounts.
    pub(crate) async fn with_root(
        &self,
        container: &Arc<Container>,
        work: impl FnOnce(&Root) -> Result<()> + Send + 'static,
    ) -> Result<()> {
        self.in_view(container, Scope::RootOnly, |view| work(view.root())).await
    }

    /// Packs the file that `find` opens. Returns as soon as it is found.
    async fn pack(
        &self,
        container: &Arc<Container>,
        scope: Scope,
        find: impl FnOnce(&MountView) -> Result<(std::fs::File, PathStat)> + Send + 'static,
    ) -> Result<(PathStat, Archive)> {
        let (mut output, pieces) = Transfer::new(container.copies.removal.clone()).download();
        let (report, found) = oneshot::channel();
        let done = self.in_view(container, scope, move |view| {
            let (file, stat) = find(view)?;
            let _ = report.send(stat.clone());
            let mut packer = Packer::new(&mut output, Source::Files);
            match scope {
                Scope::RootOnly => packer.add_children(&file, b"")?,
                Scope::WithMounts => packer.add(&file, stat.name.trim_matches('/').as_bytes())?,
            }
            packer.finish().and_then(|()| output.flush()).map_err(io_error("sending the archive"))
        });
        let Ok(stat) = found.await else {
            return Err(done.await.err().unwrap_or_else(interrupted));
        };
        let failure = stream::once(done).filter_map(|done| async { done.err().map(Err) });
        Ok((stat, pieces.map(Ok).chain(failure).boxed()))
    }

    /// Runs `work` in a view of the container. It runs to its end, and cleans up, even if the future is dropped.
    fn in_view<T, W>(
        &self,
        container: &Arc<Container>,
        scope: Scope,
        work: W,
    ) -> impl Future<Output = Result<T>> + use<T, W>
    where
        T: Send + 'static,
        W: FnOnce(&MountView) -> Result<T> + Send + 'static,
    {
        let files = self.clone();
        let container = container.clone();
        let task = tokio::spawn(async move {
            let result = files.mount_and_run(&container, scope, work).await;
            let _operation = container.operation.lock().await;
            if !container.read(Record::is_running) {
                files.mounts.unmount_files(&container).await;
            }
            result
        });
        task.map(|joined| joined.map_err(|_| interrupted())?)
    }

    async fn mount_and_run<T: Send + 'static>(
        &self,
        container: &Container,
        scope: Scope,
        work: impl FnOnce(&MountView) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let operation = container.begin_operation().await?;
        let record = container.record();
        if record.state.status == Status::Removing {
            return Err(Error::conflict(format!("container {} is being removed", container.id)));
        }
        let _copy = container.copies.begin();
        let mut layout = self.mount_root(container, &record)?;
        if let Scope::WithMounts = scope {
            self.mounts.reach(container, &record).await?;
            layout.mounts = aside(|| self.mount_sources(container, &record))?;
        }
        drop(operation);
        let (report, result) = oneshot::channel();
        let runtime = tokio::runtime::Handle::current();
        // Not a thread of the runtime's pool, since it never leaves the view's namespace.
        let thread = std::thread::Builder::new().name("copy".to_owned());
        let run = move || {
            let _runtime = runtime.enter();
            let _ = report.send(MountView::enter(&layout).and_then(|view| work(&view)));
        };
        thread.spawn(run).map_err(io_error("starting the copy"))?;
        result.await.map_err(|_| interrupted())?
    }
}

fn lookup_error(container: &str, path: &str) -> impl FnOnce(io::Error) -> Error + use<> {
    let container = container.to_owned();
    let path = path.to_owned();
    move |error| match error.kind() {
        io::ErrorKind::NotFound => {
            Error::not_found(format!("Could not find the file {path} in container {container}"))
        }
        _ => io_error(format!("lstat {path}"))(error),
    }
}

fn interrupted() -> Error {
    Error::system("the copy was interrupted")
}
