//! TLS with the certificates and keys that users have made for Docker.
//!
//! Go accepts more than rustls and ring do. `algorithms` and `p521` add the missing cryptography, `restated` the
//! certificates that webpki can't read, and `key_pair` our own side of a connection. `issuers` refuses what only Go
//! refuses. The swarm's own certificates need none of this.

mod algorithms;
mod issuers;
mod key_pair;
mod p521;
pub(crate) mod restated;

use std::sync::{Arc, LazyLock};

use rustls::crypto::{CryptoProvider, ring};

pub use key_pair::{ClientCertificates, key_pair};

static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    let mut provider = ring::default_provider();
    provider.signature_verification_algorithms =
        algorithms::extended(provider.signature_verification_algorithms);
    // In TLS 1.2, a server only uses a certificate whose curve the client offers for the key exchange.
    provider.kx_groups.push(&p521::Group);
    provider.key_provider = &key_pair::Keys;
    Arc::new(provider)
});

/// The cryptography provider for connections with certificates that users have made.
pub fn provider() -> Arc<CryptoProvider> {
    PROVIDER.clone()
}
