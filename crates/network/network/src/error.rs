//! The crate's only error type. Each error names what failed, with Docker's message where Docker has one.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::{IpNet, Ipv4Net};

use crate::ports::PortError;

/// Why an operation on the network failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The kernel refused a netlink request.
    #[error("failed to {operation}")]
    Netlink {
        /// The requested operation.
        operation: String,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
    /// A network namespace could not be created, entered or removed.
    #[error("failed to {operation} network namespace {}", path.display())]
    Namespace {
        /// The attempted operation.
        operation: &'static str,
        /// Where the namespace is mounted.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// A kernel setting could not be written.
    #[error("failed to set {}", path.display())]
    Setting {
        /// The file below /proc/sys.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// A socket for Ethernet frames could not be opened.
    #[error("failed to open a packet socket")]
    PacketSocket(#[source] io::Error),
    /// There is no `nft` command.
    #[error(
        "the nft command was not found: install the package nftables to publish ports and reach outside networks"
    )]
    NftMissing,
    /// `nft` could not be run.
    #[error("failed to run nft")]
    NftRun(#[source] io::Error),
    /// `nft` refused a script, and has this version, which is too old.
    #[error("nft {0} is too old: install nftables 1.0.2 or later")]
    NftOutdated(String),
    /// `nft` refused a script.
    #[error("nft refused the rules: {0}")]
    NftRefused(String),
    /// Another firewall could not be read or changed.
    #[error("{program} failed: {reason}")]
    Firewall {
        /// The firewall's command.
        program: String,
        /// What it reported.
        reason: String,
    },
    /// The interface exists but is not a bridge.
    #[error("{0} exists and is not a bridge")]
    NotABridge(String),
    /// The kernel was built without a kind of link.
    #[error("the kernel of this host does not support {0} links")]
    KernelLacks(&'static str),
    /// The parent of a macvlan or ipvlan network can't be used.
    #[error("{0}")]
    Parent(String),
    /// No private range is free for the bridge.
    #[error(
        "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network"
    )]
    NoFreeSubnet,
    /// The subnet has no space for a bridge and a container.
    #[error("the subnet {0} is too small for a bridge")]
    SubnetTooSmall(Ipv4Net),
    /// All addresses of the bridge are in use.
    #[error("no available IPv{family} addresses on this network's address pools: {0}", family = if .0.addr().is_ipv4() { 4 } else { 6 })]
    AddressesExhausted(IpNet),
    /// The requested address is in use.
    #[error("Address already in use")]
    AddressInUse(IpAddr),
    /// The requested address is not in the bridge's subnet.
    #[error("invalid address {address}: it does not belong to the subnet {subnet}")]
    AddressOutside {
        /// The requested address.
        address: IpAddr,
        /// The bridge's subnet.
        subnet: IpNet,
    },
    /// The container already has an endpoint.
    #[error("endpoint for container {0} already exists in the network")]
    AlreadyAttached(String),
    /// The container has no endpoint.
    #[error("container {0} is not connected to the network")]
    NotAttached(String),
    /// A port could not be published.
    #[error(
        "failed to set up container networking: driver failed programming external connectivity on endpoint {name} ({endpoint}): {reason}"
    )]
    Publish {
        /// The container's name.
        name: String,
        /// The endpoint's ID.
        endpoint: String,
        /// The problem with the port. It is part of the message, so it is not a source.
        reason: PortError,
    },
    /// The bridge's state file could not be read or written.
    #[error("failed to {operation} {}", path.display())]
    State {
        /// The attempted operation.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// A task was cancelled because the process is ending.
    #[error("interrupted: the daemon is shutting down")]
    Interrupted,
    /// Work on another thread has panicked, or never began.
    #[error(transparent)]
    Work(#[from] swarm_blocking::Interrupted),
}

/// The message includes all causes, since Docker shows them in one line.
impl From<Error> for swarm_base::error::Error {
    fn from(error: Error) -> Self {
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| {
            (*cause).source()
        });
        let message = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
        Self::system(message).with_source(error)
    }
}
