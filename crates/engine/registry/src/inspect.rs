//! `/distribution/…/json`: describes an image in its registry without pulling it. Services use it to pin their images.

use bollard_stubs::models::{DistributionInspect, OciDescriptor, OciPlatform};
use swarm_base::error::Result;
use swarm_image::{Image, Platform, Reference};

use super::failure::Failure;
use super::manifest::{Manifest, PlatformEntry};
use super::pull::select;
use super::session::{Session, with_session};
use crate::auth::RegistryAuth;
use crate::client::RegistryClient;

impl RegistryClient {
    /// Returns the digest, size and platforms of an image in its registry.
    pub async fn distribution_inspect(
        &self,
        reference: &Reference,
        auth: &RegistryAuth,
    ) -> Result<DistributionInspect> {
        let reference = reference.clone().or_latest();
        with_session(&self.config(), &reference, auth, describe).await
    }

    /// Returns the paths that an image in its registry declares with `VOLUME`.
    pub async fn volumes(&self, reference: &Reference, auth: &RegistryAuth) -> Result<Vec<String>> {
        with_session(&self.config(), reference, auth, volumes).await
    }
}

async fn volumes(session: Session) -> std::result::Result<Vec<String>, Failure> {
    let fetched = session.manifest(None).await?;
    let selected = select(&session, fetched, &Platform::host()).await.map_err(Failure::answer)?;
    let config = session.config(&selected.manifest.config).await.map_err(Failure::answer)?;
    let image = Image::parse(&config).map_err(Failure::answer)?;
    Ok(image.file.config.and_then(|config| config.volumes).unwrap_or_default())
}

async fn describe(session: Session) -> std::result::Result<DistributionInspect, Failure> {
    let fetched = session.manifest(None).await?;
    let platforms = match &fetched.manifest {
        Manifest::Index(entries) => {
            // An empty platform means any: the service's tasks may run on every node.
            entries.iter().map(|e| e.platform.as_ref().map_or_default(platform)).collect()
        }
        Manifest::Image(manifest) => {
            let config = session.config(&manifest.config).await.map_err(Failure::answer)?;
            let image = Image::parse(&config).map_err(Failure::answer)?;
            let text = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
            vec![OciPlatform {
                architecture: text(&image.file.architecture),
                os: text(&image.file.os),
                variant: text(&image.file.variant),
                ..OciPlatform::default()
            }]
        }
    };
    let descriptor = OciDescriptor {
        media_type: Some(fetched.media_type),
        digest: Some(fetched.digest.to_string()),
        size: Some(i64::try_from(fetched.bytes.len()).unwrap_or(i64::MAX)),
        ..OciDescriptor::default()
    };
    Ok(DistributionInspect { descriptor, platforms })
}

fn platform(entry: &PlatformEntry) -> OciPlatform {
    OciPlatform {
        architecture: Some(entry.architecture.clone()),
        os: Some(entry.os.clone()),
        os_version: entry.os_version.clone(),
        os_features: entry.os_features.clone(),
        variant: entry.variant.clone(),
    }
}
