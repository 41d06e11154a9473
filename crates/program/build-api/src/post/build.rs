//! Runs the build of a `POST /build`.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::stream::BoxStream;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use serde_json::{Value, json};
use swarm_api::BuildOptions;
use swarm_api::engine_backend::{BodyReader, ProgressStream};
use swarm_base::error::{Error, Result};
use swarm_builder::{CacheOptions, Context, Entitlement, Failure, InlineCache, Progress, Request};
use swarm_image::Reference;
use swarm_registry::{RegistryAuth, parse_registry_config};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{classic, output};
use crate::export::{self, Export};
use crate::session::client::Caller;
use crate::{Shared, status, unsupported};

/// The values of `remote` for a context in the session, and for one that arrives in a request of its own.
const IN_SESSION: &str = "client-session";
const IN_UPLOAD: &str = "upload-request";

/// The ID of the image, if the build has made one.
type Outcome = std::result::Result<Option<String>, Failure>;

/// Dropping the stream, as when the client disconnects, ends the build.
pub(super) async fn start(
    shared: Arc<Shared>,
    options: BuildOptions,
    body: BodyReader,
) -> Result<ProgressStream> {
    // First, since a client that is refused before its session has connected is slow to exit.
    let caller = caller(&shared, &options).await?;
    let names = export::names(options.tags.iter().map(String::as_str))?;
    let exports = exports(&options, &names)?;
    let request = request(context(&shared, &options, body).await?, &options);
    let cancelled =
        caller.session.as_ref().map_or_else(CancellationToken::new, |it| it.closed.child_token());
    let entry =
        (!options.id.is_empty()).then(|| shared.cancellations.add(&options.id, cancelled.clone()));
    let entry = entry.transpose()?;
    let (progress, events) = Progress::channel();
    let BuildOptions { is_buildkit, is_quiet, .. } = options;
    let work = AbortOnDropHandle::new(tokio::spawn(async move {
        let _entry = entry;
        let run = async {
            let built = shared.builder.build(request, caller.clone(), &progress).await?;
            let response = export::run(&shared, &exports, &built, &caller, &progress).await;
            Ok(response?.remove(export::DIGEST))
        };
        let outcome = shared.until_stopped(cancelled.run_until_cancelled(run)).await?;
        outcome.unwrap_or_else(|| Err(Error::system("context canceled").into()))
    }));
    let outcome = async {
        let outcome: Outcome =
            work.await.unwrap_or_else(|error| Err(Error::system(error.to_string()).into()));
        outcome
    };
    let mut lines: BoxStream<'static, Value> = if is_buildkit {
        status::messages(events)
            .map(|it| json!({ "id": "moby.buildkit.trace", "aux": STANDARD.encode(it.encode_to_vec()) }))
            .boxed()
    } else {
        classic::lines(events).boxed()
    };
    // A build that fails before its first line gets an error status.
    let Some(first) = lines.next().await else {
        let id = outcome.await.map_err(|failure| {
            Error::new(failure.error.class(), output::message(&failure, is_buildkit))
        })?;
        return Ok(stream::iter(output::success(id, &names, is_buildkit, is_quiet)).boxed());
    };
    let lines = stream::iter([first]).chain(lines);
    let end = async move {
        match outcome.await {
            Ok(id) => Ok(output::success(id, &names, is_buildkit, is_quiet)),
            Err(failure) => Err(output::failure(&failure, is_buildkit)),
        }
    };
    Ok(output::join(lines, end, is_quiet))
}

fn exports(options: &BuildOptions, names: &[Reference]) -> Result<Vec<Export>> {
    match options.outputs.as_slice() {
        [] => Ok(vec![Export::Image { names: names.to_vec(), pushes: false }]),
        _ if !options.is_buildkit => Err(unsupported("an output in a classic build")),
        [(kind, _)] if kind == "cacheonly" => Ok(Vec::new()),
        [(kind, attributes)] => {
            let mut attributes = attributes.clone();
            if !names.is_empty() {
                attributes.insert("name".to_owned(), options.tags.join(","));
            }
            Ok(vec![Export::parse(kind, &attributes)?])
        }
        _ => Err(Error::invalid("multiple outputs not supported")),
    }
}

async fn caller(shared: &Shared, options: &BuildOptions) -> Result<Arc<Caller>> {
    let session = if options.is_buildkit && !options.session.is_empty() {
        Some(shared.sessions.wait(&options.session).await?)
    } else {
        None
    };
    let mut logins = parse_registry_config(&options.registry_config);
    logins.retain(|(_, auth)| *auth != RegistryAuth::Anonymous);
    Ok(Arc::new(Caller { session, logins, ..Caller::default() }))
}

async fn context(shared: &Shared, options: &BuildOptions, body: BodyReader) -> Result<Context> {
    Ok(match options.remote.as_str() {
        "" => Context::Upload(shared.builder.receive(body).await?),
        IN_SESSION => Context::Directory("context".to_owned()),
        IN_UPLOAD => {
            let upload = shared.uploads.take(&options.id).await?.await;
            Context::Upload(upload.map_err(|_| Error::system("the upload was cancelled"))??)
        }
        url => Context::Remote(url.to_owned()),
    })
}

fn request(context: Context, options: &BuildOptions) -> Request {
    let mut host = options.host.clone();
    host.network_mode.take_if(|mode| mode == "default");
    let uses_host = host.network_mode.as_deref() == Some("host");
    Request {
        dockerfile: options
            .dockerfile
            .clone()
            .filter(|name| !["Dockerfile", "."].contains(&&**name)),
        dockerfile_context: matches!(context, Context::Directory(_))
            .then(|| Context::Directory("dockerfile".to_owned())),
        target: options.target.clone(),
        arguments: options.arguments.clone(),
        labels: options.labels.clone(),
        no_cache: options.no_cache.then(Vec::new),
        cache: CacheOptions {
            imports: options.cache_from.iter().filter(|name| !name.is_empty()).cloned().collect(),
            inline: if options.is_buildkit { InlineCache::None } else { InlineCache::Implied },
            exports: Vec::new(),
        },
        pull: options.pull,
        platform: options.platform.clone(),
        host,
        entitlements: uses_host.then_some(Entitlement::NetworkHost).into_iter().collect(),
        is_sequential: !options.is_buildkit,
        ..Request::new(context)
    }
}
