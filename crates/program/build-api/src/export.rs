//! The exporters of `--output`: what happens to the result of a build.

use std::collections::HashMap;

use swarm_base::error::{Error, Result};
use swarm_builder::{Built, CacheExport, Client as _, Progress, Reporter};
use swarm_image as image;
use swarm_image::{Digest, Reference};
use swarm_registry::PushRequest;

use crate::session::client::Caller;
use crate::{Shared, unsupported};

/// The key of the image's ID in a response. After a push it has the digest in the registry.
pub(crate) const DIGEST: &str = "containerimage.digest";
/// The title of the task that adds the image.
pub(crate) const TO_IMAGE: &str = "exporting to image";

/// What the exporters tell the client.
pub(crate) type Response = HashMap<String, String>;

#[derive(Debug, PartialEq)]
pub(crate) enum Export {
    /// Adds the image to this node.
    Image { names: Vec<Reference>, pushes: bool },
    /// Sends the image as `docker save` does.
    Saved { names: Vec<Reference> },
    /// Sends the files into a directory.
    Directory,
    /// Sends the files as an archive.
    Tar,
}

impl Export {
    pub(crate) fn parse(kind: &str, attributes: &HashMap<String, String>) -> Result<Self> {
        let is_on = |key: &str| match attributes.get(key).map(String::as_str) {
            None => Ok(false),
            Some("") => Ok(true),
            Some(text) => swarm_base::boolean(text).ok_or_else(|| {
                Error::invalid(format!("non-bool value specified for {key}: {text}"))
            }),
        };
        let names = || names(attributes.get("name").into_iter().flat_map(|names| names.split(',')));
        let export = match kind {
            "moby" | "image" => Self::Image { names: names()?, pushes: is_on("push")? },
            "docker" | "oci" => Self::Saved { names: names()? },
            "local" => Self::Directory,
            "tar" => Self::Tar,
            _ => return Err(unsupported(format_args!("the exporter {kind:?}"))),
        };
        for (key, value) in attributes {
            let is_honoured = match key.as_str() {
                // The client acts on these, or they describe what happens anyway.
                "name"
                | "dest"
                | "mode"
                | "context"
                | "load"
                | "unpack"
                | "buildinfo-attrs"
                | "prefer-image-digest" => true,
                "push" => matches!(export, Self::Image { .. }) || !is_on(key)?,
                "tar" | "store" => is_on(key)?,
                _ => swarm_base::boolean(value) == Some(false),
            };
            if !is_honoured {
                return Err(unsupported(format_args!("the output option {key}={value}")));
            }
        }
        if matches!(&export, Self::Image { names, pushes: true } if names.is_empty()) {
            return Err(Error::invalid("tag is needed when pushing to registry"));
        }
        Ok(export)
    }

    fn title(&self) -> &'static str {
        match self {
            Self::Image { .. } => TO_IMAGE,
            Self::Saved { .. } => "exporting to docker image format",
            Self::Directory => "exporting to client directory",
            Self::Tar => "exporting to client tarball",
        }
    }
}

/// Parses the names of an image, without duplicates.
pub(crate) fn names<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<Reference>> {
    let mut names = Vec::new();
    for text in texts.filter(|text| !text.is_empty()) {
        let name = Reference::parse(text)?.or_latest();
        if name.digest().is_some() {
            return Err(Error::invalid("build tag cannot contain a digest"));
        }
        if !names.contains(&name) {
            names.push(name);
        }
    }
    Ok(names)
}

/// Runs the exporters in order.
pub(crate) async fn run(
    shared: &Shared,
    exports: &[Export],
    built: &Built,
    caller: &Caller,
    progress: &Progress,
) -> Result<Response> {
    let mut response = Response::new();
    for (index, export) in exports.iter().enumerate() {
        let work = |reporter: Reporter| async move {
            let (part, sent, told) = match export {
                Export::Image { names, pushes } => {
                    let mut told = describe(&built.store(names, &reporter).await?.id, names);
                    for name in names.iter().filter(|_| *pushes) {
                        let digest = push(shared, name, caller, &reporter).await?;
                        told.extend(digest.map(|digest| (DIGEST.to_owned(), digest)));
                    }
                    return Ok::<_, Error>(told);
                }
                Export::Saved { names } => {
                    let (id, archive) = built.save(names).await?;
                    let sent = caller.session()?.send_archive(index, archive).await?;
                    ("sending tarball", sent, describe(&id, names))
                }
                Export::Directory => {
                    let sent =
                        caller.session()?.send_directory(index, built.mount().await?).await?;
                    ("copying files", sent, Response::new())
                }
                Export::Tar => {
                    let sent = caller.session()?.send_archive(index, built.tar().await?).await?;
                    ("sending tarball", sent, Response::new())
                }
            };
            reporter.complete(part, sent).await;
            Ok(told)
        };
        response.extend(progress.task(export.title(), work).await?);
    }
    Ok(response)
}

