//! The rule that says which links between nodes are encrypted. Both ends of a link, and the managers, must agree on it.

use std::fmt;
use std::str::FromStr;

use swarm_base::is_public;

use crate::endpoints::Peer;
use crate::v1::LinkEncryption;

/// The `link_version` of this node.
pub const VERSION: u32 = 1;

/// A word that names no [`LinkEncryption`] that users can choose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownSetting(String);

impl fmt::Display for UnknownSetting {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?} is not a choice of links: use all, public or none", self.0)
    }
}

impl std::error::Error for UnknownSetting {}

impl LinkEncryption {
    /// Its word on the command line and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unset => "unset",
            Self::None => "none",
            Self::Public => "public",
            Self::All => "all",
        }
    }
}

impl FromStr for LinkEncryption {
    type Err = UnknownSetting;

    fn from_str(word: &str) -> Result<Self, Self::Err> {
        let found = [Self::None, Self::Public, Self::All].into_iter().find(|it| it.name() == word);
        found.ok_or_else(|| UnknownSetting(word.to_owned()))
    }
}

impl Peer {
    /// Whether the address of its data path is a private one.
    pub fn has_private_address(&self) -> bool {
        self.address.parse().is_ok_and(|address| !is_public(address))
    }

    /// Whether packets between the two nodes stay within a private network. Private addresses behind different NATs may
    /// belong to different networks.
    pub fn has_private_link_to(&self, other: &Self) -> bool {
        self.has_private_address()
            && other.has_private_address()
            && self.seen_address == other.seen_address
    }

    /// Whether both nodes can change the encryption of their link.
    pub fn can_switch_with(&self, other: &Self) -> bool {
        self.link_version >= VERSION && other.link_version >= VERSION
    }

    /// Whether the swarm's setting encrypts the link between the two nodes.
    pub fn encrypts_link_to(&self, other: &Self) -> bool {
        self.can_switch_with(other)
            && match self.link_encryption() {
                LinkEncryption::Unset | LinkEncryption::None => false,
                LinkEncryption::Public => !self.has_private_link_to(other),
                LinkEncryption::All => true,
            }
    }

    /// Whether the other node has no address of its own machine at which it could call this one.
    pub fn is_behind_nat_for(&self, other: &Self) -> bool {
        self.has_private_address() && !self.has_private_link_to(other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ADDRESS`, or `ADDRESS>SEEN`.
    fn peer(addresses: &str, links: LinkEncryption) -> Peer {
        let (address, seen) = addresses.split_once('>').unwrap_or((addresses, ""));
        Peer {
            address: address.into(),
            seen_address: seen.into(),
            link_version: VERSION,
            link_encryption: links.into(),
            ..Peer::default()
        }
    }

    #[test]
    fn a_link_is_public_unless_it_stays_within_one_private_network() {
        for (one, other, is_public) in [
            ("10.0.0.1", "192.168.1.1", false),
            ("172.31.0.1", "100.127.0.1", false),
            ("fd00::1", "fd01::1", false),
            ("192.168.1.2>203.0.113.1", "192.168.1.3>203.0.113.1", false),
            ("10.0.0.1", "100.128.0.1", true),
            ("10.0.0.1", "172.32.0.1", true),
            ("198.51.100.1", "198.51.100.2", true),
            ("2001:db8::1", "2001:db8::2", true),
            ("10.0.0.1>203.0.113.1", "10.0.0.2>203.0.113.2", true),
            ("10.0.0.1", "10.0.0.2>203.0.113.2", true),
            ("10.0.0.1", "", true),
        ] {
            for (links, expect) in [
                (LinkEncryption::Unset, false),
                (LinkEncryption::None, false),
                (LinkEncryption::Public, is_public),
                (LinkEncryption::All, true),
            ] {
                let (one, other) = (peer(one, links), peer(other, links));
                assert_eq!(one.encrypts_link_to(&other), expect, "{one:?} {other:?}");
                assert_eq!(other.encrypts_link_to(&one), expect, "{one:?} {other:?}");
                let older = Peer { link_version: 0, ..other };
                assert!(!one.encrypts_link_to(&older) && !older.encrypts_link_to(&one));
            }
        }
    }

    #[test]
    fn users_choose_by_name_but_can_not_unset() {
        assert_eq!("public".parse(), Ok(LinkEncryption::Public));
        assert!("unset".parse::<LinkEncryption>().is_err());
    }
}
