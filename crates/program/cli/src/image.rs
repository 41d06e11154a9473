//! Writes the image `swarm`, with which `docker run swarm manage ...` runs standalone Swarm. Port, volume, environment and
//! entrypoint are those of the official image of this name.

use std::fs;
use std::path::Path;

use anyhow::Context as _;
use serde_json::json;
use swarm_demo::image::{Description, EXECUTABLE, archive};

/// The CA certificates of Debian and others. Discovery services and engines may have certificates of public CAs.
const AUTHORITIES: &str = "etc/ssl/certs/ca-certificates.crt";

/// Writes the archive for `docker load`.
pub(crate) fn write(path: &Path) -> anyhow::Result<()> {
    let authorities = fs::read(Path::new("/").join(AUTHORITIES)).ok();
    let archive = archive(Description {
        names: &["swarm:latest", concat!("swarm:", env!("CARGO_PKG_VERSION"))],
        environment: &["SWARM_HOST=:2375"],
        config: json!({
            "Entrypoint": [EXECUTABLE],
            "Cmd": ["--help"],
            "ExposedPorts": { "2375/tcp": {} },
            "Volumes": { "/.swarm": {} },
        }),
        files: authorities.map(|text| (AUTHORITIES.to_owned(), text)).into_iter().collect(),
    })?;
    fs::write(path, archive).with_context(|| format!("writing {}", path.display()))
}