/// Writes the caches of `--cache-to` to their registries.
pub(crate) async fn push_caches(
    exports: &[CacheExport],
    built: &Built,
    caller: &Caller,
    progress: &Progress,
) -> Result<()> {
    for export in exports {
        let push = |reporter: Reporter| async move {
            let auth = caller.credentials(export.name.domain()).await?;
            built.push_cache(export, &auth, &reporter).await
        };
        if let Err(error) = progress.task("exporting cache to registry", push).await
            && !export.ignores_errors
        {
            let message = format!("failed to export the cache to {}: {error}", export.name);
            return Err(Error::new(error.class(), message));
        }
    }
    Ok(())
}

fn describe(id: &Digest, names: &[Reference]) -> Response {
    let mut response = Response::from(
        [DIGEST, "containerimage.config.digest"].map(|key| (key.to_owned(), id.to_string())),
    );
    if !names.is_empty() {
        let names: Vec<_> = names.iter().map(Reference::to_string).collect();
        response.insert("image.name".to_owned(), names.join(","));
    }
    response
}

/// Returns the digest in the registry.
async fn push(
    shared: &Shared,
    name: &Reference,
    caller: &Caller,
    reporter: &Reporter,
) -> Result<Option<String>> {
    let auth = caller.credentials(name.domain()).await?;
    let request = PushRequest { reference: name.clone(), platform: None, auth };
    let (progress, mut messages) = image::Progress::channel();
    let part = format!("pushing {name}");
    let pushed = async move { shared.registry.push(request, &progress).await };
    let followed = async {
        let mut digest = None;
        let mut layers = HashMap::new();
        reporter.advance(&part, 0, 0);
        while let Some(message) = messages.recv().await {
            if let Some(aux) = message.aux {
                digest = aux["Digest"].as_str().map(str::to_owned);
            } else if let Some(bytes) = message.progress_detail.and_then(|detail| detail.current) {
                layers.insert(message.id, bytes.unsigned_abs());
                reporter.advance(&part, layers.values().sum(), 0);
            }
        }
        (digest, layers.values().sum::<u64>())
    };
    let (pushed, (digest, bytes)) = tokio::join!(pushed, followed);
    pushed.map_err(|error| Error::new(error.class(), format!("failed to push {name}: {error}")))?;
    reporter.complete(&part, bytes).await;
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(kind: &str, attributes: &[(&str, &str)]) -> Result<Export> {
        Export::parse(kind, &attributes.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect())
    }

    #[test]
    fn names_get_a_tag_and_appear_once() {
        let export = parse("moby", &[("name", "a,a:latest"), ("oci-mediatypes", "false")]);
        let names = vec![Reference::parse("a:latest").unwrap()];
        assert_eq!(export.unwrap(), Export::Image { names, pushes: false });
    }

    #[test]
    fn what_can_not_be_honoured_is_refused_by_name() {
        for (kind, attribute, expect) in [
            ("nope", ("name", "a"), "the exporter \"nope\" is not supported"),
            ("moby", ("compression", "zstd"), "option compression=zstd is not supported"),
            ("docker", ("tar", "false"), "option tar=false is not supported"),
            ("tar", ("push", "true"), "option push=true is not supported"),
            ("moby", ("push", "true"), "tag is needed"),
            ("moby", ("push", "maybe"), "non-bool value"),
            ("moby", ("name", "A"), "must be lowercase"),
        ] {
            let error = parse(kind, &[attribute]).unwrap_err().to_string();
            assert!(error.contains(expect), "{error}");
        }
    }
}
