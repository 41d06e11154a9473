//! Why a network cannot be allocated.

use ipnet::IpNet;

/// Why a network cannot be allocated. The texts are for users.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants and their fields")]
pub enum NetworkError {
    #[error("ipam configuration: invalid {what} {text}")]
    InvalidAddress { what: &'static str, text: String },
    #[error("ipam configuration: invalid subnet {0}: it should be {masked}", masked = .0.trunc())]
    HostBits(IpNet),
    #[error("ipam configuration: invalid subnet {subnet}: {problem}")]
    UnusableSubnet { subnet: IpNet, problem: &'static str },
    #[error("ipam configuration: subnet {subnet} does not contain {what} {text}")]
    Outside { subnet: IpNet, what: &'static str, text: String },
    #[error("ipam configuration: {text} cannot be the {what}: the address is already reserved")]
    Reserved { what: &'static str, text: String },
    #[error("ipam configuration: the subnets {0} and {1} overlap")]
    OverlappingSubnets(IpNet, IpNet),
    #[error("ipam configuration: a network can have at most {0} subnets")]
    TooManySubnets(usize),
    #[error("the IPAM driver {0:?} is not supported: overlay networks use the driver \"default\"")]
    IpamDriver(String),
    #[error("an overlay network cannot take its configuration from another network")]
    ConfigFrom,
    #[error("invalid value {value:?} of the option {option}: {expected}")]
    InvalidOption { option: &'static str, value: String, expected: String },
    #[error(
        "Pool overlaps with other one on this address space: {subnet} overlaps {other} of network {network}"
    )]
    Overlap { subnet: IpNet, other: IpNet, network: String },
    #[error("VXLAN ID {vni} is in use by network {network}")]
    VniTaken { vni: u32, network: String },
    #[error(
        "VXLAN ID {vni} is in use until the tasks of the removed network {network} have stopped"
    )]
    VniDraining { vni: u32, network: String },
    #[error(
        "all predefined address pools have been fully subnetted: {pools} has no free /{size}; \
         remove a network, or give a subnet"
    )]
    PoolsExhausted { pools: String, size: u8 },
}
