//! The TLS flags of `swarm manage`.

use anyhow::{Result, bail};

use super::flags::Given;
use crate::tls::{Tls, TlsFiles};

/// Loads the TLS files from the flags, after the same checks as docker/swarm, with its messages. Returns `None` without
/// TLS.
pub(super) fn load(given: &Given) -> Result<Option<Tls>> {
    let is_verified = given.is_on("tlsverify");
    if !given.is_on("tls") && !is_verified {
        return if ["tlscert", "tlskey", "tlscacert"].iter().any(|name| given.has(name)) {
            bail!(
                "--tlscert, --tlskey and --tlscacert require the use of either --tls or --tlsverify",
            )
        } else {
            Ok(None)
        };
    }
    let path = |name: &str| given.list(name).last().map(Into::into);
    let (Some(cert), Some(key)) = (path("tlscert"), path("tlskey")) else {
        bail!("--tlscert and --tlskey must be provided when using --tls");
    };
    let ca = path("tlscacert").filter(|_| is_verified);
    if is_verified && ca.is_none() {
        bail!("--tlscacert must be provided when using --tlsverify");
    }
    Ok(Tls::load(&TlsFiles { cert, key, ca }).map(Some)?)
}
