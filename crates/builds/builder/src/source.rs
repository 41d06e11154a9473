//! Where the files of a build come from: the client, images, web servers, Git, and the Dockerfile itself.
//!
//! Dropping a future of these modules leaves nothing behind.

mod context;
mod download;
mod git;
pub(crate) mod ignored;
pub(crate) mod image;
pub(crate) mod upload;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use swarm_base::error::{Error, Result, io as io_error};
use swarm_dockerfile::ImageConfig;
use swarm_dockerfile::graph::{Git, InlineFile};
use swarm_registry::web;

use self::upload::Upload;
use crate::files::{Directory, Files, Stack};
use crate::job::Job;
use crate::{Context, DirectoryView, copy, step};

/// A context or a base, once the build knows its config.
#[derive(Clone)]
pub(crate) enum Origin {
    /// A directory of the client. The plan says which part of it is needed.
    Client(String),
    Files(Files),
}

impl Job {
    /// Gets a context, except for a directory of the client. `platform` overrides that of the build.
    #[swarm_base::boxed]
    pub(crate) async fn origin(
        &self,
        context: &Context,
        platform: Option<&str>,
    ) -> Result<(Origin, ImageConfig)> {
        let plain = |files| (files, ImageConfig::new());
        let (files, config) = match context {
            Context::Directory(name) => {
                return Ok((Origin::Client(name.clone()), ImageConfig::new()));
            }
            Context::Upload(upload) => plain(uploaded(upload.clone())),
            Context::Built(built) => (Files::Stack(built.stack.clone()), built.config.clone()),
            Context::Image(name) => {
                let image = self.image(name, platform).await?;
                let config = image.config()?;
                (Files::Stack(Stack::new(Some(image))), config)
            }
            Context::Remote(url) => plain(self.remote(url).await?),
        };
        Ok((Origin::Files(files), config))
    }

    /// A directory with files of the Dockerfile.
    pub(crate) fn write_inline(&self, files: &[InlineFile]) -> Result<Files> {
        let scratch = self.engine.scratch().create()?;
        let directory = scratch.path().join("files");
        copy::create_root(&directory)?;
        for file in files {
            let path = directory.join(single_name(&file.name));
            fs::write(&path, &file.content)
                .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(file.mode)))
                .map_err(io_error(format!("writing {}", file.name)))?;
        }
        Ok(Files::Directory(Directory {
            view: DirectoryView::new(directory, scratch),
            key: Some(step::key(&files)?),
        }))
    }

    pub(crate) async fn remote(&self, url: &str) -> Result<Files> {
        let shown = web::without_password(url);
        if let Some(mut git) = Git::read(url).map_err(|error| Error::invalid(error.to_string()))? {
            let keeps = self.request.arguments.get("BUILDKIT_CONTEXT_KEEP_GIT_DIR");
            git.keeps_git_directory |=
                keeps.and_then(|text| swarm_base::boolean(text)) == Some(true);
            let title = format!("[internal] load git source {shown}");
            return self.progress.task(title, |_| self.check_out(&git)).await;
        }
        let receive = |_| async { Upload::receive(&self.engine, web::get(url).await?.body).await };
        Ok(uploaded(Arc::new(
            self.progress.task("[internal] load remote build context", receive).await?,
        )))
    }
}

fn uploaded(upload: Arc<Upload>) -> Files {
    DirectoryView::new(upload.files(), upload).into()
}

/// The planner gives names without a slash. This keeps any other name inside its directory too.
fn single_name(name: &str) -> &std::ffi::OsStr {
    std::path::Path::new(name).file_name().unwrap_or("download".as_ref())
}
