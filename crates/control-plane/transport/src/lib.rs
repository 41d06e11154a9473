//! gRPC between nodes over mutual TLS.
//!
//! [`serve`] puts a peer's identity into every request, [`connect`] makes channels, and [`Authorizer`] decides who may call
//! what. A node gets its certificate with [`request_certificate`] and renews it with [`Renewer`]. Mirrors the parts of
//! SwarmKit's package `ca` that use the network.

mod anonymous_peers;
mod api_door;
mod authorize;
mod certificate_client;
mod connect;
mod keepalive;
mod liveness;
mod peer;
mod renew;
mod serve;
mod windows;

pub use api_door::{ApiConnection, ApiDoor, Proof, connect_api};
pub use authorize::{Admission, Authorizer, ForwardedCaller, require};
pub use certificate_client::{
    CertificateRequest, IssuedCertificate, cluster_lock, download_root_ca, request_certificate,
    withdraw,
};
pub use connect::{
    Answering, Credentials, OTHER_ROOT, claimed_at, connect, connect_raft, local_as, local_from,
    manager_at,
};
pub use peer::{ByteStream, PeerSink, connect_peer};
pub use renew::{RenewalClock, Renewer};
pub use serve::{Lanes, ServeError, serve};
