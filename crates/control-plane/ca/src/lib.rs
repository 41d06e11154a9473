//! A swarm's certificate authority, its certificates, and the TLS configurations that use them.
//!
//! Mirrors SwarmKit's package `ca`: the root ([`RootCa`]), join tokens ([`JoinToken`]), node certificates and the
//! identity in them ([`Identity`]), their files ([`CertificateFiles`]), and TLS configurations ([`TlsMaterials`]).
//!
//! A [`Cipher`] encrypts what a manager stores on disk. Its keys ([`RaftKeys`]) are in the manager's key file, which an
//! [`UnlockKey`] may lock.
//!
//! The crate `transport` provides gRPC over these. The CA service, which writes to the store, is `node_ca` in `manager`.
//! The crate `tls` handles the certificates that users have made.

mod chain;
mod cipher;
pub mod clock;
mod cross_sign;
mod disk;
mod error;
mod external;
mod files;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
mod grace;
mod identity;
mod key_file;
mod materials;
mod new_root;
mod number;
mod pem;
mod request;
mod root;
mod rotation_blockers;
mod signer;
pub mod tls;
mod token;
mod unlock_key;
pub mod users;

pub use chain::NodeCertificate;
pub use cipher::{Cipher, SEALED_FORM, SecretKey};
pub use error::{CaError, rpc_error_text};
pub use external::{ExternalCa, is_external_url};
pub use files::CertificateFiles;
pub use grace::{GRACE_MAX, is_expired, remaining_time};
pub use identity::{CA_NAME, Identity, PeerIdentity, Role};
pub use key_file::RaftKeys;
pub use materials::{Changes, TlsMaterials};
pub use new_root::check_new_root;
pub use request::SigningRequest;
pub use root::{Issuer, RootCa, RootDigest, normalize_pem};
pub use rotation_blockers::awaited_nodes;
pub use signer::{DEFAULT_NODE_CERTIFICATE_EXPIRY, MIN_NODE_CERTIFICATE_EXPIRY, Validity};
pub use token::JoinToken;
pub use unlock_key::{Lock, UnlockKey};
