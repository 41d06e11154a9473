//! Directories of the client. The cache keeps a copy of each, so that the next build transfers only what has changed.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use swarm_base::error::Result;
use swarm_blocking::blocking;
use swarm_dockerfile::Patterns;
use swarm_dockerfile::graph::Sharing;

use crate::cache::record::{Kind, Record};
use crate::files::Files;
use crate::frontend::{IGNORE_FILE, read_patterns};
use crate::job::Job;
use crate::{DirectoryView, Reporter, Selection, copy, step};

impl Job {
    /// Gets `paths` of a directory, without what `ignore` or else the directory's `.dockerignore` matches.
    pub(crate) async fn sync_context(
        &self,
        name: &str,
        paths: Vec<String>,
        ignore: Option<Patterns>,
    ) -> Result<Files> {
        let (prefix, what) = match name {
            "context" => ("[internal] load".to_owned(), "build context"),
            name => (format!("[context {name}] load"), "from client"),
        };
        let read_ignore = |reporter| async move {
            let view = self.fetch(name, vec![IGNORE_FILE.to_owned()], "context", &reporter).await?;
            blocking(move || read_patterns(view.path(), IGNORE_FILE)).await
        };
        let ignore = match ignore {
            Some(ignore) => Some(ignore),
            None => self.progress.task(format!("{prefix} {IGNORE_FILE}"), read_ignore).await?,
        };
        let exclude = ignore.unwrap_or_default().to_vec();
        let selection = Selection { name: name.to_owned(), paths, exclude };
        let sync = |reporter| async move {
            let key = step::key(&("folder", name, self.client.directory_key(name)))?;
            if self.request.no_cache.as_ref().is_some_and(Vec::is_empty) {
                self.cache.forget(&key);
            }
            let record = Record::new(Kind::Context, key, &format!("local source for {name}"));
            let directory =
                self.cache.lock_directory(record, Sharing::Private, copy::create_root).await?;
            // After a transfer that has failed or was cancelled, a thread may still write to the copy.
            directory.set_reusable(false);
            self.transfer(&selection, &directory.path(), "context", &reporter).await?;
            directory.set_reusable(true);
            let mut view = DirectoryView::new(directory.path(), directory);
            view.has_digests = true;
            Ok(view.into())
        };
        self.progress.task(format!("{prefix} {what}"), sync).await
    }

    /// Gets a few small files of a directory, without the cache.
    pub(crate) async fn fetch(
        &self,
        name: &str,
        paths: Vec<String>,
        what: &str,
        reporter: &Reporter,
    ) -> Result<DirectoryView> {
        let scratch = self.engine.scratch().create()?;
        let selection = Selection { name: name.to_owned(), paths, exclude: Vec::new() };
        self.transfer(&selection, scratch.path(), what, reporter).await?;
        Ok(DirectoryView::new(scratch.path().to_owned(), scratch))
    }

    async fn transfer(
        &self,
        selection: &Selection,
        copy: &Path,
        what: &str,
        reporter: &Reporter,
    ) -> Result<()> {
        let name = format!("transferring {what}:");
        let total = AtomicU64::new(0);
        let received = |bytes| {
            total.store(bytes, Ordering::Relaxed);
            reporter.advance(&name, bytes, 0);
        };
        self.client.sync_directory(selection, copy, &received).await?;
        self.cache.flush_ahead(total.load(Ordering::Relaxed));
        reporter.complete(&name, total.load(Ordering::Relaxed)).await;
        Ok(())
    }
}
